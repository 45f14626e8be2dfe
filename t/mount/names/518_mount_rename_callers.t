#!/usr/bin/perl
# Shows that two hosts that race for one rename, mkdir or O_EXCL have one winner, however the program
# makes the call: natively, with the 32-bit system call, or through io_uring (t/lib/claim_by.c).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=100s') } 1, 2;
my $program = abs_path($ENV{BUILD} // 'build') . '/t/claim_by';
my $jobs = $ENV{JOBS_PER_RACE} // 100;

write_bytes($mounts[0]->path('original'), 'job');
my %make = (
    files        => sub { write_bytes($_[0], 'job') eq '1' },
    'hard links' => sub { link $mounts[0]->path('original'), $_[0] },
    directories  => sub { mkdir $_[0] },
);
my @races = ((map { [ 'rename', $_ ] } sort keys %make), [ 'mkdir', 'names' ], [ 'O_EXCL', 'names' ]);

for my $way (qw(native i386 io_uring)) {
  SKIP: {
        my ($probe) = run_command([ $program, $way, 'rename', $mounts[0]->root, 1 ]);
        skip "this machine has no $way calls", 2 * @races if $probe eq '77';
        for my $race (@races) {
            my ($call, $kind) = @$race;
            my $spool = "$way $call $kind";
            mkdir $mounts[0]->path($spool) or die "mkdir: $!";
            $make{$kind}->($mounts[0]->path($spool, "new$_")) or die "$kind: $!" for $make{$kind} ? 1 .. $jobs : ();

            # The loser of one job catches up at the next, so the two keep racing.
            my @workers = map {
                open my $wins, '-|', $program, $way, $call, $_->path($spool), $jobs or die "$program: $!";
                $wins;
            } @mounts;
            my %winners;
            $winners{ 0 + $_ }++ for map { readline $_ } @workers;
            is(join(' ', grep { ($winners{$_} // 0) != 1 } 1 .. $jobs), '',
                "$way $call: each of $jobs $kind has one winner");
            is(scalar(grep { close $_ } @workers), 2, 'and the loser gets the error of a lost race');
        }
    }
}

is($_->unmount, 0, 'umount') for @mounts;
done_testing;
