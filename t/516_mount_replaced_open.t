#!/usr/bin/perl
# Shows that `open` finds a file that other hosts keep replacing, and reads a whole value. The
# versions alternate between two modes, so the kernel's permission check does not carry over from one
# to the next, and the kernel repeats a call only once. Some versions are symbolic links.
#
# ROUNDS=n sets the number of opens by each reader.
use strict;
use warnings;
use Test::More;
use Fcntl;
use POSIX ();
use Cairn::Cluster;
use Cairn::Mount;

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

my (%errors, %modes);
my @flags = (O_RDONLY, O_RDONLY, O_RDWR);
for my $round (1 .. $ENV{ROUNDS} // 2000) {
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
kill 'KILL', @writers;
is(scalar(grep { waitpid($_, 0) && $? == POSIX::SIGKILL } @writers), 4, 'no writer has failed');

is_deeply(\%errors, {}, 'each open gets a whole version, with its own mode') or diag explain \%errors;
is(scalar keys %modes, 2, 'and both modes were seen');
is($_->unmount, 0, 'a mount ends in order') for $here, @there;
done_testing;
