"""The programs of t/mount/models/590_mount_checker.t, which use locks and files as scripts do.

    lock_programs.py COMMAND SETTINGS

SETTINGS is a JSON object: `run` (a local directory), `host`, `directory` (on that host's mount),
`seed`, and `name`, which no other invocation has. The commands are:

    prepare  create the files that are edited in place
    work     run every role in a process of its own, until RUN/stop exists
    once     run one job of each role, in a healthy cluster
    survey   record what is stored, and what the mounts have saved in RUN/rescue-HOST

The programs check every call except close, and a job ends at its first error. They append what they
were told to RUN/events, in the format that lock_judge.py describes. All that they write consists of
records with unique names, so the judge can tell whose bytes a file has.

RUN/trouble announces the next fault, as "HOST coming" and then "HOST on". Programs on that host
use it to be in the middle of their work when the fault begins or ends.
"""
import contextlib
import errno
import fcntl
import glob
import json
import os
import random
import re
import struct
import subprocess
import sys
import threading
import time
import traceback

SELF = [sys.executable, "-BSE", os.path.abspath(__file__)]
RECORD_BYTES = 64
LARGE_RECORD_BYTES, LARGE_RECORDS = 64 << 10, 136  # over 8 MiB, so the file is stored in chunks
SLOTS = 3
SLOT_BYTES = 2 * RECORD_BYTES
SLOT_DISTANCE = {"data": SLOT_BYTES, "table": SLOT_BYTES, "large-table": 3 << 20}
# An output's name is used for so long. A later job would hide the loss of an earlier one's bytes.
NAME_SECONDS = 4
NO_FAULT, INTO_FAULT, BEYOND_FAULT = (), ("coming",), ("coming", "on")

settings = json.loads(sys.argv[2])
chance = random.Random(f"{settings['seed']} {settings['name']}")
names_made = 0
now = time.monotonic


# --- Events and records

