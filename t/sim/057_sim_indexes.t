#!/usr/bin/perl
# Shows that queries give the same results with indexes as scans do, while nodes crash, replicas move
# and stores are damaged (workloads/workload_indexes.c, world/world_indexes.c).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim = ($ENV{BUILD} // 'build') . '/t/sim';

my ($exit, $out, $err) = run_command([$sim, qw(--bias indexes --first 1 --seeds 8)], timeout => 600);
is $exit, 0, 'seeds run without a violation' or diag $out, $err;
my ($queries, $indexed) = $out =~ /(\d+) queries were compared with scans, (\d+) of them used an index/;
cmp_ok $indexed // 0, '>', ($queries // 0) / 4, 'many of their queries use an index' or diag $out;

done_testing;
