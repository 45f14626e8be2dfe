"""Converts arguments for libcairn, and its records for Python.

ctypes truncates a number that does not fit, so every number is checked here.
"""

import math
import stat
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, TypeAlias

from . import _native as c
from ._errors import UsageError

Key: TypeAlias = str | bytes
Value: TypeAlias = str | bytes | bytearray | memoryview
Duration: TypeAlias = float | timedelta

FOREVER_MS = 2**32 - 1
INTERNAL = ".cairn-"
_EPOCH = datetime.fromtimestamp(0, timezone.utc)
_LATEST_US = (datetime.max.replace(tzinfo=timezone.utc) - _EPOCH) // timedelta(microseconds=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A key with its value. Pass `version` as `if_version` to write only if it is unchanged."""
    key: str
    value: bytes
    version: int
    modified_at: datetime
    expires_at: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnedEntry(Entry):
    """What a transaction has read. `rights` are the attributes for a key that is as private."""
    rights: Any


def encode(data: Value) -> bytes:
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")
    if isinstance(data, bytes):
        return data
    if isinstance(data, (bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")


def decode(key: bytes) -> str:
    return key.decode("utf-8", "surrogateescape")


def is_hidden(key: str, prefix: bytes) -> bool:
    """Return whether the key is Cairn's own, and the prefix does not ask for such keys."""
    return key.startswith(INTERNAL) and not decode(prefix).startswith(INTERNAL)


def seconds(duration: Duration) -> float:
    if isinstance(duration, (str, bytes)):
        raise TypeError(f"a duration must be a number of seconds or a timedelta, not {duration!r}")
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def milliseconds(name: str, duration: Duration, most: int = FOREVER_MS) -> int:
    if not 0 < seconds(duration) < most / 1000:
        raise UsageError(f"{name} must be above 0 and below {most // 1000} seconds, not {duration}")
    return math.ceil(seconds(duration) * 1000)


def timeout_seconds(timeout_ms: int) -> float:
    return math.inf if timeout_ms == FOREVER_MS else timeout_ms / 1000


def positive(name: str, number: int) -> int:
    if isinstance(number, (str, bytes)):
        raise TypeError(f"{name} must be a number, not {number!r}")
    if not 0 < number < 2**64:
        raise UsageError(f"{name} must be a positive 64-bit number, not {number}")
    return number


def write_request(verb: int, key: Key, value: bytes = b"", ttl: Duration | None = None,
                  if_absent: bool = False, if_version: int | None = None,
                  fence: int | None = None) -> Any:
    key = encode(key)
    request = c.Request(verb, key, len(key), value, len(value))
    if ttl is not None:
        request.attributes.mask = c.ATTR_TTL
        request.attributes.expires_at_us = milliseconds("ttl", ttl, _LATEST_US // 1000) * 1000
    if if_absent:
        request.condition = c.IF_ABSENT
    if if_version is not None:
        if if_absent:
            raise UsageError("pass either if_absent or if_version, not both")
        request.condition = c.IF_VERSION
        request.version = positive("if_version", if_version)
    if fence is not None:
        request.fence = positive("fence", fence)
    return request


def expire_request(key: Key, ttl: Duration | None, if_version: int | None,
                   fence: int | None) -> Any:
    request = write_request(c.SETATTR, key, ttl=ttl, if_version=if_version, fence=fence)
    if ttl is None:
        request.attributes.mask = c.ATTR_EXPIRES
    return request


def key_of(record: Any) -> str:
    return decode(record.key[:record.key_size])


def value_of(record: Any) -> bytes:
    value: bytes = record.value[:record.value_size]
    return value


def version_of(record: Any) -> int:
    return int(record.meta.version)


def has_existed(record: Any) -> bool:
    return bool(record.existed)


def entry_of(key: str, record: Any) -> Entry:
    return Entry(**_entry_fields(key, record))


def owned_entry_of(key: str, record: Any) -> OwnedEntry:
    stored = record.meta.attributes
    mask = c.ATTR_UID | c.ATTR_GID | (0 if stat.S_IFMT(stored.mode) else c.ATTR_MODE)
    rights = c.Attributes(stored.mask & mask, stored.mode & 0o666, stored.uid, stored.gid)
    return OwnedEntry(rights=rights, **_entry_fields(key, record))


def _entry_fields(key: str, record: Any) -> dict[str, Any]:
    meta = record.meta
    expires_us = meta.attributes.expires_at_us if meta.attributes.mask & c.ATTR_EXPIRES else 0
    return {"key": key, "value": value_of(record), "version": meta.version,
            "modified_at": _date(meta.time_us),
            "expires_at": _date(expires_us) if expires_us else None}


def _date(time_us: int) -> datetime:
    return _EPOCH + timedelta(microseconds=min(time_us, _LATEST_US))
