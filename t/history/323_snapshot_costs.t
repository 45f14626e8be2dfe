#!/usr/bin/perl
# Shows that the cost of a named snapshot depends neither on the amount of data nor on the number of
# other snapshots, that a stalled node does not keep writes paused, and that the limit on snapshots
# holds. With CAIRN_TIMING it uses 1,000,000 keys and bounds the times.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must fails counter total coordinator drive);
use Cairn::Timing qw(timing_ok);

my $cluster = Cairn::Cluster->new(nodes => 3, args => $ENV{CAIRN_TIMING} ? [] : [ '--partitions', '16' ]);
$cluster->wait_settled;
for my $part (1 .. ($ENV{CAIRN_TIMING} ? 100 : 1)) {
    must($cluster, 'mput', { input => join '', map { "k/$part/$_\t$_\n" } 1 .. 10_000 });
}

sub measure {
    my ($name) = @_;
    my @names = qw(history_pauses history_pause_us);
    my @before = map { total($cluster, $_) } @names;
    my $result = drive($cluster, 'strict', $name, 20);
    my ($pauses, $paused_us) = map { total($cluster, $names[$_]) - $before[$_] } 0, 1;
    is($result->{wrong}, 0, "$name: the snapshots are right");
    timing_ok($result->{median_us}, '<=', 100_000, "$name: a snapshot takes at most 100 ms");
    timing_ok($paused_us / $pauses, '<=', 20_000, "$name: it pauses writes for at most 20 ms");
}

measure('few');
is(drive($cluster, 'many', 'bulk', 1000, 1000)->{created}, 1000, '1,000 more are created');
measure('many');

my $watcher = coordinator($cluster);
my $stalled = $watcher % 3 + 1;
my @before = map { counter($cluster, $watcher, $_) } qw(history_pauses history_pause_us);
$cluster->pause($stalled);
is(fails($cluster, '--endpoints', $cluster->address($watcher), '--timeout', '30s', 'snapshot', 'create', 'stalled'), '',
    'a snapshot is created although a node stalls');
$cluster->resume($stalled);
my @after = map { counter($cluster, $watcher, $_) } qw(history_pauses history_pause_us);
timing_ok(($after[1] - $before[1]) / ($after[0] - $before[0] || 1), '<=', 20_000, 'and writes do not wait for that node');

is_deeply(drive($cluster, 'many', 'limit', 3100, 3100), { created => 4096 - 1041, exists => 0, limit => 45 },
    'a cluster can have 4,096');
like(fails($cluster, 'snapshot', 'create', 'more'), qr/4096 named snapshots; remove one/, 'and says so');
done_testing;
