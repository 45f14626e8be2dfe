#!/usr/bin/perl
# Shows that kill -9 at any time does no harm while partitions move. The nodes are drained and
# refilled in turn, while random nodes are killed and restarted repeatedly. The history of
# concurrent clients must be linearizable, no key may be lost, and every partition must end up with
# three replicas.
#
# For a longer run, set KILLS=100 or FAULTS_SECONDS (as `make faults` does).
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::History;
use Cairn::Seed;

my $end = $ENV{FAULTS_SECONDS} ? time + $ENV{FAULTS_SECONDS} : 0;
my $most = $ENV{KILLS} // ($end ? 1e9 : 6);
my $seed = test_seed;
my $cluster = Cairn::Cluster->new(nodes => 5, args => [ '--partitions', '32' ]);
is(($cluster->cairn('mput', { input => join '', map { "kept/$_\t$_\n" } 1 .. 1000 }))[0], 0, '1000 keys are there');
my $history = Cairn::History->start($cluster, 'moves');
$history->wait_progress(100);

my ($kills, $orders) = (0, 0);
while ($kills < $most && (!$end || time < $end)) {
    my $n = 1 + $orders % 5;
    for my $undo ([], ['--undo']) {
        my ($exit, $out, $err) = $cluster->cairn('--timeout', '20s', 'node', 'drain', @$undo, '--no-wait', "n$n");
        $orders++ if $exit eq '0';
        my $victim = 1 + int rand 5;
        sleep rand 1.5;
        $cluster->kill9($victim);
        $kills++;
        sleep rand 0.5;
        $cluster->start($victim);
        ok(eval { $history->wait_progress(50, 60) }, "kill $kills, of n$victim while n$n is " . (@$undo ? 'filled' : 'drained') . ': writes go on') or last;
    }
}
$cluster->cairn('--timeout', '20s', 'node', 'drain', '--undo', "n$_") for 1 .. 5;
cmp_ok($orders, '>=', $kills / 2, "$orders orders were taken");
$history->wait_progress(100, 60);
$history->stop;
is($history->verdict, '', 'the history is linearizable') or diag "SEED=$seed";

sub is_spread {
    my ($exit, $out) = $cluster->cairn('partition', 'list', '-o', 'json');
    return 0 if $exit ne '0';
    my @nodes = map { scalar @{ $_->{replicas} } } grep { $_->{group} } @{ decode_json($out) };
    return @nodes == 32 && !grep { $_ != 3 } @nodes;
}
ok(eval { wait_until('three copies of everything', \&is_spread, 60) }, 'every partition has three copies');
ok($cluster->wait_healthy(60), 'all is well');
is(scalar(() = ($cluster->cairn('--timeout', '20s', 'scan', 'kept/'))[1] =~ /^kept/mg), 1000, 'all keys are there') or diag "SEED=$seed";
done_testing;
