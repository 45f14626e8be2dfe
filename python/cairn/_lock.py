"""Locks. libcairn renews a lock only while its handle runs, so each has a thread that runs it."""

import os
import threading
import time
from contextlib import suppress
from ctypes import c_void_p

from . import _native as c
from ._errors import (
    ConditionError, LockHeldError, LockLostError, UnavailableError, UnknownOutcome, UsageError,
)
from ._handles import Resource
from ._values import Duration, Key, encode, milliseconds, seconds


def _now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)  # also runs while the machine is suspended


class Lock:
    """A lock that was acquired; see Client.lock."""

    def __init__(self, resource: Resource, key: Key) -> None:
        self._resource = resource
        self._key = key
        self._fence = resource.call(c.lock_fence)
        self._held_until = resource.use(self._step)
        self._ended = threading.Event()
        threading.Thread(target=self._renew, name=f"cairn lock {key!r}", daemon=True).start()

    @property
    def held(self) -> bool:
        """Whether this process is certain to hold the lock now."""
        resource = self._resource
        return _now() < self._held_until and not resource.is_closed and not resource.is_inherited

    @property
    def fence(self) -> int:
        """The `fence` for each write that the lock protects. Raises like check."""
        self.check()
        return self._fence

    def check(self) -> None:
        """Raise LockLostError unless the lock is held."""
        if not self.held:
            raise LockLostError(f"lock {self._key!r}: no longer held; another client may have it")

    def sleep(self, duration: Duration | None = None) -> None:
        """Sleep, by default for ever, but raise LockLostError as soon as the lock is lost."""
        self.check()
        self._ended.wait(None if duration is None else seconds(duration))
        self.check()

    def _step(self, lock: c_void_p) -> float:
        c.step(self._resource.handle.pointer)
        return _now() + int(c.lock_left_ms(lock)) / 1000

    def _renew(self) -> None:
        try:
            with suppress(UsageError):  # the lock was released meanwhile
                while self.held:
                    self._resource.wait()
                    self._held_until = self._resource.use(self._step)
        finally:
            self._held_until = 0
            self._ended.set()


def acquire(resource: Resource, key: Key, ttl: Duration, wait: Duration | None, shared: bool,
            timeout_ms: int) -> Lock:
    if seconds(ttl) < 1:
        raise UsageError(f"the ttl of a lock must be at least 1 second, not {ttl}")
    options = c.LockOptions(encode(key), len(encode(key)), shared, ttl_ms=milliseconds("ttl", ttl),
                            timeout_ms=milliseconds("wait", wait) if wait else 0,
                            owner=encode(f"{os.uname().nodename}:{os.getpid()}"))
    try:
        if wait:
            with suppress(UnavailableError, UnknownOutcome):
                resource.open(c.lock, options)
        if wait is not None:
            # Unlike a timeout, a single attempt tells a held lock from an outage.
            options.is_try, options.timeout_ms = True, timeout_ms
        if not resource.pointer:
            resource.open(c.lock, options)
    except ConditionError:
        raise LockHeldError(f"lock {key!r}: another client holds it") from None
    except UsageError as error:
        if error.name != "ERR_USAGE":
            raise
        raise UsageError(f"lock {key!r}: the key holds data; give the lock its own key") from None
    return Lock(resource, key)
