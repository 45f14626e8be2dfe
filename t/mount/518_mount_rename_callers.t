#!/usr/bin/perl
# Shows that two hosts that race for one rename have one winner, however the program makes the call:
# natively, with the 32-bit system call, or through io_uring (t/lib/rename_by.c).
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=100s') } 1, 2;
my $program = abs_path($ENV{BUILD} // 'build') . '/t/rename_by';
my $jobs = $ENV{JOBS_PER_RACE} // 100;

write_bytes($mounts[0]->path('original'), 'job');
my %make = (
    files        => sub { write_bytes($_[0], 'job') eq '1' },
    'hard links' => sub { link $mounts[0]->path('original'), $_[0] },
    directories  => sub { mkdir $_[0] },
);

for my $way (qw(native i386 io_uring)) {
  SKIP: {
        my ($probe) = run_command([ $program, $way, $mounts[0]->root, 1 ]);
        skip "this machine has no $way calls", scalar keys %make if $probe eq '77';
        for my $kind (sort keys %make) {
            my $spool = "$way $kind";
            mkdir $mounts[0]->path($spool) or die "mkdir: $!";
            $make{$kind}->($mounts[0]->path($spool, "new$_")) or die "$kind: $!" for 1 .. $jobs;

            # The loser of one job catches up at the next, so the two keep racing.
            my @workers = map {
                open my $wins, '-|', $program, $way, $_->path($spool), $jobs or die "$program: $!";
                $wins;
            } @mounts;
            my %winners;
            $winners{ 0 + $_ }++ for map { readline $_ } @workers;
            is(join(' ', grep { ($winners{$_} // 0) != 1 } 1 .. $jobs), '',
                "$way: each of $jobs $kind has one winner");
        }
    }
}

is($_->unmount, 0, 'umount') for @mounts;
done_testing;
