#!/usr/bin/perl
# SIGTERM ends a mount during an outage, although a kernel invalidation is waiting for a directory's
# lock behind operations that each take the whole timeout. The blocked thread keeps the FUSE
# connection open. The daemon must abort the connection or, if no path leads to the mount any more,
# fail the requests until the thread is free.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use POSIX ();
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $cluster = Cairn::Cluster->new(nodes => 1, args => ['--partitions', 16]);
my $other   = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=30s');
my ($node)  = $cluster->nodes;
my $home    = POSIX::getcwd();

sub in_child {
    my $child = fork // die "fork: $!";
    POSIX::_exit($_[0]->() ? 0 : 1) if $child == 0;
    return $child;
}

# The other host's call ends if the stopped mount has no lease, or when that has expired.
sub is_blocked_or_done { return read_bytes("/proc/$_[0]/stat") =~ /\) [DSZ] / }
sub is_notifying { return grep { read_bytes($_) =~ /\) D / } glob "/proc/$_[0]/task/*/stat" }

for my $how ('mounted', 'detached') {
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,soft,timeout=1s');
    my $pid   = $mount->pid;

    # The kernel caches a name for less than a second, so a slow machine may need several attempts.
    my @callers;
    for my $attempt (map { "$how-$_" } 1 .. 5) {
        mkdir $other->path($_) or die "mkdir: $!" for $attempt, "$attempt/x";
        wait_until('the directory', sub { chdir $mount->path($attempt) });
        stat for ('.', 'x') x 20;
        kill 'STOP', $pid;
        @callers = map { my $name = $_; in_child(sub { mkdir $name }) } 1 .. 5;
        chdir $home or die "chdir: $!";
        push @callers, in_child(sub { rmdir $other->path($attempt, 'x') });
        wait_until('the callers to wait', sub { @callers == grep { is_blocked_or_done($_) } @callers });
        select undef, undef, undef, 0.1;    # for the recall, which the stopped mount cannot confirm
        $cluster->pause($node);
        kill 'CONT', $pid;
        for (1 .. 20) { is_notifying($pid) or select undef, undef, undef, 0.01 }
        last if is_notifying($pid) || $attempt eq "$how-5";
        $cluster->resume($node);
        waitpid $_, 0 for @callers;
    }
    note is_notifying($pid) ? 'an invalidation is blocked' : 'no invalidation is blocked';

    # Through a second mount point, a failed test can still abort the connection.
    my $spare = "$mount->{folder}/spare";
    mkdir $spare or die "mkdir: $!";
    is(system('mount', '-c', '--bind', $mount->root, $spare), 0, 'a second mount point');
    is(system('umount', '-c', '-l', $mount->root), 0, 'the first is detached') if $how eq 'detached';
    kill 'TERM', $pid;
    is(eval { $mount->reap } // $@, 0, "$how: the daemon exits");
    system("umount -c -f $spare 2>/dev/null || umount -c -l $spare");
    rmdir $spare;

    $cluster->resume($node);
    is(waitpid($_, 0), $_, 'and so does a caller') for @callers;
}
is($other->unmount, 0, 'the other mount ends well');
done_testing;
