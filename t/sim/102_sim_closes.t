#!/usr/bin/perl
# Shows that reads stay linearizable, and the caches of mounts current, while connections to live
# primaries are closed and refused, so that followers replace them without a timeout.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Sim qw(sim_passes);

for ([ sim => 8 ], [ simfs => 4 ]) {
    my ($program, $seeds) = @$_;
    my $out = sim_passes($program, "seeds of $program run without a violation",
        qw(--bias closes --first 1 --seeds), $seeds);
    my ($links, $elections) = $out =~ /^closes: (\d+) links to live nodes; (\d+) elections/m;
    cmp_ok($links,     '>=', $seeds, "$links links were closed");
    cmp_ok($elections, '>=', $seeds, "$elections elections had no timeout");
}

done_testing;
