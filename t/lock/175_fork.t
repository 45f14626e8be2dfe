#!/usr/bin/perl
# Shows that a forked child shares no locks, leases or write numbers with its parent, and that both
# can go on using a handle. forks.c has the checks.
#
# Tier: short
use strict;
use warnings;
use Test::More tests => 11;
use Cairn::Cluster;

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 4)]);
open my $results, '-|', 'timeout', 120, ($ENV{BUILD} // 'build') . '/t/forks', $cluster->endpoints
    or die "cannot run forks: $!";
while (<$results>) {
    my ($result, $name) = /^(.*?) - (.*)/ or die "unexpected output: $_";
    is($result, 'ok', $name);
}
