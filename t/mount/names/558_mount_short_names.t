#!/usr/bin/perl
# Shows that a mount keeps short names in different directories apart. It finds the kernel's dentries
# by a hash of the directory's number and the name, in which small numbers and short names must not
# cancel out.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Mount qw(can_mount);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=60s') } 1, 2;
my ($H, $T) = map { $_->root } $here, $there;

# Directories that are made in a row get consecutive numbers.
my @names = ('000' .. '007');
my (@failed, @seen);
for my $round (1 .. 4) {
    my @directories = map { "$round-$_" } 0 .. 3;
    my @paths       = map { my $directory = $_; map { "$directory/$_" } @names } @directories;
    mkdir "$H/$_" or die "mkdir: $!" for @directories, @paths;
    stat "$H/$_" for @paths, @paths;
    my @moved = splice @paths, 0, scalar @names;
    rmdir "$H/$_" or push @failed, "$_: $!" for @paths;
    for (@moved) {
        rename "$T/$_", "$T/$_.moved" or die "rename: $!";
        push @seen, $_ if -e "$H/$_";
    }
}
is("@failed", '', 'directories are removed while similar names are cached');
is("@seen",   '', "another host's renames of those are then seen");

is($_->unmount, 0, 'umount') for $here, $there;
done_testing;
