#!/usr/bin/perl
# Shows that two holders of a row lock never both commit, and that a refused commit applies nothing,
# while nodes are killed, paused and cut off (workloads/workload_row_locks.c).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim = ($ENV{BUILD} // 'build') . '/t/sim';

my ($exit, $out, $err) = run_command([$sim, qw(--bias rowlocks --first 1 --seeds 40)], timeout => 600);
is($exit, 0, 'seeds run without a violation') or diag $out, $err;
like($out, qr/^determinism: [1-9]/m, 'one of them twice, with the same trace');

($exit, $out, $err) = run_command([$sim, qw(--bias rowlocks --seed 8001810)], timeout => 600);
is($exit, 0, 'an idle node ends its flush after a lock request has read the store') or diag $out, $err;

($exit, $out, $err) = run_command([$sim, qw(--bias rowlocks --seed 8000681)], timeout => 600);
is($exit, 0, 'a replica that lost only the record of its members can lead again') or diag $out, $err;

done_testing;
