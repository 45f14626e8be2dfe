"""The changes that a watch returns."""

import copy
import io
from contextlib import closing
from ctypes import c_char_p, cast
from dataclasses import dataclass
from typing import Any

from . import _native as c
from ._cluster import Cluster
from ._errors import TooOldError
from ._files import Reader
from ._pool import Pool
from ._resource import Resource
from ._values import encode, key_of, version_of


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A key's new state. `value` is None if the key was deleted, or if it has `expired`.

    A value over 8 MiB is read only when you ask for `value`. That blocks, and raises TooOldError if
    the value has been replaced and the nodes no longer have it.
    """
    key: str
    value: bytes | None
    version: int
    expired: bool

    @property
    def size(self) -> int:
        """The length of the value. It needs no read."""
        return len(self.value or b"")


class UnreadChange(Change):
    """A change that came without its value. `reference` is empty if the value is gone."""
    _cluster: Cluster
    _reference: bytes
    _meta: Any
    _value: bytes | None = None

    def __init__(self, cluster: Cluster, record: Any, reference: bytes) -> None:
        fields = {"key": key_of(record), "version": version_of(record), "expired": False,
                  "_cluster": cluster, "_reference": reference,
                  "_meta": c.Meta.from_buffer_copy(record.meta)}
        for name, value in fields.items():
            object.__setattr__(self, name, value)  # the class is frozen

    @property
    def size(self) -> int:
        return int(self._meta.size)

    @property
    def value(self) -> bytes | None:
        if self._value is None:
            object.__setattr__(self, "_value", self._read())
        return self._value

    def __repr__(self) -> str:
        return (f"Change(key={self.key!r}, value=<{self.size} bytes>, version={self.version}, "
                "expired=False)")

    def __reduce__(self) -> tuple[Any, ...]:
        return _change_of, (self.key, self.value, self.version)

    def open_content(self, resource: Any) -> None:
        """Open the value in a resource of either client."""
        if not self._reference:
            error = TooOldError(f"{self.key}: the watch has missed a value that was replaced "
                                "since; use `mirror` if you need only the latest values")
            error.name = "ERR_TOO_OLD"
            raise error
        found = c.Result(value=cast(c_char_p(self._reference), c.Bytes),
                         value_size=len(self._reference), meta=self._meta)
        resource.open(c.content_open, encode(self.key), len(encode(self.key)), found)

    def _read(self) -> bytes:
        cluster = copy.copy(self._cluster)  # a change outlives its watch and its client
        cluster.is_closed = False
        with closing(Pool(cluster, cluster.timeout_ms)) as pool, \
                closing(Resource(pool, c.content_close, "watch", self.key)) as content:
            self.open_content(content)
            return io.BufferedReader(Reader(content)).read(self.size)


def _change_of(key: str, value: bytes, version: int) -> Change:
    return Change(key=key, value=value, version=version, expired=False)
