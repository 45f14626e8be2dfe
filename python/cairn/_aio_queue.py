"""The job queue of the asyncio client: its calls and waits. See _queue_rules.py."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from . import _native as c
from ._aio_driver import copier, outlast_cancellations
from ._aio_transaction import Transaction
from ._aio_watch import Watch
from ._errors import (
    ConditionError, Error, LimitError, LockHeldError, LockLostError, NotFoundError, UnknownOutcome,
)
from ._queue_rules import (
    COUNT_TTL, RETRY_S, SETTLE_S, Attempt, Chooser, Job, Layout, Options, is_transient, job_of,
    warn_or_raise, with_version,
)
from ._values import Duration, Key, Value, encode, write_request
from ._watch import Feed

if TYPE_CHECKING:
    from .aio import Client

Work: TypeAlias = Callable[[bytes], Awaitable[Value | None]]

_NOTICE_STOP_S = 0.5


class Queue:
    """A queue of jobs; see Client.queue. Several tasks may run it at once."""

    def __init__(self, db: "Client", prefix: Key, results: Key | None, failed: Key | None) -> None:
        self._db = db
        self._layout = Layout(prefix, results, failed)
        self._is_stopped = False

    async def put(self, job: Value, *, name: Key | None = None) -> str:
        """Add a job, which must not be empty, and return its name."""
        job = encode(job)
        name = self._layout.new_name(job, name)
        await self._db.put(self._layout.jobs + name, job)
        return name

    async def run(self, work: Work, *, attempts: int = 3, ttl: Duration = 10,
                  backoff: Duration = 0, until_empty: bool = False) -> None:
        """Await `work` with one job after another, by the rules of cairn.Queue.run.

        Cancelling the task gives the job back without using an attempt. No signal is handled.
        """
        if not any(map(inspect.iscoroutinefunction, (work, type(work).__call__))):
            raise TypeError("a queue's work must be an `async def` without yield")
        options = Options(attempts, ttl, backoff)
        for key in self._layout.read_probes:
            await self._db.get(key)
        for key in self._layout.write_probes:
            await self._db.delete(key)
        await _Worker(self, work, options).run(until_empty)

    def stop(self) -> None:
        """Make each `run` of this object return after its current job, and later ones at once."""
        self._is_stopped = True


async def _pause_or_raise(error: Exception) -> None:
    warn_or_raise(error)
    await asyncio.sleep(RETRY_S)


async def _persist(call: Callable[[], Awaitable[object]]) -> None:
    while True:
        try:
            await call()
            return
        except (Error, UnknownOutcome) as error:
            await _pause_or_raise(error)


def _cancellations() -> int:
    task = asyncio.current_task()
    return task.cancelling() if task else 0


class RunningJobs:
    """A client's attempts that are under way, as the functions that give them back."""

    def __init__(self) -> None:
        self.loops: dict[Callable[[], Awaitable[None]], asyncio.AbstractEventLoop] = {}

    async def give_back(self) -> None:
        """Settle those of the running loop, which a closed client could not do any more."""
        own = asyncio._get_running_loop()
        if calls := [each() for each, loop in self.loops.copy().items() if loop is own]:
            await outlast_cancellations(asyncio.gather(*calls))


