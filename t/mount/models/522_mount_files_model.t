#!/usr/bin/perl
# Shows that open files follow the manual's rules: random calls by several processes agree with the
# model in t/sim/mount/files_model.c. The model is first compared with the local disk, with which it
# must agree for one host. SEEDS and FIRST select more or other sequences.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Mount;

my $build = abs_path($ENV{BUILD} // 'build');
my ($first, $seeds) = ($ENV{FIRST} // 1, $ENV{SEEDS} // 20);

sub check { return run_command([ "$build/t/check_files", @_ ], timeout => 300 + $seeds) }

sub agrees {
    my ($name, @arguments) = @_;
    my ($exit, $out, $err) = check(@arguments);
    is($exit, 0, $name) ? note $out : diag $out, $err;
    return $out;
}

my $disk = tempdir(CLEANUP => 1);
my $out = agrees('the model agrees with a disk', $first, 50 + $seeds, $disk);
like($out, qr/^checked:(?: \S+=[1-9]\d*)+$/m, 'in every kind of call');
like((check(1, 20, $disk, $disk))[1], qr/^mismatch.*\n(?:  .*\n){1,9}  expected/m,
    'one disk does not behave like two hosts, and the checker shows that in a few calls');

SKIP: {
    skip 'no /dev/fuse here', 1 unless -e '/dev/fuse';
    my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
    my @old_kernel = ('env', "LD_PRELOAD=$build/t/kernel_shim.so", 'SHIM_NO_DIRECT_MMAP=1');
    for my $case ([ 'two hosts', 'ac' ], [ 'two hosts without caches', 'noac' ],
        [ 'two hosts that cannot map direct files', 'ac', launcher => \@old_kernel ])
    {
        my ($name, $options, %settings) = @$case;
        my @mounts =
            map { Cairn::Mount->new(source => $cluster->endpoints, options => "$options,timeout=50s", %settings) } 1, 2;
        agrees($name, $first, $seeds, map { $_->root } @mounts);
        is($_->unmount, 0, 'umount') for @mounts;
        $first += $seeds;
    }
}
done_testing;
