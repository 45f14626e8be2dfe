package Cairn::Mount;

# A cairn-fuse mount for a test: a temporary mountpoint, unmounted and removed at the end, also after failure.
#
#   my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/users', options => 'timeout=2s');    # flags => ['-d']: more words of the command
#   write_bytes($mount->path('42'), 'Ada');
#   is($mount->unmount, 0);                       # exit code of the daemon
#
# A mount has no options but those of `options`. A test of timeouts passes `soft`, and one of a dead
# mount `norecover`. `pid` is the worker, and `signal` reaches all of the mount's processes.
#
# `program` names another cairn-fuse, and `launcher` is a command that runs it, such as unshare. The
# cairn-fuse of 0.7.0 also gets the options that are defaults now, unless `is_verbatim` is set.
#
# MOUNT_OPTIONS=… in the environment goes to all mounts, before their own: prove any of these tests with it.
#
# Runs the daemon in the foreground as a child of the test, so that its end is seen.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use Fcntl;
use File::Temp qw(tempdir);
use POSIX qw(:sys_wait_h :errno_h);
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(bin run_command scaled wait_until);
use Cairn::Logs qw(keep_logs);

our @EXPORT_OK = qw(can_mount read_bytes write_bytes names error_of xattr);

use constant EXIT_UNAVAILABLE => 5;

my (@mounts, %has_defaults);
my $owner = $$;

# A mount that a test starts by itself must not save files in the host's rescue directory either.
$ENV{CAIRN_RESCUE_DIR} = "/tmp/cairn-test-rescue-$owner";
END { remove_rescued("/tmp/cairn-test-rescue-$owner") if $$ == $owner }

sub remove_rescued {
    my ($directory) = @_;
    unlink glob "$directory/*";
    return rmdir $directory;
}

# Whether this user may mount. Without udev, as in many containers, only root may open the device.
sub can_mount { return -r '/dev/fuse' && -w _ }

