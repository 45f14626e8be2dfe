#!/usr/bin/perl
# Shows that the mount and the kernel's page cache work together on kernels before Linux 6.6, where
# read-write descriptors use that cache, and when the kernel is slow to drop pages. The mounts run
# under t/lib/kernel_shim.c, which forces both.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Fcntl;
use IO::Handle;
use POSIX qw(WNOHANG);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(opened);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $other = Cairn::Mount->new(source => $cluster->endpoints);

sub mount_with {
    my $shim = abs_path($ENV{BUILD} // 'build') . '/t/kernel_shim.so';
    return Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=100s' . ($> == 0 ? ',allow_other' : ''),
        launcher => [ 'env', "LD_PRELOAD=$shim", @_ ]);
}

# A reader uses the kernel's pages only under a cache lease, which a few reads acquire.
sub cached_reader {
    my ($path) = @_;
    for (1 .. 5) {
        read_bytes($path);
        select undef, undef, undef, 0.05;
    }
    return opened($path, O_RDONLY);
}

# Runs the code in a child. A child that hangs in the kernel ignores SIGKILL until the connection is
# aborted, which `umount -f` does.
sub finishes {
    my ($mount, $code) = @_;
    my $pid = fork // die "fork: $!";
    POSIX::_exit($code->() ? 0 : 1) if $pid == 0;
    return $? == 0 if eval { wait_until('the child', sub { waitpid($pid, WNOHANG) == $pid }) };
    system 'umount', '-f', $mount->root;
    waitpid $pid, 0;
    die 'a write hangs';
}

{
    my $mount = mount_with('SHIM_NO_DIRECT_MMAP=1');

    # The kernel locks a page that it has not read until the write has its reply.
    for my $flags (O_RDWR, O_RDWR | O_SYNC, O_WRONLY) {
        my $path = $mount->path("edited$flags");
        write_bytes($other->path("edited$flags"), "hello\n");
        my $reader = cached_reader($path);
        ok(finishes($mount, sub { write_bytes($path, 'J', $flags) eq '1' }),
            "a write in place beside a reader returns (flags $flags)");
        sysread $reader, my $seen, 100;
        is($seen, "Jello\n", 'and the reader sees it');
        is(read_bytes($other->path("edited$flags")), "Jello\n", 'as does another host');
    }

    write_bytes($mount->path('log'), "one\n");
    my $appender = opened($mount->path('log'), O_WRONLY | O_APPEND);
    syswrite $appender, "two\n";
    my $map = 'import mmap, sys; f = open(sys.argv[1]); '
        . 'sys.stdout.buffer.write(mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)[:])';
    is(join('|', run_command([ 'python3', '-c', $map, $mount->path('log') ])), "0|one\ntwo\n|",
        'a file can be mapped while another process appends to it');

    my $reader = opened($mount->path('log'), O_RDONLY);
    my $followed = '';
    for my $round (1 .. 3) {
        syswrite $appender, "here $round\n";
        1 while sysread $reader, $followed, 4096, length $followed;
        write_bytes($other->path('log'), "there $round\n", O_WRONLY | O_APPEND);
    }
    close $appender;
    1 while sysread $reader, $followed, 4096, length $followed;
    is($followed, read_bytes($other->path('log')), 'such a reader follows the appends of two hosts');
    close $reader;
    is($mount->unmount, 0, 'umount');
}

# An invalidation makes the kernel ignore the size in the reply to an earlier GETATTR. It would then
# end the read at the old size, in the middle of a line.
{
    my $mount = mount_with('SHIM_INVALIDATION_US=15000', 'SHIM_GETATTR_US=30000');
    write_bytes($other->path('merged'), "start\n");
    my $reader = cached_reader($mount->path('merged'));
    my $appender = opened($mount->path('merged'), O_WRONLY | O_APPEND);
    my $followed = '';
    for my $round (1 .. 5) {
        syswrite $appender, "here $round\n";
        1 while sysread $reader, $followed, 4096, length $followed;
        is($followed, read_bytes($other->path('merged')), "a reader gets to the end in round $round");
        write_bytes($other->path('merged'), "another host $round\n", O_WRONLY | O_APPEND);
    }
    close $_ for $reader, $appender;
    is($mount->unmount, 0, 'umount');
}

# The mount raises the kernel's size by placing a file's last byte in the pages. If that byte belongs
# to an unstored append, another host's append can take its position before it arrives.
{
    my $mount = mount_with('SHIM_STORE_US=300000');
    my ($ours, $theirs) = map { $_->path('raised') } $mount, $other;
    write_bytes($theirs, '000');
    my $reader = cached_reader($ours);
    my $appender = opened($ours, O_WRONLY | O_APPEND);
    syswrite $appender, '0' and $appender->sync or die "append: $!";    # drops the padded page
    write_bytes($theirs, 'bbbb', O_WRONLY | O_APPEND);
    syswrite $appender, 'aaaa' and $appender->sync or die "append: $!";    # the kernel's size lags now
    write_bytes($theirs, 'cccc', O_WRONLY | O_APPEND);

    pipe my $from, my $to or die "pipe: $!";
    my %seen;
    my $send = sub {
        my $size = syscall(40, fileno $to, fileno $reader, my $offset = pack('q', 0), 100);    # sendfile
        $size > 0 and sysread $from, my $bytes, $size or die "sendfile: $!";
        $seen{$bytes} = 1;
        return $bytes;
    };
    my $pid = fork // die "fork: $!";
    POSIX::_exit(syswrite($appender, 'dddd') ? 0 : 1) if $pid == 0;
    wait_until('the append', sub { $send->(); waitpid($pid, WNOHANG) == $pid });
    my $last = $send->();
    close $_ or die "close: $!" for $reader, $appender;
    my $log = read_bytes($theirs);
    is($log, '0000bbbbaaaaccccdddd', 'two hosts append while the size is raised late');
    is_deeply([ grep { index($log, $_) != 0 } sort keys %seen ], [], 'sendfile gets only bytes of that log');
    is($last, $log, 'and all of them once the local append has returned');
    is($mount->unmount, 0, 'umount');
}

