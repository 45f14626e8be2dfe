#!/usr/bin/perl
# Shows that no request is lost, reordered or left hanging while the clients' writes, scans and
# watches wait for their turn among faults, and that the runs do make them wait.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim = ($ENV{BUILD} // 'build') . '/t/sim';

my ($exit, $out, $err) = run_command([$sim, qw(--bias shares --first 1 --seeds 3)], timeout => 600);
is($exit, 0, 'seeds run without a violation') or diag $out, $err;
my ($waits) = $out =~ /^shares: (\d+) requests waited/m;
cmp_ok($waits, '>', 100, "$waits requests waited");

# A primary with a full disk refuses a part of a queued batch again and again.
($exit, $out, $err) = run_command([$sim, qw(--bias shares --seed 4 --trouble 3)], timeout => 600);
is($exit, 0, 'a refused write is not repeated in a busy loop') or diag $out, $err;

done_testing;
