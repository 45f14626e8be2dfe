"""The programs of t/mount/files/475_mount_emptied_logs.t.

usage: log_followers.py LOG READ_PATH CUT_PATH FOLLOWERS

Appends numbered lines to LOG, keeps emptying it through CUT_PATH, and has several programs read it
through READ_PATH. Prints what went wrong for each of them, as a JSON object. The programs
that FOLLOWERS names, separated by commas, must also get the lines after the last truncation.
"""
import ctypes
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time

ROTATIONS = 12
# A truncation can end a read at the end of a page, also on ext4. So a line has 32 bytes, and none
# crosses that end. Writes still do, because each has three lines.
EARLY, LATE = b"an early line".ljust(22), b"a later line".ljust(22)
LINES_PER_WRITE = 3

NODE = """
const fs = require("fs"), log = fs.openSync(process.argv[1]), bytes = Buffer.alloc(65536);
let at = 0;
setInterval(() => {
    if (fs.fstatSync(log).size < at) at = 0;
    for (let n; (n = fs.readSync(log, bytes, 0, bytes.length, at)); at += n)
        fs.writeSync(1, bytes, 0, n);
}, 10);
"""

# Python would repeat its own calls after EINTR.
libc = ctypes.CDLL(None, use_errno=True)
libc.fopen.restype = libc.fgets.restype = ctypes.c_void_p
libc.ftell.restype = ctypes.c_long


def fail():
    sys.exit(os.strerror(ctypes.get_errno()))


def follow_by_fgets(path):
    stream = ctypes.c_void_p(libc.fopen(path.encode(), b"r"))
    line = ctypes.create_string_buffer(100)
    while True:
        start = libc.ftell(stream)
        while libc.fgets(line, len(line), stream):
            end = libc.ftell(stream)
            os.write(1, line.raw[:end - start])
            start = end
        if libc.ferror(stream):
            fail()
        libc.clearerr(stream)
        time.sleep(0.003)
        if os.fstat(libc.fileno(stream)).st_size < start:
            libc.rewind(stream)


def follow_by_sendfile(path):
    log, at = os.open(path, os.O_RDONLY), ctypes.c_int64(0)
    while True:
        if libc.sendfile(1, log, ctypes.byref(at), ctypes.c_size_t(1 << 20)) < 0:
            fail()
        time.sleep(0.003)
        if os.fstat(log).st_size < at.value:
            at.value = 0


def reread(path):
    while True:
        for command in ["sed", "", path], ["sha256sum", path]:
            if b"\0" in subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout:
                sys.exit("zeros")
        os.write(1, b".")
        time.sleep(0.02)


class Follower:
    def __init__(self, command):
        self.output, self.errors = tempfile.TemporaryFile(), tempfile.TemporaryFile()
        self.process = subprocess.Popen(command, stdout=self.output, stderr=self.errors)

    def seen(self):
        return os.pread(self.output.fileno(), 1 << 28, 0)

    def await_output(self, wanted):
        deadline = time.monotonic() + 30
        while wanted not in self.seen():
            if self.process.poll() is not None or time.monotonic() > deadline:
                return False
            time.sleep(0.02)
        return True

    def verdict(self, must_follow):
        has_followed = not must_follow or self.await_output(LATE)
        if self.process.poll() is not None:
            return "ended: " + os.pread(self.errors.fileno(), 1000, 0).decode()
        seen = self.seen().strip(b".")
        lines = seen.split(b"\n")[:-1]
        if b"\0" in seen:
            return "zeros"
        if not all(re.fullmatch(rb"\d{8} ", at[:9]) and at[9:] in (EARLY, LATE) for at in lines):
            return "a torn line"
        if lines != sorted(set(lines)):
            return "repeated lines"
        return "" if has_followed else "silent"


def line_of(number, text=EARLY):
    return b"%08d %s\n" % (number, text)


def rotate(log, read_path, cut_path, names):
    with open(log, "wb") as file:
        file.write(b"".join(line_of(number) for number in range(2000)))
    time.sleep(1.5)  # readers bypass the kernel's pages for a second after a truncation
    for _ in range(5):  # and until they have a cache lease
        subprocess.run(["cat", read_path], stdout=subprocess.DEVNULL, check=True)
        time.sleep(0.05)

    this = [sys.executable, "-B", __file__]
    commands = {
        "node": ["node", "-e", NODE, read_path],
        "fgets": this + ["follow_by_fgets", read_path],
        "sendfile": this + ["follow_by_sendfile", read_path],
        "tail": ["tail", "-F", "-s", "0.01", read_path],
        "reread": this + ["reread", read_path],
    }
    followers = {name: Follower(command) for name, command in commands.items()}
    is_late, is_done = threading.Event(), threading.Event()

    def append():
        appender, number = os.open(log, os.O_WRONLY | os.O_APPEND), 2000
        while not is_done.wait(0.002):
            text = LATE if is_late.is_set() else EARLY
            os.write(appender, b"".join(line_of(number + i, text) for i in range(LINES_PER_WRITE)))
            number += LINES_PER_WRITE
        os.close(appender)

    appending = threading.Thread(target=append)
    try:
        for name, follower in followers.items():
            follower.await_output(b"." if name == "reread" else line_of(1999))
        appending.start()
        for _ in range(ROTATIONS):
            time.sleep(0.3)
            subprocess.run(["truncate", "-s0", cut_path], check=True)
        is_late.set()
        verdicts = {name: at.verdict(name in names.split(",")) for name, at in followers.items()}
        print(json.dumps(verdicts))
    finally:
        is_done.set()
        for follower in followers.values():
            follower.process.kill()
            follower.process.wait()


if __name__ == "__main__":
    if len(sys.argv) == 3:
        globals()[sys.argv[1]](sys.argv[2])
    else:
        rotate(*sys.argv[1:])
