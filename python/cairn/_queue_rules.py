"""The keys and the decisions of a job queue. Nothing here calls the cluster, or waits.

    PREFIX/jobs/NAME      the job, until it is finished
    PREFIX/claims/NAME    a lock, held by the worker that has the job, or by a pause
    PREFIX/attempts/NAME  "VERSION COUNT FENCE": how often that version was started, and by whom

Invariants:

  Q1  One transaction deletes a job and stores its outcome, if the job still has the version that
      was read. So an outcome is stored once, whoever holds the claim. Claims only save work.
  Q2  An attempt is counted before `work` starts, because a worker that dies cannot count it.
  Q3  Each listing starts at the first name, and its first unclaimed job is tried first. So a job
      never waits for more than one listing of later names.
  Q4  A worker's memory and requests for a job do not depend on how many others are waiting,
      unless those are paused: each listing reads them all.
  Q5  A pause is a holder of the claim that nobody renews. So it needs no clock. It names the
      job's version, and does not apply to another one.
  Q6  `work` never gets an unfinished file (cairn.h). Such a job waits while its writer lives, and
      then fails.
"""

import logging
import math
import random
import re
import time
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from . import _native as c
from ._clock import now
from ._errors import (
    ConflictError, LimitError, TooOldError, UnavailableError, UnknownOutcome, UsageError,
)
from ._transaction import BaseTransaction
from ._values import (
    Duration, Entry, Key, OwnedEntry, Value, decode, encode, positive, seconds, value_of,
    version_of,
)

log = logging.getLogger("cairn")

# Removes the count of a job that something else has deleted.
COUNT_TTL = timedelta(days=30)
# How long an interrupted worker tries to settle its job, and the pause after a transient error.
SETTLE_S, RETRY_S = 5, 2

_KEY_BYTES_MAX = 511
# A job is read before its attempt is counted, so one that exhausts the memory would never fail.
_JOB_BYTES_MAX = 256 << 20
_TEMPORARY = ("~", "#", ".tmp", ".part")
# A listing is replaced once it is this old, or once others have taken that many of its names.
_LISTING_NAMES, _LISTING_S, _LISTING_MISSES = 128, 2, 4
# No change of a job shows that its claim has ended, or that it was written through a hard link.
_RECHECK_CLAIMED_S, _RECHECK_S = 3, 30
_HESITATION_MIN_S, _HESITATION_MAX_S = 0.01, 0.5
# Without a rest, a short outage of a service that `work` needs would fail the whole backlog.
_REST_MIN_S, _REST_MAX_S = 0.01, 2
_PAUSE_MAX_S = 3600
# A line of a lock's value (src/client/lock/lock.c), with the job's version and the TTL in ms.
_PAUSE = b"exclusive pause-%d 0 %d backoff\n"
_PAUSED_VERSION = re.compile(rb"exclusive pause-(\d+)")

_random = random.SystemRandom()  # differs between forked workers


def is_job_name(name: str) -> bool:
    """Return False for a directory's key, and for hidden and temporary files and directories."""
    return all(part and not part.startswith(".") and not part.endswith(_TEMPORARY)
               for part in name.split("/"))


def is_transient(error: Exception) -> bool:
    """Return whether a worker waits for the cause of this error to pass."""
    if isinstance(error, LimitError):
        return error.name not in ("ERR_LIMIT", "ERR_VALUE_TOO_LARGE")
    return isinstance(error, (UnavailableError, UnknownOutcome, ConflictError, TooOldError))


def warn_or_raise(error: Exception) -> None:
    if not is_transient(error):
        raise error
    advice = ""
    if isinstance(error, LimitError) and error.name == "ERR_QUOTA":
        advice = " (workers must create keys, so set a queue's quota only on its jobs/)"
    log.warning("the queue's worker will retry: %s%s", error, advice)


@dataclass(frozen=True)
class Options:
    """The arguments of Queue.run."""
    attempts: int
    ttl: Duration
    backoff: Duration

    def __post_init__(self) -> None:
        positive("attempts", self.attempts)
        if seconds(self.ttl) < 1:
            raise UsageError(f"the ttl of a claim must be at least 1 second, not {self.ttl}")
        if not 0 <= seconds(self.backoff) <= _PAUSE_MAX_S:
            raise UsageError(f"backoff must be 0 to {_PAUSE_MAX_S} seconds, not {self.backoff}")

    def pause_s(self, attempt: int) -> float:
        """Return how long a job waits after it has raised in this attempt."""
        return min(math.ldexp(seconds(self.backoff), min(attempt - 1, 64)), _PAUSE_MAX_S)


