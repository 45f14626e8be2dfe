#!/usr/bin/perl
# Shows that `open` finds a file that other hosts keep replacing, and reads a whole value. The
# versions alternate between two modes, so the kernel's permission check does not carry over from one
# to the next, and the kernel repeats a call only once. Some versions are symbolic links.
#
# ROUNDS=n sets the least number of opens in the first part.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use POSIX ();
use Time::HiRes qw(sleep);
use Cairn::Cluster;
use Cairn::Mount;
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [ '--partitions', '16' ]);
$cluster->wait_ready;
my ($here, @there) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1 .. 3;
my %length_by_mode = (0600 => 10, 0644 => 20);

sub replace {
    my ($path, $mode) = @_;
    if (rand() < 0.25) {
        symlink 'target', "$path.$$" or die "symlink: $!";
        rename "$path.$$", $path or die "rename: $!";
        return;
    }
    sysopen(my $file, "$path.$$", O_WRONLY | O_CREAT, $mode) or die "create: $!";
    syswrite $file, 'x' x $length_by_mode{$mode};
    close $file             or die "close: $!";
    rename "$path.$$", $path or die "rename: $!";
    return;
}

sub start_replacing {
    my ($path) = @_;
    my $parent = $$;
    my $pid    = fork // die "fork: $!";
    return $pid if $pid != 0;
    eval { replace($path, rand() < 0.5 ? 0600 : 0644) while getppid == $parent; 1 } or print STDERR $@;
    POSIX::_exit(1);
}

umask 0;
mkdir $here->path('d') or die "mkdir: $!";
Cairn::Mount::write_bytes($here->path('d/target'), 'x' x $length_by_mode{0644});
chmod 0644, $here->path('d/target') or die "chmod: $!";
replace($here->path('d/f'), 0600);
my @writers = map { start_replacing($_->path('d/f')) } @there, @there;

# Opens and reads the file until $is_done returns true. Returns the errors, and the modes seen.
sub read_repeatedly {
    my ($is_done) = @_;
    my (%errors, %modes);
    my @flags = (O_RDONLY, O_RDONLY, O_RDWR);
    for (my $round = 0; !$is_done->($round, scalar keys %modes); $round++) {
        my $flags = $flags[ $round % @flags ];
        my ($file, $bytes);
        if (!sysopen($file, $here->path('d/f'), $flags) || !defined sysread $file, $bytes, 100) {
            $errors{"flags $flags: $!"}++;
            next;
        }
        my $mode = (stat $file)[2] & 07777;
        $modes{$mode}++;
        $errors{ sprintf 'mode %o with %d bytes', $mode, length $bytes }++
            if $bytes ne 'x' x $length_by_mode{$mode};
    }
    return (join('; ', map { "$errors{$_} times: $_" } sort keys %errors), scalar keys %modes);
}

# Cached opens are fast, so all rounds can end before a writer on a busy machine has changed the mode.
my $deadline = time + 60;
my ($errors, $modes) =
    read_repeatedly(sub { $_[0] >= ($ENV{ROUNDS} // 2000) && ($_[1] == 2 || time > $deadline) });
is($errors, '', 'each open gets a whole version, with its own mode');
is($modes,  2,  'and both modes were seen');

# The mount expects a retry for one second, which must not include waits for the cluster.
my ($parent, $is_stopping) = ($$, 0);
local $SIG{USR1} = sub { $is_stopping = 1 };
my @readers = map {
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        ($errors) = read_repeatedly(sub { $is_stopping || getppid != $parent });
        print STDERR "# $errors\n" if $errors;
        POSIX::_exit($errors ? 1 : 0);
    }
    $pid;
} 1 .. 8;
for (1 .. 3) {
    sleep 0.3;
    $cluster->pause(1);
    sleep 1.2;
    $cluster->resume(1);
}
sleep 0.3;
kill 'USR1', @readers;
is(scalar(grep { waitpid($_, 0) && $? == 0 } @readers), 8, 'also if the node pauses during opens');

kill 'KILL', @writers;
is(scalar(grep { waitpid($_, 0) && $? == POSIX::SIGKILL } @writers), 4, 'no writer has failed');

is($_->unmount, 0, 'a mount ends in order') for $here, @there;
done_testing;
