#!/usr/bin/perl
# Shows that patches are linearizable and applied exactly once, while nodes crash, messages are lost
# and replicas move (workloads/workload_register.c).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

sim_passes('sim', 'seeds run without a violation', qw(--bias patches --first 1 --seeds 6));

done_testing;
