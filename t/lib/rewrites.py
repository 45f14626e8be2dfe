"""The cases of t/mount/files/525_mount_rewrites.t. usage: rewrites.py CASE M N

M and N are one empty directory on two mounts. A case prints what it observed.
"""
import ctypes
import fcntl
import os
import subprocess
import sys
import threading
import time

from open_files import MIB, attempt, get, put

TRUNCATE = os.O_WRONLY | os.O_TRUNC
APPEND = os.O_WRONLY | os.O_APPEND


class Child:
    """A process that runs a generator up to its next `yield` whenever it is asked to."""

    def __init__(self, steps):
        commands, self.commands = os.pipe()
        self.answers, answers = os.pipe()
        self.pid = os.fork()
        if self.pid == 0:
            os.close(self.commands)
            try:
                while os.read(commands, 1):
                    os.write(answers, repr(attempt(next, steps, None)).encode())
            finally:
                os._exit(0)
        os.close(commands)
        os.close(answers)

    def step(self):
        os.write(self.commands, b".")
        return os.read(self.answers, 4096).decode()


def start_rewrite(path, text, flags=TRUNCATE):
    """Truncates the file and writes the text in a child, whose next step closes it."""

    def steps():
        fd = os.open(path, flags)
        os.write(fd, text)
        yield
        os.close(fd)

    child = Child(steps())
    child.step()
    return child


def write_at(path, flags, text, offset=0):
    fd = os.open(path, flags)
    os.pwrite(fd, text, offset)
    os.fsync(fd)
    os.close(fd)


def replace(path, text):
    put(path + ".new", text)
    os.rename(path + ".new", path)


# --- What happens to the file after its truncation

def idle_and_replaced(m, n):
    put(m + "/f", b"old")
    writer = start_rewrite(m + "/f", b"")
    replace(n + "/f", b"precious")
    return writer.step(), get(m + "/f"), get(n + "/f")


def idle_then(change):
    """Returns a case that calls change(m, n) while f is emptied, and not stored."""

    def case(m, n):
        put(m + "/f", b"old")
        writer = start_rewrite(m + "/f", b"")
        name = change(m, n) or "/f"
        return writer.step(), get(m + name), get(n + name)

    return case


def rewrite_there(m, n):
    put(n + "/f", b"precious")


def edit_there_and_look(m, n):
    write_at(n + "/f", os.O_WRONLY, b"O")
    os.stat(m + "/f")


def rewrite_there_and_rename(m, n):
    put(n + "/f", b"precious")
    os.rename(n + "/f", n + "/g")
    return "/g"


def replace_with_lookalike(m, n):
    old = os.stat(n + "/f")
    put(n + "/t", b"new")
    os.utime(n + "/t", ns=(old.st_atime_ns, old.st_mtime_ns))
    os.rename(n + "/t", n + "/f")


def change_no_bytes(m, n):
    os.chmod(n + "/f", 0o600)
    os.setxattr(n + "/f", "user.a", b"1")
    os.rename(n + "/f", n + "/g")
    os.link(n + "/g", n + "/h")
    return "/h"


def change_here(m, n):
    os.utime(m + "/f", (5, 5))
    write_at(m + "/f", APPEND, b"line")


idle_and_lookalike = idle_then(replace_with_lookalike)
idle_and_rewritten = idle_then(rewrite_there)
idle_and_edited = idle_then(edit_there_and_look)
idle_and_moved = idle_then(rewrite_there_and_rename)
idle_and_unchanged = idle_then(change_no_bytes)
idle_and_changed_here = idle_then(change_here)


def idle_with_appends(m, n):
    put(m + "/f", b"old;")
    writer = start_rewrite(m + "/f", b"")
    write_at(m + "/f", APPEND, b"line;")
    replace(n + "/f", b"precious")
    return writer.step(), get(n + "/f")


def overtaken_begins_again(m, n):
    put(m + "/f", b"old")
    fd = os.open(m + "/f", TRUNCATE)
    put(n + "/f", b"precious")
    os.fsync(fd)
    kept = get(n + "/f")
    os.write(fd, b"late")
    os.close(fd)
    return kept, get(n + "/f")