def note(event, **fields):
    line = json.dumps({"event": event, "host": settings["host"], "at": now(), **fields})
    fd = os.open(settings["run"] + "/events", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.write(fd, line.encode() + b"\n")
    os.close(fd)


def new_name():
    global names_made
    names_made += 1
    return f"{settings['name']}-{names_made}"


def pack_record(name, size):
    return f"[{name} {size}]".encode().ljust(size - 1, b".") + b"\n"


def find_records(data):
    """Returns the names of the whole records in these bytes, and the number of other bytes."""
    names, stray = [], len(data)
    for head in re.finditer(rb"\[([\w-]+/\d+) (\d{1,6})\]", data):
        name, size = head[1].decode(), int(head[2])
        if data.startswith(pack_record(name, size), head.start()):
            names.append(name)
            stray -= size
    return {"records": names, "stray": stray}


# --- Time

def trouble():
    """Returns "coming" or "on" if a fault concerns this host."""
    try:
        host, state = os.readlink(settings["run"] + "/trouble").split()
    except FileNotFoundError:
        return None
    return state if host in (settings["host"], "all") else None


def linger(*choices):
    """Takes the time of a program's own work, which may last into a fault or beyond it."""
    if settings.get("is_calm"):
        return
    time.sleep(chance.uniform(0, 0.15))
    outlasted = chance.choice(choices or (NO_FAULT, INTO_FAULT, BEYOND_FAULT))
    if trouble() in outlasted:
        while trouble() in outlasted:
            time.sleep(0.1)
        time.sleep(chance.uniform(0, 2))


# --- Processes, threads and descriptors

class Failed(Exception):
    """A child has failed, and has noted why."""


def succeeds(function):
    try:
        function()
        return True
    except OSError as error:
        note("error", text=f"{settings['name']}: {error}", is_calm=bool(settings.get("is_calm")))
    except Failed:
        pass
    return False


def start_child(function):
    """Returns a function that waits for the child."""
    name = new_name()
    pid = os.fork()
    if pid == 0:
        try:
            settings["name"] = name
            chance.seed(f"{settings['seed']} {name}")
            os._exit(0 if succeeds(function) else 1)
        except BaseException:
            note("crash", text=traceback.format_exc())
            os._exit(1)

    def wait():
        status = os.waitpid(pid, 0)[1]
        if os.WIFSIGNALED(status):
            note("crash", text=f"{name} died of signal {os.WTERMSIG(status)}")
        if status != 0:
            raise Failed
    return wait


def in_child(function):
    start_child(function)()


def in_thread(function):
    """The thread has ended when this returns."""
    outcome = []

    def run():
        try:
            outcome.append(function())
        except Exception as error:
            outcome.append(error)
    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    if isinstance(outcome[0], Exception):
        raise outcome[0]
    return outcome[0]


def directly(function):
    return function()


def in_any_thread(function):
    return chance.choice([directly, in_thread])(function)


def anywhere(function):
    chance.choice([directly, in_thread, in_child])(function)


def shell(script, command=None, **more):
    """Runs a script in which "$@" is this program, with that command and further settings."""
    inherited = json.dumps({**settings, "name": new_name(), **more})
    words = [*SELF, command, inherited] if command else []
    result = subprocess.run(["sh", "-c", script, "sh", *words], stderr=subprocess.PIPE, text=True)
    if "Traceback" in result.stderr:
        note("crash", text=result.stderr)
    if result.returncode != 0:
        raise OSError(f"{script}: status {result.returncode} {result.stderr.strip()}")


def close(fd):
    with contextlib.suppress(OSError):
        os.close(fd)


@contextlib.contextmanager
def opened(path, flags):
    fd = in_any_thread(lambda: os.open(path, flags, 0o644))
    try:
        yield fd
    finally:
        close(fd)


# --- Reading and changing files

def read_file(path, hold=None):
    begin, data = now(), b""
    try:
        with opened(path, os.O_RDONLY) as fd:
            while more := os.read(fd, 1 << 20):
                data += more
    except FileNotFoundError:
        return []
    return note_read(data, path=path, hold=hold, begin=begin)


def read_slot(fd, path, slot, hold):
    begin = now()
    data = os.pread(fd, SLOT_BYTES, slot * SLOT_DISTANCE[path])
    return note_read(data, path=path, slot=slot, hold=hold, begin=begin)


def note_read(data, **fields):
    found = find_records(data)
    note("read", **fields, **found)
    return found["records"]


@contextlib.contextmanager
def changing(path, how, **fields):
    change = new_name()
    note("change", change=change, path=path, how=how, **fields)
    try:
        yield change
    finally:
        note("done", change=change)


def write_records(fd, change, is_large=False, offset=None):
    """Writes a change in two halves."""
    note("opened", change=change)
    size, count = (LARGE_RECORD_BYTES, LARGE_RECORDS // 2) if is_large else (RECORD_BYTES, 1)
    for first in (0, count):
        names = [f"{change}/{index}" for index in range(first, first + count)]
        data = memoryview(b"".join(pack_record(name, size) for name in names))
        begin, written = now(), 0
        try:
            while written < len(data):
                if offset is None:
                    written += os.write(fd, data[written:])
                else:
                    written += os.pwrite(fd, data[written:], offset + first * size + written)
        except OSError as error:
            if error.errno == errno.EDQUOT:
                note("refused", change=change)
            raise
        finally:
            note("write", change=change, begin=begin, records=names[:written // size])
        linger(NO_FAULT, INTO_FAULT, BEYOND_FAULT if first == 0 else INTO_FAULT)


def redirect(operator, path, change, is_large=False):
    """Does `job >path` or `job >>path`, sometimes with a real shell."""
    if chance.random() < 0.25:
        shell(f'"$@" {operator}{path}', "job", change=change, is_large=is_large)
        return
    flags = os.O_WRONLY | os.O_CREAT | (os.O_TRUNC if operator == ">" else os.O_APPEND)
    with opened(path, flags) as fd:
        anywhere(lambda: write_records(fd, change, is_large))


def rewrite(path, is_large=False, **fields):
    with changing(path, "rewrite", **fields) as change:
        redirect(">", path, change, is_large)


def publish(path, is_large=False, **fields):
    with changing(path, "publish", **fields) as change:
        if chance.random() < 0.7:  # as mktemp does
            close(os.open(f"tmp-{change}", os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        redirect(">", f"tmp-{change}", change, is_large)
        linger(NO_FAULT, BEYOND_FAULT, BEYOND_FAULT)
        note("rename", change=change)
        shell(f"mv tmp-{change} {path}")


def append(path, **fields):
    with changing(path, "append", **fields) as change:
        redirect(">>", path, change)


def edit(fd, path, offset, **fields):
    with changing(path, "edit", **fields) as change:
        anywhere(lambda: write_records(fd, change, offset=offset))
        if chance.random() < 0.3:
            os.fsync(fd)


# --- Locks

def note_granted(lock, is_exclusive, asked, **fields):
    hold = new_name()
    note("granted", hold=hold, lock=lock, is_exclusive=is_exclusive, asked=asked, **fields)
    return hold


@contextlib.contextmanager
def holding(hold):
    """The caller gives the lock up after this block, so the noted time lies within the real one."""
    try:
        yield hold
    finally:
        note("released", hold=hold)


def flocked(fd, lock, is_exclusive):
    asked = now()
    in_any_thread(lambda: fcntl.flock(fd, fcntl.LOCK_EX if is_exclusive else fcntl.LOCK_SH))
    return holding(note_granted(lock, is_exclusive, asked))


def use_file(path, update, is_exclusive, hold):
    """Reads a file that a separate lock file protects, and updates it if the lock allows that."""
    seen = read_file(path, hold)
    linger()
    if is_exclusive:
        update(path, hold=hold, seen=seen)
        linger()


def section():
    """The command that flock(1) runs."""
    is_exclusive, update = settings["is_exclusive"], globals()[settings["update"]]
    with holding(note_granted(settings["lock"], is_exclusive, settings["asked"])) as hold:
        anywhere(lambda: use_file(settings["path"], update, is_exclusive, hold))


def under_flock(script, lock, path, update):
    is_exclusive = chance.random() < 0.8
    shell(script.format(mode="-x" if is_exclusive else "-s", lock=lock), "section", lock=lock,
          is_exclusive=is_exclusive, asked=now(), path=path, update=update.__name__)


# --- The roles. Each function is one job.

def flock_command():
    under_flock('flock {mode} {lock} "$@"', "count.lock", "count", rewrite)


def flock_descriptor():
    under_flock('(flock {mode} 9 && "$@") 9>{lock}', "state.lock", "state", publish)


def removed_lock_file():
    lock = "journal.lock"
    while True:
        asked = now()
        with opened(lock, os.O_WRONLY | os.O_CREAT | chance.choice([0, os.O_TRUNC])) as fd:
            fcntl.flock(fd, fcntl.LOCK_EX)
            try:
                if os.fstat(fd).st_ino != os.stat(lock).st_ino:
                    continue
            except FileNotFoundError:
                continue
            with holding(note_granted(lock, True, asked)) as hold:
                anywhere(lambda: use_file("journal", append, True, hold))
            os.unlink(lock)
            return


def flock_data_file():
    def update(held):
        with held as hold:
            seen = read_slot(fd, "data", 0, hold)
            linger()
            edit(fd, "data", 0, slot=0, hold=hold, seen=seen)

    fd = os.open("data", os.O_RDWR)
    wait = None
    try:
        if chance.random() < 0.3:  # the upgrade of a flock releases the shared lock first
            with flocked(fd, "data", False) as hold:
                read_slot(fd, "data", 0, hold)
                linger()
        held = flocked(fd, "data", True)
        if chance.random() < 0.3:  # only the child's copy of the descriptor keeps the lock
            wait = start_child(lambda: update(held))
        else:
            update(held)
            if chance.random() < 0.5:
                fcntl.flock(fd, fcntl.LOCK_UN)
    finally:
        close(fd)
    if wait:
        wait()


def range_locks():
    path = "large-table" if chance.random() < 0.1 else "table"
    first = chance.randrange(SLOTS)
    last = chance.randrange(first, SLOTS)
    slot, distance = chance.randint(first, last), SLOT_DISTANCE[path]
    wait_for, try_for = chance.choice([(fcntl.F_SETLKW, fcntl.F_SETLK),
                                       (fcntl.F_OFD_SETLKW, fcntl.F_OFD_SETLK)])
    owner = new_name()

    def request(command, kind):
        extent = struct.pack("hhqqi4x", kind, 0, first * distance, (last + 1 - first) * distance, 0)
        in_any_thread(lambda: fcntl.fcntl(fd, command, extent))

    def locked(command, is_exclusive):
        asked = now()
        request(command, fcntl.F_WRLCK if is_exclusive else fcntl.F_RDLCK)
        return holding(note_granted(path, is_exclusive, asked, slots=[first, last], owner=owner))

    with opened(path, os.O_RDWR) as fd, contextlib.ExitStack() as holds:
        is_exclusive = chance.random() < 0.6
        hold = holds.enter_context(locked(wait_for, is_exclusive))
        seen = read_slot(fd, path, slot, hold)
        linger()
        if not is_exclusive:
            try:  # two upgrades that wait would deadlock
                hold = holds.enter_context(locked(try_for, True))
            except BlockingIOError:
                return
        edit(fd, path, slot * distance, slot=slot, hold=hold, seen=seen)
        holds.close()
        if chance.random() < 0.5:
            request(try_for, fcntl.F_UNLCK)


def current(name):
    return f"{name}-{int(now() / NAME_SECONDS)}"


def outputs():
    rewrite(current("out"))


def reports():
    path = current("report")
    publish(path)
    read_file(path)


def logs():
    append("log")
    path = f"notes-{settings['host']}"
    with opened(path, os.O_RDWR) as fd:
        edit(fd, path, names_made * SLOT_BYTES + (1 << 18 if settings.get("is_calm") else 0))


def large_files():
    """Starts one job in about two faults of this host, because each costs much CPU time."""
    if trouble() == "coming" and chance.random() < 0.6:
        if chance.random() < 0.5:
            rewrite(current("large-out"), is_large=True)
        else:
            path = current("large-report")
            publish(path, is_large=True)
            read_file(path)
    while trouble():
        time.sleep(0.1)


ROLES = [flock_command, flock_descriptor, removed_lock_file, flock_data_file, range_locks,
         range_locks, outputs, reports, logs, large_files]


# --- The commands

def run_job(role):
    # The directory is missing while nothing is mounted. Later calls stay on this mount if it dies.
    os.chdir(settings["directory"])
    try:
        role()
    finally:
        os.chdir("/")


def work():
    def repeat(role):
        while not os.path.exists(settings["run"] + "/stop"):
            time.sleep(chance.uniform(0.3, 1.5))
            succeeds(lambda: run_job(role))

    for wait in [start_child(lambda: repeat(role)) for role in ROLES]:
        wait()


def once():
    settings["is_calm"] = True
    for role in ROLES:
        succeeds(lambda: run_job(role))


def job():
    write_records(1, settings["change"], settings["is_large"])


def prepare():
    os.mkdir(settings["directory"])
    sizes = {path: SLOTS * distance for path, distance in SLOT_DISTANCE.items()}
    for path, size in {**sizes, "notes-a": 0, "notes-b": 0, "notes-c": 0}.items():
        with open(f"{settings['directory']}/{path}", "wb") as file:
            file.write(b" " * size)


def survey():
    def contents(path):
        with open(path, "rb") as file:
            return find_records(file.read())

    for path in os.listdir(settings["directory"]):
        note("stored", path=path, **contents(f"{settings['directory']}/{path}"))
    for path in glob.glob(settings["run"] + "/rescue-*/*"):
        note("saved", host=os.path.dirname(path).rpartition("-")[2], path=path, **contents(path))


if __name__ == "__main__":
    COMMANDS = {each.__name__: each for each in (prepare, work, once, survey, job, section)}
    os._exit(0 if succeeds(COMMANDS[sys.argv[1]]) else 1)
