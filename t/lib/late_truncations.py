"""The histories of t/mount/files/490_late_truncations.t. usage: late_truncations.py M N RESCUE

M and N are one empty directory on two mounts, and RESCUE is the rescue directory of M's. In each
history a process on M truncates a file and stays idle. N then changes the file and syncs it, and
another descriptor changes it on M. Prints one line for each: its name and what is wrong, or "ok".
"""
import glob
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable, Iterator

from open_files import MIB, attempt, get, put
from rewrites import APPEND, TRUNCATE, Child, replace, write_at

THEIRS = b"precious;"
LINE = b"line;"

REMOTE_CHANGES: dict[str, Callable[[str], object]] = {
    "rewrite": lambda path: put(path, THEIRS),
    "append": lambda path: write_at(path, APPEND, THEIRS),
    "edit": lambda path: write_at(path, os.O_WRONLY, THEIRS),
    "rename": lambda path: replace(path, THEIRS),
}

# The flags of the other descriptor, and its change.
LOCAL_CHANGES: dict[str, tuple[int, Callable[[int, bytes], object]]] = {
    "append": (APPEND, os.write),
    "edit": (os.O_WRONLY, os.write),
    "edit of an earlier rewriter": (TRUNCATE, os.write),
    "resize": (os.O_WRONLY, lambda fd, text: os.ftruncate(fd, len(text))),
    "fallocate": (os.O_WRONLY, lambda fd, text: os.posix_fallocate(fd, 0, len(text) + 100)),
}


def truncate_and_close(path: str) -> Iterator[None]:
    fd = os.open(path, TRUNCATE)
    yield
    os.close(fd)


def is_saved(rescue: str, path: str) -> bool:
    """Another thread of the mount writes the copy, whose name ends with the file's."""
    pattern = f"{rescue}/*_{os.path.basename(path)}"
    deadline = time.monotonic() + 30
    while not glob.glob(pattern) and time.monotonic() < deadline:
        time.sleep(0.01)
    return bool(glob.glob(pattern))


def idle_truncation(m: str, n: str, rescue: str, remote: str, local: str, padding: int) -> str:
    flags, change = LOCAL_CHANGES[local]
    old, text = b"o" * (20 + padding), LINE + b"l" * padding
    put(n, old)
    idle = Child(truncate_and_close(m))  # before the open, so that it inherits no copy
    fd = os.open(m, flags)
    if flags == TRUNCATE:
        os.write(fd, old)
        os.fsync(fd)
    idle.step()
    REMOTE_CHANGES[remote](n)
    theirs = THEIRS if remote == "append" else get(n)
    written = attempt(change, fd, text)
    closed = idle.step()
    errors = {written, attempt(os.close, fd)} & {"ESTALE"}
    found = get(n)
    is_refused = remote == "edit" or (remote == "append" and local != "append" and bool(errors))
    if closed != repr("ESTALE" if is_refused else None):
        return f"the idle close gives {closed}"
    if remote == "append" and is_refused:
        theirs = old + THEIRS
    if remote == "rename" and not errors:
        return "a write to the replaced file succeeds"
    if local == "append" and remote != "rename":
        wanted = theirs + text
    elif errors:
        wanted = theirs
    else:  # the mount has loaded the other host's version first
        with open(n + ".disk", "w+b") as file:
            file.write(theirs)
            file.seek(0)
            change(file.fileno(), text)
        wanted = get(n + ".disk")
    if found != wanted or get(m) != wanted:
        return f"the file has {found[:40]!r}, {len(found)} bytes, after {errors or 'no error'}"
    if errors and written != "ESTALE" and not is_saved(rescue, m):
        return "the refused change is not saved"
    return "ok"


def truncating_appender(m: str, n: str) -> str:
    put(n, b"old;")
    fd = os.open(m, TRUNCATE | os.O_APPEND)
    write_at(n, APPEND, THEIRS)
    os.write(fd, LINE)
    os.close(fd)
    return "ok" if get(n) in (THEIRS + LINE, LINE + THEIRS) else f"the file has {get(n)!r}"


def idle_creator(m: str, n: str) -> str:
    idle = os.open(m, TRUNCATE | os.O_CREAT)
    fd = os.open(m, APPEND)
    put(n, THEIRS)
    os.write(fd, LINE)
    os.close(fd)
    os.close(idle)
    return "ok" if get(n) == THEIRS + LINE else f"the file has {get(n)!r}"


def writing_creator(m: str, n: str) -> str:
    fd = os.open(m, TRUNCATE | os.O_CREAT)
    os.write(fd, LINE)
    put(n, THEIRS)
    os.close(fd)
    return "ok" if get(n) == LINE else f"the file has {get(n)!r}"


