"""Copies the site in each way that Cairn offers, and has every workload judge the copy.

A copy is an export, written out as local files. It shows one instant between two known times. The
copy stays in RUN/copies if there is a violation.

    copies  A copy has the directories and files that every workload needs, and at the end each
            mount shows the same files as an export.
    errors  Mount a, which has no -o soft, gives no error, unless it is killed or space is short.
"""
import base64
import json
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import backups
import bank
import database
import edits
import flags
import jobs
import repositories
import tickets
import visits
from interfaces import cairn, remove_tree, run, write
from record import View, Worker, attempt, operations, own, together, violate
from setting import RUN, SETTING

WORKLOADS = (repositories, database, jobs, bank, flags, edits, tickets, visits)
# The nodes stamp changes with a clock that may run a little ahead of this one.
CLOCK_MARGIN = 1
ON_HARD_MOUNT = ("developer", "queue-mount", "table-linked", "table-large", "flags-a")


def write_out(export, prefix, root):
    remove_tree(os.path.dirname(root))
    first_links = {}
    for row in map(json.loads, export.splitlines()):
        path = f"{root}/{row['key'].removeprefix(prefix)}"
        os.makedirs(os.path.dirname(path), exist_ok=True)
        data = base64.b64decode(row["value_b64"]) if "value_b64" in row else row["value"].encode()
        if row.get("type") == "symlink":
            os.symlink(data, path)
        elif "link" in row and first_links.setdefault(row["link"], path) != path:
            os.link(first_links[row["link"]], path)
        elif not path.endswith("/"):
            write(path, data)


def judge(name, begin, *options, end=None, cluster="live", prefix="site/"):
    export = cairn("export", "-", prefix, *options, cluster=cluster)
    directory = f"{RUN}/copies/{own.name}-{time.time():.3f}"
    view = View(f"{name} in {directory}", begin, end or time.time(), directory + "/site")
    write_out(export, prefix, view.root)
    with together():
        for workload in WORKLOADS:
            try:
                workload.judge(view)
            except (OSError, ValueError, KeyError):
                view.violate("copies", traceback.format_exc(limit=-2))
        judge_errors()
    if not os.path.exists(RUN + "/violations"):
        remove_tree(directory)


def judge_errors():
    faults = operations("faults-*")
    excuses = [fault for fault in faults if fault.is_excuse]
    upgraded = min((fault.begin for fault in faults), default=time.time())
    for op in (op for name in ON_HARD_MOUNT for op in operations(name)):
        # After a shortage, the nodes and the mount take some time to notice that there is room.
        if op.error and op.begin > upgraded and not any(
                fault.begin < op.end and op.begin < fault.end + 60 for fault in excuses):
            violate("errors", f"{op.kind} of {op.who} has failed at {op.end:.3f}: {op.error}")


def judge_present(cluster="live"):
    judge(f"the {cluster} cluster", time.time(), cluster=cluster)


def judge_history(then):
    judge("the history", then - CLOCK_MARGIN, "--at", f"@{then:.6f}", end=then + CLOCK_MARGIN)


def judge_snapshot():
    name, begin = f"audit{time.time_ns()}", time.time()
    cairn("snapshot", "create", name, "site/", "--for", "1m")
    end = time.time()
    time.sleep(2)
    judge("a named snapshot", begin, "--at", name, end=end)


def judge_backup():
    """Restores into a third cluster."""
    begin, number = time.time(), backups.next_backup()
    end, prefix = time.time(), f"drill/{number}/"
    cairn("del", "--prefix", "drill/", cluster="drill")
    cairn("restore", backups.DIRECTORY, "site/", "--at", str(number), "--into", prefix,
          cluster="drill")
    judge(f"backup {number}", begin, end=end, cluster="drill", prefix=prefix)


def judge_standby():
    begin = time.time()
    backups.wait_applied(backups.next_backup())
    judge("the standby", begin, cluster="standby")


def before_upgrade():
    with attempt("old snapshot"):
        cairn("snapshot", "create", "before-upgrade", "site/")


def after_upgrade(mixed_time):
    [op] = operations("before-upgrade", "old snapshot")
    judge("the old snapshot", op.begin, "--at", "before-upgrade", end=op.end)
    judge_history(op.begin)
    judge_history(mixed_time)
    cairn("snapshot", "remove", "before-upgrade")


def compare_mounts():
    root = RUN + "/copies/compared/site"
    write_out(cairn("export", "-", "site/"), "site/", root)
    # SQLite's index stays on the host that has written it.
    compare = partial(run, "diff", "-rq", "--no-dereference", "--exclude=*-shm", root)
    for result in ThreadPoolExecutor().map(compare, SETTING["mounts"].values()):
        if result.returncode != 0:
            sys.exit(result.stdout + result.stderr)


def recorded(kind, function):
    def run_round():
        with attempt("copy of " + kind):
            function()
    return run_round


WAYS = {"present": judge_present, "history": lambda: judge_history(time.time() - 3),
        "snapshot": judge_snapshot, "backup": judge_backup, "standby": judge_standby}
WORKERS = [Worker("inspector", None, 12, {kind: recorded(kind, way) for kind, way in WAYS.items()},
                  is_early=False, is_slow=True)]
