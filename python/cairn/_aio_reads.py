"""The reads that an asyncio client and its snapshots have in common."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from ctypes import c_void_p
from functools import partial
from typing import Any, TypeVar

from . import _batches, _native as c
from ._aio_driver import Drivers, copier
from ._aio_files import Reader
from ._aio_resource import Opened, Resource
from ._errors import NotFoundError, UsageError
from ._handles import finalizer
from ._reads import View
from ._values import Entry, Key, decode, encode, entry_of, is_hidden, key_of, version_of

T = TypeVar("T")


class Scan(AsyncIterator[T]):
    """An iterator of entries or keys. Unlike a generator, it continues after a cancelled wait."""

    def __init__(self, drivers: Drivers, options: Any, prefix: bytes, limit: int | None,
                 convert: Callable[[str, Any], T]) -> None:
        self._prefix, self._limit, self._convert = prefix, limit, convert
        self._record, self._count = c.Entry(), 0
        self._resource = Resource(drivers, partial(_close_scan, options), "scan", decode(prefix))
        if limit != 0:
            self._resource.open(c.scan_open, options)

    def close(self) -> None:
        """End the scan early. The collector does that too."""
        self._limit = self._count
        self._resource.close()

    async def __anext__(self) -> T:
        resource, record = self._resource, self._record
        while self._count != self._limit:
            pointer = resource.pointer
            if resource.must_yield():
                await asyncio.sleep(0)
            elif resource.slot.is_fetching or (status := c.scan_try(pointer, record)) == c.BUSY:
                await resource.fetch(c.scan_fetch, resource.driver.told)
            elif not resource.check(status):
                break
            elif not is_hidden(key := key_of(record), self._prefix):
                self._count += 1
                return self._convert(key, record)
        self.close()
        raise StopAsyncIteration


def _close_scan(options: Any, scan: c_void_p) -> None:
    """Until this call, `options` keeps the scan's snapshot in memory."""
    c.scan_close(scan)


class Reads(View):
    def __init__(self, drivers: Drivers) -> None:
        self._drivers = drivers

    async def entry(self, key: Key) -> Entry | None:
        """Return the key's value, version and dates, or None if the key does not exist."""
        return await self._record(key, entry_of)

    async def _record(self, key: Key, convert: Callable[[str, Any], T]) -> T | None:
        try:
            return await self._drivers.current().call("get", key, self._request(key),
                                                      partial(convert, decode(encode(key))))
        except NotFoundError:
            return None

    async def get_many(self, keys: Iterable[Key]) -> list[bytes | None]:
        """Return the keys' values in the same order, with None for a key that does not exist."""
        values: list[bytes | None] = []
        for batch in _batches.batches(keys):
            driver = self._drivers.current()
            values += await driver.call_many("get", batch, self._request, _batches.values)
        return values

    def reader(self, key: Key) -> Reader:
        """Open the key's value with `async with` or `await`, which can raise NotFoundError."""
        request = self._request(key)
        request.attributes.form = c.LARGE
        return Reader(self._drivers, "reader", key, request)

    def scan(self, prefix: Key = "", *, start: Key | None = None, stop: Key | None = None,
             reverse: bool = False, limit: int | None = None) -> Scan[Entry]:
        """Iterate in byte order over the entries with this prefix and start <= key < stop."""
        options = c.ScanOptions(reverse=reverse)
        return self._scan(options, encode(prefix), start, stop, limit, entry_of)

    def keys(self, prefix: Key = "", *, start: Key | None = None, stop: Key | None = None,
             reverse: bool = False, limit: int | None = None) -> Scan[str]:
        """Like scan, but fetch only the keys."""
        options = c.ScanOptions(reverse=reverse, keys_only=True)
        return self._scan(options, encode(prefix), start, stop, limit, lambda key, _: key)

    def _scan(self, options: Any, prefix: bytes, start: Key | None, stop: Key | None,
              limit: int | None, convert: Callable[[str, Any], T]) -> Scan[T]:
        has_keys = self._set_range(options, prefix, start, stop, limit)
        return Scan(self._drivers, options, prefix, limit if has_keys else 0, convert)


class Snapshot(Reads, Opened):
    """All keys at one point in time; see Client.snapshot."""

    def __init__(self, drivers: Drivers) -> None:
        super().__init__(drivers)
        self._resource = Resource(drivers, lambda _: None, "snapshot")

    async def get(self, key: Key) -> bytes | None:
        """Return the key's value, or None if the key did not exist."""
        entry = await self.entry(key)
        return entry.value if entry else None

    async def _start(self) -> None:
        resource, driver = self._resource, self._resource.driver
        if not resource.pointer:
            # Only the answer names the snapshot, so a cancelled task leaves the request running.
            begin = partial(c.snapshot_begin, driver.handle.pointer, 0)
            status = await driver.result(driver.start(begin, copier(self._attach)), "snapshot")
            if not resource.pointer:
                resource.check(status)

    def _attach(self, result: Any) -> int:
        resource, number = self._resource, version_of(result)
        handle, slot = resource.driver.handle.pointer, resource.slot
        status = 0
        if resource.is_closed or slot.pointer \
                or (status := c.snapshot_attach(handle, number, slot.pointer)):
            c.snapshot_release(handle, number)
        else:
            slot.free = lambda _: c.snapshot_release(handle, number)
            finalizer(self, c.snapshot_detach, slot.pointer)
        return status

    def _set_view(self, options: Any) -> None:
        if not (pointer := self._resource.pointer):
            raise UsageError("the snapshot is not open; use `async with`")
        options.consistency, options.snapshot = c.SNAPSHOT, pointer.value
        options.view = self  # keeps the pointer valid for as long as the options exist
