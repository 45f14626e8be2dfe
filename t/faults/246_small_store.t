#!/usr/bin/perl
# Shows that a new node whose store is too small for its share stops short of the store's limit, and
# that the advice of `cairn health` ends the wait.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Upgrade qw(counters_of);

my $cluster = Cairn::Cluster->new(
    timeout          => '60s',
    keeps_partitions => 'a new node must get a part of the data',
    args             => [qw(--partitions 8 --flush-idle-ms 100 --move-bytes-per-second 64MiB)]
);

sub counter { return counters_of($cluster, $_[0])->{ $_[1] } // 0 }
sub health  { return ($cluster->cairn('health'))[1] }

sub must {
    my ($exit, $out, $err) = $cluster->cairn(@_);
    return $exit eq '0' ? $out : die "cairn $_[0]: $err";
}

my $data = join '', map { "data/$_\t" . $_ x 15_000 . "\n" } 1000 .. 1449;    # 26 MiB
must('mput', { input => $data });

must(qw(topology pause));
$cluster->join_node(4, qw(--map-bytes 16MiB));
$cluster->wait_log(4, qr/event=joined/);
wait_until('the gauges of n4', sub { eval { counter(4, 'replica_room_bytes') } }, 60);
my $share = counter(4, 'replica_room_bytes') / counter(4, 'store_size_bytes');
ok($share > 0.9 && $share < 0.97, 'an empty store keeps 3% from new replicas') or diag $share;

must(qw(topology pause --undo));
my $line;
wait_until('health to name n4', sub { ($line) = health() =~ /^(n4: no room for new replicas.*)/m }, 90);
wait_until('n4 to discard the copies that do not fit', sub { !counter(4, 'store_full') }, 90);
is(($cluster->cairn('mput', { input => join '', map {"small/$_\tx\n"} 1 .. 100 }))[0], 0, 'writes go on');
like($line, qr/raise their weights \(`cairn topology apply`\)\z/, 'health names a remedy that needs no new disk');
must(qw(topology apply --wait n1=5 n2=5 n3=5), { timeout => 180 });
ok(wait_until('the wait to end', sub { !counter(4, 'replicas_without_room') }, 90), 'which ends the wait');
ok(must(qw(scan data/)) eq $data, 'the data is intact');

done_testing;
