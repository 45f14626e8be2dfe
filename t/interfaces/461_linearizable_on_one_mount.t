#!/usr/bin/perl
# Shows that processes which share one mount read no stale file beside the clients of the library.
# Eight processes read, remove and replace two files through the mount, and four get, put and delete
# their keys. Their combined history must be linearizable, and no call may fail. Unlike in
# 530_linearizable.t, reads therefore overlap the removals of their own mount.
#
# HISTORIES=20 runs that many histories, with 10,000 operations each. SEED=n makes other choices.
#
# Tier: short
use strict;
use warnings;
use List::Util qw(sum);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Doors;
use Cairn::History;
use Cairn::Mount qw(can_mount read_bytes);
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless can_mount;

my ($histories, $operations) = $ENV{HISTORIES} ? ($ENV{HISTORIES}, 10_000) : (2, 5000);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
$cluster->wait_settled;

sub count_operations { return sum map { -e $_ ? scalar(() = read_bytes($_) =~ /^[^#]/mg) : 0 } @_ }

for my $number (1 .. $histories) {
    my ($name, $seed) = ("h$number", 1000 * test_seed() + 20 * $number);
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    my $folder = $cluster->folder . "/$name";
    mkdir $_ or die "mkdir $_: $!" for $folder, $mount->path($name);

    my ($first, @others) = my @library =
        map { Cairn::History->start($cluster, $name, part => $_, clients => 1, keys => 2, seed => $seed + $_) } 8 .. 11;
    my $doors = Cairn::Doors->start(folder => $folder, prefix => "$name/", keys => 2, seed => $seed, only_renames => 1,
        files => [ ($mount->path($name)) x 8 ]);
    my @files = ((map { $_->file } @others), $doors->histories);
    $doors->wait_each(50);
    wait_until("$operations operations", sub { sleep 1; count_operations($first->file, @files) >= $operations }, 300);
    for my $clients (@library, $doors) { $clients->stop }

    my $what = "history $number";
    is($first->verdict(@files), '', "$what: " . count_operations($first->file, @files) . ' operations are linearizable');
    is($doors->failures('files'), '', "$what: no call on the mount fails");
    is($mount->unmount, 0, "$what: the mount ends in order");
}

done_testing;
