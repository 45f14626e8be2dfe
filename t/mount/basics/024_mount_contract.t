#!/usr/bin/perl
# Shows the statements of the mount's contract (docs/reference/mount.md#the-contract) that no test of
# their subject shows. The contract cites the checks by their names. Two mounts stand for two hosts.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Inotify;
use Cairn::Mount qw(error_of read_bytes write_bytes);
use Cairn::MountReports qw(becomes);
use Cairn::Short qw(transcript);
use Cairn::System qw(saved_files);
use Cairn::Timing qw(timing_ok);

my $cluster = start_cluster();
sub mount { return Cairn::Crashes->new(source => $cluster->endpoints . '/app', @_) }
my ($here, $there) = (mount(options => 'allow_other'), mount());
chmod 0755, $_->{folder} for $here, $there;
umask 022;
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

# `a` and `b` are one new directory on the two hosts, and `key` is its prefix. `f` is a file in it.
my $PRELUDE = <<'END';
import ctypes, errno, fcntl, mmap, os, subprocess, sys, threading, time
from os import O_APPEND, O_CREAT, O_EXCL, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY
a, b, key, program = sys.argv[1:]
af, bf = a + "f", b + "f"
libc = ctypes.CDLL(None, use_errno=True)
def attempt(function, *arguments):
    try: function(*arguments)
    except OSError as error: return errno.errorcode[error.errno]
    return "ok"
def check(result):
    if result < 0: raise OSError(ctypes.get_errno(), "")
def begin(path, flags, text):
    fd = os.open(path, flags)
    os.write(fd, text.encode())
    return fd
def put(path, text, flags=O_CREAT | O_TRUNC): os.close(begin(path, O_WRONLY | flags, text))
def get(path):
    if not os.path.exists(path): return "absent"
    with open(path) as file: return file.read()
def read(fd): return os.pread(fd, 99, 0).decode()
def cairn(*words): return subprocess.run([program, *words], capture_output=True).returncode
def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)
def in_child(function):
    pid = os.fork()
    if pid == 0: print(function(), end=" ", flush=True), os._exit(0)
    return pid
def quota():
    assert cairn("quota", "set", key, "--bytes", "20000") == 0
    until(lambda: cairn("put", key + "probe", "x" * 30000) != 0)
    cairn("del", key + "probe")
def refused_close():
    quota()
    assert attempt(put, a + "long", "x" * 30000, O_CREAT) == "EDQUOT"
os.mkdir(a)
put(af, "old")
END

my $case = 0;

# Runs Python in a new directory, and returns what it prints.
sub py {
    my ($code) = @_;
    $case++;
    my @paths = map { $_->path("$case/") } $here, $there;
    return transcript([ qw(python3 -ISc), "$PRELUDE$code", @paths, "app/$case/", bin('cairn') ], timeout => 120) =~ s/\s+\z//r;
}

# The path of the saved copy of a file of the last case.
sub saved {
    my ($name) = @_;
    return eval { wait_until('the copy', sub { ($here->log_text =~ m{changes saved path=$case/$name .* file=(\S+)$}m)[0] }) } // 'none';
}

# --- A host falls silent. Its locks pass while the other cases run.
my $silent = mount();
my $holder = new_shell($silent->root);
$holder->('echo old | tee state >victim');
my $before_locks = time;
$holder->('exec 8>>asked 9>>unasked; flock 8; flock 9');
$holder->(q{perl -e 'open F, "+<", "state"; syswrite F, "new"; kill STOP => $$' & editor=$!; until grep -q new state; do :; done});
my $silent_worker = $silent->worker;
kill 'STOP', $silent_worker;
my $stopped = time;
my $rival   = start_session("$there->{folder}/rival", 'flock', $there->path('asked'), qw(date +%s.%N));

# --- Storing data
is(py(<<'END'), 'new', 'the exit of a child with the last copy stores the file');
fd = begin(af, O_WRONLY, "new")
wait, go = os.pipe()
pid = os.fork()
if pid == 0: os.read(wait, 1), os._exit(0)
os.close(fd)
os.write(go, b".")
os.waitpid(pid, 0)
print(get(bf))
END

# sync(2) does to each file system what syncfs does. Here it would disturb the mappings of other tests.
is(py(<<'END'), 'old', 'syncfs and an fsync of the directory store nothing');
fd = begin(af, O_WRONLY, "new")
check(libc.syncfs(fd))
os.fsync(os.open(a, O_RDONLY))
print(get(bf))
END
is(py(<<'END'), 'd,f d,f,g d,f,g,s d,g,h,s d,h,s h,s', 'changes of names are stored when they return');
for call, *paths in ((os.mkdir, "d"), (os.link, "f", "g"), (os.symlink, "f", "s"), (os.rename, "f", "h"),
                     (os.unlink, "g"), (os.rmdir, "d")):
    call(*(a + path for path in paths))
    print(",".join(sorted(os.listdir(b))), end=" ")
