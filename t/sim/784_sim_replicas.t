#!/usr/bin/perl
# Shows that the number of replicas can be raised during faults, that health and the metrics are
# right meanwhile, and that the cluster then survives the loss of more nodes.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

my $seeds = 12;
my $out   = sim_passes('sim', 'seeds run without a violation',
    qw(--bias replicas --first 1 --seeds), $seeds);
my ($raises, $refusals, $losses) = $out =~ /^replicas: (\d+) raises.* (\d+) refusals, (\d+) losses/m;
cmp_ok($raises,   '>=', 4, "$raises raises met faults");
cmp_ok($refusals, '>=', 4, "$refusals requests were refused");
is($losses, $seeds, 'each run lost a minority of its nodes');

done_testing;
