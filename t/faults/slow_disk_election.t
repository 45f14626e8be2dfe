#!/usr/bin/perl
# Shows that the nodes replace a dead primary although every sync takes longer than the default
# election timeout. t/unit/raft/test_slow_disks.c has more sizes and speeds.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Cluster;
use Cairn::Short qw(cairn try_cairn);

my $cluster = Cairn::Cluster->new(shims => 1, timeout => '120s', args => [qw(--partitions 1)]);
$cluster->wait_settled;
cairn(qw(put key before));
my ($primary) = decode_json(cairn(qw(partition list -o json)))->[1]{primary} =~ /^n(\d)$/ or die 'no primary';

$cluster->disk_delay($_, 0.7) for $cluster->nodes;
$cluster->kill9($primary);
my ($exit, undef, $err) = try_cairn(qw(put key after));
is($exit, 0, 'a write succeeds') or diag $err;
$cluster->disk_delay($_, 0) for $cluster->nodes;
is(cairn(qw(get key)), 'after', 'and is stored');
done_testing;
