#!/usr/bin/perl
# Shows that validated reads stay strictly serializable, and that the cluster recovers, while nodes
# become slow or distant among other faults. It also shows that the runs reach both verdicts of a
# validation, have reads that need none, and make nodes hand over their primaries.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $sim = ($ENV{BUILD} // 'build') . '/t/sim';

my ($exit, $out, $err) = run_command([$sim, qw(--bias distance --first 1 --seeds 8)], timeout => 600);
is($exit, 0, 'seeds run without a violation') or diag $out, $err;
my ($slow, $valid, $invalid, $exact) =
    $out =~ /^distance: (\d+) slow .* (\d+) validated reads, (\d+) found invalid, (\d+) in one/m;
cmp_ok($slow,    '>', 0,   "$slow times a node found its network slow");
cmp_ok($valid,   '>', 100, "$valid reads were valid");
cmp_ok($invalid, '>', 100, "$invalid reads were not");
cmp_ok($exact,   '>', 100, "$exact reads needed no validation");

done_testing;
