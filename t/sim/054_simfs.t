#!/usr/bin/perl
# A quick run of the mount's simulator (mount/README.md): its checker passes its own test, and the
# scripted races and a few fixed seeds have no violation. 059_simfs_recorded.t has the rest. Keep
# this file below 15 s of CPU time.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

sim_passes('simfs', 'the linearizability checker agrees with an exhaustive search', '--self-test');
sim_passes('simfs', 'the scripted races',                             qw(--seed 99 --hard));
sim_passes('simfs', 'also with -o soft',                              qw(--seed 99 --soft));
sim_passes('simfs', 'open files follow their model',                  qw(--seed 25 --hard));
sim_passes('simfs', 'also with -o soft',                              qw(--seed 5 --soft));
sim_passes('simfs', 'published trees are complete with -o writeback', '--seed', 20);
sim_passes('simfs', 'removed files are gone with -o defer_unlink',    '--seed', 8);

my $out = sim_passes('simfs', 'fixed seeds have no violation', qw(--first 1000 --seeds 6));
like $out, qr/^determinism: [1-9]/m, 'one of them runs twice, with the same trace';
like $out, qr/^clients: [1-9]\d{3,} operations .* 0 histories undecided/m, 'system calls were made and judged';

done_testing;
