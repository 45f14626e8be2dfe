"""The job queue of the blocking client: its calls, waits and signals. See _queue_rules.py."""

import inspect
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from ctypes import c_uint64
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, TypeAlias

from . import _native as c
from ._errors import (
    ConditionError, Error, LimitError, LockHeldError, LockLostError, NotFoundError, UnknownOutcome,
)
from ._lock import unpatched
from ._queue_rules import (
    COUNT_TTL, RETRY_S, SETTLE_S, Attempt, Chooser, Job, Layout, Options, is_transient, job_of,
    warn_or_raise, with_version,
)
from ._values import Duration, Key, Value, encode, write_request

if TYPE_CHECKING:
    from . import Client, Watch

Work: TypeAlias = Callable[[bytes], Value | None]

_NOTICE_STOP_S = 0.5


class Queue:
    """A queue of jobs; see Client.queue. Threads and forked children may share it."""

    def __init__(self, db: "Client", prefix: Key, results: Key | None, failed: Key | None) -> None:
        self._db = db
        self._layout = Layout(prefix, results, failed)
        self._is_stopped = False

    def put(self, job: Value, *, name: Key | None = None) -> str:
        """Add a job, which must not be empty, and return its name.

        The default name is unique, and sorts by time. A job with the same `name` is replaced.
        """
        job = encode(job)
        name = self._layout.new_name(job, name)
        self._db.put(self._layout.jobs + name, job)
        return name

    def run(self, work: Work, *, attempts: int = 3, ttl: Duration = 10, backoff: Duration = 0,
            until_empty: bool = False) -> None:
        """Call `work` with one job after another, and store each result that is not None.

        A result is stored once, but `work` runs again if it raises, or if its worker dies or
        stalls for `ttl`. After that many `attempts`, the job moves to the failed ones. A job that
        has raised waits for `backoff`, and twice as long each further time, up to an hour.

        In the main thread, Ctrl-C and SIGTERM give the job back without using an attempt. Once
        started, the call waits through outages. It returns after `stop`, or with `until_empty` when
        no job waits or runs.
        """
        if not callable(work) or inspect.iscoroutinefunction(work) \
                or inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
            raise TypeError("a queue's work must be a plain function, without async or yield")
        options = Options(attempts, ttl, backoff)
        for key in self._layout.read_probes:
            self._db.get(key)
        for key in self._layout.write_probes:
            self._db.delete(key)
        with _Signals() as signals:
            _Worker(self, work, options, signals).run(until_empty)

    def stop(self) -> None:
        """Make each `run` of this object return after its current job, and later ones at once.

        Another thread, a signal handler or `work` may call this.
        """
        self._is_stopped = True


class _Signals:
    """Notices Ctrl-C and SIGTERM during a `with` block of the main thread.

    The program's own handler still runs. Without one, the signal first unwinds the block, and then
    ends the process as it would have. A second signal ends it at once.
    """

    def __init__(self) -> None:
        self.has_come = False
        self._interrupt: BaseException | None = None
        self._fatal = 0
        self._is_deferring = False
        self._pid = os.getpid()
        self._previous = {int(n): signal.getsignal(n) for n in (signal.SIGINT, signal.SIGTERM)}

    def __enter__(self) -> "_Signals":
        if threading.current_thread() is threading.main_thread():
            for number, previous in self._previous.items():
                if previous not in (None, signal.SIG_IGN):
                    signal.signal(number, self._handle)
        return self

    def raise_again(self) -> None:
        """Raise what a handler has raised, because `work` or a finalizer may have caught it."""
        if self._interrupt:
            raise self._interrupt

    @contextmanager
    def deferring(self, is_on: bool) -> Iterator[None]:
        """Keep an interrupt back during a block, for up to SETTLE_S, or allow it again inside."""
        try:
            self._defer(is_on)
            yield
        finally:
            self._defer(not is_on)

    def _defer(self, is_on: bool) -> None:
        self._is_deferring = is_on
        if not is_on:
            self.raise_again()

    def _repeat_later(self, number: int) -> None:
        unpatched("time", "sleep")(SETTLE_S)
        if self._is_deferring:
            os.kill(self._pid, number)

    def _handle(self, number: int, frame: FrameType | None) -> None:
        if self._is_deferring:
            self.raise_again()  # this is the second signal
        self.has_come = True
        previous = self._previous[number]
        try:
            (previous if callable(previous) else self._unwind)(number, frame)
        except BaseException as interrupt:
            self._interrupt = interrupt
            if not self._is_deferring or os.getpid() != self._pid:
                raise
            unpatched("_thread", "start_new_thread")(self._repeat_later, (number,))

    def _unwind(self, number: int, frame: FrameType | None) -> None:
        self._fatal = number
        signal.signal(number, signal.SIG_DFL)
        if os.getpid() != self._pid:  # a child of `work` has no job to give back
            signal.raise_signal(number)
        raise SystemExit(128 + number)

    def __exit__(self, *exception: object) -> None:
        self._is_deferring = False
        if self._fatal:
            signal.raise_signal(self._fatal)
        for number, previous in self._previous.items():
            if signal.getsignal(number) == self._handle:
                signal.signal(number, previous)


def _is_request_to_stop(error: BaseException) -> bool:
    """With anything else, such as SystemExit or gevent.Timeout, the job may end every worker."""
    return isinstance(error, KeyboardInterrupt) or type(error).__name__ == "GreenletExit"


