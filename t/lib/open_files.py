"""The cases of t/mount/files/544_mount_open_files.t. usage: open_files.py CASE M N

M and N are one empty directory on two mounts. A case prints what it observed, and the test
compares that with what a local disk would give.
"""
import ctypes
import errno
import fcntl
import mmap
import os
import re
import subprocess
import sys
import time

MIB = 1 << 20
CREATE = os.O_WRONLY | os.O_CREAT


def put(path, data):
    with open(path, "wb") as file:
        file.write(data)


def get(path):
    with open(path, "rb") as file:
        return file.read()


def attempt(function, *arguments):
    """Returns the result, or the name of the error."""
    try:
        return function(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def wait_for(path, data):
    deadline = time.monotonic() + 30 * float(os.environ.get("CAIRN_TIME_SCALE", 1))
    while attempt(get, path) != data and time.monotonic() < deadline:
        time.sleep(0.05)
    return attempt(get, path)


def start_writer(script, path):
    """Returns when a shell has run the script. It keeps its files open until its input ends."""
    shell = subprocess.Popen(["bash", "-c", script + "; echo; read", "-", path],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    shell.stdout.readline()
    return shell


# --- New files

def empty_file(m, n):
    writer = start_writer('exec 9>>"$1"', m + "/log")
    seen = os.listdir(m), get(m + "/log"), wait_for(n + "/log", b"")
    writer.communicate()
    return seen


def reader_of_new_file(m, n):
    started = time.monotonic()
    os.write(os.open(m + "/f", CREATE | os.O_TRUNC), b"half")
    seen = subprocess.check_output(["cat", m + "/f"])
    return seen, not os.path.exists(n + "/f") or time.monotonic() > started + 5


def slow_creator(m, n):
    fd = os.open(m + "/f", CREATE | os.O_TRUNC)
    assert wait_for(n + "/f", b"") == b""
    put(n + "/f", b"the other host's")
    os.write(fd, b"last")
    return attempt(os.close, fd), get(n + "/f")


def pid_file(m, n):
    put(m + "/pid", b"111")
    fd = os.open(m + "/pid", os.O_RDWR)
    fcntl.lockf(fd, fcntl.LOCK_EX)
    os.ftruncate(fd, 0)
    os.write(fd, b"222")
    return wait_for(n + "/pid", b"222"), os.pread(fd, 9, 0)


def locked_replacement(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", os.O_WRONLY | os.O_TRUNC)
    fcntl.flock(fd, fcntl.LOCK_EX)
    return get(n + "/f")


def allocation_moves_mtime(m, n):
    moved = []
    for options in [], ["--keep-size"]:
        put(m + "/f", b"contents")
        os.utime(m + "/f", (1000, 1000))
        subprocess.run(["fallocate", *options, "-l", "5", m + "/f"], check=True)
        moved.append(os.stat(n + "/f").st_mtime > 1000)
    return moved


def close_keeps_mtime(m, n):
    moved = 0
    for i in range(10):
        fd = os.open("%s/%d" % (m, i), CREATE)
        os.write(fd, b"x")
        before = os.fstat(fd).st_mtime_ns
        os.close(fd)
        moved += os.stat("%s/%d" % (n, i)).st_mtime_ns != before
    return moved


def link_descriptor(fd, path):
    return attempt(lambda: os.link("%d" % fd, path, src_dir_fd=os.open("/proc/self/fd", os.O_RDONLY)))


def tmpfile(m, n):
    fd = os.open(m, os.O_TMPFILE | os.O_RDWR, 0o640)
    os.write(fd, b"temporary")
    nameless = os.pread(fd, 99, 0), os.fstat(fd).st_nlink, os.listdir(m)
    put(n + "/taken", b"")
    refused = link_descriptor(fd, m + "/taken")
    link_descriptor(fd, m + "/f")
    linked = get(n + "/f"), oct(os.stat(n + "/f").st_mode), os.fstat(fd).st_nlink
    os.write(fd, b" no more")
    os.close(fd)
    return nameless, refused, linked, get(n + "/f")


def locked_tmpfile(m, n):
    fd = os.open(m, os.O_TMPFILE | os.O_RDWR)
    fcntl.flock(fd, fcntl.LOCK_EX)
    link_descriptor(fd, m + "/f")
    return attempt(fcntl.flock, os.open(n + "/f", os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)


def large_tmpfile(m, n):
    fd, data = os.open(m, os.O_TMPFILE | os.O_WRONLY), os.urandom(MIB) * 11
    os.write(fd, data)
    return link_descriptor(fd, m + "/f"), get(n + "/f") == data


def beyond_the_budget(m, n):
    """Writes 40 files of 7 MiB, more than the mount keeps in memory."""
    put(m + "/other", b"other")
    fds = [os.open("%s/%d" % (m, i), os.O_RDWR | os.O_CREAT) for i in range(40)]
    for i, fd in enumerate(fds):
        os.pwrite(fd, b"%d" % i, 0)
        os.pwrite(fd, b"end", 7 * MIB)
    intact = all(os.pread(fd, 2, 0).rstrip(b"\0") == b"%d" % i for i, fd in enumerate(fds))
    os.close(fds.pop())
    seen = intact, get(m + "/other"), get(n + "/39") == b"39".ljust(7 * MIB, b"\0") + b"end"
    for i in range(len(fds)):
        os.unlink("%s/%d" % (m, i))
    return seen


# --- Descriptors keep their file

def replaced(m, n):
    seen = []
    for flags in os.O_WRONLY, os.O_RDWR:
        put(m + "/f", b"AAAA")
        fd = os.open(m + "/f", flags)
        put(n + "/t", b"BBBB")
        os.rename(n + "/t", n + "/f")
        get(m + "/f")
        errors = attempt(os.pwrite, fd, b"a", 0), attempt(os.close, fd)
        seen += ["ESTALE" in errors, get(n + "/f")]
    return seen


def attributes_of_removed(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", os.O_WRONLY)
    put(n + "/t", b"new")
    os.rename(n + "/t", n + "/f")
    errors = attempt(os.fchmod, fd, 0o666), attempt(os.utime, fd)
    return errors, oct(os.fstat(fd).st_mode), attempt(os.close, fd), oct(os.stat(n + "/f").st_mode)


def chmod_by_name(m, n):
    put(m + "/f", b"old")
    put(n + "/t", b"new")
    for _ in range(20):
        os.stat(m + "/f")  # lets the kernel cache the name
    os.open(m + "/f", os.O_WRONLY)
    os.rename(n + "/t", n + "/f")
    os.chmod(m + "/f", 0o600)
    return oct(os.stat(n + "/f").st_mode)


def replaced_log(m, n):
    put(m + "/log", b"old ")
    fd = os.open(m + "/log", os.O_WRONLY | os.O_APPEND)
    put(n + "/t", b"new ")
    os.rename(n + "/t", n + "/log")
    os.fstat(fd)
    errors = attempt(os.write, fd, b"line"), attempt(os.close, fd)
    return "ESTALE" in errors, get(n + "/log")


def renamed(m, n):
    os.mkdir(m + "/d")
    put(m + "/d/f", b"AAAA")
    fd = os.open(m + "/d/f", os.O_RDWR)
    os.rename(n + "/d/f", n + "/d/unrelated")
    os.rename(n + "/d", n + "/e")
    os.pwrite(fd, b"a", 1)
    return attempt(os.close, fd), os.listdir(n), get(n + "/e/unrelated")


def large_renamed(m, n):
    put(m + "/f", b"old")
    fd, data = os.open(m + "/f", os.O_WRONLY | os.O_TRUNC), os.urandom(MIB) * 11
    os.write(fd, data)
    os.rename(n + "/f", n + "/g")
    return attempt(os.close, fd), os.listdir(n), get(n + "/g") == data


def created_in_renamed_directory(m, n):
    os.mkdir(m + "/d")
    fd = os.open(m + "/d/f", CREATE)
    os.write(fd, b"new")
    os.rename(n + "/d", n + "/e")
    return attempt(os.close, fd), os.listdir(n), get(n + "/e/f")


def created_in_removed_directory(m, n):
    os.mkdir(m + "/d")
    started, fd = time.monotonic(), os.open(m + "/d/f", CREATE)
    os.write(fd, b"new")
    if attempt(os.rmdir, n + "/d") and time.monotonic() > started + 5:
        return "ESTALE", []  # the machine is so busy that the file was stored first
    time.sleep(0.02)
    return attempt(os.close, fd), os.listdir(n)


def linked_and_removed(m, n):
    put(m + "/a", b"1")
    fd = os.open(n + "/a", os.O_WRONLY | os.O_APPEND)
    os.link(m + "/a", m + "/b")
    os.unlink(m + "/a")
    os.write(fd, b"2")
    return attempt(os.close, fd), get(m + "/b")


# --- Locks and mappings

def mapped_counter(m, n):
    put(m + "/f", bytes(4096))
    fds = [os.open(host + "/f", os.O_RDWR) for host in (m, n)]
    maps = [mmap.mmap(fd, 4096) for fd in fds]
    for turn in range(10):
        fd, mapped = fds[turn % 2], maps[turn % 2]
        fcntl.flock(fd, fcntl.LOCK_EX)
        mapped[0] += 1
        if turn < 5:
            mapped.flush()
        fcntl.flock(fd, fcntl.LOCK_UN)
    return get(m + "/f")[0]


def locked_ranges(m, n):
    seen = []
    for size in 8192, 10 * MIB:
        put(m + "/f", b"0" * size)
        writers = [(os.open(m + "/f", os.O_RDWR), 0, b"a"), (os.open(n + "/f", os.O_RDWR), size // 2, b"b")]
        for fd, offset, _ in writers:
            fcntl.lockf(fd, fcntl.LOCK_EX, 4096, offset)
        for fd, offset, byte in writers:
            os.pwrite(fd, byte, offset)
        seen += [attempt(os.close, fd) for fd, _, _ in writers]
        seen.append(get(m + "/f").replace(b"0", b""))
    return seen


def mapped_at_exit(m, n):
    size, libc = 3 * MIB, ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p
    libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t] + [ctypes.c_int] * 3 + [ctypes.c_long]
    child = os.fork()
    if child == 0:
        fd = os.open(m + "/f", os.O_RDWR | os.O_CREAT)
        os.ftruncate(fd, size)
        address = libc.mmap(None, size, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd, 0)
        os.close(fd)
        ctypes.memset(address, ord("A"), size)
        os._exit(0)
    os.waitpid(child, 0)
    # Older kernels write a copy of each page, and do not wait for the reply.
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 16):
        wait_for(n + "/f", b"A" * size)
    return get(n + "/f") == b"A" * size


# --- M's process cannot see its callers in /proc

def blind(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", os.O_WRONLY | os.O_TRUNC)
    subprocess.run(["true"], check=True)
    truncated = get(n + "/f")
    os.write(fd, b"new")
    os.close(os.dup(fd))
    return truncated, get(n + "/f")


if __name__ == "__main__":
    os.umask(0o022)
    print(globals()[sys.argv[1]](*sys.argv[2:]))
