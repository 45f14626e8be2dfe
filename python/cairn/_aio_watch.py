"""The watches and mirrors of the asyncio client.

Nothing awaits between taking a change and returning or noting it, so a cancelled wait consumes
none. They are no generators, which a cancellation would end.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import suppress

from . import _native as c
from ._aio_driver import Drivers
from ._aio_files import read_value
from ._aio_resource import Opened, Resource
from ._change import Change, UnreadChange
from ._clock import now
from ._errors import TooOldError, UsageError
from ._values import Duration, decode, seconds
from ._watch import GATHER_S, QUIET_S, READY, Feed, apply, token_of


class Watch(AsyncIterator[Change], Opened):
    """An iterator of changes; see Client.watch. It ends when it or its client is closed."""

    def __init__(self, drivers: Drivers, feed: Feed) -> None:
        self._feed, self._record, self._cluster = feed, c.Change(), drivers.cluster
        self._is_ready = False
        self._resource = Resource(drivers, feed.close, "watch", decode(feed.prefix))
        self._resource.open(c.watch_open, feed.options)

    async def poll(self, timeout: Duration | None = None) -> Change | None:
        """Return the next change, or None if none comes within the timeout."""
        return await self._next(math.inf if timeout is None else now() + seconds(timeout))

    @property
    def token(self) -> str | None:
        """The position after the last change, for `since`. It is None during the initial keys."""
        if not self._resource.is_closed:
            return token_of(self._resource.pointer)
        self.close()  # another loop may just have closed the client
        return self._feed.last_token

    @property
    def lag(self) -> float:
        """The seconds by which the watch may be behind. It keeps growing during an outage."""
        return int(c.watch_silence_ms(self._resource.pointer)) / 1000

    async def __anext__(self) -> Change:
        try:
            change = await self._next()
        except UsageError:
            if self._resource.is_closed:
                raise StopAsyncIteration from None
            raise
        assert change is not None
        return change

    async def _start(self) -> None:
        if self._feed.starts_now:
            change = await self._next(until_ready=True)
            assert change is None

    async def _next(self, deadline: float = math.inf, until_ready: bool = False) -> Change | None:
        resource, is_late = self._resource, False
        while not (until_ready and self._is_ready):
            pointer = resource.pointer
            if resource.must_yield():
                await asyncio.sleep(0)
            elif resource.slot.is_fetching \
                    or (status := c.watch_try(pointer, self._record)) == c.BUSY:
                if is_late:
                    break
                await resource.fetch(c.watch_fetch, resource.driver.told, deadline)
                is_late = now() >= deadline
            elif resource.check(status) \
                    and (change := self._feed.change_of(self._record, pointer, self._cluster)):
                if change is not READY:
                    return change
                self._is_ready = True
        return None


class Mirror(AsyncIterator[dict[str, bytes]]):
    """An iterator of dicts; see Client.mirror. It ends when it or its client is closed."""

    def __init__(self, drivers: Drivers, prefix: bytes, directories: bool) -> None:
        self._drivers, self._prefix, self._directories = drivers, prefix, directories
        self._turn = asyncio.Lock()
        self._due: float | None  # of the next dict; None while the last one is current
        self._restart()

    def close(self) -> None:
        """End the mirror. The collector does that too."""
        self._watch.close()

    async def __anext__(self) -> dict[str, bytes]:
        async with self._turn:
            while True:
                try:
                    await self._gather()
                except TooOldError:
                    self._watch.close()
                    self._restart()
                except UsageError:
                    if self._watch._resource.is_closed:
                        raise StopAsyncIteration from None
                    raise
                else:
                    self._due = None
                    return self._state.copy()

    def _restart(self) -> None:
        feed = Feed(self._prefix, initial=True, directories=self._directories)
        self._watch = Watch(self._drivers, feed)
        self._state: dict[str, bytes] = {}
        self._due = 0
        self._unread: Change | None = None  # taken, but not applied yet

    async def _gather(self) -> None:
        if self._unread:
            await self._apply(self._unread)
        while change := await self._watch._next(until_ready=True):
            await self._apply(change)
        if self._due is None and (change := await self._watch.poll()):
            self._due = now() + GATHER_S
            await self._apply(change)
        while now() < (self._due or 0) and (change := await self._watch.poll(QUIET_S)):
            await self._apply(change)

    async def _apply(self, change: Change) -> None:
        self._unread = change
        if isinstance(change, UnreadChange):
            with suppress(TooOldError):  # the change that has replaced the value follows
                self._state[change.key] = await read_value(self._drivers, change)
        else:
            apply(self._state, change)
        self._unread = None