def chmod_beside_truncation(m: str, n: str) -> str:
    put(n, b"old;")
    os.chmod(n, 0o600)
    idle = Child(truncate_and_close(m))
    idle.step()
    put(n, THEIRS)
    os.chmod(m, 0o644)
    idle.step()
    found = get(n), oct(os.stat(n).st_mode)
    return "ok" if found == (THEIRS, "0o100644") else f"the file has {found}"


def read_beside_truncation(m: str, n: str, remote: str) -> str:
    """What a program reads here, it may write back, as sed -i does."""
    put(n, b"old;")
    idle = Child(truncate_and_close(m))
    idle.step()
    REMOTE_CHANGES[remote](n)
    theirs, seen = THEIRS if remote == "append" else get(n), get(m)
    idle.step()
    return "ok" if seen == theirs == get(n) else f"it reads {seen!r}, and {get(n)!r} is stored"


def rewrite_after_read(m: str, n: str) -> str:
    put(n, b"old;")
    fd = os.open(m, TRUNCATE)
    put(n, THEIRS)
    get(m)
    os.write(fd, LINE)
    os.close(fd)
    return "ok" if get(n) == get(m) == LINE else f"the file has {get(n)!r}"


def busy_log(m: str, n: str, truncate: Callable[[str], int]) -> str:
    """Each line whose append began after the truncation must stay, and none that had ended."""
    put(n, b"")
    log, done, stop = os.open(n, APPEND), [0], threading.Event()

    def append() -> None:
        while not stop.is_set():
            os.write(log, b"%d\n" % done[0])
            os.fsync(log)
            done[0] += 1

    appender = threading.Thread(target=append)
    appender.start()
    try:
        for _ in range(30):
            before = done[0]
            fd = truncate(m)
            after = done[0]
            while done[0] < after + 3:
                time.sleep(0.001)
            os.close(fd)
            kept = [int(line) for line in get(n).split()]
            if not kept or not before <= kept[0] <= after + 1:
                return f"the log has {kept[:3]} after a truncation between {before} and {after}"
            if kept != list(range(kept[0], kept[0] + len(kept))):
                return f"the log has {kept}"
        return "ok"
    finally:
        stop.set()
        appender.join()
        os.close(log)


def open_and_empty(path: str) -> int:
    fd = os.open(path, os.O_WRONLY)
    os.ftruncate(fd, 0)
    return fd


def quick_rewrites(m: str, n: str) -> str:
    versions = [b"a" * 100, b"b" * 5000, b"c" * 300]
    put(m, versions[0])

    def rewrite() -> Iterator[None]:
        for i in range(1000):
            put(m, versions[i % 3])
        yield

    pool, seen = ThreadPoolExecutor(1), set()
    rewriting = pool.submit(Child(rewrite()).step)
    while not rewriting.done():
        seen.add(get(n))
    if rewriting.result() != "None" or seen != set(versions):
        return f"{rewriting.result()}, with sizes {sorted(len(text) for text in seen)}"
    return "ok"


def main(m: str, n: str, rescue: str) -> None:
    histories = [(remote, local, 0) for remote in REMOTE_CHANGES for local in LOCAL_CHANGES]
    histories += [("append", "append", 9 * MIB), ("rename", "append", 9 * MIB),
                  ("edit", "edit", 9 * MIB)]
    for number, (remote, local, padding) in enumerate(histories):
        result = idle_truncation(f"{m}/{number}", f"{n}/{number}", rescue, remote, local, padding)
        print(f"{remote} there, {local} here{', large' if padding else ''}: {result}")
    for remote in REMOTE_CHANGES:
        result = read_beside_truncation(f"{m}/{remote}", f"{n}/{remote}", remote)
        print(f"{remote} there, read here: {result}")
    print(f"rewrite there, read and rewrite here: {rewrite_after_read(m + '/i', n + '/i')}")
    print(f"append there, beside a truncating appender: {truncating_appender(m + '/f', n + '/f')}")
    print(f"creation there, append to a new file here: {idle_creator(m + '/h', n + '/h')}")
    print(f"creation there, creation and write here: {writing_creator(m + '/j', n + '/j')}")
    print(f"rewrite there, chmod here: {chmod_beside_truncation(m + '/g', n + '/g')}")
    for name, truncate in ("O_TRUNC", lambda f: os.open(f, TRUNCATE)), ("ftruncate", open_and_empty):
        print(f"a busy log there, {name} here: {busy_log(m + '/k', n + '/k', truncate)}")
    print(f"1,000 rewrites here are whole there: {quick_rewrites(m + '/l', n + '/l')}")


if __name__ == "__main__":
    main(*sys.argv[1:])
