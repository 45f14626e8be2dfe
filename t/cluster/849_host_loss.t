#!/usr/bin/perl
# Shows that nine nodes on three hosts, set up as the sizing guide says, survive the loss of a host
# during writes, and that the host can return.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(cairn try_cairn);

my $KEYS    = 6000;    # more lines than a pipe holds, so the writer cannot end before the loss
my $cluster = Cairn::Cluster->new(nodes => 9, start => 0, timeout => '60s',
    args => [qw(--partitions 16 --memory-bytes 512MiB --reserve-bytes 1MiB)]);

sub host_of  { return (qw(a b c))[ ($_[0] - 1) / 3 ] }
sub nodes_on { my ($host) = @_; return grep { host_of($_) eq $host } $cluster->nodes }
sub start    { $cluster->start($_, '--host', host_of($_)) for @_ }

sub is_spread {
    my ($exit, $out) = try_cairn(qw(partition list -o json));
    return 0 if $exit ne '0';
    for my $group (@{ decode_json($out) }) {
        my %count;
        $count{ host_of(substr $_->{node}, 1) }++ for @{ $group->{replicas} };
        return 0 if grep { 2 * $_ >= @{ $group->{replicas} } } values %count;
    }
    return 1;
}

sub can_lose_host { return (try_cairn('health'))[1] =~ /\Aok.*can lose .*any host/s }

sub has_all_keys {
    my $count = () = cairn(qw(scan key/)) =~ /^(\S+)\tvalue of \1$/mg;
    return is($count, $KEYS, $_[0]);
}

start($cluster->nodes);
$cluster->wait_ready;
ok(wait_until('the placement', \&is_spread, 120), 'no host has half the replicas of any group');
ok(wait_until('health', \&can_lose_host, 120), 'health says that any host may fail');

open my $writer, '-|', bin('../t/writer'), $cluster->endpoints, 'key/', $KEYS, 32, 60_000 or die "writer: $!";
my $acknowledged = 0;
while (my $line = <$writer>) {
    next if $line !~ /^ok / || ++$acknowledged != 500;
    $cluster->signal($_, 'KILL') for nodes_on('a');
    $cluster->reap($_) for nodes_on('a');
}
close $writer;
is($acknowledged, $KEYS, 'every write succeeds, although host a is lost');
has_all_keys('and is stored');
is((try_cairn('backup', $cluster->folder . '/saved'))[0], 0, 'a backup works, which needs the control group');
ok(!can_lose_host(), 'health no longer says that a host may fail');

start(nodes_on('a'));
ok(wait_until('health', \&can_lose_host, 120), 'until host a is back');
$cluster->kill9($_) for nodes_on('b');
has_all_keys('then host b can be lost');
done_testing;
