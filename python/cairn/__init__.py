"""The Python client of Cairn, a replicated key-value store.

    with cairn.connect() as db:
        db.put("config/color", "blue")
        print(db.get("config/color"))

You can pass keys and values as str or bytes. Keys are returned as str, and values as bytes. Like a
file name, a key that is not UTF-8 has surrogate escapes. A duration is seconds or a timedelta.

The package binds libcairn, which finds the nodes and retries without applying a write twice.
cairn.aio has the same client for asyncio.
"""

from ._change import Change
from ._client import Client, connect
from ._errors import (
    AccessError, ConditionError, ConflictError, Error, FencedError, LimitError, LockHeldError,
    LockLostError, NotFoundError, TooOldError, UnavailableError, UnknownOutcome, UsageError,
)
from ._lock import Lock, Locker
from ._queue import Queue
from ._reads import Snapshot
from ._transaction import Transaction
from ._values import Entry
from ._watch import Watch

__version__ = "0.8.0"

__all__ = [
    "connect", "Change", "Client", "Entry", "Lock", "Locker", "Queue", "Snapshot", "Transaction",
    "Watch",
    "AccessError", "ConditionError", "ConflictError", "Error", "FencedError", "LimitError",
    "LockHeldError", "LockLostError", "NotFoundError", "TooOldError", "UnavailableError",
    "UnknownOutcome", "UsageError",
]

# Tracebacks and pickles use the public names.
for _name in __all__:
    globals()[_name].__module__ = __name__
