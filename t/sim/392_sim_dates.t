#!/usr/bin/perl
# Reads by date after clocks were wrong and have been corrected (t/sim/scenarios/dates.c).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);

for my $options ([qw(--first 1)], [qw(--first 9 --cold)]) {
    my ($exit, $out, $err) = run_command([ bin('../t/sim'), qw(--dates --seeds 4 --jobs 1), @$options ], timeout => 600);
    is($exit, 0, "one, three and five nodes: @$options") or diag $out, $err;
    cmp_ok(($out =~ /(\d+) gets/)[0], '>', 1000, 'with many reads at dates');
}

# A fast clock at a start, a jump that spreads late, a clock set back, and a small jump in a skew.
for my $seed (36, 55, 5100, 7059) {
    my ($exit, $out, $err) = run_command([ bin('../t/sim'), qw(--dates --seed), $seed ], timeout => 600);
    is($exit, 0, "seed $seed") or diag $out, $err;
}
done_testing;
