#!/usr/bin/perl
# Shows that mounts keep their guarantees in the simulator (t/sim/mount/README.md): its checker
# passes its own test, and the recorded seeds and SIMFS_SEEDS (24) fixed ones have no violation.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);

my $simfs = ($ENV{BUILD} // 'build') . '/t/simfs';
die "$simfs is not built: make $simfs\n" unless -x $simfs;

sub passes {
    my ($name, @arguments) = @_;
    my ($exit, $out, $err) = run_command([$simfs, @arguments], timeout => 600);
    is($exit, 0, $name) or diag $out, $err;
    return $out;
}

passes('the linearizability checker agrees with an exhaustive search', '--self-test');

open my $seeds, '<', 't/sim/mount/seeds.txt' or die "t/sim/mount/seeds.txt: $!";
while (<$seeds>) {
    passes("seed $1: $2", '--seed', $1) if /^(\d+) (.*)/;
}

passes('a repeated open meets a rename on its own host', '--seed', 1736, '--like', 63997);
passes('the scripted races', '--seed', 99);
passes('open files follow their model', '--seed', $_) for 5, 15, 35, 45;
passes('also with -o inplace', '--seed', $_) for 25, 125;
passes('published trees are complete with -o writeback', '--seed', $_) for 20, 40, 60;
passes('lost partitions give no wrong answer', qw(--bias lost --first 1 --seeds 6));

my $out = passes('fixed seeds have no violation', '--first', 1000, '--seeds', $ENV{SIMFS_SEEDS} // 24);
like($out, qr/^determinism: [1-9]/m, 'one of them runs twice, with the same trace');
like($out, qr/^clients: [1-9]\d{4,} operations .* 0 histories undecided/m, 'system calls were made and judged');

done_testing;
