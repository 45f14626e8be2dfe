"""Files that are changed in place: three tables of blocks, and a log that SQL reads.

Step n of a table overwrites one block, and is repeated until it succeeds. So n determines the whole
file. The small table is stored as one value that gets patches, and the large one in chunks. The
third has a second hard link, which another host reads.

    tables  A table is exactly as after one step, which is not before the last acknowledged one.
    log     The log has each acknowledged line once, in order, and no line that was not written.
"""
import os
import struct
import time
from functools import partial

from interfaces import enter, read, sql, write
from record import View, Worker, attempt, next_number, operations

BLOCK, SLOTS = 4096, 24
DISTANCES = {"small": BLOCK, "linked": BLOCK, "large": 93 * BLOCK}  # that makes over 8 MiB
LINES_PER_LOG = 40


def block(n):
    return struct.pack("q", n) * (BLOCK // 8)


def table_after(name, n):
    newest = {k % SLOTS: k for k in range(max(n - SLOTS, 0) + 1, n + 1)}
    return b"".join(block(newest.get(slot, 0)).ljust(DISTANCES[name], bytes([128 + slot]))
                    for slot in range(SLOTS))


def prepare():
    enter("a")
    os.mkdir("tables")
    os.mkdir("logs")
    for name in DISTANCES:
        write("tables/" + name, table_after(name, 0))
    os.link("tables/linked", "tables/link")
    sql(0)("CREATE FOREIGN TABLE log (text text) SERVER cairn "
           "OPTIONS (prefix 'site/logs/', format 'lines')")


def edit(host, name):
    enter(host, "tables")
    steps = operations("table-" + name, "table edit")
    n = 1 + max((op.n for op in steps if op.outcome == "ok"), default=0)
    with attempt("table edit", n=n), open(name, "r+b") as file:
        file.seek(n % SLOTS * DISTANCES[name])
        file.write(block(n))
        file.flush()
        os.fsync(file.fileno())


def check_table(view, name, data):
    blocks = [data[at:at + 8].ljust(8) for at in range(0, len(data), DISTANCES[name])]
    steps = [struct.unpack("q", head)[0] for head in blocks]
    n = max(steps, default=0)
    view.check_count("tables", name, n, operations("table-" + name, "table edit"))
    if data != table_after(name, n):
        view.violate("tables", f"{name} is not as after step {n}: {len(data)} bytes, steps {steps}")


def read_tables():
    enter("b", "tables")
    begin, data = time.time(), read("link")
    # A reader that overlaps an edit may see some blocks before it and others after it.
    steps = [struct.unpack("q", data[at:at + 8])[0]
             for at in range(0, len(data), DISTANCES["linked"])]
    View("a read of the link", begin, time.time()).check_count(
        "tables", "linked", max(steps), operations("table-linked", "table edit"))


def append():
    enter("c", "logs")
    n = next_number("log append")
    with attempt("log append", n=n):
        write(f"{n // LINES_PER_LOG:06}", b"%d\n" % n, "ab")
    for name in sorted(os.listdir())[:-2]:
        with attempt("log remove", n=int(name)):
            os.unlink(name)


def check_log(view, lines):
    appends = operations("logger", "log append")
    removed = {op.n for op in operations("logger", "log remove") if view.may_have(op)}
    lost = {str(op.n) for op in appends
            if view.must_have(op) and op.n // LINES_PER_LOG not in removed} - set(lines)
    strange = set(lines) - {str(op.n) for op in appends if view.may_have(op)}
    if lost or strange or lines != sorted(set(lines), key=int):
        view.violate("log", f"it lacks {lost} and should not have {strange}: {lines}")


def query_log():
    begin = time.time()
    [(lines,)] = sql(0)("SELECT coalesce(string_agg(text, ' '), '') FROM log")
    check_log(View("a query of the log", begin, time.time()), lines.split())


def judge(view):
    for name in DISTANCES:
        check_table(view, name, read(f"{view.root}/tables/{name}"))
    if not os.path.samefile(view.root + "/tables/linked", view.root + "/tables/link"):
        view.violate("tables", "the two hard links are separate files")
    logs = sorted(os.listdir(view.root + "/logs"))
    check_log(view, b"".join(read(f"{view.root}/logs/{name}") for name in logs).decode().split())


WORKERS = [Worker("table-small", "c", 1, {"edit": partial(edit, "c", "small")}),
           Worker("table-linked", "a", 1.5, {"edit": partial(edit, "a", "linked")}),
           Worker("table-large", "a", 4, {"edit": partial(edit, "a", "large")}),
           Worker("table-reader", "b", 2, {"read": read_tables}),
           Worker("logger", "c", 1, {"append": append}),
           Worker("log-reader", None, 2, {"query": query_log})]
