#!/usr/bin/perl
# Shows three races that need a real kernel: tail -f on a host that appends while another one does,
# two hosts that rename one hard link and cannot see their callers in /proc, and an unmount that
# overtakes a write.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use IO::Handle;
use POSIX ();
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(opened);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my ($m, $n) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,timeout=100s') } 1, 2;

# A reader that comes first uses the kernel's pages, and a later one bypasses them.
for my $first (qw(reader writer)) {
    my $path = $m->path($first);
    write_bytes($path, "start\n");
    my $reader = $first eq 'reader' ? opened($path, O_RDONLY) : undef;
    my $writer = opened($path, O_WRONLY | O_APPEND);
    $reader //= opened($path, O_RDONLY);
    my $followed = '';
    my $follow = sub { 1 while sysread $reader, $followed, 4096, length $followed };
    for my $round (1 .. 3) {
        syswrite $writer, "here $round\n";
        $follow->();
        like($followed, qr/here $round\n\z/, 'a reader sees what its host has just appended');
        write_bytes($n->path($first), "another host $round\n", O_WRONLY | O_APPEND);
        $writer->sync or die "fsync: $!";
    }
    close $writer;
    $follow->();
    is($followed, read_bytes($n->path($first)), "tail -f repeats and skips nothing (the $first came first)");
}

SKIP: {
    my @pid_namespace = qw(unshare --pid --kill-child);
    skip 'cannot create a PID namespace', 4 if (run_command([@pid_namespace, 'true']))[0] ne '0';
    my @blind = map { Cairn::Mount->new(source => $cluster->endpoints, launcher => \@pid_namespace) } 1, 2;
    my $jobs = 60;
    mkdir $m->path('spool') or die "mkdir: $!";
    write_bytes($m->path('original'), 'job');
    link $m->path('original'), $m->path("spool/new$_") or die "link: $!" for 1 .. $jobs;

    # The loser of one job catches up at the next, so the two keep racing.
    my @workers = map {
        my $spool = $_->path('spool');
        my $pid = open(my $wins, '-|') // die "fork: $!";
        if ($pid == 0) {
            syswrite STDOUT, "$_\n" for grep { rename "$spool/new$_", "$spool/taken$_" } 1 .. $jobs;
            POSIX::_exit(0);
        }
        $wins;
    } @blind;
    is(join(' ', sort { $a <=> $b } map { 0 + $_ } map { readline $_ } @workers), join(' ', 1 .. $jobs),
        'the rename of a hard link has one winner');
    ok(rename($blind[0]->path('spool/taken1'), $blind[0]->path('spool/taken2')) && -e $m->path('spool/taken1'),
        'a rename of one link to another leaves both');
    is($_->unmount, 0, 'umount') for @blind;
}

# The directory's time is written up to a second after the change. The write has to revoke the
# attributes in a kernel that is gone.
mkdir $m->path('late') or die "mkdir: $!";
utime 1000, 1000, $m->path('late') or die "utime: $!";
write_bytes($m->path('late/file'), 'x');
stat $m->path('late') for 1 .. 3;
is($m->unmount, 0, 'the mount ends without waiting for its timeout');
cmp_ok((stat $n->path('late'))[9], '>', 1000, 'and has stored the time of the directory');

is($n->unmount, 0, 'umount');
done_testing;
