"""The cases of t/mount/files/524_mount_shared_files.t. usage: shared_files.py CASE M N

M and N are one empty directory on two mounts. A case prints what it observed.
"""
import contextlib
import fcntl
import mmap
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from open_files import attempt, get, put, wait_for

APPEND = os.O_WRONLY | os.O_APPEND
REWRITE = os.O_WRONLY | os.O_TRUNC


def opened(path, flags, data=b""):
    fd = os.open(path, flags, 0o644)
    if data:
        os.write(fd, data)
    return fd


def shell(script, *arguments):
    subprocess.run(["bash", "-ec", script, "-", *arguments], check=True)


@contextlib.contextmanager
def other_writer(path, flags, data=b""):
    """A child writes the data, and keeps the file open during the block."""
    ready, finish = os.pipe(), os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(finish[1])
            os.chdir(os.path.dirname(path))
            fd = opened(os.path.basename(path), flags, data)
            os.write(ready[1], b".")
            os.read(finish[0], 1)
            os.close(fd)
        finally:
            os._exit(0)
    os.close(ready[1])
    assert os.read(ready[0], 1), "the child could not write"
    yield
    os.close(finish[1])
    os.waitpid(child, 0)


# --- Locks

def lock_updates_reader(m, n):
    put(m + "/f", b"1")
    reader = opened(n + "/f", os.O_RDONLY)
    put(m + "/f", b"22")
    os.stat(n + "/f")
    before = os.pread(reader, 9, 0)
    fcntl.flock(reader, fcntl.LOCK_SH)
    return before, os.pread(reader, 9, 0), os.fstat(reader).st_nlink


def shell_counter(m, n):
    put(m + "/f", b"0\n")
    shell('''for f; do
               for i in {1..25}; do (flock 9; read n <&9; echo $((n + 1)) >"$f") 9<"$f"; done &
             done; wait''', *[m + "/f", n + "/f"] * 2)
    return int(get(m + "/f"))


def lock_updates_position(m, n):
    put(m + "/f", b"12345")
    fd = opened(m + "/f", os.O_RDWR | os.O_APPEND)
    os.close(opened(n + "/f", APPEND, b"678"))
    fcntl.flock(fd, fcntl.LOCK_EX)
    os.write(fd, b"9")
    return os.lseek(fd, 0, os.SEEK_CUR)


def truncation_lowers_position(m, n):
    put(m + "/f", b"12345")
    put(m + "/g", b"other")
    fd = opened(m + "/f", os.O_RDWR | os.O_APPEND)
    fcntl.flock(fd, fcntl.LOCK_SH)
    os.rename(n + "/f", n + "/g")
    opened(m + "/g", REWRITE)
    os.write(fd, b"6")
    return os.lseek(fd, 0, os.SEEK_CUR), os.pread(fd, 9, 0)


def removed_lock_file(m, n):
    holder = opened(m + "/lock", REWRITE | os.O_CREAT)
    fcntl.flock(holder, fcntl.LOCK_EX)
    waiter = opened(n + "/lock", REWRITE | os.O_CREAT)
    time.sleep(1.2)  # until the kernel has no cached name
    os.unlink(m + "/lock")
    os.close(holder)
    fcntl.flock(waiter, fcntl.LOCK_EX)
    return os.path.exists(n + "/lock"), os.fstat(waiter).st_nlink


def two_upgrades(m, n):
    def upgrade(fd):
        status = subprocess.run(["flock", "-x", "-w", "20", "0"], stdin=fd).returncode
        fcntl.flock(fd, fcntl.LOCK_UN)
        return status

    put(m + "/f", b"")
    statuses = []
    for hosts in (m, m), (m, n):
        fds = [opened(host + "/f", os.O_RDONLY) for host in hosts]
        for fd in fds:
            fcntl.flock(fd, fcntl.LOCK_SH)
        statuses += ThreadPoolExecutor(2).map(upgrade, fds)
    return statuses


# --- Versions

def send_all(fd):
    with open(os.memfd_create("copy"), "rb") as copy:
        while os.sendfile(copy.fileno(), fd, None, 1 << 20):
            pass
        os.close(fd)
        return os.pread(copy.fileno(), 1 << 20, 0)


def sendfile_of_versions(m, n):
    def replace():
        for version in versions * 30:
            put(m + "/new", version)
            os.rename(m + "/new", m + "/f")

    versions = [b"a" * 300, b"b" * 70000, b"c" * 20, b"d" * 9000]
    readers = []
    for version in versions:
        put(m + "/f", version)
        readers.append(opened(n + "/f", os.O_RDONLY))
    are_kept = [send_all(fd) for fd in readers] == versions
    replacing, damaged = ThreadPoolExecutor(1).submit(replace), 0
    while not replacing.done():
        damaged += send_all(opened(n + "/f", os.O_RDONLY)) not in versions
    replacing.result()
    return are_kept, damaged


