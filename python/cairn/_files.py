"""Values of any size as binary files."""

import gc
import io
from ctypes import c_char
from typing import Any

from . import _native as c
from ._errors import UsageError
from ._pool import Pool
from ._resource import Resource
from ._values import Key, encode, version_of


def sought(offset: int, whence: int, position: int, size: int) -> int:
    """Return the position after a seek."""
    origins = {io.SEEK_SET: 0, io.SEEK_CUR: position, io.SEEK_END: size}
    if whence not in origins or not 0 <= origins[whence] + offset < 2**63:
        raise UsageError(f"cannot seek to offset {offset} with whence {whence}")
    return origins[whence] + offset


def require_whole(unfinished_writes: int) -> None:
    if unfinished_writes:
        raise UsageError("the value was not stored, because an earlier write to it failed")


class _File(io.RawIOBase):
    def __init__(self, content: Resource) -> None:
        self.content = content
        self._position = 0

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._position = sought(offset, whence, self._position, self.content.call(c.content_size))
        return self._position


class Reader(_File):
    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        room = (c_char * memoryview(buffer).nbytes).from_buffer(buffer)
        size = self.content.call(c.content_read, self._position, room, len(room))
        self._position += size
        return size

    def close(self) -> None:
        self.content.close()
        super().close()


class Writer(_File):
    """Closing does not store, because wrappers and the collector also close unfinished files."""

    def __init__(self, pool: Pool, key: Key) -> None:
        super().__init__(Resource(pool, c.content_close, "writer", key))
        self.content.open(c.content_open, encode(key), len(encode(key)), None)
        self._unfinished_writes = 0

    def writable(self) -> bool:
        return True

    def write(self, buffer: Any) -> int:
        data = buffer if isinstance(buffer, bytes) else bytes(memoryview(buffer))
        self._unfinished_writes += 1
        self.content.call(c.content_write, self._position, data, len(data))
        self._position += len(data)
        self._unfinished_writes -= 1
        return len(data)

    def store(self, request: Any) -> int:
        require_whole(self._unfinished_writes)
        result = c.Result()
        self.content.call(c.content_store, request, result)
        return version_of(result)


class Buffer(io.BufferedWriter):
    """The file that Client.writer gives to its block.

    A text wrapper has a buffer of its own, and only the collector can find a file's wrappers. That
    visits every object of the program, so it is done only if there may be an open one.
    """

    _may_be_wrapped = False

    def readable(self) -> bool:
        self._may_be_wrapped = True  # each new io.TextIOWrapper asks this
        return False

    def finish(self) -> None:
        """Close the file, after flushing the text wrappers that are still open."""
        if self._may_be_wrapped and not self.closed:
            for referrer in gc.get_referrers(self):
                if isinstance(referrer, io.TextIOWrapper):
                    referrer.flush()
        self.close()
