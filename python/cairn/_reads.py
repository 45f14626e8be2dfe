"""The reads that a client and a snapshot have in common."""

import io
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, closing
from functools import partial
from typing import Any, BinaryIO, TypeVar

from . import _batches, _native as c
from ._errors import NotFoundError, UsageError
from ._files import Reader
from ._pool import Pool
from ._resource import Resource
from ._values import INTERNAL, Entry, Key, decode, encode, entry_of, is_hidden, key_of, positive

T = TypeVar("T")


class View:
    """Builds the reads of both clients."""

    def _set_view(self, options: Any) -> None:
        """Select what a request or a scan reads. The default is the current state."""

    def _request(self, key: Key) -> Any:
        key = encode(key)
        request = c.Request(c.GET, key, len(key))
        self._set_view(request)
        return request

    def _set_range(self, options: Any, prefix: bytes, start: Key | None, stop: Key | None,
                   limit: int | None) -> bool:
        """Complete the options of a scan, or return False if it has no keys."""
        if limit == 0 or stop in ("", b""):  # libcairn would take them as no bound
            return False
        low, high = (b"" if bound is None else encode(bound) for bound in (start, stop))
        options.prefix, options.prefix_size = prefix, len(prefix)
        options.from_, options.from_size = low, len(low)
        options.to, options.to_size = high, len(high)
        if limit is not None:
            options.limit = positive("limit", limit)
        if INTERNAL.startswith(decode(prefix)):
            options.limit = 0  # hidden keys must not count
        self._set_view(options)
        return True


class Reads(View):
    def __init__(self, pool: Pool) -> None:
        self._pool = pool

    def entry(self, key: Key) -> Entry | None:
        """Return the key's value, version and dates, or None if the key does not exist."""
        return self._record(key, entry_of)

    def _record(self, key: Key, convert: Callable[[str, Any], T]) -> T | None:
        try:
            return self._pool.call("get", key, self._request(key),
                                   partial(convert, decode(encode(key))))
        except NotFoundError:
            return None

    def get_many(self, keys: Iterable[Key]) -> list[bytes | None]:
        """Return the keys' values in the same order, with None for a key that does not exist.

        The keys are read in parallel, so only a snapshot shows them at one point in time.
        """
        return [value for batch in _batches.batches(keys)
                for value in self._pool.call_many("get", batch, self._request, _batches.values)]

    def reader(self, key: Key) -> BinaryIO:
        """Open the key's value as a seekable binary file, or raise NotFoundError.

        The file does not see later writes. After one, it can raise TooOldError if it was not read
        for eleven minutes, or sooner on a full node or under a quota.
        """
        request = self._request(key)
        request.attributes.form = c.LARGE
        content = Resource(self._pool, c.content_close, "reader", key)
        self._pool.call("get", key, request, partial(content.open, c.content_open, None, 0))
        return io.BufferedReader(Reader(content))

    def scan(self, prefix: Key = "", *, start: Key | None = None, stop: Key | None = None,
             reverse: bool = False, limit: int | None = None) -> Iterator[Entry]:
        """Iterate in byte order over the entries with this prefix and start <= key < stop.

        Pages are fetched as needed, so only a snapshot's scan shows one point in time.
        """
        options = c.ScanOptions(reverse=reverse)
        return self._scan(options, encode(prefix), start, stop, limit, entry_of)

    def keys(self, prefix: Key = "", *, start: Key | None = None, stop: Key | None = None,
             reverse: bool = False, limit: int | None = None) -> Iterator[str]:
        """Like scan, but fetch only the keys."""
        options = c.ScanOptions(reverse=reverse, keys_only=True)
        return self._scan(options, encode(prefix), start, stop, limit, lambda key, _: key)

    def _scan(self, options: Any, prefix: bytes, start: Key | None, stop: Key | None,
              limit: int | None, convert: Callable[[str, Any], T]) -> Iterator[T]:
        if not self._set_range(options, prefix, start, stop, limit):
            return
        with closing(Resource(self._pool, c.scan_close, "scan", decode(prefix))) as scan:
            scan.open(c.scan_open, options)
            record, count = c.Entry(), 0
            while count != limit and scan.call(c.scan_next, record):
                if not is_hidden(key := key_of(record), prefix):
                    count += 1
                    yield convert(key, record)


class Snapshot(Reads, AbstractContextManager["Snapshot"]):
    """All keys at one point in time; see Client.snapshot."""

    def __init__(self, pool: Pool) -> None:
        super().__init__(pool)
        resource = Resource(pool, c.snapshot_close, "snapshot")
        resource.open(c.snapshot_open, 0)
        self._resource: Resource | None = resource

    def get(self, key: Key) -> bytes | None:
        """Return the key's value, or None if the key did not exist."""
        entry = self.entry(key)
        return entry.value if entry else None

    def close(self) -> None:
        """Release the snapshot as soon as the reads that are under way have ended."""
        self._resource = None

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _set_view(self, options: Any) -> None:
        if (resource := self._resource) is None:
            raise UsageError("the snapshot is closed")
        options.consistency = c.SNAPSHOT
        options.snapshot = resource.use(lambda pointer: pointer.value)
        options.resource = resource  # keeps the pointer valid for as long as the options exist
