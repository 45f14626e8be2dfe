"""The Python recipes of docs/guides/programs.md: transactions, a leader's lock, and a watch.

Two visitors each raise their own counter and the total in one transaction. Two leaders take turns,
and write their fence into a report. A watcher follows the total and the report.

    visits  Each counter has the acknowledged visits and no refused one. The total is their sum.
    leader  Terms do not overlap, and their fences rise. The report never returns to an older fence.
    watch   The watcher gets each total once, in order.
"""
import functools
import itertools
import time

import cairn

from interfaces import read
from library import client
from record import Failed, Worker, attempt, operations, own, violate

PREFIX = "site/visits/"
TOTAL, REPORT = PREFIX + "total", PREFIX + "report"
VISITORS = ("visitor-0", "visitor-1")


def prepare():
    with client() as db:
        for name in "total", "report", *VISITORS:
            db.put(PREFIX + name, "0")


def visit():
    def count(t):
        for key in TOTAL, PREFIX + own.name:
            t.put(key, str(int(t.get(key)) + 1))

    with attempt("visit"), client() as db:
        db.transact(count)


def lead():
    with client() as db, db.lock("locks/leader") as lock:
        with attempt("term", n=(fence := lock.fence)) as term, client():
            time.sleep(1)  # if a fault pauses it here, it writes with an outdated fence
            db.put(REPORT, str(fence), fence=fence)
            now = time.time()
            term["held_at"] = now if lock.held else 0


@functools.cache
def watch_of(db):
    """Returns a watch, and a dictionary for the last number that it has reported for each key."""
    return db.watch(PREFIX, initial=True), {}


def check_change(key, before, now):
    if key == TOTAL and now != before + 1:
        violate("watch", f"the total {now} follows {before}")
    if key == REPORT and now < before:
        violate("leader", f"the report of fence {now} has replaced that of {before}")


def follow():
    """Succeeds when the watch has caught up, so one that stays silent breaks the rule `hang`."""
    with attempt("watch"), client() as db:
        watch, seen = watch_of(db)
        total = int(db.get(TOTAL))
        while seen.get(TOTAL, -1) < total:
            change = next_change(watch)
            if change.key in seen:
                check_change(change.key, seen[change.key], int(change.value))
            seen[change.key] = int(change.value)


def next_change(watch):
    try:
        if change := watch.poll(30):
            return change
    except cairn.Error:
        watch.close()
        watch_of.cache_clear()
        raise
    raise Failed("the watch is silent")


def judge(view):
    def number(name):
        return int(read(f"{view.root}/visits/{name}"))

    for name in VISITORS:
        ops = operations(name)
        least, most = sum(map(view.must_have, ops)), sum(map(view.may_have, ops))
        if not least <= number(name) <= most:
            view.violate("visits", f"{name} has {number(name)}, not between {least} and {most}")
    if number("total") != sum(map(number, VISITORS)):
        view.violate("visits", f"{number('total')} is not the sum of {[*map(number, VISITORS)]}")
    terms = sorted(operations("leader-*"), key=lambda term: term.n)
    view.check_count("leader", "the report", number("report"), terms)
    for old, new in itertools.pairwise(terms):
        if old.n == new.n or getattr(old, "held_at", 0) > new.begin:
            view.violate("leader", f"{old} has not ended before {new}")


WORKERS = [*(Worker(name, None, 1.5, {"visit": visit}, is_early=False) for name in VISITORS),
           *(Worker(f"leader-{n}", None, 0.5, {"lead": lead}, is_early=False) for n in (0, 1)),
           Worker("watcher", None, 1, {"follow": follow}, is_early=False)]
