"""A shell script on three hosts draws numbers from two files, under flock and `cairn lock`.

    tickets  No number is given out twice, and the file is not behind one that was given out.
"""
import collections
import os
from functools import partial

from interfaces import enter, must, read, write
from record import Worker, attempt, operations
from setting import SETTING

LOCKS = ("flock", "lock")
SCRIPT = 'n=$(cat last) && echo $((n + 1)) >next.$1 && mv next.$1 last && echo $((n + 1))'


def prepare():
    enter("a")
    for lock in LOCKS:
        os.makedirs("tickets/" + lock)
        write(f"tickets/{lock}/last", b"0\n")


def draw(lock, host):
    enter(host, "tickets/" + lock)
    words = ("flock", "lock") if lock == "flock" else (*SETTING["lock"][host], "locks/ticket", "--")
    with attempt("ticket under " + lock) as results:
        results["n"] = int(must(*words, "sh", "-c", SCRIPT, "sh", host))


def judge(view):
    for lock in LOCKS:
        check(view, lock, int(read(f"{view.root}/tickets/{lock}/last")))


def check(view, lock, last):
    ops = operations(f"tickets-{lock}-*")
    drawn = collections.Counter(op.n for op in ops if op.outcome == "ok")
    if twice := [n for n, count in drawn.items() if count > 1]:
        view.violate("tickets", f"{twice} were given out twice under {lock}")
    least = max((op.n for op in ops if view.must_have(op)), default=0)
    most = sum(view.may_have(op) for op in ops)
    if not least <= last <= most:
        view.violate("tickets", f"{lock}/last has {last}, but must be between {least} and {most}")


WORKERS = [Worker(f"tickets-{lock}-{host}", host, 5, {"draw": partial(draw, lock, host)},
                  is_early=lock == "flock") for lock in LOCKS for host in "abc"]