END

# --- Errors in storing
is(py('refused_close(); print(attempt(os.link, a + "long", a + "g")); os.unlink(a + "long")'),
    'EDQUOT', 'link fails while the file is not stored');
is(py(<<'END'), 'True', 'a refused write can be repeated');
quota()
fd = os.open(af, O_WRONLY | O_TRUNC)
write = lambda: attempt(os.write, fd, b"x" * 70000)
until(lambda: write() == "EDQUOT")
cairn("quota", "remove", key)
until(lambda: write() == "ok")
size = os.lseek(fd, 0, os.SEEK_CUR)
os.close(fd)
print(get(bf) == "x" * size)
END
is(py(<<'END'), 'ESTALE EIO ok', 'a saved file cannot be linked, but another host can rename it');
fd = begin(a + "new", O_WRONLY | O_CREAT | O_EXCL, "A")
put(b + "new", "BB", 0)
print(attempt(os.close, fd), attempt(os.link, a + "new", a + "g"), attempt(os.rename, b + "new", b + "h"))
END

# --- What others see
is(py(<<'END'), 'x xy old', 'local writers and readers share one copy');
reader = os.open(af, O_RDONLY)
first = begin(af, O_WRONLY | O_TRUNC, "x")
print(get(af), end=" ")
os.pwrite(os.open(af, O_WRONLY), b"y", 1)
print(read(reader), get(bf))
END
is(py(<<'END'), 'True', 'a reader gets whole versions of a file that is replaced by rename');
versions = ["x" * 300000, "y" * 200000]
def replace():
    for i in range(20):
        put(a + "new", versions[i % 2])
        os.rename(a + "new", af)
writer = threading.Thread(target=replace)
writer.start()
seen = set()
while writer.is_alive(): seen |= {get(af), get(bf)}
print(seen <= {"old", *versions} and get(bf) == versions[1])
END
mkdir $here->path('watched') or die "mkdir: $!";
my $watcher = Cairn::Inotify->inotifywait($here->path('watched'));
write_bytes($_->[0]->path('watched', $_->[1]), 'x') for [ $there, 'far' ], [ $here, 'near' ];
like($watcher->until(qr/^CLOSE_WRITE/), qr/\ACREATE near(?!.*far)/, 'inotify reports only local changes');
$watcher->stop;

# --- Appends and conflicts
is(py(<<'END'), 'True', "each appended line is stored once, in its writer's order");
lines = {host: [f"{host}{i}" for i in range(100)] for host in (a, b)}
def append(host):
    for line in lines[host]: put(host + "log", line + "\n", O_CREAT | O_APPEND)
writers = [threading.Thread(target=append, args=[host]) for host in lines]
for writer in writers: writer.start()
for writer in writers: writer.join()
log = get(b + "log").splitlines()
print(len(log) == 200 and all([line for line in log if line.startswith(host)] == lines[host] for host in lines))
END
is(py(<<'END') . ' ' . read_bytes(saved('f')), 'ESTALE Bld olA', 'the second of two edits gets ESTALE, and is saved');
os.chown(af, 7, 7)
fd = os.open(af, O_WRONLY)
os.pwrite(fd, b"A", 2)
os.utime(fd, (1000, 1000))
put(bf, "B", 0)
print(attempt(os.close, fd), get(bf))
END
my ($mode, $owner, $time) = (stat saved('f'))[ 2, 4, 9 ];
is_deeply([ $mode & 07777, $owner, $time > 1000 ], [ 0600, 0, 1 ], 'a saved file has its own owner, mode and time');

my %flags = (edit => 0, append => 'O_APPEND', rewrite => 'O_TRUNC');
for ([ append => 'ok ABB' ], [ edit => 'ESTALE BBd' ], [ rewrite => 'ok A' ]) {
    my ($what, $expected) = @$_;
    is(py(qq{fd = begin(af, O_WRONLY | O_TRUNC, "A"); put(bf, "BB", $flags{$what}); print(attempt(os.close, fd), get(bf))}),
        $expected, "a rewrite meets another host's $what");
}
is(py(<<'END'), 'ESTALE B', 'after its first store, a rewrite is an edit');
fd = begin(af, O_WRONLY | O_TRUNC, "A")
os.fsync(fd)
put(bf, "B", 0)
print(attempt(lambda: (os.write(fd, b"A"), os.close(fd))), get(bf))
END

