"""A shell script on three hosts draws numbers from a file, under flock.

    tickets  No number is given out twice, and the file is not behind one that was given out.
"""
import collections
import os
from functools import partial

from interfaces import enter, must, read, write
from record import Worker, attempt, operations

SCRIPT = 'n=$(cat last) && echo $((n + 1)) >next.$1 && mv next.$1 last && echo $((n + 1))'


def prepare():
    enter("a")
    os.mkdir("tickets")
    write("tickets/last", b"0\n")


def draw(host):
    enter(host, "tickets")
    with attempt("ticket") as results:
        results["n"] = int(must("flock", "lock", "sh", "-c", SCRIPT, "sh", host))


def judge(view):
    ops, last = operations("tickets-*"), int(read(view.root + "/tickets/last"))
    drawn = collections.Counter(op.n for op in ops if op.outcome == "ok")
    if twice := [n for n, count in drawn.items() if count > 1]:
        view.violate("tickets", f"{twice} were given out twice")
    least = max((op.n for op in ops if view.must_have(op)), default=0)
    most = sum(view.may_have(op) for op in ops)
    if not least <= last <= most:
        view.violate("tickets", f"the file has {last}, but must be between {least} and {most}")


WORKERS = [Worker("tickets-" + host, host, 2.5, {"draw": partial(draw, host)}) for host in "abc"]
