#!/usr/bin/perl
# Runs passes of the sweep beside a client that renames, deletes, locks and rewrites at random
# (t/lib/sweep_race.c): with all lists in one window, and with a window that must move.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $program = ($ENV{BUILD} // 'build') . '/t/sweep_race';
for my $window (1000, 20) {
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my ($exit, $out, $err) =
        run_command([ $program, $cluster->endpoints, $ENV{SEED} // 1, $window ], timeout => 600);
    is($exit, 0, "a window of $window lists") or diag("$out$err");
    note($out);
}
done_testing();
