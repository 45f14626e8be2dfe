#!/usr/bin/perl
# Shows that a read which misses the page cache is only delayed, and is never taken for damage, an
# absent key or a lost snapshot (world/world_cold.c).
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

for my $bias (qw(compact history indexes snapshots)) {
    my $out = sim_passes('sim', "no violation with the bias $bias", qw(--cold --first 1 --seeds 2 --bias), $bias);
    like($out, qr/^cold reads: [1-9]\d{2,} fetches$/m, 'reads were cold');
    like($out, qr/^compactions: [1-9]/m, 'and stores were compacted') if $bias eq 'compact';
}

done_testing;
