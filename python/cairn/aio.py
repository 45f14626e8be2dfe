"""The Cairn client for asyncio.

    async with cairn.aio.connect() as db, db.watch("config/") as changes:
        async for change in changes:
            print(change.key, change.value)

Arguments, results and exceptions are those of the blocking client; help(cairn.Client) has the
details. Cancelling a task consumes no change of a watch, and releases the task's locks. A cancelled
write may still take effect.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Any, NoReturn, TypeVar, overload

from . import _batches, _lock, _native as c
from ._aio_driver import Drivers, copy_status, result_at
from ._aio_files import Reader, Writer
from ._aio_lock import Lock, Locker
from ._aio_queue import Queue, RunningJobs
from ._aio_reads import Reads, Scan, Snapshot
from ._aio_transaction import Counters, Transaction, transact
from ._aio_watch import Mirror, Watch
from ._cluster import Cluster, Path
from ._errors import exception, subject_of
from ._handles import Handle
from ._values import (
    Duration, Key, Value, encode, expire_request, has_existed, version_of, write_request,
)
from ._watch import Feed

__all__ = [
    "connect", "Client", "Lock", "Locker", "Mirror", "Queue", "Reader", "Scan", "Snapshot",
    "Transaction", "Watch", "Writer",
]

T = TypeVar("T")


def connect(endpoints: str | Sequence[str] | None = None, *, timeout: Duration | None = 30,
            tls_ca: Path | None = None, tls_cert: Path | None = None, tls_key: Path | None = None,
            token: str | None = None, token_file: Path | None = None,
            user: str | None = None) -> "Client":
    """Return a client, as cairn.connect does. This needs no `await`, and no running loop."""
    return Client(Cluster(endpoints, timeout, tls_ca, tls_cert, tls_key, token, token_file, user))


def _copy_value(address: int) -> tuple[int, bytes | None]:
    result = result_at(address)
    if status := result.status:
        return status, None
    return 0, result.value[:result.value_size]


class Client(Reads):
    """A cluster, as connect returns it. All tasks, event loops and forked children may share it."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(Drivers(cluster, cluster.timeout_ms))
        # With a session of their own, renewals do not wait behind thousands of writes.
        self._lock_drivers = Drivers(cluster, min(cluster.timeout_ms, _lock.REQUEST_MS))
        self._counters = Counters(self._drivers)
        self._jobs = RunningJobs()
        Handle(cluster, cluster.timeout_ms).close()  # reports unusable settings now

    async def get(self, key: Key) -> bytes | None:
        """Return the key's value, or None if the key does not exist."""
        # Unlike Driver.call, this needs no new request, and no exception for a missing key.
        driver = self._drivers.current()
        value: bytes | None
        status, value, detail = await driver.answer(driver.submit_get(encode(key), _copy_value))
        if status and status != c.NOT_FOUND:
            raise exception(status, subject_of("get", key), detail)
        return value

    async def put(self, key: Key, value: Value, *, ttl: Duration | None = None,
                  if_absent: bool = False, if_version: int | None = None,
                  fence: int | None = None) -> int:
        """Store the value, and return the key's new version."""
        value = encode(value)
        request = write_request(c.PUT, key, value, ttl, if_absent, if_version, fence)
        if len(value) <= c.VALUE_BYTES_MAX:
            return await self._drivers.current().call("put", key, request, version_of)
        async with Writer(self._drivers, "writer", key, request) as file:
            await file.write(value)
        return file._version

    async def delete(self, key: Key, *, if_version: int | None = None,
                     fence: int | None = None) -> bool:
        """Delete the key, and return whether it existed."""
        request = write_request(c.DELETE, key, if_version=if_version, fence=fence)
        return await self._drivers.current().call("delete", key, request, has_existed)

    async def delete_prefix(self, prefix: Key, *, everything: bool = False) -> int:
        """Delete the keys with this prefix, not atomically, and return how many existed."""
        name = _batches.doomed_prefix(prefix, everything)
        count = 0
        batch: list[str] = []
        with closing(self.keys(name)) as keys:
            async for key in keys:
                batch.append(key)
                if len(batch) == _batches.BATCH_KEYS:
                    count += await self._delete_many(batch)
                    batch = []
        if batch:
            count += await self._delete_many(batch)
        driver = self._drivers.current()
        check = driver.submit(c.submit_check_listing, copy_status, name, len(name))
        await driver.result(check, "delete_prefix", prefix)
        return count

    async def _delete_many(self, keys: list[str]) -> int:
        return await self._drivers.current().call_many(
            "delete", keys, partial(write_request, c.DELETE), _batches.count_deleted)

    async def increment(self, key: Key, by: int = 1, *, ttl: Duration | None = None) -> int:
        """Atomically add to the key's value, a 64-bit decimal integer, and return the sum."""
        return await self._counters.increment(key, by, ttl)

    async def expire(self, key: Key, ttl: Duration | None, *, if_version: int | None = None,
                     fence: int | None = None) -> int:
        """Set the key's TTL, or with None remove it. Return its version, or raise NotFoundError."""
        request = expire_request(key, ttl, if_version, fence)
        return await self._drivers.current().call("expire", key, request, version_of)

    def writer(self, key: Key, *, ttl: Duration | None = None, if_absent: bool = False,
               if_version: int | None = None, fence: int | None = None) -> Writer:
        """Give an `async with` block an empty file, and store it unless the block raises."""
        request = write_request(c.PUT, key, b"", ttl, if_absent, if_version, fence)
        return Writer(self._drivers, "writer", key, request)

    @overload
    async def transact(self, function: Callable[[Transaction], Awaitable[T]]) -> T:
        ...

    @overload
    async def transact(self, function: Callable[[Transaction], T]) -> T:
        ...

    async def transact(self, function: Callable[[Transaction], Any]) -> Any:
        """Await the function, apply its writes atomically, and return its result.

        The function is called again after a conflict. One that only writes may be a plain one.
        """
        return await transact(self._drivers, function)

    def snapshot(self) -> Snapshot:
        """Return an unchanging view of all keys, for `async with`. Closing it ends its reads."""
        return Snapshot(self._drivers)

    def watch(self, prefix: Key = "", *, exact: bool = False, initial: bool = False,
              since: str | bytes | None = None) -> Watch:
        """Iterate over the changes of the keys with this prefix, or of one `exact` key.

        Once `async with` or `await` has returned the watch, it reports all later changes.
        """
        return Watch(self._drivers, Feed(encode(prefix), exact, initial, since))

    def mirror(self, prefix: Key, *, directories: bool = True) -> Mirror:
        """Yield a new dict of all keys with this prefix: at once, and then after changes."""
        return Mirror(self._drivers, encode(prefix), directories)

    def lock(self, key: Key, *, ttl: Duration = 10, wait: Duration | None = None,
             shared: bool = False) -> Locker:
        """Hold a lock during an `async with` block, or during each call of a decorated coroutine.

        The event loop renews the lock, so blocking the loop for half of `ttl` can lose it.
        """
        terms = _lock.Terms(key, ttl, wait, shared, self._drivers.timeout_ms)
        return Locker(self._lock_drivers, terms)

    def queue(self, prefix: Key, *, results: Key | None = None, failed: Key | None = None) -> Queue:
        """Return the queue of cairn.Client.queue. Workers of both kinds may share its jobs."""
        return Queue(self, prefix, results, failed)

    async def close(self) -> None:
        """Close the connections, and end all watches. A waiting call may raise UnknownOutcome.

        A lock counts as lost at once, and is released when its block ends. Running jobs are given
        back first.
        """
        try:
            await self._jobs.give_back()
        finally:
            drivers = [self._drivers.close(), self._lock_drivers.close()]
        for driver in drivers:
            if driver:
                await driver.wait_closed()

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a cairn.aio.Client; keep it in a global variable, or call "
                        "cairn.aio.connect in each process")


# Tracebacks and help use the public names.
for _name in __all__:
    globals()[_name].__module__ = __name__
