#!/usr/bin/perl
# Shows that an append is stored once if its fsync times out but its put lands, and another host
# appends before the mount has found that out. The put waits in the socket of a paused node, and the
# mount is then stopped until the other host has written. A put that has not landed is stored later,
# even if another host has appended the same bytes.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use IO::Handle;
use POSIX ();
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,soft,timeout=2s');
my $other = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=60s');

sub append { write_bytes($other->path($_[0]), $_[1], O_WRONLY | O_APPEND) eq '1' or die "append: $!" }

for my $case ([ 'chunked', 1_500_000 ], [ 'chunked by the other host', (1 << 20) - length '.ours;' ]) {
    my ($name, $size) = @$case;
    write_bytes($other->path($name), 'x' x $size);
    sysopen my $log, $mount->path($name), O_WRONLY | O_APPEND or die "open: $!";
    syswrite $log, '.' and $log->sync or die "append: $!";

    $cluster->pause(1);
    syswrite $log, 'ours;' or die "write: $!";
    my $error = error_of(sub { $log->sync });
    kill 'STOP', $mount->pid;
    $cluster->resume(1);
    my $has_landed = eval {
        wait_until('the put to land', sub { -s $other->path($name) == $size + length '.ours;' });
        append($name, 'theirs;');
    };
    kill 'CONT', $mount->pid;
    is($error, 'EIO', "fsync times out on a log that is $name");
    ok($has_landed, 'its put lands, and another host appends') or diag $@;

    syswrite $log, 'more;' or die "write: $!";
    wait_until('the mount to store the log', sub { $log->sync });
    ok(close $log, 'the close succeeds');
    is(substr(read_bytes($other->path($name)), $size), '.ours;theirs;more;', 'each line is stored once');
}

sub append_during_pause {
    my ($name) = @_;
    sysopen my $log, $mount->path($name), O_WRONLY | O_APPEND | O_CREAT or die "open: $!";
    syswrite $log, 'start;' and $log->sync or die "append: $!";
    $cluster->pause(1);
    syswrite $log, 'tick;' or die "write: $!";
    error_of(sub { $log->sync }) eq 'EIO' or die 'fsync has not timed out';
    return $log;
}

{
    my $log = append_during_pause('landed');
    $cluster->resume(1);
    wait_until('the put to land', sub { read_bytes($other->path('landed')) eq 'start;tick;' });
    ok(close $log, 'a put that is known to have landed gives no error');
    is(read_bytes($other->path('landed')), 'start;tick;', 'and is stored once');
}

# The put dies with the node. A process that starts meanwhile must not inherit the log, because its
# close would wait for the stopped mount.
{
    pipe my $from_writer, my $to_parent or die "pipe: $!";
    pipe my $from_parent, my $to_writer or die "pipe: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        my $log = eval { append_during_pause('same') } or POSIX::_exit(1);
        syswrite $to_parent, '.';
        sysread $from_parent, my ($go), 1;
        eval { wait_until('the store', sub { $log->sync }) } or POSIX::_exit(1);
        syswrite $to_parent, error_of(sub { close $log });
        POSIX::_exit(0);
    }
    close $to_parent;
    sysread $from_writer, my ($ready), 1 or die 'the writer has failed';
    kill 'STOP', $mount->pid;
    my $has_appended = eval {
        $cluster->kill9(1);
        $cluster->start(1);
        append('same', 'tick;');
    };
    kill 'CONT', $mount->pid;
    ok($has_appended, 'another host appends the same bytes') or diag $@;
    wait_until('the mount', sub { -e $mount->path('landed') });
    syswrite $to_writer, '.';
    sysread $from_writer, my ($error), 100;
    waitpid $pid, 0;
    is(read_bytes($other->path('same')), 'start;tick;tick;', 'which the mount does not take for its own');
    is($error, 'none', 'and the close succeeds');
}

is($_->unmount, 0, 'umount') for $mount, $other;
done_testing;
