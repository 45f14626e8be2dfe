#!/usr/bin/perl
# A quick run of the cluster's simulator: its self-test passes, a few fixed seeds have no violation,
# a seed gives the same trace twice, and disks that lose synced data are noticed.
# 058_sim_recorded.t has more seeds. Keep this file below 15 s of CPU time.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

sim_passes('sim', 'the simulator passes its own tests and its scenarios', '--self-test');

my $out = sim_passes('sim', 'seeds run without a violation', qw(--first 1000 --seeds 6));
like $out, qr/^determinism: [1-9]/m, 'one of them twice, with the same trace';
like $out, qr/^ *\d+ of \d+ cells visited, 0 of them in runs that failed$/m, 'it reports which faults met which workloads';
like $out, qr/^violations: 0\n\z/m, 'the last line says so';

$out = sim_passes('sim', 'a build whose fdatasync does nothing is caught by power loss',
    qw(--first 1 --seeds 40 --break-sync --expect-violation));
like $out, qr/^\s*found with \d+ seeds$/m, 'and it says with how many seeds';

done_testing;
