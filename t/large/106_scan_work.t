#!/usr/bin/perl
# Shows that a scan of large values in many partitions verifies a bounded amount in each turn of the
# event loop, and that its whole work grows with the data and not with the number of partitions.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(counters_of);

my ($COUNT, $MIB) = (48, 2);
# The limit of 16 MiB applies to the first keys and to the page. Each can exceed it by two values.
my $TURN_MIB = 2 * (16 + 2 * $MIB);
my $node = Cairn::Cluster->new(standalone => 1, timeout => '60s',
    args => [qw(--partitions 64 --flush-idle-ms 100)]);
my @keys = map { sprintf 'top/d/%02d', $_ } 1 .. $COUNT;

sub flush {
    return wait_until('the flush', sub { !counters_of($node, 1)->{store_overlay_bytes} });
}

# Runs a command on a restarted node, which remembers no verified key.
sub lists {
    my ($expected, @command) = @_;
    $node->stop(1);
    $node->start(1);
    $node->wait_ready;
    my $before = counters_of($node, 1);
    my $out    = must($node, @command);
    my $after  = counters_of($node, 1);
    my %spent  = map { $_ => $after->{$_} - $before->{$_} } qw(scans scan_pauses store_verified_bytes);
    my $mib    = $spent{store_verified_bytes} / 2**20;
    is_deeply([ $out =~ m{(top/[a-z](?:/\d*)?)}g ], $expected, "`cairn @command` returns its keys");
    cmp_ok($mib, '>=', $MIB, 'and verifies values');
    cmp_ok($mib, '<=', $TURN_MIB * ($spent{scans} + $spent{scan_pauses}), 'a few in each turn');
    cmp_ok($mib, '<=', 4 * $COUNT * $MIB, 'and each only a few times');
    return;
}

must($node, 'put', $keys[$_], '-', { input => qq({"n":$_,"text":") . 'x' x ($MIB << 20) . '"}' })
  for 0 .. $#keys;
must($node, qw(put top/e small));
flush();

lists([ $keys[0] ],        qw(ls -lR --limit 1 top/d/));
lists(\@keys,              qw(ls -lR top/d/));
lists([ reverse @keys ],   qw(ls -lR --reverse --snapshot top/d/));
lists([qw(top/d/ top/e)],  qw(ls -l top/));
lists(\@keys,              qw(scan -o raw top/d/));
lists([ $keys[40] ],       qw(scan -o raw --where n=40 top/d/));

# Many small candidates behind the large ones make the lookup long, and so allow a long page.
must($node, 'mput', { input => join '', map { qq(top/d/small$_\t{"n":-1,"text":""}\n) } 1 .. 1000 });
must($node, qw(index create top/d/ n));
flush();
is(must($node, qw(scan --where), 'n < 100 and text is null', 'top/d/'), '', 'no row lacks its text');
cmp_ok(counters_of($node, 1)->{index_scans}, '>=', $COUNT * $MIB / 16,
    'pages from an index end at the limit too');
must($node, qw(del --prefix top/d/small));

must($node, qw(snapshot create before top/));
must($node, 'del', $_) for @keys[ 0, 7, -1 ];
flush();
lists(\@keys, qw(scan -o raw --at before top/d/));

done_testing;
