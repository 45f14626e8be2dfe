"""The rules of get_many and delete_prefix, which send their requests in batches."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from . import _native as c
from ._errors import UsageError
from ._values import Key, encode, value_of

# Encoding or decoding this many keys holds up an event loop for only a few milliseconds.
BATCH_KEYS = 512


def batches(keys: Iterable[Key]) -> Iterator[list[Key]]:
    if isinstance(keys, (str, bytes)):
        raise TypeError("pass a list of keys, not one key")
    rest = iter(keys)
    return iter(lambda: list(islice(rest, BATCH_KEYS)), [])


def array(requests: Sequence[Any]) -> Any:
    return (c.Request * len(requests))(*requests)


def failure(keys: Sequence[Key], results: Any) -> tuple[int, Key | None]:
    """Return the error to report, or 0, and its key. No error may hide an unknown outcome."""
    failures = [(result.status, key) for key, result in zip(keys, results)
                if result.status not in (0, c.NOT_FOUND)]
    if not failures:
        return 0, None
    status, key = max(failures, key=lambda pair: bool(pair[0] == c.UNKNOWN_OUTCOME))
    return status, None if status in (c.KEY_EMPTY, c.KEY_TOO_LONG) else key  # one fails them all


def values(results: Any) -> list[bytes | None]:
    return [None if result.status else value_of(result) for result in results]


def count_deleted(results: Any) -> int:
    return sum(result.existed for result in results)


def doomed_prefix(prefix: Key, everything: bool) -> bytes:
    if not encode(prefix) and not everything:
        raise UsageError("an empty prefix deletes every key in the cluster; pass everything=True "
                         "to confirm")
    return encode(prefix)