def log_cut_beside_appender(m, n):
    """Both hosts keep emptying a log. Returns whether reads met that, and how many got zeros."""
    def cut():
        for _ in range(200):
            time.sleep(0.02)
            os.truncate(n + "/f", 0)
        for _ in range(30):
            time.sleep(0.15)
            shell('truncate -s0 "$1"', m + "/f")

    def append():
        while not cutting.done():
            os.write(appender, b"a line of the log\n")
            time.sleep(0.0005)

    def send():
        with open(os.memfd_create("copy"), "rb") as copy:
            while os.sendfile(copy.fileno(), reader, copy.tell(), 1 << 20):
                pass
            return os.pread(copy.fileno(), 1 << 20, 0)

    put(m + "/f", b"")
    reader = opened(m + "/f", os.O_RDONLY)  # before the writer, so that read uses the pages too
    appender = opened(m + "/f", APPEND)
    pool = ThreadPoolExecutor(2)
    cutting = pool.submit(cut)
    appending = pool.submit(append)
    last, cuts, damaged = b"", 0, 0
    while not appending.done():
        for got in send(), os.pread(reader, 1 << 20, 0):
            cuts += len(got) < len(last)
            damaged += b"\0" in got
            last = got
    cutting.result()
    appending.result()
    return cuts > 10, damaged


def reader_beside_appender(m, n):
    put(m + "/f", b"a" * 200000)
    with other_writer(n + "/f", APPEND):
        reader = opened(n + "/f", os.O_RDONLY)
        first = os.read(reader, 1)
        put(m + "/f", b"b" * 200000)
        return first, get(n + "/f")[:1], os.pread(reader, 1, 199999)


def lock_beside_rewrite(m, n):
    put(m + "/f", b"old")
    with other_writer(m + "/f", os.O_RDWR | os.O_TRUNC, b"new"):
        shell('flock -s "$1" true', m + "/f")
        during = get(m + "/f"), get(n + "/f")
    return during, get(n + "/f")


def rewrite_discards_edit(m, n):
    put(m + "/f", b"old")
    editor = opened(m + "/f", os.O_RDWR, b"x")
    put(m + "/f", b"new")
    return attempt(os.fsync, editor), get(n + "/f")


# --- Unstored data

def append_delay(m, n):
    put(m + "/log", b"1")
    with other_writer(m + "/log", APPEND, b"2"):
        start = time.monotonic()
        assert wait_for(n + "/log", b"12") == b"12"
        return "%.3f" % (time.monotonic() - start)


def conflict_spares_appender(m, n):
    put(m + "/f", b"old")
    editor, appender = opened(m + "/f", os.O_RDWR, b"x"), opened(m + "/f", APPEND)
    put(n + "/f", b"new")
    attempt(os.close, editor)
    return attempt(os.write, appender, b" line"), attempt(os.close, appender), get(n + "/f")


def chmod_beside_writer(m, n):
    modes = []
    for flags in os.O_RDWR, REWRITE:
        put(m + "/f", b"old")
        with other_writer(m + "/f", flags, b"new"):
            os.chmod(m + "/f", 0o640)
            during = os.stat(n + "/f").st_mode
            os.chmod(n + "/f", 0o600)
        modes.append("%o %o" % (during & 0o777, os.stat(n + "/f").st_mode & 0o777))
    return modes, get(n + "/f")


# --- Names

def moved_working_directory(m, n):
    """Nothing on M uses the new path, so the first use of the directory must correct getcwd."""
    def move(old, new):
        os.rename(n + old, n + new)
        above = attempt(get, "../f")
        return attempt(os.getcwd).replace(m, ""), above

    for name in "a", "b":
        os.mkdir(m + "/" + name)
        put(m + "/" + name + "/f", name.encode())
    os.mkdir(m + "/a/job")
    os.chdir(m + "/a/job")
    return move("/a/job", "/b/job"), move("/b/job", "/b/done"), move("/b", "/a/c")


def inner_rewrite(m, n):
    seen = []
    for command in '(flock 9; echo data >f) 9>f', '(echo data >/dev/stdout) >f', 'echo data >f 2>f':
        put(m + "/f", b"old")
        subprocess.run(["bash", "-c", command], cwd=m, check=True)
        seen.append(get(n + "/f"))
    return seen


def rewrite_keeps_pending_mode(m, n):
    fd = os.open(m + "/f", os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644)
    os.fchmod(fd, 0o600)
    put(m + "/f", b"secret")
    os.close(fd)
    return oct(os.stat(n + "/f").st_mode), get(n + "/f")


