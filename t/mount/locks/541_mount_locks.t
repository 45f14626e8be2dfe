#!/usr/bin/perl
# Shows flock and fcntl locks between two mounts that stand for two hosts: which process waits, what
# the next holder reads, and when a lock is released. It also covers a killed mount, a mount that is
# paused until its locks expire, programs that share a counter, and sqlite.
#
# Tier: short
use strict;
use warnings;
use IO::Handle ();
use IPC::Open2 qw(open2);
use POSIX ();
use Test::More;
use Fcntl qw(:DEFAULT :flock :seek);
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Timing qw(timing_ok);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($m, $n) = map { $_->root } @mounts;

sub opened { my ($path, $flags) = @_; sysopen my $file, $path, $flags // (O_RDWR | O_CREAT) or die "$path: $!"; return $file }

# Locks a byte range with fcntl. Returns 1 or the error's name. For F_GETLK, it returns the type of
# the conflicting lock.
sub fcntl_lock {
    my ($file, $verb, $type, $start, $size) = @_;
    my $lock = pack 's s x4 q q l x4', $type, SEEK_SET, $start // 0, $size // 0, 0;
    my $error = error_of(sub { fcntl $file, $verb, $lock });
    return $error ne 'none' ? $error : $verb == F_GETLK ? (unpack 's', $lock)[0] : 1;
}

# --- Which process holds the lock
my ($a, $b) = map { opened("$_/lock") } $m, $n;
ok(flock($a, LOCK_EX), 'one host locks');
is(error_of(sub { flock $b, LOCK_EX | LOCK_NB }), 'EAGAIN', 'the other one can not');
my $child = fork // die;
if ($child == 0) { flock $b, LOCK_EX; syswrite $b, 'second'; flock $b, LOCK_UN; POSIX::_exit(0) }
sleep 0.3;
syswrite $a, 'first, ';
flock $a, LOCK_UN;
waitpid $child, 0;
is(read_bytes("$m/lock"), 'second ', 'who waits gets it');
ok(flock($a, LOCK_SH) && flock($b, LOCK_SH), 'both may share it');
is(error_of(sub { flock $b, LOCK_EX | LOCK_NB }), 'EAGAIN', 'until one wants it alone');
close $_ for $a, $b;
is(names($m), 'lock', 'what the mounts tell each other is no file');

# --- The data that a lock protects
write_bytes("$m/data", 'old');
my ($reader, $writer) = (opened("$n/data", O_RDONLY), opened("$m/data"));
sysread $reader, my $bytes, 10;
flock $writer, LOCK_EX;
syswrite $writer, 'new and longer';
flock $writer, LOCK_UN;
flock $reader, LOCK_SH;
sysseek $reader, 0, SEEK_SET;
sysread $reader, $bytes, 20;
is($bytes, 'new and longer', 'who gets a lock reads what was written under the last one, also if his file has long been open');
close $_ for $reader, $writer;

# --- The append position in a file that has become shorter, and that no path of its own leads to
for my $case (
    ['was removed', sub { unlink "$m/log" }],
    ['was replaced', sub { write_bytes("$m/next", 'next'); rename "$m/next", "$m/log" }],
    ['has a hard link', sub { link "$m/log", "$m/next" }],
) {
    my ($what, $change) = @$case;
    write_bytes("$m/log", '');
    my $appender = opened("$m/log", O_RDWR | O_APPEND);
    syswrite $appender, 'a long first line';
    $appender->sync or die "fsync: $!";
    write_bytes("$m/log", 'short');
    $change->() or die "$what: $!";
    flock $appender, LOCK_EX or die "flock: $!";
    syswrite $appender, 'er';
    is(sysseek($appender, 0, SEEK_CUR), 7, "a lock lowers the append position in a file that $what");
    sysseek $appender, 0, SEEK_SET;
    sysread $appender, $bytes, 20;
    is($bytes, 'shorter', 'and the append is at the end');
    close $appender;
    unlink "$m/log", "$m/next";
}

# The reader reaches the writer's kernel inode through a cached name.
{
    my $caching = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac');
    mkdir $caching->path('logs') or die "mkdir: $!";
    for my $log (map { $caching->path("logs/$_") } 1 .. 3) {
        write_bytes($log, 'a long first line');
        sleep 0.3;
        stat $log;
        my $writing = open2(my $from, my $to, 'timeout', 100, $^X, '-MFcntl=:DEFAULT,:flock', '-e', <<'P', $log);
sysopen my $log, shift, O_WRONLY | O_TRUNC | O_APPEND or die;
flock $log, LOCK_EX or die;
syswrite STDOUT, "locked\n";
<STDIN>;
syswrite $log, 'new';
print sysseek($log, 0, 1);
P
        is(scalar <$from>, "locked\n", 'an appender truncates a file and locks it');
        is(read_bytes($log), '', 'another process finds it empty');
        close $to;
        is(scalar <$from>, 3, 'the old size does not move the append position');
        waitpid $writing, 0;
        unlink $log;
    }
    rmdir $caching->path('logs');
    $caching->unmount;
}

# --- fcntl
($a, $b) = map { opened("$_/ranges") } $m, $n;
is(fcntl_lock($a, F_SETLK, F_WRLCK, 100, 10), 1, 'fcntl: some bytes');
is(fcntl_lock($b, F_SETLK, F_WRLCK, 110, 10), 1, 'others are free');
is(fcntl_lock($b, F_SETLK, F_RDLCK, 109, 1), 'EAGAIN', 'these are not');
is(fcntl_lock($b, F_GETLK, F_RDLCK, 0, 0), F_WRLCK, 'one may ask');
ok(flock($b, LOCK_EX | LOCK_NB), 'flock and fcntl are apart');
close opened("$m/ranges");
is(fcntl_lock($b, F_SETLK, F_WRLCK, 100, 10), 1, "a program's locks end when it closes any descriptor of the file");
close $_ for $a, $b;

# --- A lock belongs to the file, not to its name
# The probe unlocks before it closes. The kernel reports the last close to the mount only after close
# has returned, so the next probe, on the other host, could meet this one's lock.
sub can_lock {
    my $file = opened($_[0]);
    return 'locked' unless flock $file, LOCK_EX | LOCK_NB;
    flock $file, LOCK_UN or die "flock: $!";
    return 'free';
}
mkdir "$m/own" or die;
for my $case ([$m, 'this'], [$n, 'another']) {
    my ($actor, $host) = @$case;
    my $holder = opened("$m/own/f");
    flock $holder, LOCK_EX or die "flock: $!";
    rename "$actor/own/f", "$actor/own/g" or die "rename: $!";
    is(join(' ', map { can_lock($_) } "$m/own/g", "$n/own/g"), 'locked locked', "$host host renames a locked file");
    is(join(' ', map { can_lock($_) } "$m/own/f", "$n/own/f"), 'free free', 'a new file of its old name is free');
    link "$actor/own/g", "$actor/own/h" or die "link: $!";
    is(join(' ', map { can_lock("$_/own/g"), can_lock("$_/own/h") } $m, $n), 'locked locked locked locked', 'a second name changes nothing');
    close $holder;
    wait_until('the lock to end', sub { can_lock("$n/own/h") eq 'free' });
    $holder = opened("$m/own/f");
    flock $holder, LOCK_EX or die "flock: $!";
    unlink "$actor/own/f" or die "unlink: $!";
    is(join(' ', map { can_lock($_) } "$n/own/f", "$m/own/f"), 'free free', 'the successor of a removed file is free');
    close $holder;
    unlink map { "$m/own/$_" } qw(f g h);
}
{
    my ($holder, $waiter) = map { opened("$_/own/f") } $m, $n;
    flock $holder, LOCK_EX or die "flock: $!";
    pipe(my $said, my $say) or die;
    my $pid = fork // die;
    if ($pid == 0) { close $holder; flock $waiter, LOCK_EX; syswrite $say, 'got'; sleep 60; POSIX::_exit(0) }
    close $waiter;
    sleep 0.1;
    write_bytes("$m/own/new", 'new');
    rename "$m/own/new", "$m/own/f" or die "rename: $!";
    flock $holder, LOCK_UN;
    sysread $said, my $got, 3;
    is(can_lock("$m/own/f"), 'free', 'a waiter gets the lock of its own file, as on a disk, and not that of a replacement');
    kill KILL => $pid;
    waitpid $pid, 0;
}

# --- Programs that share a file
my $count = <<'P';
import fcntl, os, sys
for i in range(40):
    f = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
    fcntl.lockf(f, fcntl.LOCK_EX)
    n = int(os.read(f, 100) or 0)
    os.pwrite(f, str(n + 1).encode(), 0)
    os.close(f)
P
my $sqlite = <<'P';
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
db.execute('CREATE TABLE IF NOT EXISTS t(n INTEGER PRIMARY KEY)')
for i in range(20):
    db.execute('BEGIN IMMEDIATE')
    db.execute('INSERT INTO t SELECT count(*) FROM t')
    db.execute('COMMIT')
P
sub at_once {
    my ($program, @paths) = @_;
    my @pids = map { my $path = $_; fork || do { exec 'timeout', 100, 'python3', '-c', $program, $path } } @paths;
    return join ' ', map { waitpid $_, 0; $? >> 8 } @pids;
}
is(at_once($count, "$m/n", "$n/n", "$n/n"), '0 0 0', 'three programs on two hosts count');
is(read_bytes("$m/n"), 120, 'and miss nothing');
is(at_once($sqlite, "$m/db", "$n/db"), '0 0', 'sqlite on two hosts');
is((run_command(['python3', '-c', 'import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute("SELECT count(*), max(n) FROM t").fetchone(), *sqlite3.connect(sys.argv[1]).execute("PRAGMA integrity_check").fetchone())', "$n/db"]))[1], "40 39 ok\n", 'loses nothing');

# The first hard link moves the file within the cluster, and sqlite refuses to write to a file whose
# st_ino has changed.
for my $first ('linked', 'snap') {
    is((run_command(['python3', '-c', <<'P', $m, $n, $first]))[1], "locked 1 3\n", "sqlite goes on when another host links its file, and '$first' is looked up first");
import os, sqlite3, sys
m, n, first = sys.argv[1:]
a, b = (sqlite3.connect(root + '/linked', timeout=0, isolation_level=None) for root in (m, n))
b.execute('CREATE TABLE t(x)')
a.execute('BEGIN IMMEDIATE')
a.execute('INSERT INTO t VALUES (1)')
os.link(m + '/linked', m + '/snap')
os.stat(n + '/' + first)
try: b.execute('INSERT INTO t VALUES (2)')
except sqlite3.OperationalError as e: print(str(e).split()[-1], end=' ')
a.execute('COMMIT')
b.execute('INSERT INTO t VALUES (3)')
print(*(x for x, in a.execute('SELECT x FROM t')))
P
    unlink "$m/linked", "$m/snap";
}

# --- A killed mount, and a paused one
($a, $b) = map { opened("$_/held") } $m, $n;
syswrite $a, 'kept';
flock $a, LOCK_EX;
syswrite $a, ' unsaid';
my $since = time;
kill STOP => $mounts[0]->pid;
ok(flock($b, LOCK_EX), 'a host that has fallen silent loses its lock');
timing_ok(time - $since, '<', 25, 'in time');
syswrite $b, 'other';
flock $b, LOCK_UN;
kill CONT => $mounts[0]->pid;
is(error_of(sub { syswrite $a, 'late' }), 'EIO', 'when it is back, who had the lock can not write');
is(error_of(sub { sysread $a, my $got, 1 }), 'EIO', 'nor read');
like($mounts[0]->log_text, qr/this process was stopped/, 'the log has the cause');
is(error_of(sub { flock $a, LOCK_EX | LOCK_NB }), 'EIO', 'nor lock');
ok(!close $a, 'until he closes the file');
is(read_bytes("$m/held"), 'other', 'and what he wrote is not stored');
$a = opened("$m/held");
ok(flock($a, LOCK_EX | LOCK_NB), 'then all is as before');
$mounts[0]->signal('KILL');
ok(flock($b, LOCK_EX), 'the locks of a mount that died are free after a while');
close $b;

# --- Descriptors that children have inherited
{
    my $first = opened("$n/inherited");
    fcntl_lock($first, F_SETLK, F_WRLCK) eq 1 or die 'the first lock failed';
    pipe(my $wait, my $go) or die "pipe: $!";
    my $keeper = fork // die;
    if ($keeper == 0) { close $go; sysread $wait, my $byte, 1; POSIX::_exit(0) }
    close $first;
    my $second = opened("$n/inherited");
    fcntl_lock($second, F_SETLK, F_WRLCK) eq 1 or die 'the second lock failed';
    close $go;
    waitpid $keeper, 0;
    my $in_child = sub {
        my ($file, $type) = @_;
        my $pid = fork // die;
        POSIX::_exit(fcntl_lock($file, F_SETLK, $type) eq 1 ? 0 : 1) if $pid == 0;
        waitpid $pid, 0;
        return $? == 0;
    };
    ok(!$in_child->($second, F_WRLCK), "the exit of a child with an old descriptor leaves its parent's newer lock");
    close $second;

    my $shared = opened("$n/inherited", O_RDONLY);
    ok($in_child->($shared, F_RDLCK), "child $_ locks through a shared read-only descriptor") for 1, 2;
    close $shared;
    my $writer = opened("$n/inherited");
    wait_until('its last close to end both locks', sub { fcntl_lock($writer, F_SETLK, F_WRLCK) eq 1 });
    close $writer;
}

done_testing;
