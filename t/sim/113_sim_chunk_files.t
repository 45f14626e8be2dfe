#!/usr/bin/perl
# Shows that chunk files survive crashes and power losses at every step, damage, and disks without
# space, inodes or hard links, and that none is left behind (checkers/checker_files.h).
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

my $out = sim_passes('sim', 'seeds run without a violation', qw(--bias files --first 1 --seeds 3));
like($out, qr/^chunk files: [1-9]\d{2,} written, [1-9]\d{2,} linked$/m, 'they have chunk files');

done_testing;