class _Worker:
    """One call of Queue.run. It has a watch only while it is idle."""

    def __init__(self, queue: Queue, work: Work, options: Options) -> None:
        self._queue, self._db, self._layout = queue, queue._db, queue._layout
        self._work, self._options = work, options
        self._chooser = Chooser(self._layout, options)
        self._watch: Watch | None = None

    async def run(self, until_empty: bool) -> None:
        try:
            while not self._queue._is_stopped:
                try:
                    if self._chooser.has_names or await self._list():
                        await self._claim(self._chooser.take())
                    elif until_empty and not self._chooser.has_claimed_jobs:
                        return
                    else:
                        await self._idle()
                except (Error, UnknownOutcome) as error:
                    self._close_watch()
                    await _pause_or_raise(error)
        finally:
            self._close_watch()

    async def _list(self) -> bool:
        self._chooser.begin_listing([each async for each in self._db.scan(self._layout.claims)])
        with closing(self._db._scan(c.ScanOptions(meta_only=True), encode(self._layout.jobs), None,
                                    None, None, with_version)) as jobs:
            async for key, version in jobs:
                if not self._chooser.add(key, version):
                    break
        return self._chooser.has_names

    async def _idle(self) -> None:
        if self._watch is None:
            feed = Feed(encode(self._layout.jobs), meta_only=True)
            self._watch = await Watch(self._db._drivers, feed)
            self._chooser.recheck()
            return  # a job may have come between the listing and the watch
        self._chooser.begin_idling()
        while not self._queue._is_stopped and (left_s := self._chooser.idle_left_s()) > 0:
            if change := await self._watch.poll(min(left_s, _NOTICE_STOP_S)):
                self._chooser.notice(change.key, change.value is not None)

    def _close_watch(self) -> None:
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    async def _claim(self, name: str) -> None:
        db, layout = self._db, self._layout
        key = layout.jobs + name
        try:
            request = write_request(c.GET_META, key)
            found = await db._drivers.current().call("get", key, request, partial(job_of, key))
            if not self._chooser.admits(name, found, await self._writer_silence_ms(found)):
                return
            if pause := self._chooser.outdated_pause(name):
                await db.delete(pause.key, if_version=pause.version)
            async with db.lock(layout.claims + name, ttl=self._options.ttl, wait=0) as lock:
                job = await db._record(key, job_of)
                if job is None or not self._chooser.still_admits(found, job):
                    self._chooser.missed()
                    return
                self._close_watch()
                old_count = await db.get(layout.attempts + name)
                attempt = Attempt(layout, job, old_count, lock.fence, self._options)
                await self._perform(attempt)
                self._chooser.worked()
            if rest_s := self._chooser.rest_after(attempt):
                await asyncio.sleep(rest_s)
        except (ConditionError, NotFoundError, LockHeldError, LockLostError):
            self._chooser.missed()

    async def _writer_silence_ms(self, job: Job) -> int:
        if not job.unfinished_id:
            return 0
        driver = self._db._drivers.current()
        copy = copier(lambda result: result.staleness_ms)
        check = driver.submit(c.submit_check_writer, copy, job.unfinished_id)
        return int(await driver.result(check, "check the writer of", job.key))

    async def _perform(self, attempt: Attempt) -> None:
        async def give_back() -> None:
            with suppress(Error, UnknownOutcome, TimeoutError):
                async with asyncio.timeout(SETTLE_S):
                    if counting:
                        await asyncio.wait([counting])
                    await self._settle(attempt)

        counting: asyncio.Task[None] | None = None
        self._db._jobs.loops[give_back] = asyncio.get_running_loop()
        try:
            if not attempt.is_decided:
                # A cancelled put could be applied after the attempt has been taken back.
                counting = asyncio.create_task(_persist(
                    lambda: self._db.put(attempt.count_key, attempt.count, ttl=COUNT_TTL)))
                await asyncio.shield(counting)
                await self._call_work(attempt)
            if attempt.is_decided or attempt.needs_pause:
                await _persist(lambda: self._settle(attempt))
        except asyncio.CancelledError:
            await outlast_cancellations(asyncio.create_task(give_back()))
            raise
        finally:
            del self._db._jobs.loops[give_back]
            if counting:
                counting.cancel()

    async def _call_work(self, attempt: Attempt) -> None:
        """`work` has its own task, so that it can neither hide nor imitate a cancellation."""
        async def call() -> tuple[Value | None, BaseException | None]:
            try:
                return await self._work(attempt.job.value), None
            except (Exception, SystemExit, asyncio.CancelledError) as error:
                return None, error

        before = _cancellations()
        result, error = await asyncio.create_task(call())
        if _cancellations() > before:
            # anyio recognizes its own cancellation by the message.
            raise error if isinstance(error, asyncio.CancelledError) else asyncio.CancelledError()
        if error is None:
            attempt.returned(result)
        elif isinstance(error, asyncio.CancelledError):
            attempt.raised(RuntimeError("the job awaited something that was cancelled"))
        elif isinstance(error, Exception):
            attempt.raised(error)
        else:
            raise error

    async def _settle(self, attempt: Attempt) -> None:
        """Store the attempt's outcome or pause, or else take it back. It is safe to repeat this."""
        async def pause(transaction: Transaction) -> None:
            attempt.pause(transaction, await transaction.get(attempt.count_key))

        async def uncount(transaction: Transaction) -> None:
            attempt.uncount(transaction, await transaction.get(attempt.count_key))

        if attempt.needs_pause:
            await self._db.transact(pause)
        elif not attempt.is_decided or not await self._finish(attempt):
            await self._db.transact(uncount)

    async def _finish(self, attempt: Attempt) -> bool:
        async def finish(transaction: Transaction) -> bool:
            return attempt.finish(transaction, await transaction._entry(attempt.job.key))

        try:
            return await self._db.transact(finish)
        except LimitError as error:
            if is_transient(error):
                raise
            attempt.refuse_result(error)
        return await self._db.transact(finish)
