#!/usr/bin/perl
# Shows that no key or lock expires early, no cached read is stale, and no clock is called wrong,
# while the links of one node have too little bandwidth or a growing queue.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

my $out = sim_passes('sim', 'seeds run without a violation', qw(--bias congestion --first 1 --seeds 8));
my ($count, $seconds) = $out =~ /^congestion: (\d+) bottlenecks; the longest queue took ([\d.]+) s/m;
cmp_ok($count,   '>=', 8, "$count bottlenecks");
cmp_ok($seconds, '>',  4, "the longest queue took $seconds s");

done_testing;