def widened_rewrite(m, n):
    put(m + "/f", b"secret")
    os.chmod(m + "/f", 0o600)
    os.fchmod(os.open(m + "/f", os.O_WRONLY | os.O_TRUNC), 0o744)
    return oct(os.stat(n + "/f").st_mode), get(n + "/f")


def unlinked_rewrite(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"new")
    os.unlink(m + "/f")
    return get("/proc/self/fd/%d" % fd)


def relocked_lock_file(m, n):
    """Each open can get the kernel's address of the last one, whose release may still be waiting."""
    put(m + "/lock", b"")
    script = """t=$(mktemp -d); for p in 1 2 3; do for i in $(seq 20); do
        (flock 9; mkdir $t/x || exit; sleep .01; rmdir $t/x) 9>lock; done & done; wait; rmdir $t"""
    return subprocess.run(["bash", "-c", script], cwd=m, capture_output=True).stderr


def emptied_log(m, n):
    put(m + "/f", b"old")
    logger, reader = os.open(m + "/f", os.O_WRONLY | os.O_APPEND), os.open(m + "/f", os.O_RDONLY)
    subprocess.run(["truncate", "-s0", m + "/f"], check=True)
    os.write(logger, b"line")
    return os.pread(reader, 9, 0)


def emptied_busy_log(m, n):
    put(m + "/f", b"old")
    logger, reader = opened(m + "/f", APPEND), opened(m + "/f", os.O_RDONLY)
    os.read(reader, 9)
    with other_writer(m + "/f", REWRITE):
        os.write(logger, b"first")
    os.write(logger, b" line")
    return os.pread(reader, 20, 0)


def mappings_across_rewrite(m, n):
    put(m + "/f", b"aa")
    os.open(m + "/f", os.O_RDONLY)
    first = mmap.mmap(os.open(m + "/f", os.O_RDWR), 2)
    put(m + "/f", b"bb")
    second = mmap.mmap(os.open(m + "/f", os.O_RDWR), 2)
    first[0:1], second[1:2] = b"X", b"Y"
    first.flush()
    second.flush()
    return get(n + "/f")


def changes_by_name(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"abcdef")
    os.truncate(m + "/f", 3)
    os.rename(m + "/f", m + "/g")
    return get(n + "/g")


def renamed_fifo(m, n):
    os.mkfifo(m + "/p")
    fd = os.open(m + "/p", os.O_RDWR)
    os.rename(n + "/p", n + "/q")
    os.write(os.open(m + "/q", os.O_WRONLY | os.O_NONBLOCK), b"hi")
    return os.read(fd, 2)


def mapped_links(m, n):
    """M makes the link, and N finds it by a lookup. No msync precedes the reads."""
    os.mkdir(m + "/d")
    put(m + "/f", b"..")
    os.link(m + "/f", m + "/d/g")
    seen = []
    for here, there, letters in (m, n, b"ab"), (n, m, b"cd"):
        with open(here + "/f", "r+b") as f, open(here + "/d/g", "r+b") as g:
            with mmap.mmap(f.fileno(), 2) as first, mmap.mmap(g.fileno(), 2) as second:
                first[0], second[1] = letters
                seen += first[:], second[:]
                first.flush()
        seen.append(get(there + "/f"))
    return b" ".join(seen)


def rewrite_during_replacement(m, n):
    def replace():
        for _ in range(100):
            put(n + "/new", b"there")
            os.rename(n + "/new", n + "/f")

    def repeat(*call):
        results = set()
        while not replacing.done():
            results.add(attempt(*call))
        return results

    put(n + "/f", b"there")
    pool = ThreadPoolExecutor(2)
    replacing = pool.submit(replace)
    rewriting = pool.submit(repeat, put, m + "/f", b"here")
    results = repeat(get, m + "/f") | rewriting.result() - {"ESTALE"}  # its file was replaced
    replacing.result()
    return sorted(result for result in results if isinstance(result, str))


# --- Rewrites on one host

def service_log(m, n):
    put(m + "/log", b"previous run")
    reader = opened(m + "/log", os.O_RDONLY)
    with other_writer(m + "/log", REWRITE, b"ready"):
        during = get(m + "/log"), os.pread(reader, 99, 0), os.stat(m + "/log").st_size
    return during, get(n + "/log")


def two_truncations(m, n):
    put(m + "/f", b"old")
    first = opened(m + "/f", REWRITE, b"11")
    with other_writer(m + "/f", REWRITE, b"2"):
        os.write(first, b"1")
    os.close(first)
    return get(n + "/f").replace(b"\0", b".")


os.umask(0o022)
print(globals()[sys.argv[1]](*sys.argv[2:]))
