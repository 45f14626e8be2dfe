#!/usr/bin/perl
# Runs the simulator on the seeds that follow those of 058_sim_recorded.t, on all cores: SIM_SEEDS of
# them (276), or as many as fit into SIM_SECONDS (40). No seed may end in a violation.
#
# Tier: slow, alone
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim     = ($ENV{BUILD} // 'build') . '/t/sim';
my $seconds = $ENV{SIM_SECONDS} // 40;

my ($exit, $out, $err) = run_command([$sim, '--first', 1024, '--seeds', $ENV{SIM_SEEDS} // 276, '--seconds', $seconds], timeout => $seconds + 300);
is($exit, 0, 'seeds run without a violation') or diag $out, $err;
like($out, qr/^determinism: [1-9]/m, 'some of them twice, with the same trace');
like($out, qr/^violations: 0\n\z/m, 'the last line says so');

done_testing;