my %fates = (replaced => 'put(b + "new", "new"); os.rename(b + "new", bf)', removed => 'os.unlink(bf)');
for (
    [ edit    => replaced => 'ESTALE new',    'Ald' ],
    [ edit    => removed  => 'ESTALE absent', 'Ald' ],
    [ append  => replaced => 'ESTALE new',    'oldA' ],
    [ append  => removed  => 'ESTALE absent', 'oldA' ],
    [ rewrite => replaced => 'ESTALE new',    'A' ],
    [ rewrite => removed  => 'ESTALE absent', 'A' ],
) {
    my ($way, $fate, @expected) = @$_;

    # An earlier append would be stored at once.
    my ($early, $late) = $way eq 'append' ? ('', 'A') : ('A', '');
    my $result = py(<<"END");
fd = begin(af, O_WRONLY | $flags{$way}, "$early")
$fates{$fate}
print(attempt(lambda: (os.write(fd, b"$late"), os.close(fd))), get(bf))
END
    is_deeply([ $result, @expected > 1 ? read_bytes(saved('f')) : () ], \@expected, "$way, while the file is $fate");
}

# --- Names
is(py(<<'END'), '2', 'st_ino of a key that no mount has written changes with each put');
print(len({cairn("put", key + "plain", value) or os.stat(a + "plain").st_ino for value in "12"}))
END
is(py('os.symlink("f", a + "s"); cairn("put", key + "s", "g"); print(os.readlink(a + "s"))'),
    'g', 'cairn put redirects a symbolic link');
is(py(<<'END'), 'True', 'a name can have any bytes');
name = os.fsdecode(bytes(range(1, 256)).replace(b"/", b""))
put(a + name, "x")
print(name in os.listdir(b))
END

# --- Descriptors
my %changes = (rewrite => 'put(bf, "B")', truncation => 'os.truncate(bf, 1)', replacement => $fates{replaced});
for my $what (sort keys %changes) {
    is(py(qq{fd = os.open(af, O_RDONLY); $changes{$what}; print(get(af) != "old", read(fd))}),
        'True old', "a reader keeps its version after another host's $what");
}
is(py('fd = os.open(af, O_RDONLY); read(fd); put(bf, "B", 0); os.fstat(fd); print(read(fd))'),
    'Bld', "a reader sees another host's edit after fstat");
for my $user ('os.open(af, O_WRONLY | O_APPEND)', 'fcntl.flock(os.open(af, O_RDONLY), fcntl.LOCK_SH)') {
    is(py(qq{fd = os.open(af, O_RDONLY); read(fd); $user; put(bf, "B"); os.fstat(fd); print(read(fd))}),
        'B', "a reader follows a rewrite beside $user");
}
my %looks = (open => 'os.open(af, O_RDONLY)', fstat => 'os.fstat(fd)');
for my $call (sort keys %looks) {
    is(py(qq{fd = os.open(af, O_RDWR); read(fd); put(bf, "new", 0); $looks{$call}; print(read(fd))}),
        'new', "a writable descriptor sees another host's write after $call");
}
is(py(<<'END'), 'old new', 'so does its sendfile, which uses the pages');
fd, (out, into) = os.open(af, O_RDWR), os.pipe()
send = lambda: os.read(out, os.sendfile(into, fd, 0, 3)).decode()
before = send()
put(bf, "new", 0)
os.fstat(fd)
print(before, send())
END