def slow_rewrite(m, n, first_part, look=os.fstat):
    """Its beginning is stored by the mount's timer. It then calls fstat, as stdio does."""
    put(m + "/f", b"old")
    fd = os.open(m + "/f", TRUNCATE)
    if first_part:
        os.write(fd, first_part)
    while get(n + "/f") != first_part:
        time.sleep(0.1)
    put(n + "/f", b"a longer report")
    look(fd)
    written = attempt(os.write, fd, b"short")
    os.close(fd)  # it has no unstored bytes
    return written, get(n + "/f")


def slow_and_silent(m, n):
    return slow_rewrite(m, n, b"")


def slow_and_read(m, n):
    return slow_rewrite(m, n, b"", lambda fd: get(m + "/f"))


def slow_in_parts(m, n):
    return slow_rewrite(m, n, b"one;")


def rerun(m, n):
    put(m + "/f", b"old")
    writer = start_rewrite(m + "/f", b"first run")
    os.unlink(n + "/f")
    put(n + "/f", b"rerun")
    return writer.step(), get(n + "/f")


def second_writer(m, n):
    put(m + "/f", b"previous")
    writer = start_rewrite(m + "/f", b"AAAA")
    write_at(m + "/f", os.O_WRONLY, b"BBBB", 4)
    return get(n + "/f"), writer.step(), get(n + "/f")


def remote_second_writer(m, n):
    put(m + "/f", b"previous")
    writer = start_rewrite(m + "/f", b"AAAA")
    write_at(n + "/f", os.O_WRONLY, b"BBBB", 4)
    return writer.step(), get(n + "/f")


def resizes(m, n):
    put(m + "/f", b"previous")
    writer = start_rewrite(m + "/f", b"ABCDEF")
    fd = os.open(m + "/f", os.O_WRONLY)
    os.ftruncate(fd, 5)
    os.truncate(m + "/f", 4)
    os.posix_fallocate(fd, 0, 6)
    punch_hole, keep_size = 2, 1
    ctypes.CDLL(None).fallocate(fd, punch_hole | keep_size, ctypes.c_long(1), ctypes.c_long(1))
    os.close(fd)
    return writer.step(), get(n + "/f").replace(b"\0", b".")


def large_second_writer(m, n):
    put(m + "/f", b"o" * 9 * MIB)
    writer = start_rewrite(m + "/f", b"A" * 12 * MIB)
    write_at(m + "/f", os.O_WRONLY, b"BB", MIB - 1)
    return writer.step(), get(n + "/f") == b"A" * (MIB - 1) + b"BB" + b"A" * (11 * MIB - 1)


def appends_of_both_hosts(m, n, old=b"old;"):
    put(m + "/f", old)
    writer = start_rewrite(m + "/f", b"own;")
    write_at(n + "/f", APPEND, b"there;")
    os.rename(n + "/f", n + "/g")
    write_at(n + "/g", APPEND, b"again;")
    return writer.step(), get(n + "/g")[:100]


def appends_to_a_growing_log(m, n):
    return appends_of_both_hosts(m, n, b"o" * (MIB - 1))


def appends_to_a_large_log(m, n):
    return appends_of_both_hosts(m, n, b"o" * 9 * MIB)


def large_appends(m, n):
    own, theirs = os.urandom(3 * MIB + 1), os.urandom(9 * MIB)
    put(m + "/f", b"old;")
    writer = start_rewrite(m + "/f", own)
    write_at(n + "/f", APPEND, theirs)
    return writer.step(), get(n + "/f") == own + theirs


def appends_after_a_rewrite(m, n):
    put(m + "/f", b"old;")
    writer = start_rewrite(m + "/f", b"own;")
    put(n + "/f", b"old;rewritten;")
    return writer.step(), get(n + "/f")


# --- Whose close stores it

def open_in_thread(path):
    fds = []
    thread = threading.Thread(target=lambda: fds.append(os.open(path, TRUNCATE)))
    thread.start()
    thread.join()
    while os.path.exists(f"/proc/{thread.native_id}"):
        time.sleep(0.01)
    return fds[0]


