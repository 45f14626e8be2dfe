"""Judges what programs on several mounts were told. usage: lock_judge.py EVENTS...

For each file it prints a line of JSON: `violations` has a list of sentences for each rule, and
`counts` says how much the history exercised. t/mount/models/591_mount_judge.t has examples of each rule.

    two_holders    Conflicting locks are held at once only if one holder's mount was killed, or
                   was cut off or paused for long. That one is then a *former holder*. An outage of
                   all nodes, a slow link or a quota takes no lock away.
    former_holder  Nothing that a former holder does after its successor got the lock is stored.
    late_store     A holder's change does not appear after a later holder has read the file without
                   it, unless the mount saved the change and had not lost the lock.
    partial        A file that is only ever replaced by rename always has one whole change.
    lost           Each record that `write` accepted is stored at the end, rightly replaced, or
                   saved. A killed mount may lose what it had no time to store. A replacement is
                   discarded if a quota has refused one of its writes.
    repeated       No file has a record twice.
    failed         No program crashes, and none gets an error once the cluster is healthy again.

EVENTS has one JSON object a line. Each has `event`, `host` and the time `at`, in seconds.

    event     further members
    fault     kind, begin; `host` may be "all"
    granted   hold, lock, is_exclusive, asked; for a range also slots (first and last) and owner
    released  hold; noted before the call that releases
    change    change, path, how (rewrite, publish, append or edit); under a lock also hold, seen
              (the records that the holder has read) and, for a range, slot
    opened    change
    write     change, begin, records (those that were accepted)
    refused   change; a write has got EDQUOT
    rename    change; noted before the call
    done      change
    read      path, begin, records, stray (the number of other bytes); under a lock hold and slot
    stored    path, records, stray; a file at the end, read through a new mount
    saved     path, records; a file in the rescue directory of `host`
    error     text, is_calm
    crash     text
"""
import collections
import itertools
import json
import math
import sys
from types import SimpleNamespace

# A session ends 12 s after its last heartbeat. That may precede the fault by the 2 s between
# heartbeats, and by a stall of the mount.
LOSS_SECONDS = 6
# A mount has recovered this long after a fault, and has stored its backlog.
RECOVERY_SECONDS = 15

DEFAULTS = {"hold": None, "owner": None, "slot": None, "slots": (0, math.inf), "seen": ()}


class History:
    """The events, with those of one hold or change joined."""

    def __init__(self, lines):
        self.events = collections.defaultdict(list)
        for line in lines:
            event = SimpleNamespace(**{**DEFAULTS, **json.loads(line)})
            self.events[event.event].append(event)
        self.start = min(event.at for events in self.events.values() for event in events)
        self.holds = {hold.hold: hold for hold in self.events["granted"]}
        self.changes = {change.change: change for change in self.events["change"]}
        for hold in self.holds.values():
            vars(hold).update(released=math.inf, superseded=math.inf, is_doubtful=False)
        for event in self.events["released"]:
            self.holds[event.hold].released = event.at
        for change in self.changes.values():
            vars(change).update(opened=None, refused=None, rename=None, done=math.inf, written={})
        for step in "opened", "refused", "rename", "done":
            for event in self.events[step]:
                setattr(self.changes[event.change], step, event.at)
        for event in self.events["write"]:
            self.changes[event.change].written.update(dict.fromkeys(event.records, event.begin))

        for file in self.events["stored"]:
            file.begin, file.host = math.inf, None
        self.sightings = collections.defaultdict(list)
        for read in self.events["read"] + self.events["stored"]:
            for record in read.records:
                self.sightings[record].append(read)
        self.stored = {record for file in self.events["stored"] for record in file.records}
        self.saved = {(file.host, record)
                      for file in self.events["saved"] for record in file.records}

    def faults_of(self, host):
        return [fault for fault in self.events["fault"] if fault.host in (host, "all")]

    def seen_elsewhere(self, change, record):
        """The reads which prove that a record was stored. Its own mount may show unstored data."""
        return [read for read in self.sightings[record] if read.host != change.host]

    def time(self, at):
        return "the end" if at == math.inf else f"{at - self.start:.2f} s"

    def describe_hold(self, hold):
        return f"{hold.hold} ({self.time(hold.at)} to {self.time(hold.released)})"

    def describe(self, change):
        return (f"{change.change} ({change.how} of {change.path}, "
                f"{self.time(change.at)} to {self.time(change.done)})")


def conflict(one, other):
    return (one.lock == other.lock and (one.is_exclusive or other.is_exclusive)
            and (one.owner is None or one.owner != other.owner)
            and one.slots[0] <= other.slots[1] and other.slots[0] <= one.slots[1])


def may_be_lost(history, hold, at):
    """Whether a fault of the holder's own mount can have ended the lock by that time."""
    for fault in history.faults_of(hold.host):
        if fault.kind == "kill":
            if hold.asked <= fault.at and fault.begin <= at:
                return True
        elif fault.kind in ("cut", "pause"):
            if hold.asked <= fault.at and fault.begin + LOSS_SECONDS <= min(fault.at, at):
                return True
    return False


