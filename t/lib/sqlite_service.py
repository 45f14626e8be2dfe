"""The programs of t/mount/databases/573_sqlite_failover.t, and the judge of their records.

    sqlite_service.py COMMAND RUN HOST SEED [ARGUMENT...]

    prepare DATABASE MIB   create the database, with that much padding
    serve DATABASE         commit until an error or SIGTERM
    read DATABASE          open, read and close, about once a second
    judge COPY...          check copies of the database, and print the violations as JSON

The programs append what SQLite has told them to RUN/events, as one JSON object per line. A COPY is
a local directory with app.db, app.db-wal if there was one, and a file `begin`. The copy must have
every commit that was acknowledged before the time in that file.

Commit n adds row n to `commits`, and rewrites one row of `slots`. Both carry a token that no other
commit has. So a lost commit shows even if a successor has used its number again, and half a commit
shows as a slot that disagrees with `commits`.
"""
import bisect
import contextlib
import itertools
import json
import os
import random
import signal
import sqlite3
import sys
import time

SLOTS = 64
COMMITS_PER_SECOND = float(os.environ.get("SQLITE_COMMITS_PER_SECOND", 10))
# The errors that a fault may cause. Any other means that a program has seen a damaged database.
REFUSALS = ("disk I/O error", "database is locked", "unable to open database file")

command, run, host, seed = sys.argv[1:5]
chance = random.Random(f"{seed} {host} {command}")


def note(event, **fields):
    line = json.dumps({"event": event, "host": host, "at": time.time(), **fields})
    fd = os.open(run + "/events", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.write(fd, line.encode() + b"\n")
    os.close(fd)


def connect(path, seconds):
    """Never creates the database, so a lost one is noticed."""
    link = sqlite3.connect(f"file:{path}?mode=rw", uri=True, isolation_level=None, timeout=seconds)
    return contextlib.closing(link)


def body_of(token):
    return random.Random(token).randbytes(random.Random(token).choice((10, 500, 3000, 9000)))


# --- The programs

def prepare(path, mib):
    with contextlib.closing(sqlite3.connect(path)) as link:
        link.executescript(f"""
            CREATE TABLE commits (n INTEGER PRIMARY KEY, token TEXT UNIQUE);
            CREATE TABLE slots (slot INTEGER PRIMARY KEY, token TEXT, body BLOB);
            CREATE TABLE padding AS SELECT zeroblob({int(mib) << 20});
            PRAGMA journal_mode = WAL""")


def commit(link, service):
    begin = time.time()
    link.execute("BEGIN IMMEDIATE")
    [(n,)] = link.execute("SELECT coalesce(max(n), 0) + 1 FROM commits")
    token = f"{service}-{n}"
    link.execute("INSERT INTO commits VALUES (?, ?)", (n, token))
    link.execute("REPLACE INTO slots VALUES (?, ?, ?)", (n % SLOTS, token, body_of(token)))
    link.execute("COMMIT")
    note("commit", begin=begin, service=service, n=n, token=token)


def serve(path):
    service = f"{host}{os.getpid()}.{time.time_ns() % 10**6}"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        with connect(path, 60) as link:
            link.execute("PRAGMA synchronous = FULL")
            link.execute(f"PRAGMA wal_autocheckpoint = {chance.choice((20, 100, 1000))}")
            while True:
                # Bursts, so that faults often meet a commit although the rate is low.
                for _ in range(5):
                    commit(link, service)
                if chance.random() < 0.03:
                    link.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
                time.sleep(chance.uniform(0, 2 * 5 / COMMITS_PER_SECOND))
    except sqlite3.Error as error:
        note("error", program="service", text=str(error))
        sys.exit(1)


def read(path):
    while True:
        begin = time.time()
        try:
            with connect(path, 0) as link:
                [(n,)] = link.execute("SELECT coalesce(max(n), 0) FROM commits")
                note("read", begin=begin, n=n)
                time.sleep(chance.choice((0, 0, 0, 0.5)))
        except sqlite3.Error as error:
            note("error", program="reader", text=str(error))
        time.sleep(chance.uniform(0, 2))


# --- The judge

def fault_of_copy(copy, commits):
    """Returns the rule that the copy breaks and how, or None."""
    with open(copy + "/begin") as file:
        begin = float(file.read())
    try:
        with connect(copy + "/app.db", 0) as link:
            integrity = link.execute("PRAGMA integrity_check").fetchall()
            tokens = dict(link.execute("SELECT n, token FROM commits ORDER BY n"))
            slots = set(link.execute("SELECT slot, token, body FROM slots"))
    except sqlite3.Error as error:
        return "sound", str(error)
    if integrity != [("ok",)]:
        return "sound", integrity[0][0]
    newest = {n % SLOTS: token for n, token in tokens.items()}
    if list(tokens) != list(range(1, len(tokens) + 1)):
        return "sound", "the commits have a gap"
    if slots != {(slot, token, body_of(token)) for slot, token in newest.items()}:
        return "sound", "the slots disagree with the commits"
    lost = [c["token"] for c in commits if c["at"] < begin and tokens.get(c["n"]) != c["token"]]
    return ("complete", f"lacks {len(lost)} commits, first {lost[0]}") if lost else None


def judge(*copies):
    with open(run + "/events") as file:
        events = [json.loads(line) for line in file]
    commits, reads, errors = ([e for e in events if e["event"] == kind]
                              for kind in ("commit", "read", "error"))
    violations = {"sound": [], "complete": [], "fresh": [], "errors": []}
    for copy in copies:
        if fault := fault_of_copy(copy, commits):
            violations[fault[0]].append(f"{os.path.basename(copy)}: {fault[1]}")
    commits.sort(key=lambda c: c["at"])
    highest = [0, *itertools.accumulate((c["n"] for c in commits), max)]
    for event in reads:
        due = highest[bisect.bisect_left(commits, event["begin"], key=lambda c: c["at"])]
        if event["n"] < due:
            violations["fresh"].append(f"{event} misses commit {due}")
    violations["errors"] = [str(event) for event in errors if event["text"] not in REFUSALS]
    counts = {"commits": len(commits), "services": len({c["service"] for c in commits}),
              "reads": len(reads), "refusals": len(errors)}
    json.dump({"violations": violations, "counts": counts}, sys.stdout)


{"prepare": prepare, "serve": serve, "read": read, "judge": judge}[command](*sys.argv[5:])