def _pause_or_raise(error: Exception) -> None:
    warn_or_raise(error)
    time.sleep(RETRY_S)


class _Worker:
    """One call of Queue.run. It has a watch only while it is idle."""

    def __init__(self, queue: Queue, work: Work, options: Options, signals: _Signals) -> None:
        self._queue, self._db, self._layout = queue, queue._db, queue._layout
        self._work, self._options, self._signals = work, options, signals
        self._chooser = Chooser(self._layout, options)
        self._watch: "Watch | None" = None

    def _may_continue(self) -> bool:
        self._signals.raise_again()
        return not self._queue._is_stopped

    def run(self, until_empty: bool) -> None:
        try:
            while self._may_continue():
                try:
                    if self._chooser.has_names or self._list():
                        self._claim(self._chooser.take())
                    elif until_empty and not self._chooser.has_claimed_jobs:
                        return
                    else:
                        self._idle()
                except (Error, UnknownOutcome) as error:
                    self._close_watch()
                    _pause_or_raise(error)
        finally:
            self._close_watch()

    def _list(self) -> bool:
        self._chooser.begin_listing(list(self._db.scan(self._layout.claims)))
        for key, version in self._db._scan(c.ScanOptions(meta_only=True), encode(self._layout.jobs),
                                           None, None, None, with_version):
            if not self._chooser.add(key, version):
                break
        return self._chooser.has_names

    def _idle(self) -> None:
        if self._watch is None:
            self._watch = self._db._watch_keys(self._layout.jobs)
            self._chooser.recheck()
            return  # a job may have come between the listing and the watch
        self._chooser.begin_idling()
        while self._may_continue() and (left_s := self._chooser.idle_left_s()) > 0:
            if change := self._watch.poll(min(left_s, _NOTICE_STOP_S)):
                self._chooser.notice(change.key, change.value is not None)

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    def _claim(self, name: str) -> None:
        db, layout = self._db, self._layout
        key = layout.jobs + name
        try:
            request = write_request(c.GET_META, key)
            found = db._pool.call("get", key, request, partial(job_of, key))
            if not self._chooser.admits(name, found, self._writer_silence_ms(found)):
                return
            if pause := self._chooser.outdated_pause(name):
                db.delete(pause.key, if_version=pause.version)
            # An interrupt while the lock is acquired or released would leave it until it expires.
            claim = db.lock(layout.claims + name, ttl=self._options.ttl, wait=0)
            with self._signals.deferring(True), claim as lock, self._signals.deferring(False):
                job = db._record(key, job_of)
                if job is None or not self._chooser.still_admits(found, job):
                    self._chooser.missed()
                    return
                self._close_watch()
                old_count = db.get(layout.attempts + name)
                attempt = Attempt(layout, job, old_count, lock.fence, self._options)
                self._perform(attempt)
                self._chooser.worked()
            if rest_s := self._chooser.rest_after(attempt):
                time.sleep(rest_s)
        except (ConditionError, NotFoundError, LockHeldError, LockLostError):
            self._chooser.missed()

    def _writer_silence_ms(self, job: Job) -> int:
        silence_ms = c_uint64()
        if job.unfinished_id:
            handle = self._db._pool.take()
            try:
                status = c.check_writer(handle.pointer, job.unfinished_id, silence_ms)
                handle.check(status, "check the writer of", job.key)
            finally:
                self._db._pool.give(handle)
        return silence_ms.value

    def _perform(self, attempt: Attempt) -> None:
        self._signals.has_come = False
        try:
            if not attempt.is_decided:
                self._persist(lambda: self._db.put(attempt.count_key, attempt.count, ttl=COUNT_TTL))
                try:
                    result = self._work(attempt.job.value)
                    self._signals.raise_again()
                    attempt.returned(result)
                except Exception as error:
                    if self._signals.has_come:  # from its handler, or from a child that it ended
                        raise
                    attempt.raised(error)
            if attempt.is_decided or attempt.needs_pause:
                self._persist(lambda: self._settle(attempt))
        except BaseException as error:
            if self._signals.has_come or _is_request_to_stop(error):
                self._settle_briefly(attempt)
            raise

    def _persist(self, call: Callable[[], object]) -> None:
        while True:
            try:
                call()
                return
            except (Error, UnknownOutcome) as error:
                _pause_or_raise(error)

    def _settle(self, attempt: Attempt) -> None:
        """Store the attempt's outcome or pause, or else take it back. It is safe to repeat this."""
        if attempt.needs_pause:
            self._db.transact(lambda t: attempt.pause(t, t.get(attempt.count_key)))
        elif not attempt.is_decided or not self._finish(attempt):
            self._db.transact(lambda t: attempt.uncount(t, t.get(attempt.count_key)))

    def _finish(self, attempt: Attempt) -> bool:
        def commit() -> bool:
            return self._db.transact(lambda t: attempt.finish(t, t._entry(attempt.job.key)))

        try:
            return commit()
        except LimitError as error:
            if is_transient(error):
                raise
            attempt.refuse_result(error)
        return commit()

    def _settle_briefly(self, attempt: Attempt) -> None:
        """Settle in a thread, because an outage must not keep the process from ending."""
        def settle() -> None:
            with suppress(Error, UnknownOutcome):
                self._settle(attempt)

        thread = threading.Thread(target=settle, name="cairn queue", daemon=True)
        thread.start()
        thread.join(SETTLE_S)