# Runs the test again in a private mount namespace without the mounts of other tests, which may be
# paused. Call it first. It needs root.
sub hide_others {
    if (($ENV{CAIRN_OWN_MOUNTS} // 0) != $$) {
        $ENV{CAIRN_OWN_MOUNTS} = $$;
        exec qw(unshare --mount --propagation private), $^X, (map {"-I$_"} @INC), $0, @ARGV or die "unshare: $!";
    }
    my @points = read_bytes('/proc/self/mounts') =~ /^\S+ (\S+) fuse\.cairn /mg;
    run_command([ qw(umount --lazy --no-canonicalize --internal-only --no-mtab), s/\\(\d{3})/chr oct $1/ger ]) for reverse @points;
}

# The options that make the cairn-fuse of 0.7.0 behave as a later one does with @own.
sub old_options {
    my (@own) = @_;
    my $has = sub { grep {/^(?:$_[0])/} @own };
    return ($has->('soft|stale') ? () : 'hard'), 'inplace', ($has->('norecover|at=|notify') ? () : 'recover'),
        grep { $_ ne 'norecover' } @own;
}

sub new {
    my ($class, %options) = @_;
    my $self = bless { folder => tempdir('cairn-mount-XXXXXX', DIR => '/tmp'), %options }, $class;
    mkdir "$self->{folder}/mnt" or die "mkdir: $!";
    $self->{number} = push @mounts, $self;
    $self->mount;
    return $self;
}

sub mount {
    my ($self) = @_;
    my $program = $self->{program} // bin('cairn-fuse');
    my @options = map { split /,/ } $ENV{MOUNT_OPTIONS} // '', $self->{options} // '';
    $has_defaults{$program} //= (run_command([ $program, '--help' ]))[1] =~ /norecover/;
    @options = old_options(@options) unless $has_defaults{$program} || $self->{is_verbatim};
    my $options = join ',', @options;
    $self->{has_keeper} = $has_defaults{$program} ? !grep {/^(?:norecover$|at=)/} @options : grep { $_ eq 'recover' } @options;
    if ($ENV{CAIRN_TIME_SCALE}) {
        $options = join ',', 'timeout=5s', $options || () if $options !~ /\btimeout=/;    # the default
        $options =~ s/\btimeout=\K(\d+)/scaled($1)/ge;
    }
    my @command = (@{ $self->{launcher} // [] }, $program, '-f', @{ $self->{flags} // [] }, length $options ? ('-o', $options) : (), $self->{source}, $self->root);
    # A stall or an election can outlast the timeout. If that ends the start, this tries again.
    my $retries = 10;
    $self->spawn(@command);
    my $awaits_cluster = !grep { $_ eq 'nowait' } @options;    # the worker has connections of its own
    wait_until('the mount to stand', sub {
        return is_mounted($self->root) && (!$awaits_cluster || $self->is_accepted) if waitpid($self->{pid}, WNOHANG) != $self->{pid};
        $self->{pid} = undef;
        croak "cairn-fuse ended: " . $self->log_text if $? >> 8 != EXIT_UNAVAILABLE || $retries-- == 0;
        $self->spawn(@command);
        return 0;
    });
}

# This caches nothing, and sends no request to the cluster.
sub is_accepted { return defined xattr($_[0]->root, 'system.cairn.cluster') }

sub spawn {
    my ($self, @command) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDIN, '<', '/dev/null';
        open STDOUT, '>>', "$self->{folder}/log" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
        $ENV{CAIRN_RESCUE_DIR} = $self->rescue_directory;
        { no warnings; exec @command; }
        POSIX::_exit(127);
    }
    $self->{pid} = $pid;
}

# Where the mount saves what it cannot store, unless its options name another directory.
sub rescue_directory { return "$_[0]{folder}/rescue" }

sub is_mounted {
    my ($path) = @_;
    open my $file, '<', '/proc/mounts' or die;
    return scalar grep { (split / /)[1] eq $path } <$file>;
}

# Unmounts a path, with `is_lazy` also while it is busy. Returns whether that has worked.
sub detach {
    my ($path, $is_lazy) = @_;
    my @command = $> == 0 ? ('umount', $is_lazy ? '-l' : ()) : ('fusermount3', $is_lazy ? '-uz' : '-u');
    return system(@command, $path) == 0;
}

sub root { my ($self) = @_; return "$self->{folder}/mnt"; }
sub path { my ($self, @names) = @_; return join '/', $self->root, @names; }

# The process that the test has started, and can wait for. With norecover, it is the same as `pid`.
sub keeper { return $_[0]{pid} }

# The keeper's children, oldest first. This must not fork: a child would close the test's open files,
# and each close waits for a mount that the test may have stopped.
sub workers {
    my ($self) = @_;
    return unless $self->{has_keeper};
    return grep {/^\d+$/} split ' ', read_bytes("/proc/$self->{pid}/task/$self->{pid}/children");
}

# The process that serves the mount: normally the keeper's newest child. A dead worker can remain
# for a while beside its successor.
sub pid {
    my ($self) = @_;
    return $self->{pid} unless $self->{pid} && $self->{has_keeper};
    return wait_until('a worker', sub { ($self->workers)[-1] });
}

# Sends a signal to all of the mount's processes, as if it hit the host. After KILL, the mount is dead.
sub signal {
    my ($self, $signal) = @_;
    # The keeper must not replace its worker, and an orphaned worker must not store its files.
    kill 'STOP', $self->{pid} if $signal eq 'KILL';
    return kill $signal, $self->workers, $self->{pid};
}

sub log_text {
    my ($self) = @_;
    open my $file, '<:raw', "$self->{folder}/log" or return '';
    local $/;
    return scalar(<$file>) // '';
}

# Waits for the daemon; its exit code, or 'signal N'.
sub reap {
    my ($self) = @_;
    my $status;
    wait_until('cairn-fuse to end', sub { waitpid($self->{pid}, WNOHANG) == $self->{pid} and defined($status = $?) });
    $self->{pid} = undef;
    return $status & 127 ? 'signal ' . ($status & 127) : $status >> 8;
}

sub unmount {
    my ($self) = @_;
    detach($self->root) or detach($self->root, 1);
    # A mount namespace that another test has made meanwhile (ip netns exec) has a copy of the mount,
    # which keeps the daemon running. Removing the mountpoint detaches all copies.
    rmdir $self->root and mkdir $self->root;
    return $self->reap;
}

sub destroy {
    my ($self) = @_;
    if ($self->{pid}) {
        $self->signal('KILL');
        waitpid $self->{pid}, 0;
    }
    detach($self->root, 1) if is_mounted($self->root);
    rmdir $self->root;
    remove_rescued($self->rescue_directory);
    keep_logs("mount$self->{number}", "$self->{folder}/log");
    unlink "$self->{folder}/log";
    rmdir $self->{folder};
}

# --- Small helpers; each says "error: …" instead of dying, so that a test shows it.

sub read_bytes {
    my ($path) = @_;
    sysopen(my $file, $path, O_RDONLY) or return "error: $!";
    my ($bytes, $got) = ('', 0);
    while ($got = sysread $file, $bytes, 1 << 17, length $bytes) { }
    return defined $got ? $bytes : "error: $!";
}

# Creates or replaces; true, or "error: …" (which is true too: compare with 1).
sub write_bytes {
    my ($path, $bytes, $flags) = @_;
    sysopen(my $file, $path, $flags // (O_WRONLY | O_CREAT | O_TRUNC)) or return "error: $!";
    my $written = 0;
    while ($written < length $bytes) {
        my $count = syswrite $file, $bytes, length($bytes) - $written, $written;
        if (!defined $count) {
            my $error = "error: $!";
            close $file;    # an implicit close would warn if it failed too
            return $error;
        }
        $written += $count;
    }
    return close($file) ? 1 : "error: $!";
}

sub names {
    my ($path) = @_;
    opendir my $folder, $path or return "error: $!";
    return join ' ', sort grep { !/^\.\.?$/ } readdir $folder;
}

# The name of the error that the code leaves in $! when it returns false; 'none' when it returns true.
sub error_of {
    my ($code) = @_;
    $! = 0;
    return 'none' if $code->();
    for my $name (qw(ENOENT EINVAL ENAMETOOLONG EFBIG ENOTDIR EISDIR ENOTEMPTY EEXIST EIO EXDEV ESTALE EPERM EROFS EACCES ENODATA EOPNOTSUPP ENOTCONN EBUSY EAGAIN)) {
        return $name if $!{$name};
    }
    return "$!";
}

# An extended attribute's value, undef (and $!) without.
sub xattr {
    my ($path, $name) = @_;
    my $bytes = "\0" x 256;
    my $size = syscall(191, $path, $name, $bytes, 256);    # getxattr
    return $size < 0 ? undef : substr $bytes, 0, $size;
}

END {
    if ($$ == $owner) {
        my $status = $?;
        $_->destroy for @mounts;
        $? = $status;
    }
}

1;
