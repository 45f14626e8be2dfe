#!/usr/bin/perl
# Shows that the cluster's simulator finds no violation in the seeds that once found bugs
# (seeds.txt), or in the fixed seeds between those of 050_sim.t and 053_sim_seeds.t.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(recorded_seeds_pass sim_passes);

recorded_seeds_pass('sim', 't/sim/seeds.txt');
sim_passes('sim', 'fixed seeds run without a violation',    qw(--first 1006 --seeds 18));
sim_passes('sim', 'a seed gives the same trace hash twice', qw(--first 2000 --seeds 4 --twice));

done_testing;
