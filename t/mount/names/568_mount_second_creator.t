#!/usr/bin/perl
# Shows that a truncating open still replaces the file if it has found a new, empty local file, and
# another host then stores that name first.
#
# Tier: short
use strict;
use warnings;
use Cairn::Cluster;
use Cairn::Mount qw(can_mount read_bytes write_bytes);
use Fcntl;
use Test::More;

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my ($mount, $other) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;

for my $rewrites (0, 1) {
    my $name = "file$rewrites";
    sysopen my $first,  $mount->path($name), O_WRONLY | O_CREAT or die "open: $!";
    sysopen my $second, $mount->path($name), O_WRONLY | O_TRUNC or die "open: $!";
    is(write_bytes($other->path($name), 'a longer value'), 1, 'another host stores the name');
    ok(close $first, 'the empty file gives way');
    is(syswrite($second, 'new'), 3, 'the second opener writes');
    is(write_bytes($other->path($name), 'yet another value'), 1, 'the other host rewrites it') if $rewrites;
    ok(close $second, 'its close succeeds');
    is(read_bytes($other->path($name)), 'new', 'and has replaced the whole file');
}
is($_->unmount, 0, 'the mount stops') for $mount, $other;
done_testing;
