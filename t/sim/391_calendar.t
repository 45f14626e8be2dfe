#!/usr/bin/perl
# Runs snapshot schedules, expiring snapshots and a backup's reports for simulated days, under faults
# (t/sim/scenarios/calendar.c). CALENDAR_DAYS=35 also fills the weekly schedule.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);

my $days = $ENV{CALENDAR_DAYS} // 2;
my ($exit, $out, $err) = run_command([ bin('../t/sim'), '--calendar', $days, qw(--first 2 --seeds 2 --jobs 1) ], timeout => 1200);
is($exit, 0, "$days days on three and on five nodes") or diag $out, $err;
cmp_ok(($out =~ /(\d+) named snapshots/)[0], '>', 24 * $days, 'with snapshots in most hours');
done_testing;
