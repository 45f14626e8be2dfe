#!/usr/bin/perl
# Released nodes are upgraded one by one while transfers between partitions run. The nodes are
# killed, not stopped, so parts stay prepared while builds change and the feature level rises. All
# are settled whole, and history works for the transactions that follow.
#
# Tier: slow
use strict;
use warnings;
use List::Util qw(sum);
use POSIX ();
use Test::More;
use Cairn::Cluster qw(run_command wait_until known_level);
use Cairn::Upgrade qw(release_of released_build releases_since);

my $build    = $ENV{BUILD} // 'build';
my $driver   = "$build/t/past_reads";
my %released = map { $_ => released_build($_) . '/bin/cairnd' } releases_since('0.1.0');

my ($cluster, @tellers);
END { kill 'TERM', map { -$_ } @tellers }

sub balances { return ($cluster->cairn(qw(--timeout 30s scan bank/)))[1]; }
sub await_transfer { my $before = balances(); wait_until('a transfer', sub { balances() ne $before }); }

for my $release (sort keys %released) {
    note "from $release";
    $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)], start => 0);
    $cluster->program($_, $released{$release}), $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    $cluster->cairn('put', "bank/$_", 0) for 0 .. 11;

    my $end = $cluster->folder . '/end';
    for (1 .. 3) {
        my $pid = fork // die "fork: $!";
        if (!$pid) {
            setpgrp;
            until (-e $end) { system($driver, $cluster->endpoints, 'transfer', 40) == 0 or POSIX::_exit(1) }
            POSIX::_exit(0);
        }
        push @tellers, $pid;
    }

    for my $node ($cluster->nodes) {
        await_transfer();
        $cluster->kill9($node);
        $cluster->program($node, undef);
        $cluster->start($node);
        $cluster->wait_ready;
    }
    my $level = known_level();
    wait_until('the level to rise', sub { !grep { $cluster->log_text($_) !~ /event=feature_level now=$level/ } 1 .. 3 })
        if $level > release_of($release)->{level};
    await_transfer();
    open my $file, '>', $end or die "$end: $!";
    close $file;
    while (my $pid = shift @tellers) {
        waitpid $pid, 0;
        is($?, 0, 'every transfer has a known outcome');
    }
    my @balances = balances() =~ /\t(-?\d+)$/mg;
    is(@balances . ' ' . sum(@balances), '12 0', 'no transfer was settled in part');

    is(($cluster->cairn(qw(history keep bank/ --for 1h)))[0], 0, 'history is kept');
    is((run_command([ $driver, $cluster->endpoints, 'transfer', 40 ]))[0], 0, 'no account stays locked');
    my ($exit, $out, $err) = run_command([ $driver, $cluster->endpoints, 'audit' ]);
    is($exit, 0, 'the later transfers have one commit each') or diag $out, $err;
    like($out, qr/^# transfers 40 /m, 'and are all that the log has');
    $cluster->destroy;
}

done_testing;
