"""Watches, and the mirror of a prefix that is built on them. Neither has a thread."""

import math
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from ctypes import c_size_t, c_void_p, string_at
from typing import Any

from . import _native as c
from ._change import Change, UnreadChange
from ._clock import now
from ._cluster import Cluster
from ._errors import TooOldError, UsageError
from ._pool import Pool
from ._resource import Resource
from ._values import Duration, decode, encode, is_hidden, key_of, seconds, value_of, version_of

# A mirror gathers changes until they pause for the first time, but no longer than the second.
QUIET_S, GATHER_S = 0.002, 0.1

READY = Change(key="", value=None, version=0, expired=False)


class Feed:
    """What a watch of either client asks libcairn for, and what it makes of the records."""

    def __init__(self, prefix: bytes, exact: bool = False, initial: bool = False,
                 since: str | bytes | None = None, meta_only: bool = False,
                 directories: bool = True) -> None:
        since = None if since is None else encode(since)
        if since == b"" or (since and initial) or (exact and not prefix):
            raise UsageError("`since` needs a token and excludes `initial`; `exact` needs a key")
        options = self.options = c.WatchOptions(initial=initial, since=since, meta_only=meta_only)
        if exact:
            options.key, options.key_size = prefix, len(prefix)
        else:
            options.prefix, options.prefix_size = prefix, len(prefix)
        self.prefix, self._directories = prefix, directories
        self.starts_now = not initial and not since
        self.last_token: str | None = None

    def change_of(self, record: Any, watch: c_void_p, cluster: Cluster) -> Change | None:
        """Return READY, a change, or None for a record to skip."""
        if record.kind == c.CHANGE_READY:
            return READY
        key, is_delete = key_of(record), record.kind == c.CHANGE_DELETE
        if is_hidden(key, self.prefix) or (key.endswith("/") and not self._directories):
            return None
        if is_delete or record.value or record.meta.size == 0 or self.options.meta_only:
            return Change(key=key, value=None if is_delete else value_of(record),
                          version=version_of(record), expired=record.has_expired)
        size = c_size_t()
        reference = c.watch_reference(watch, size)
        return UnreadChange(cluster, record, string_at(reference, size.value) if reference else b"")

    def close(self, watch: c_void_p) -> None:
        self.last_token = token_of(watch)
        c.watch_close(watch)


def token_of(watch: c_void_p) -> str | None:
    return decode(c.watch_token(watch)) or None


def apply(state: dict[str, bytes], change: Change) -> None:
    with suppress(TooOldError):  # the change that has replaced the value follows
        if change.value is None:
            state.pop(change.key, None)
        else:
            state[change.key] = change.value


class Watch(Iterator[Change], AbstractContextManager["Watch"]):
    """An iterator of changes; see Client.watch. It ends when it or its client is closed."""

    def __init__(self, pool: Pool, feed: Feed) -> None:
        self._feed, self._cluster = feed, pool.cluster
        self._resource = Resource(pool, feed.close, "watch", decode(feed.prefix))
        self._resource.open(c.watch_open, feed.options)
        if feed.starts_now:
            self._until_ready()

    def poll(self, timeout: Duration | None = None) -> Change | None:
        """Return the next change, or None if none comes within the timeout."""
        deadline = math.inf if timeout is None else now() + seconds(timeout)
        change = self._next(deadline)
        return self._next(deadline) if change is READY else change

    @property
    def token(self) -> str | None:
        """The position after the last change, for `since`. It is None during the initial keys."""
        try:
            return self._resource.use(token_of)
        except UsageError:
            if not self._resource.is_closed:
                raise
        self._resource.close(blocking=True)
        return self._feed.last_token

    @property
    def lag(self) -> float:
        """The seconds by which the watch may be behind. It keeps growing during an outage."""
        return self._resource.call(c.watch_silence_ms) / 1000

    def close(self) -> None:
        """End the watch. Another thread or a signal handler may call this too."""
        self._resource.close()

    def __next__(self) -> Change:
        try:
            change = self.poll()
        except UsageError:
            if self._resource.is_closed:
                raise StopIteration from None
            raise
        assert change is not None
        return change

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _until_ready(self) -> list[Change]:
        return [change for change in iter(lambda: self._next(math.inf), READY) if change]

    def _next(self, deadline: float) -> Change | None:
        while (change := self._resource.use(self._take)) is None:
            left_s = deadline - now()
            self._resource.wait(left_s * 1000)
            if left_s <= 0:
                return self._resource.use(self._take)  # what the previous call has received
        return change

    def _take(self, watch: c_void_p) -> Change | None:
        record = c.Change()
        while self._resource.check(c.watch_next(watch, record, 0)):
            if change := self._feed.change_of(record, watch, self._cluster):
                return change
        if now() >= (stall := self._resource.handle.stall).due:
            stall.sample(c.watch_silence_ms(watch), has_requests=False)
        return None


def mirror(pool: Pool, prefix: bytes, directories: bool) -> Iterator[dict[str, bytes]]:
    while True:
        feed = Feed(prefix, initial=True, directories=directories)
        with suppress(TooOldError), Watch(pool, feed) as watch:
            try:
                yield from _states(watch)
            except UsageError:
                if pool.cluster.is_closed:
                    return
                raise


def _states(watch: Watch) -> Iterator[dict[str, bytes]]:
    state: dict[str, bytes] = {}
    changes = watch._until_ready()
    while True:
        for change in changes:
            apply(state, change)
        yield state.copy()
        changes = list(_burst(watch))


def _burst(watch: Watch) -> Iterator[Change]:
    change = watch.poll()
    deadline = now() + GATHER_S
    while change:
        yield change
        change = watch.poll(QUIET_S) if now() < deadline else None
