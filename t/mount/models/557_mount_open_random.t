#!/usr/bin/perl
# Shows that an open file with unstored changes behaves as on a local disk while two hosts rename
# and link it, rename its directories and change its attributes. The files are small, large or
# sparse. The rounds are in t/lib/open_random.py.
#
# SEED=n repeats a run, ROUNDS=n makes it longer. SEED=n ROUNDS=1 repeats round n.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(can_mount);
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $seed   = test_seed;
my $rounds = $ENV{ROUNDS} // 15;
note "SEED=$seed";

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16 --keep-replaced 60s)]);
my @mounts  = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my $disk    = tempdir('cairn-disk-XXXXXX', DIR => '/tmp', CLEANUP => 1);

my (undef, $out, $err) =
    run_command([ qw(python3 -B t/lib/open_random.py), $seed, $rounds, $disk, map { $_->root } @mounts ],
    timeout => 900);
is("$out$err", "done\n", "$rounds rounds have the results of a local disk");
is($_->unmount, 0, 'umount') for @mounts;

done_testing;
