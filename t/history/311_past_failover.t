#!/usr/bin/perl
# Transfers between accounts in different partitions run while each node is killed in turn, so that
# some are settled by recovery. Afterwards every transfer has one commit in the log, the sum is exact
# at every commit time, and the history is the same without a node and after a restart of all.
#
# Tier: slow
use strict;
use warnings;
use POSIX ();
use Test::More;
use Cairn::Cluster qw(run_command wait_until);

my $driver  = ($ENV{BUILD} // 'build') . '/t/past_reads';
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
is((run_command([ $driver, $cluster->endpoints, 'open' ]))[0], 0, 'the accounts are opened');

sub balances { return ($cluster->cairn('scan', 'bank/'))[1]; }

my $rounds = 0;
for my $node ($cluster->nodes) {
    my $before = balances();
    my $pid    = fork // die "fork: $!";
    if (!$pid) {
        exec $driver, $cluster->endpoints, 'transfer', 150 or POSIX::_exit(127);
    }
    wait_until('a transfer', sub { balances() ne $before });
    $cluster->kill9($node);
    waitpid $pid, 0;
    is($?, 0, "the transfers survive the death of node $node");
    $cluster->start($node);
    $cluster->wait_ready;
    $rounds++;
}

sub audit {
    my ($name) = @_;
    my ($exit, $out, $err) = run_command([ $driver, $cluster->endpoints, 'audit' ]);
    is($exit, 0, "transactions are whole $name") or diag $out, $err;
    return $out =~ /^# (transfers .*)/m ? $1 : 'nothing';
}

my $history = audit('afterwards');
like($history, qr/^transfers ${\ (150 * $rounds)} /, 'the log has each transfer once');
$cluster->kill9(1);
is(audit('without a node'), $history, 'other primaries give the same answers');
$cluster->stop($_) for 2, 3;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_ready;
is(audit('after a restart'), $history, 'and so do restarted nodes');

done_testing;
