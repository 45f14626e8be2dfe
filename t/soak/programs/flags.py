"""Flags that SQL and HTTP write, and that all mounts read through their caches.

    flags  All reads and writes together are linearizable, as build/t/linear decides. A copy of
           the cluster counts as one more read.
"""
import math
import os
from functools import partial

from interfaces import enter, read, request, run, sql, write
from record import Worker, attempt, chance, next_number, operations, own
from setting import SETTING

KEYS = ("one", "two")


def prepare():
    enter("a")
    os.mkdir("flags")
    for key in KEYS:
        with attempt("flag put", key=key, value="first", n=0):
            write("flags/" + key, b"first")


def put(store):
    key, n = chance.choice(KEYS), next_number("flag put")
    value = f"{own.name}.{n}".ljust(chance.randint(1, 40), "+")
    with attempt("flag put", key=key, value=value, n=n):
        store("site/flags/" + key, value)


def put_by_sql(server):
    put(lambda key, value: sql(server)(f"UPDATE kv SET value = '{value}' WHERE key = '{key}'"))


def put_by_http():
    put(lambda key, value: request("PUT", "kv/" + key, value))


def word_in(path):
    try:
        return "".join(chr(byte) if 32 < byte < 127 else "?" for byte in read(path)) or "(empty)"
    except FileNotFoundError:
        return "(absent)"


def get(host):
    enter(host, "flags")
    key = chance.choice(KEYS)
    with attempt("flag get", key=key) as results:
        results["value"] = word_in(key)


def line(who, kind, key, value, begin, end, outcome):
    """In the format of t/sim/checkers/linear_main.c."""
    reply = "-" if end == math.inf else int(end * 1e9)
    return f"{who} {kind} {key} - {value} - {int(begin * 1e9)} {reply} {outcome}\n"


def judge(view):
    # The reads are loaded first, so that the write of each value that they have seen is there.
    ops = [op for op in operations("flags-*", "flag get") if op.outcome == "ok"]
    ops += [op for who in ("prepare", "flags-*") for op in operations(who, "flag put")
            if op.outcome != "no"]
    with open(path := view.root + "/../flags.history", "w") as file:
        file.writelines(line(op.who, op.kind[5:], op.key, op.value, op.begin, op.end, op.outcome)
                        for op in ops)
        file.writelines(line("copy", "get", key, word_in(f"{view.root}/flags/{key}"), view.begin,
                             view.end, "ok") for key in KEYS)
    result = run(SETTING["linear"], path)
    if result.returncode != 0:
        view.violate("flags", result.stdout + result.stderr)


WORKERS = [*(Worker(f"flags-sql{server}", None, 1.5, {"put": partial(put_by_sql, server)})
             for server in (0, 1)),
           Worker("flags-http", None, 1.5, {"put": put_by_http}),
           *(Worker("flags-" + host, host, 0.3, {"get": partial(get, host)}) for host in "abc")]
