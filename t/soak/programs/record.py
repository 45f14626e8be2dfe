"""What the programs were told, and the violations that the judges find in it.

A program appends two lines of JSON to RUN/records/NAME for each operation: one before it begins,
and one with the outcome. The outcome is `ok`, `no` (certainly not applied) or `unknown`. It stays
unknown if the program is killed. An unknown operation may take effect at any later time.
"""
import contextlib
import glob
import json
import math
import os
import random
import time
from dataclasses import dataclass
from types import SimpleNamespace

from setting import RUN, SETTING

chance = random.Random()
own = SimpleNamespace(name=None, violations=None)
loaded = {}


class Failed(Exception):
    """A call has failed, and may have taken effect."""


class Refused(Failed):
    """A call has failed, and Cairn has said that nothing was applied."""


@dataclass
class Worker:
    """A process that repeats rounds. A round that raises no error counts as progress."""

    name: str
    host: str | None  # it dies with this host's mount
    rest: float  # the mean pause between rounds, in seconds
    rounds: dict  # a function for each kind
    is_early: bool = True  # whether it also runs before the upgrade
    is_slow: bool = False  # whether the next faults may begin before it has done another round


@dataclass
class View:
    """The site as of one instant between two times. `root` is a local copy of its files."""

    name: str
    begin: float
    end: float
    root: str = ""

    def must_have(self, op):
        return op.outcome == "ok" and op.end < self.begin

    def may_have(self, op):
        return op.outcome != "no" and op.begin < self.end

    def check_count(self, rule, what, count, ops):
        """Checks a counter that each of these operations sets to its number `n`."""
        least = max((op.n for op in ops if self.must_have(op)), default=0)
        most = max((op.n for op in ops if self.may_have(op)), default=0)
        if not least <= count <= most:
            self.violate(rule, f"{what} is at {count}, but must be between {least} and {most}")

    def violate(self, rule, text):
        violate(rule, f"{self.name} ({self.begin:.3f} to {self.end:.3f}): {text}")


def become(name):
    own.name = name
    chance.seed(f"{SETTING['seed']} {name} {len(operations(name))}")


def append(path, line):
    fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.write(fd, line.encode() + b"\n")
    os.close(fd)


def violate(rule, text):
    with together():
        own.violations.append(f"{rule}\t{own.name}: {' '.join(text.split())[:1500]}")


@contextlib.contextmanager
def together():
    """Reports the block's violations at its end, because the first report ends the soak."""
    is_outermost = own.violations is None
    if is_outermost:
        own.violations = []
    try:
        yield
    finally:
        if is_outermost:
            if own.violations:
                append(RUN + "/violations", "\n".join(own.violations))
            own.violations = None


@contextlib.contextmanager
def attempt(kind, **fields):
    """Records the block as one operation. The block may add results to the dictionary it gets."""
    path, begin = f"{RUN}/records/{own.name}", time.time()
    results = {"outcome": "unknown"}
    append(path, json.dumps({"kind": kind, "begin": begin, **fields}))
    try:
        yield results
        results["outcome"] = "ok"
    except (Failed, OSError) as error:
        results.update(outcome="no" if isinstance(error, Refused) else "unknown", error=str(error))
        raise
    finally:
        append(path, json.dumps({"end": time.time(), **results}))


def operations(pattern, kind=None):
    """Returns the operations so far of the programs whose names match."""
    found = []
    for path in glob.glob(f"{RUN}/records/{pattern}"):
        state = loaded.setdefault(path, SimpleNamespace(offset=0, ops=[]))
        with open(path, "rb") as file:
            file.seek(state.offset)
            lines = file.read().split(b"\n")[:-1]
        for line in lines:
            state.offset += len(line) + 1
            fields = json.loads(line)
            if "kind" in fields:
                state.ops.append(SimpleNamespace(who=os.path.basename(path), end=math.inf,
                                                 outcome="unknown", error=None, **fields))
            else:
                vars(state.ops[-1]).update(fields)
        found += [op for op in state.ops if kind in (None, op.kind)]
    return found


def next_number(kind):
    """Returns a number `n` that this program has not used for that kind."""
    return 1 + max((op.n for op in operations(own.name, kind)), default=0)


def body(name, size):
    """Returns contents that only this name has."""
    return random.Random(name).randbytes(size // 2).hex().encode()