def with_version(key: str, record: Any) -> tuple[str, int]:
    """Convert a record of the listing of jobs."""
    return key, version_of(record)


@dataclass(frozen=True)
class Job:
    """The record of a job. `value` is empty if only the metadata was read."""
    key: str
    value: bytes
    size: int
    version: int
    unfinished_id: int  # the file's id if its writer has not closed it, or else 0


def job_of(key: str, record: Any) -> Job:
    meta, name = record.meta, encode(key)
    is_unfinished = meta.attributes.mask & c.ATTR_UNFINISHED
    return Job(key, value_of(record), meta.size, meta.version,
               c.file_id(name, len(name), meta) if is_unfinished else 0)


def _directory(prefix: Key) -> str:
    if not prefix:
        raise UsageError("a queue's directories need names, such as 'queue/'")
    return decode(encode(prefix)).removesuffix("/") + "/"


class Layout:
    """The directories of one queue."""

    def __init__(self, prefix: Key, results: Key | None, failed: Key | None) -> None:
        top = _directory(prefix)
        self.jobs, self.claims, self.attempts = top + "jobs/", top + "claims/", top + "attempts/"
        outcomes = top.removesuffix("queue/")
        self.results = _directory(outcomes + "results" if results is None else results)
        self.failed = _directory(outcomes + "failed" if failed is None else failed)
        own = (self.jobs, self.claims, self.attempts)
        if self.results.startswith(own) or self.failed.startswith(own):
            raise UsageError(f"results and failed jobs must be outside {', '.join(own)}")
        written = (*own, self.results, self.failed)
        self._name_bytes_max = _KEY_BYTES_MAX - max(len(encode(each)) for each in written)
        # Reading and deleting these absent keys shows missing rights before any job has run.
        self.read_probes = [each + ".check-access" for each in own]
        self.write_probes = [each + ".check-access" for each in written]

    def excess(self, name: str, size: int) -> str | None:
        """Return the limit that a job exceeds, if any."""
        if len(encode(name)) > self._name_bytes_max:
            return f"a job's name may have at most {self._name_bytes_max} bytes"
        if size > _JOB_BYTES_MAX:
            return f"a job may have at most {_JOB_BYTES_MAX >> 20} MiB; keep its input elsewhere"
        return None

    def new_name(self, job: bytes, name: Key | None) -> str:
        """Return the name for a job that is being added, or refuse one that would never run."""
        if name is None:
            name = f"{time.time_ns():019}-{_random.getrandbits(64):016x}"
        name = decode(encode(name))
        if not is_job_name(name):
            raise UsageError(f"job {name!r}: no part of the name may be empty, begin with a dot, "
                             f"or end with one of {' '.join(_TEMPORARY)}")
        if problem := self.excess(name, len(job)) if job else "a job must not be empty":
            raise UsageError(f"job {name!r}: {problem}")
        return name