def ended_thread(m, n):
    put(m + "/f", b"previous")
    fd = open_in_thread(m + "/f")
    os.write(fd, b"new")
    subprocess.run(["true"], pass_fds=[fd], check=True)
    seen = get(n + "/f"), get(m + "/f"), subprocess.check_output(["cat", m + "/f"])
    os.rename(m + "/f", m + "/g")
    return seen, get(n + "/g")


def redirected_after(m, n, prepare):
    """The child calls `prepare`, and redirects its output as a shell does."""

    def steps():
        fd = prepare(m + "/f")
        os.dup2(fd, 1)
        os.close(fd)
        yield
        os.write(1, b"new")
        os.close(1)

    put(m + "/f", b"old")
    child = Child(steps())
    return child.step(), get(n + "/f"), child.step(), get(n + "/f")


def chrooted(m, n):
    def prepare(path):
        os.chroot(os.path.dirname(path))
        return os.open("/f", TRUNCATE)

    return redirected_after(m, n, prepare)


def new_mount_namespace(m, n):
    def prepare(path):
        fd = os.open(path, TRUNCATE)
        clone_newns = 0x20000
        assert ctypes.CDLL(None).unshare(clone_newns) == 0
        return fd

    return redirected_after(m, n, prepare)


# --- Writes without a truncation

def both_write(m, n, old, first, second):
    if old:
        put(m + "/f", old)
    fds = [os.open(host + "/f", os.O_RDWR | os.O_CREAT) for host in (m, n)]
    for fd, text in zip(fds, (first, second)):
        for start in range(0, len(text), 30000):
            os.write(fd, text[start:start + 30000])
    return [attempt(os.close, fd) for fd in fds], get(m + "/f") == second


def whole_new_file(m, n):
    return both_write(m, n, b"", b"one" * 30000, b"two" * 30000)


def whole_old_file(m, n):
    return both_write(m, n, b"old", b"one", b"second")


def whole_large_file(m, n):
    old = os.urandom(9 * MIB)
    return both_write(m, n, old, b"1" * 9 * MIB, old[:5 * MIB] + b"2" * 4 * MIB)


def counter(m, n):
    put(m + "/f", b"0001")
    reader = os.open(n + "/f", os.O_RDONLY)
    before = os.pread(reader, 9, 0)
    write_at(m + "/f", os.O_WRONLY, b"0002")
    os.fstat(reader)
    return before, os.pread(reader, 9, 0)


def refused_creator(m, n):
    editor = os.open(m + "/f", os.O_WRONLY | os.O_CREAT)
    appender = os.open(m + "/f", APPEND)
    os.pwrite(editor, b"edit", 8)
    put(n + "/f", b"first")
    return attempt(os.close, editor), attempt(os.write, appender, b"line"), get(n + "/f")


def part_of_file(m, n):
    return both_write(m, n, b"old", b"the first", b"second")


# --- Locks

def locked_file_stays(m, n, flags, takes_name):
    """The holder's descriptor stays with its own file, and its lock excludes nobody else."""
    put(m + "/f", b"old;")
    fd = os.open(m + "/f", flags)
    fcntl.flock(fd, fcntl.LOCK_EX)
    number = os.fstat(fd).st_ino
    if takes_name:
        replace(n + "/f", b"new;")
    else:
        os.unlink(n + "/f")
    errors = attempt(os.write, fd, b"one;"), attempt(os.fsync, fd)
    if not takes_name:
        put(n + "/f", b"new;")
    own, named = os.fstat(fd), os.stat(m + "/f")
    locks = []
    for host in m, n:
        other = os.open(host + "/f", os.O_RDONLY)
        locks.append(attempt(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB))
        fcntl.flock(other, fcntl.LOCK_UN)
        os.close(other)
    attempt(os.close, fd)
    return "ESTALE" in errors, own.st_ino == number != named.st_ino, own.st_nlink, locks, get(n + "/f")


def locked_rewrite_of_removed_file(m, n):
    return locked_file_stays(m, n, TRUNCATE, False)


def locked_rewrite_of_replaced_file(m, n):
    return locked_file_stays(m, n, TRUNCATE, True)


def locked_appender(m, n):
    return locked_file_stays(m, n, APPEND, True)


if __name__ == "__main__":
    print(globals()[sys.argv[1]](*sys.argv[2:]))
