#!/usr/bin/perl
# Shows that the library keeps a write's fence and condition if the request names a read level, or if
# a transaction writes the key twice. The checks are in t/lib/write_conditions.c.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my ($exit, $out, $err) = run_command([ ($ENV{BUILD} // 'build') . '/t/write_conditions', $cluster->endpoints ]);
ok(!$1, $2) while $out =~ /^(not )?ok (.*)/mg;
is($exit, 0, 'the program comes to its end') or diag $err;
done_testing;
