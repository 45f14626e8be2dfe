"""The programs that work on the soak's site. usage: programs RUN COMMAND [ARGUMENT...]

    list               print each worker's name, host, is_early, is_slow and kinds of rounds
    prepare            create the data of all workloads
    work NAME          repeat that worker's rounds until SIGTERM
    before-upgrade     make a mistake, and note the time
    after-upgrade TIME undo that mistake; judge the past of then, and of TIME
    open-shop          create the owned tables
    load-archive       store the data that exceeds the nodes' memory
    judge CLUSTER      judge the present state of `live` or `standby`
    compare-mounts     exit with 1 unless all mounts show the cluster's files
    summary            print the outcomes of all operations

RUN is the soak's directory, which has site.json. Violations go to RUN/violations.
"""
import collections
import os
import signal
import sys
import threading
import time

import archive
import bank
import copies
import mistakes
import record
import upkeep
from record import Failed, chance
from setting import RUN

WORKERS = {worker.name: worker for module in (*copies.WORKLOADS, archive, copies, mistakes, upkeep)
           for worker in module.WORKERS}


def list_workers():
    for worker in WORKERS.values():
        print(worker.name, worker.host or "-", int(worker.is_early), int(worker.is_slow),
              *worker.rounds)


def prepare():
    for module in (*copies.WORKLOADS, mistakes):
        module.prepare()


def note_progress(name, begin):
    os.symlink(repr(begin), f"{RUN}/progress/{name}.next")
    os.replace(f"{RUN}/progress/{name}.next", f"{RUN}/progress/{name}")


def succeeds(worker, kind):
    begin = time.time()
    try:
        worker.rounds[kind]()
    except (Failed, OSError) as error:
        print(f"{time.time():.3f} {kind}: {error}", flush=True)
        return False
    finally:
        os.chdir("/")
    note_progress(f"{worker.name}.{kind}", begin)
    return True


def is_awaited(last_begin):
    """Whether the soak waits for a round that is newer than the last one."""
    return os.stat(RUN + "/awaited").st_mtime > last_begin


def work(name):
    """Runs the kinds of rounds in shuffled cycles. Those that have never succeeded come first."""
    worker, is_stopping = WORKERS[name], threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: is_stopping.set())
    while True:
        untried = [kind for kind in worker.rounds
                   if not os.path.islink(f"{RUN}/progress/{name}.{kind}")]
        kinds = untried or list(worker.rounds)
        rest = min(worker.rest, 0.3) if untried else worker.rest
        for kind in chance.sample(kinds, len(kinds)):
            begin = time.time()
            has_succeeded = succeeds(worker, kind)
            end = time.time() + chance.uniform(0, 2) * (rest if has_succeeded else min(rest, 0.5))
            while (left := end - time.time()) > 0 and (worker.is_slow or not is_awaited(begin)):
                if is_stopping.wait(min(left, 0.5)):
                    break
            if is_stopping.is_set():
                return


def before_upgrade():
    mistakes.before_upgrade()
    copies.before_upgrade()


def after_upgrade(mixed_time):
    mistakes.after_upgrade()
    copies.after_upgrade(float(mixed_time))


def judge(cluster):
    copies.judge_present(cluster)
    archive.judge_all(cluster)


def summary():
    counts = collections.defaultdict(collections.Counter)
    for name in WORKERS:
        for op in record.operations(name):
            counts[op.kind][op.outcome] += 1
    for kind, outcomes in sorted(counts.items()):
        print(f"{kind}: {outcomes['ok']} succeeded, {outcomes['no']} refused, "
              f"{outcomes['unknown']} unknown")


COMMANDS = {"list": list_workers, "prepare": prepare, "work": work, "summary": summary,
            "before-upgrade": before_upgrade, "after-upgrade": after_upgrade,
            "open-shop": bank.open_shop, "load-archive": archive.load,
            "judge": judge, "compare-mounts": copies.compare_mounts}
record.become(sys.argv[3] if sys.argv[2] == "work" else sys.argv[2])
COMMANDS[sys.argv[2]](*sys.argv[3:])
