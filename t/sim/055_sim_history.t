#!/usr/bin/perl
# Shows that reads of the past, named snapshots and undo agree with the simulator's own record of
# committed changes, under faults and wrong clocks. It also shows that the runs check every kind of
# answer, so that the workload cannot pass by failing to get any.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim = ($ENV{BUILD} // 'build') . '/t/sim';

my ($exit, $out, $err) = run_command([$sim, qw(--bias history --first 21 --seeds 20)], timeout => 600);
is($exit, 0, 'seeds run without a violation') or diag $out, $err;
like($out, qr/^determinism: [1-9]/m, 'one of them twice, with the same trace');

my ($counts) = $out =~ /^history checked: (.*)$/m;
my %checked = map { reverse split ' ', $_, 2 } split /, /, $counts // '';
cmp_ok(scalar keys %checked, '>=', 16, 'the report says what was checked');
cmp_ok($checked{$_}, '>', 0, "$checked{$_} $_") for sort keys %checked;

done_testing;