def two_holders(history):
    """Also marks the former holders, for the rules below."""
    holds = sorted(history.holds.values(), key=lambda hold: hold.at)
    for index, first in enumerate(holds):
        for second in itertools.takewhile(lambda hold: hold.at < first.released, holds[index + 1:]):
            if not conflict(first, second):
                continue
            # A mount that is paused before it replies reports its grant after the successor's.
            former = [(hold, other) for hold, other in ((first, second), (second, first))
                      if may_be_lost(history, hold, other.at)]
            if len(former) == 1:
                hold, successor = former[0]
                hold.superseded = min(hold.superseded, successor.at)
                continue
            first.is_doubtful = second.is_doubtful = True
            if not former:
                yield (f"{first.lock} is held by {history.describe_hold(first)} "
                       f"and {history.describe_hold(second)}")


def locked_changes(history):
    for change in history.changes.values():
        if change.hold and not history.holds[change.hold].is_doubtful:
            yield change, history.holds[change.hold]


def appears_late(history, change, hold):
    """Whether a record appeared in the file after a later holder had read the file without it."""
    def is_successor(other):
        return other.at > hold.at and other.superseded == math.inf and not other.is_doubtful

    reads = [read for read in history.events["read"]
             if (read.path, read.slot) == (change.path, change.slot) and read.host != change.host
             and read.hold and is_successor(history.holds[read.hold])]
    for record in change.written:
        missed = min((read.at for read in reads if record not in read.records), default=math.inf)
        if any(read.path == change.path and read.begin > missed
               for read in history.seen_elsewhere(change, record)):
            return True
    return False


def former_holder(history):
    for change, hold in locked_changes(history):
        if hold.superseded == math.inf:
            continue
        is_renamed_late = change.rename is not None and change.rename > hold.superseded
        if appears_late(history, change, hold) or any(
                begin > hold.superseded or (is_renamed_late and read.path == change.path)
                for record, begin in change.written.items()
                for read in history.seen_elsewhere(change, record)):
            yield (f"{history.describe(change)} is stored, although another holder has had "
                   f"{hold.lock} since {history.time(hold.superseded)}")


def late_store(history):
    for change, hold in locked_changes(history):
        is_saved = any((change.host, record) in history.saved for record in change.written)
        if hold.superseded == math.inf and not is_saved and appears_late(history, change, hold):
            yield f"{history.describe(change)} appeared after the next holder had read the file"


def partial(history):
    renamed = [change for change in history.changes.values() if change.how == "publish"]
    paths = {change.path for change in renamed}
    whole = {(change.path, *change.written) for change in renamed if change.rename is not None}
    for read in history.events["read"] + history.events["stored"]:
        if read.path in paths and (read.stray or (read.path, *read.records) not in whole):
            yield (f"{read.path} has {len(read.records)} records {read.records[:2]} and "
                   f"{read.stray} other bytes at {history.time(read.begin)}")


def may_die_with_mount(history, change):
    """Whether the mount was killed before it had a quiet time in which to store the change."""
    quiet_since = change.done
    for fault in sorted(history.faults_of(change.host), key=lambda fault: fault.begin):
        if fault.at < change.at:
            continue
        if fault.begin > quiet_since + RECOVERY_SECONDS:
            return False
        if fault.kind == "kill":
            return True
        quiet_since = max(quiet_since, fault.at)
    return False


def replaces(history, later, change, record):
    """Whether `later` has rightly replaced this record of `change`."""
    began = {"rewrite": later.opened, "publish": later.rename, "edit": later.opened}.get(later.how)
    if later is change or later.path != change.path or began is None:
        return False
    if change.how == "publish" and change.rename is None:
        return False
    if change.hold:  # anything else is a lost update
        return record in later.seen
    if later.how == "edit" or later.done < change.at:
        return False
    # Without a lock, the last one wins. But it must have won, if only on its own mount.
    return (not later.written or may_die_with_mount(history, later)
            or any(read.path == later.path and read.host is None
                   for each in later.written for read in history.sightings[each])
            or (later.host == change.host
                and any((later.host, each) in history.saved for each in later.written)))


def lost(history):
    for change in history.changes.values():
        missing = [record for record in change.written
                   if record not in history.stored and (change.host, record) not in history.saved
                   and not any(replaces(history, later, change, record)
                               for later in history.changes.values())]
        is_discarded = change.refused is not None and change.how in ("rewrite", "publish")
        if missing and not is_discarded and not may_die_with_mount(history, change):
            yield (f"{history.describe(change)} has lost {len(missing)} "
                   f"of {len(change.written)} records")


def repeated(history):
    for file in history.events["stored"]:
        for record, count in collections.Counter(file.records).items():
            if count > 1:
                yield f"{file.path} has {record} {count} times"


def failed(history):
    errors = [error for error in history.events["error"] if error.is_calm]
    for event in history.events["crash"] + errors:
        yield f"at {history.time(event.at)}: {event.text}"


def judge(history):
    rules = two_holders, former_holder, late_store, partial, lost, repeated, failed
    violations = {rule.__name__: list(rule(history)) for rule in rules}
    holds = history.holds.values()
    changes = [change for change in history.changes.values() if change.written]
    counts = {
        "holds": collections.Counter(hold.lock for hold in holds),
        "changes": collections.Counter(change.how for change in changes),
        "former_holders": sum(hold.superseded != math.inf for hold in holds),
        "saved_files": sum(bool(file.records) for file in history.events["saved"]),
        "errors": len(history.events["error"]),
    }
    return {"violations": violations, "counts": counts}


if __name__ == "__main__":
    for name in sys.argv[1:]:
        with open(name) as lines:
            print(json.dumps(judge(History(lines))))