# When a reply brings a larger size, the kernel takes it first, and then drops the pages in order. The
# last page is padded with zeros. While an earlier page is locked, a reader could get those zeros.
{
    my $mount = mount_with('SHIM_READ_US=700000');
    my $page = POSIX::sysconf(POSIX::_SC_PAGESIZE);
    my $size = 4 * $page + 100;
    my %calls = (
        fstat  => sub { stat $_[0] },
        fchmod => sub { chmod 0600, $_[0] },
        lookup => sub { stat $_[1] },
    );
    for my $case ((sort keys %calls), 'fstat of a new mode', 'lookup of a new mode') {
        my ($call) = split / /, $case;
        my ($ours, $theirs) = map { $_->path("padded $case") } $mount, $other;
        write_bytes($theirs, 'a' x $size);
        my $reader = cached_reader($ours);
        my $direct = opened($ours, O_RDWR | O_APPEND);    # its reads bypass the pages
        my $read_end = sub {    # by pread, because the child shares the position
            my $count = syscall(17, fileno $reader, my $bytes = "\1" x 10, 10, $size - 5);
            return $count >= 0 ? substr $bytes, 0, $count : "$!";
        };
        $read_end->();
        # POSIX_FADV_DONTNEED, then POSIX_FADV_WILLNEED, which locks the page and does not wait.
        syscall(221, fileno $reader, $page + 0, $page + 0, $_ + 0) == 0 or die "fadvise: $!" for 4, 3;
        write_bytes($theirs, 'bbbbb', O_WRONLY | O_APPEND);
        chmod 0640, $theirs or die "chmod: $!" if $case =~ /mode/;
        1 while sysread $direct, my ($bytes), $size;    # now only the kernel has the old size

        my $pid = fork // die "fork: $!";
        POSIX::_exit($calls{$call}->($reader, $ours) ? 0 : 1) if $pid == 0;
        select undef, undef, undef, 0.2;    # lets the child go first; the result must be the same
        is($read_end->(), 'aaaaabbbbb', "a reader gets the appended bytes during another process's $case");
        waitpid $pid, 0;
        is($?, 0, "and the $call succeeds");
    }

    # The kernel ignores a reply that has waited for the size, but checks permissions afterwards.
    for my $way ('path', 'descriptor') {
        my ($ours, $theirs) = map { $_->path("rights by $way") } $mount, $other;
        write_bytes($theirs, "#!/bin/sh\n");
        chmod 0755, $theirs or die "chmod: $!";
        my $reader = cached_reader($ours);
        sysread $reader, my ($bytes), 100;
        chmod 0644, $theirs or die "chmod: $!";
        write_bytes($theirs, "true\n", O_WRONLY | O_APPEND);
        ok(!POSIX::access($way eq 'path' ? $ours : '/proc/self/fd/' . fileno $reader, POSIX::X_OK),
            "a new mode counts at once although the file has grown: by $way");
    }

    # No lookup can bring the mode of a hard link's inode.
    SKIP: {
        skip 'needs root', 1 if $> != 0;
        my ($ours, $theirs) = map { $_->path('linked') } $mount, $other;
        write_bytes($theirs, "public\n");
        chmod 0644, $theirs and link $theirs, "$theirs too" or die "link: $!";
        my $reader = cached_reader($ours);
        syscall(221, fileno $reader, 0, 0, 3) == 0 or die "fadvise: $!";    # reads the page in any mode
        sysread $reader, my ($bytes), 100;
        chmod 0600, $theirs or die "chmod: $!";
        write_bytes($theirs, "secret\n", O_WRONLY | O_APPEND);
        ok(finishes($mount, sub {
            POSIX::setgid(65534) and POSIX::setuid(65534) or return 0;
            return !sysopen(my $again, '/proc/self/fd/' . fileno $reader, O_RDONLY) && $!{EACCES};
        }), 'another user cannot open such a file again');
    }
    is($mount->unmount, 0, 'umount');
}

# setarch makes uname report Linux 2.6.
{
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, launcher => [qw(setarch --uname-2.6)]);
    is($mount->unmount, 0, 'a mount starts on an unsupported kernel');
    like($mount->log_text, qr/needs Linux 6\.1 or later.*getcwd.*half written/, 'and names the missing guarantees');
    unlike($other->log_text, qr/needs Linux/, 'which it does not on a supported one');
}

is($other->unmount, 0, 'umount');
done_testing;
