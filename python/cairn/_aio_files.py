"""Values of any size as files of the asyncio client."""

import asyncio
import io
from collections.abc import Coroutine
from contextlib import closing
from ctypes import create_string_buffer
from functools import partial
from typing import Any

from . import _native as c
from ._aio_driver import Drivers, copier
from ._aio_resource import Opened, Resource
from ._change import UnreadChange
from ._errors import UsageError
from ._files import require_whole, sought
from ._values import Key, encode, version_of

_TURN_BYTES = 1 << 20  # copied in a row, before other tasks get a turn


class _File:
    def __init__(self, drivers: Drivers, kind: str, key: Key, request: Any) -> None:
        self._resource = Resource(drivers, c.content_close, kind, key)
        self._key, self._request = key, request
        self._position = 0
        self._turn = asyncio.Lock()  # keeps the calls of several tasks whole and in order

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Set the position, and return it."""
        self._position = sought(offset, whence, self._position, c.content_size(self._content()))
        return self._position

    def tell(self) -> int:
        """Return the position."""
        return self._position

    def _content(self) -> Any:
        if not (pointer := self._resource.pointer):
            raise UsageError(f"the {self._resource.slot.kind} is not open; use `async with`")
        return pointer

    async def _transfer(self, function: Any, offset: int, buffer: Any, size: int) -> int:
        resource = self._resource
        await asyncio.sleep(0)
        while (count := function(self._content(), offset, buffer, size)) == c.BUSY:
            await resource.fetch(c.content_fetch, resource.driver.moved)
        return resource.check(count)


class Reader(_File, Opened):
    """A value that is open for reading; see Client.reader."""

    async def read(self, size: int = -1) -> bytes:
        """Return that many bytes, or the rest. A cancelled read leaves the position unchanged."""
        async with self._turn:
            offset, end = self._position, c.content_size(self._content())
            end = end if size < 0 else min(end, offset + size)
            room = create_string_buffer(max(0, min(end - offset, _TURN_BYTES)))
            data = io.BytesIO()
            while offset < end:
                count = await self._transfer(c.content_try_read, offset, room,
                                             min(len(room), end - offset))
                offset += data.write(memoryview(room)[:count])
            self._position = offset
            return data.getvalue()

    async def _start(self) -> None:
        resource = self._resource

        def open_content(result: Any) -> int:
            if resource.is_closed or resource.slot.pointer:
                return 0
            handle = resource.driver.handle
            return int(c.content_open(handle.pointer, None, 0, result, resource.slot.pointer))

        if not resource.pointer:
            status = await resource.driver.call("get", self._key, self._request, open_content)
            if not resource.is_closed:
                resource.check(status)


async def read_value(drivers: Drivers, change: UnreadChange) -> bytes:
    reader = Reader(drivers, "watch", change.key, None)
    with closing(reader._resource) as resource:
        change.open_content(resource)
        return await reader.read()


class Writer(_File):
    """A value that is being written; see Client.writer."""

    _unfinished_writes = _unawaited_writes = 0

    def write(self, data: bytes | bytearray | memoryview) -> Coroutine[Any, Any, int]:
        """Write all the bytes. After an error or a cancellation, the value cannot be stored."""
        self._unawaited_writes += 1
        return self._write(data)

    async def _write(self, data: bytes | bytearray | memoryview) -> int:
        self._unawaited_writes -= 1
        rest = memoryview(data if isinstance(data, bytes) else bytes(memoryview(data)))
        size = len(rest)
        self._unfinished_writes += 1
        async with self._turn:
            while rest:
                piece = bytes(rest[:_TURN_BYTES])
                count = await self._transfer(c.content_try_write, self._position, piece, len(piece))
                self._position += count
                rest = rest[count:]
        self._unfinished_writes -= 1
        return size

    async def __aenter__(self) -> "Writer":
        if self._resource.pointer:
            raise UsageError("the writer is already open")
        self._resource.open(c.content_open, encode(self._key), len(encode(self._key)), None)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        resource = self._resource
        try:
            if kind is None:
                if self._unawaited_writes:
                    raise UsageError("the value was not stored, because a write was not awaited")
                require_whole(self._unfinished_writes)
                store = partial(c.content_submit, self._content(), self._request)
                call = resource.driver.start(store, copier(version_of), resource.close)
                self._version: int = await resource.driver.result(call, "writer", self._key)
        finally:
            resource.close()
