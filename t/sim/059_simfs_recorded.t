#!/usr/bin/perl
# Shows that mounts keep their guarantees in the simulator (mount/README.md), in the seeds that once
# found bugs (mount/seeds.txt), in each special kind of run, and in SIMFS_SEEDS (18) fixed seeds
# that follow those of 054_simfs.t.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(recorded_seeds_pass sim_passes);

recorded_seeds_pass('simfs', 't/sim/mount/seeds.txt');

sim_passes('simfs', 'a repeated open meets a rename on its own host', qw(--seed 1736 --like 63997 --soft));
sim_passes('simfs', 'open files follow their model',                  '--seed', $_) for 15, 35, 45, 55, 75, 125;
sim_passes('simfs', 'also in chunks, with kept pages',                '--seed', $_) for 65, 135, 205, 275;
sim_passes('simfs', 'the workloads pass with files in chunks',        '--seed', $_) for 17, 67, 117;
sim_passes('simfs', 'published trees are complete with -o writeback', '--seed', $_) for 40, 60;
sim_passes('simfs', 'removed files are gone with -o defer_unlink',    qw(--like 28 --first 1 --seeds 4));
sim_passes('simfs', 'a contested name is linearizable',               '--seed', $_) for 33, 83, 133, 183;
sim_passes('simfs', 'lost partitions give no wrong answer', qw(--bias lost --first 1 --seeds 6));
sim_passes('simfs', 'locks have one holder, and writes are kept', qw(--bias locks --first 1 --seeds 40));
sim_passes('simfs', 'a database in WAL mode loses no commit',     qw(--bias wal --first 1 --seeds 10));

my $out = sim_passes('simfs', 'fixed seeds have no violation', qw(--first 1006 --seeds), $ENV{SIMFS_SEEDS} // 18);
like $out, qr/^determinism: [1-9]/m, 'one of them runs twice, with the same trace';
like $out, qr/^clients: [1-9]\d{4,} operations .* 0 histories undecided/m, 'system calls were made and judged';

done_testing;