# --- Locks
is(py(<<'END'), 'new 0 put', 'a lock stops neither a write nor cairn put');
fcntl.flock(os.open(af, O_RDONLY), fcntl.LOCK_EX)
put(bf, "new", 0)
print(get(bf), cairn("put", key + "f", "put"), get(bf))
END
is(py(<<'END'), 'ok EAGAIN ok', "a directory's lock excludes only its own host");
print(*(attempt(fcntl.flock, os.open(host, O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB) for host in (a, a, b)))
END
my %releases = ('an unlock' => 'LOCK_UN', 'a downgrade' => 'LOCK_SH');
for my $release (sort keys %releases) {
    is(py(<<"END"), 'new', "the locked file is stored before $release");
fd = os.open(af, O_RDWR)
fcntl.lockf(fd, fcntl.LOCK_EX)
os.write(fd, b"new")
fcntl.lockf(fd, fcntl.$releases{$release})
fcntl.lockf(os.open(bf, O_RDONLY), fcntl.LOCK_SH)
print(get(bf))
END
}
is(py(<<'END') . ' ' . -s saved('long'), 'absent 30000', 'an unlock gives up a closed file that cannot be stored');
fd = os.open(af, O_RDONLY)
fcntl.flock(fd, fcntl.LOCK_EX)
refused_close()
fcntl.flock(fd, fcntl.LOCK_UN)
fcntl.flock(os.open(bf, O_RDONLY), fcntl.LOCK_EX)
cairn("quota", "remove", key)
print(get(a + "long"))
END
my %claims = (
    mkdir  => [ 'os.mkdir(lock)',                   'os.rmdir(lock)' ],
    link   => [ 'os.link(a + "token", lock)',       'os.unlink(lock)' ],
    O_EXCL => [ 'put(lock, "x", O_CREAT | O_EXCL)', 'os.unlink(lock)' ],
);
for my $call (sort keys %claims) {
    is(py(<<"END"), 'old old', "a lock made by $call neither updates nor stores open files");
lock = a + "lock"
for name in "token", "g": put(a + name, "old")
reader = os.open(af, O_RDONLY)
put(bf, "newer", 0)
$claims{$call}[0]
writer = begin(a + "g", O_WRONLY, "new")
$claims{$call}[1]
print(read(reader), get(b + "g"))
END
}

# Two processes each hold one byte, and then ask for the other's.
my $deadlock = <<'END';
def cross(path, own, to_other, from_other):
    fd = os.open(path, O_RDWR)
    fcntl.lockf(fd, fcntl.LOCK_EX, 1, own)
    os.write(to_other, b"."), os.read(from_other, 1)
    return attempt(fcntl.lockf, fd, fcntl.LOCK_EX, 1, 1 - own)
(r0, w0), (r1, w1) = os.pipe(), os.pipe()
pids = [in_child(lambda: cross(af, 0, w1, r0)), in_child(lambda: cross(other, 1, w0, r1))]
END
like(py("other = af\n${deadlock}os.wait(), os.wait()"), qr/\AEDEADL\w+ ok\z/, 'a deadlock within one mount gives EDEADLK');
is(py("other = bf\n$deadlock" . <<'END'), '0', 'a deadlock between two mounts lasts');
time.sleep(2)
print(os.waitpid(-1, os.WNOHANG)[0], flush=True)
for signal in 19, 9:
    for pid in pids: os.kill(pid, signal)
os.wait(), os.wait()
END

# --- Mappings
my %syncs = (msync => 'pages.flush()', fsync => 'os.fsync(fd)');
for my $call (sort keys %syncs) {
    is(py(qq{fd = os.open(af, O_RDWR); pages = mmap.mmap(fd, 0); pages[:] = b"new"; $syncs{$call}; print(get(bf))}),
        'new', "$call stores a mapping");
}
is(py(<<'END'), 'old old new', 'a mapping keeps its pages until a lock');
fd = os.open(af, O_RDONLY)
pages = mmap.mmap(fd, 0, access=mmap.ACCESS_READ)
seen = [pages[:]]
put(bf, "new", 0)
seen.append(pages[:])
fcntl.flock(fd, fcntl.LOCK_SH)
print(b" ".join(seen + [pages[:]]).decode())
END

# --- Attributes
is(py('os.seteuid(65534); print(attempt(os.listdir, a), attempt(os.listdir, b))'), 'ok EACCES', 'other users need allow_other');
my $set_rights = 'os.fchmod(fd, 0o640); os.fchown(fd, 7, 8)';
my $rights     = 'status = os.stat(path); print(oct(status.st_mode), status.st_uid, status.st_gid, get(path))';
like(py(qq{fd = begin(af, O_WRONLY, "new"); $set_rights; path = bf; $rights}), qr/\A0o100640 7 8 /, 'chmod and chown are stored at once');
is(py(qq{fd = begin(a + "g", O_WRONLY | O_CREAT, "new"); $set_rights; os.fsync(fd); path = b + "g"; $rights}),
    '0o100640 7 8 new', 'or with the first data of a new file');
is(py('os.utime(af, ns=(0, 123456789)); print(os.stat(bf).st_mtime_ns)'), 123456000, 'times have microseconds');
is(py('os.utime(af, (500, 1000)); get(bf); print(os.stat(bf).st_atime)'), '1000.0', 'atime shows the modification time');

# --- Sizes and missing features
is(py('print(*(attempt(put, a + "n" * size, "x") for size in (255, 256)))'), 'ok ENAMETOOLONG', 'a name has at most 255 bytes');
is(py(<<'END'), 'ok ENAMETOOLONG', 'a path has at most 511 bytes, with the prefix');
directory = "d" * 254 + "/"
os.mkdir(a + directory)
print(*(attempt(put, a + directory + "n" * (size - len(key + directory)), "x") for size in (511, 512)))
END

# The file is removed first, so that its size is never stored.
is(py(<<'END'), 'EFBIG ok', 'a file has at most 256 GiB');
fd = os.open(af, O_RDWR)
os.unlink(af)
print(*(attempt(os.ftruncate, fd, (256 << 30) + more) for more in (1, 0)))
END
is(py(<<'END'), 'EDQUOT', 'fallocate reserves no space');
fd = os.open(af, O_WRONLY)
check(libc.fallocate(fd, 1, ctypes.c_long(0), ctypes.c_long(1 << 20)))    # FALLOC_FL_KEEP_SIZE
quota()
print(attempt(lambda: (os.write(fd, b"x" * 30000), os.close(fd))))
os.unlink(af)
END
my %features = (
    'a reflink'     => 'subprocess.run(["cp", "--reflink=always", af, a + "g"], capture_output=True).returncode == 0',
    'chattr'        => 'subprocess.run(["chattr", "+i", af], capture_output=True).returncode == 0',
    'finding holes' => 'os.truncate(af, 1 << 20) or os.lseek(os.open(af, O_RDONLY), 0, os.SEEK_HOLE) < 1 << 20',
    'a file handle' => 'opens_by_handle()',
);
for my $feature (sort keys %features) {
    is(py(<<"END"), 'False', "$feature does not work");
def opens_by_handle():    # on another mount, as after an NFS server's restart
    handle = ctypes.create_string_buffer((128).to_bytes(4, sys.byteorder), 136)
    if libc.name_to_handle_at(-100, af.encode(), handle, ctypes.byref(ctypes.c_int()), 0) < 0: return False
    return libc.open_by_handle_at(os.open(b, O_RDONLY), handle, O_RDONLY) >= 0
print($features{$feature})
END
}

# --- The silent host returns
await_exit($rival);
my $passed = read_bytes("$there->{folder}/rival");
unlink "$there->{folder}/rival";
cmp_ok($passed - $before_locks, '>=', 12, 'a silent host keeps its lock for 12 seconds');
timing_ok($passed - $stopped, '<', 14, 'and no longer');
kill 'CONT', $silent_worker;
wait_until('the loss', sub { $silent->log_text =~ /locks lost/ });
is($there->login('flock -n unasked echo free'), 'free', 'it also loses a lock that nobody has asked for');
is(join(' ', map { $holder->($_) } 'echo x >victim', 'rm victim', 'mkdir new', 'mv victim new', 'chmod 600 victim'),
    'EIO EIO EIO EIO EIO', 'a former holder and its children can change nothing');
wait_until('the copy', sub { $silent->log_text =~ /changes saved path=state reason=lock-lost/ });
is_deeply([ read_bytes($there->path('state')), @{ saved_files($silent) } ], [ "old\n", "new\n" ], 'its unstored changes are saved');
$holder->('kill -9 $editor; wait $editor 2>/dev/null; true');
$holder->("exec $_>&-") for 8, 9;    # If one close fails, bash keeps copies of the others in that command.
becomes(sub { $holder->('flock asked sh -c "echo again >victim"') }, '',
    'after closing its lock files, it can lock and write again');
$holder->();

# --- Crashes
my $crashing = mount();
my $writer   = new_shell($crashing->root);
$writer->('echo old >lost');
$writer->(q{perl -e 'open F, ">", "lost"; syswrite F, "new"; kill STOP => $$' & editor=$!; until grep -q new lost; do :; done});
$crashing->crash;
$writer->('kill -9 $editor');
$writer->();
is($crashing->unmount, 0, 'a mount ends after a crash');
is_deeply([ read_bytes($there->path('lost')), @{ saved_files($crashing) } ], ["old\n"], 'a crash loses unstored data, and saves nothing');

my $unkept = mount(options => 'norecover');
kill 'KILL', $unkept->pid;
$unkept->reap;
is(error_of(sub { mkdir $unkept->path('new') }), 'ENOTCONN', 'with norecover, a crash leaves the mount dead');

# --- A full cluster
my $small = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2 --map-bytes 16MiB --flush-bytes 1MiB)]);
my $full  = Cairn::Mount->new(source => $small->endpoints);
my $files = 0;
is(wait_until('a refusal', sub { write_bytes($full->path(++$files), 'x' x 500_000) =~ s/\A1\z//r }),
    'error: No space left on device', 'a full cluster gives ENOSPC');

done_testing;