class Attempt:
    """One claim of a job. Unless it `is_decided` at once, put `count` and then call `work`."""

    def __init__(self, layout: Layout, job: Job, old_count: bytes | None, fence: int,
                 options: Options) -> None:
        self.job = job
        self.has_raised = False
        self._layout, self._old_count, self._most = layout, old_count, options.attempts
        self._name = job.key.removeprefix(layout.jobs)
        self._outcome: dict[str, bytes | None] | None = None  # the keys to put or delete
        self._number = 1
        match (old_count or b"").split():
            case [version, number, _] if version == b"%d" % job.version and number.isdigit():
                self._number += int(number)
        self.count_key = layout.attempts + self._name
        self.count = b"%d %d %d" % (job.version, self._number, fence)
        self._pause_s = options.pause_s(self._number)
        if job.unfinished_id:
            self.give_up("it may be incomplete: its writer's mount ended, or lost contact with the "
                         "cluster, before the file was closed")
        elif self._number > self._most:
            self.give_up(f"its worker died or lost the claim in attempt {self._number - 1}")

    @property
    def is_decided(self) -> bool:
        """Whether the job is to leave the queue, through `finish`."""
        return self._outcome is not None

    @property
    def needs_pause(self) -> bool:
        """Whether the job is to wait for its next attempt, through `pause`."""
        return self.has_raised and not self.is_decided and self._pause_s > 0

    def returned(self, result: Value | None) -> None:
        """Without a result, the result's key stays as it is, because `work` may have written it."""
        try:
            stored = {} if result is None else {self._layout.results + self._name: encode(result)}
            self._outcome = {self._layout.failed + self._name: None, **stored}
        except (TypeError, ValueError) as error:
            self.refuse_result(error)

    def refuse_result(self, error: Exception) -> None:
        """Fail at once, because another attempt would only repeat the effects of `work`."""
        self.give_up(f"its result cannot be stored: {error}")

    def raised(self, error: Exception) -> None:
        self.has_raised = True
        log.warning("job %r failed in attempt %d of %d", self.job.key, self._number, self._most,
                    exc_info=error)
        if self._number == self._most:
            self.give_up(repr(error))

    def give_up(self, reason: str) -> None:
        log.error("moving job %r to %s: %s", self.job.key, self._layout.failed, reason)
        self._outcome = {self._layout.results + self._name: None,
                         self._layout.failed + self._name: self.job.value}

    def finish(self, transaction: BaseTransaction, current: OwnedEntry | None) -> bool:
        """Store the outcome, unless the job, as the transaction has read it, has changed (Q1)."""
        assert self._outcome is not None
        if current is None or current.version != self.job.version:
            return False
        transaction.delete(self.job.key)
        transaction.delete(self.count_key)
        for key, value in self._outcome.items():
            if value is None:
                transaction.delete(key)
            else:
                transaction._put_like(key, value, current)
        return True

    def pause(self, transaction: BaseTransaction, current: bytes | None) -> None:
        """Pass the claim on to a pause (Q5), unless the transaction has read another count."""
        if current == self.count:
            line = _PAUSE % (self.job.version, math.ceil(self._pause_s * 1000))
            transaction.put(self._layout.claims + self._name, line, ttl=self._pause_s)

    def uncount(self, transaction: BaseTransaction, current: bytes | None) -> None:
        """Take the attempt back, unless the transaction has read another attempt's count.

        This writes even over the old count, to conflict with an interrupted put that is under way.
        """
        if current not in (self.count, self._old_count):
            return
        if self._old_count:
            transaction.put(self.count_key, self._old_count, ttl=COUNT_TTL)
        else:
            transaction.delete(self.count_key)


class Chooser:
    """Decides which job one worker tries next, and when it lists the jobs again.

    A worker goes through its listing in order. Where another worker was faster, it jumps to a
    random place, so that busy workers spread out. An idle worker hesitates before it looks at a
    new job, and longer each time that it gets none, so that few of many idle workers compete.
    """

    def __init__(self, layout: Layout, options: Options) -> None:
        self._layout, self._options = layout, options
        self._names: list[str] = []
        self._claims: dict[str, Entry] = {}
        self._unfit: set[str] = set()  # empty, unfinished, or beyond a limit
        self._unfinished: dict[str, tuple[int, float]] = {}  # the version, and when it was seen
        self._unreported: set[str] = set()  # unfinished, and no mount says that it writes them
        self._reported: set[str] = set()
        self._arrived: set[str] = set()
        self._place = self._misses = 0
        self._listed_at = self._rechecked_at = now()
        self._hesitation_s = self._recheck_at = self._look_at = self._rest_s = 0.0
        self.has_claimed_jobs = False

    def begin_listing(self, claims: list[Entry]) -> None:
        self._claims = {each.key.removeprefix(self._layout.claims): each for each in claims}
        self._names.clear()
        self._place = self._misses = 0
        self.has_claimed_jobs = False

    def add(self, job_key: str, version: int) -> bool:
        """Take the next job of the listing, and return whether more are wanted."""
        name = job_key.removeprefix(self._layout.jobs)
        claim = self._claims.get(name)
        pause = _PAUSED_VERSION.match(claim.value) if claim else None
        if claim and (not pause or int(pause[1]) == version):
            self.has_claimed_jobs = True
        elif name in self._unfit and name in self._unreported:
            self.has_claimed_jobs = True  # it soon gets a writer, or fails
        elif is_job_name(name) and name not in self._unfit:
            self._names.append(name)
            self._listed_at = now()
        return len(self._names) < _LISTING_NAMES

    @property
    def has_names(self) -> bool:
        return bool(self._names)

    def take(self) -> str:
        """Return the name to try. Report what came of it with `admits`, `missed` and `worked`."""
        self._place %= len(self._names)
        return self._names.pop(self._place)

    def outdated_pause(self, name: str) -> Entry | None:
        """Return the claim to delete before this name is tried, if the job has been replaced."""
        return self._claims.get(name)

    def admits(self, name: str, job: Job, silence_ms: int) -> bool:
        """Return whether to claim the job. An unfinished one needs its writer's `silence_ms`."""
        problem = self._layout.excess(name, job.size)
        if problem and name not in self._reported:
            self._reported.add(name)
            log.error("skipping job %r: %s", self._layout.jobs + name, problem)
        is_ready = self._is_abandoned(name, job, silence_ms) if job.unfinished_id else job.size > 0
        if problem or not is_ready:
            self._unfit.add(name)
        if problem or not job.unfinished_id or silence_ms < c.WRITER_SILENT_MS:
            self._unreported.discard(name)
        else:
            self._unreported.add(name)
        return name not in self._unfit

    def _is_abandoned(self, name: str, job: Job, silence_ms: int) -> bool:
        """A new file is in no report yet, so its version must be as old as the silence."""
        version, seen_at = self._unfinished.get(name, (0, 0))
        if version != job.version:
            seen_at = now()
            self._unfinished[name] = job.version, seen_at
        return min(silence_ms, (now() - seen_at) * 1000) >= c.WRITER_SILENT_MS

    @staticmethod
    def still_admits(admitted: Job, job: Job) -> bool:
        """Return whether to attempt the job, as it was read under its claim."""
        return job.version == admitted.version if job.unfinished_id else job.size > 0

    def missed(self) -> None:
        self._misses += 1
        self._place = _random.randrange(len(self._names) or 1)
        if self._misses == _LISTING_MISSES:
            self._names.clear()

    def worked(self) -> None:
        self._hesitation_s = 0
        if now() > self._listed_at + _LISTING_S:
            self._names.clear()
        self._recheck_if_due()

    def rest_after(self, attempt: Attempt) -> float:
        """Return the worker's seconds of rest, which double with each failure in a row."""
        if self._options.backoff:
            return 0  # the job waits, and must not hold up the others
        doubled_s = min(2 * self._rest_s or _REST_MIN_S, _REST_MAX_S)
        self._rest_s = doubled_s if attempt.has_raised else 0
        return self._rest_s

    def recheck(self) -> None:
        """List the unfit jobs again. A new watch needs this, because it has missed changes."""
        self._reported &= self._unfit
        self._unreported &= self._unfit
        self._unfinished = {k: v for k, v in self._unfinished.items() if k in self._unfit}
        self._unfit.clear()
        self._rechecked_at = now()

    def _recheck_if_due(self) -> None:
        if now() > self._rechecked_at + (_RECHECK_CLAIMED_S if self._unreported else _RECHECK_S):
            self.recheck()

    def begin_idling(self) -> None:
        self._recheck_if_due()
        self._arrived.clear()
        period_s = _RECHECK_CLAIMED_S if self.has_claimed_jobs else _RECHECK_S
        self._recheck_at = now() + _random.uniform(period_s / 2, period_s)

    def notice(self, job_key: str, exists: bool) -> None:
        """Take a change that an idle worker's watch has reported."""
        name = job_key.removeprefix(self._layout.jobs)
        self._unfit.discard(name)
        if not exists:
            self._arrived.discard(name)
        elif is_job_name(name):
            if not self._arrived:
                self._look_at = now() + _random.uniform(self._hesitation_s / 2, self._hesitation_s)
                self._hesitation_s = min(4 * self._hesitation_s or _HESITATION_MIN_S,
                                         _HESITATION_MAX_S)
            self._arrived.add(name)

    def idle_left_s(self) -> float:
        """Return the time until an idle worker lists the jobs again."""
        if len(self._arrived) >= _LISTING_NAMES:
            return 0
        return min(self._recheck_at, self._look_at if self._arrived else self._recheck_at) - now()
