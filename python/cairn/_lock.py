"""Locks: the rules of both clients, and the blocking client's lock.

libcairn renews a lock only while its handle runs, so each blocking lock has a thread that runs it.
Under gevent that is a real thread too, because a greenlet would not run during a computation.
"""

import functools
import inspect
import math
import os
import sys
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import (
    AbstractContextManager, AsyncContextDecorator, ContextDecorator, contextmanager, suppress,
)
from contextvars import ContextVar
from ctypes import c_char_p, c_void_p
from dataclasses import dataclass, replace
from typing import Any, Generic, ParamSpec, TypeVar

from . import _native as c
from ._clock import now
from ._cluster import log
from ._errors import (
    ConditionError, Error, LockHeldError, LockLostError, UnavailableError, UnknownOutcome,
    UsageError, exception, subject_of,
)
from ._handles import WAKE_MS, Handle, finalizer
from ._pool import Pool
from ._resource import Resource
from ._values import Duration, Key, encode, milliseconds, seconds, timeout_seconds

P = ParamSpec("P")
T = TypeVar("T")
L = TypeVar("L", bound="BaseLock")

# A lock repeats its own requests. Their timeout limits how long an outage delays its release.
REQUEST_MS = 5000
# The time after `wait` for the last attempt, which tells a held lock from an outage.
_LAST_ATTEMPT_S = 5
# A healthy waiter gets an answer every second.
_SILENCE_MS = 1500

# What a decorator returns if it has left a function with async or yield to run later.
_DEFERRED = (Awaitable, Generator, AsyncGenerator, ContextDecorator, AsyncContextDecorator)
_RUNS_UNLOCKED = ("a function with async or yield would run without the lock; use cairn.aio, or a "
                  "`with` block inside the function")


def _lacks_descriptors(cause: bytes) -> bool:
    """`cause` is a handle's last failure to connect, which may be long ago."""
    if b"open files" in cause or b"file descriptors" in cause:
        try:
            for each in os.pipe():
                os.close(each)
        except OSError:
            return True
    return False


@dataclass(frozen=True)
class Terms:
    """The arguments of Client.lock, and the client's timeout."""
    key: Key
    ttl: Duration
    wait: Duration | None
    shared: bool
    timeout_ms: int
    deadline: float = math.inf

    def begin(self) -> "Terms":
        """Return the terms of a call that begins now."""
        wait_s = seconds(self.wait or math.inf)
        return replace(self, deadline=now() + wait_s + _LAST_ATTEMPT_S)

    def check(self, handle: Handle) -> None:
        """Raise if an attempt must end. libcairn would wait for its request, and then retry."""
        cause, subject = c_char_p(), subject_of("lock", self.key)
        is_silent = c.silence_ms(handle.pointer, cause) > _SILENCE_MS
        if is_silent and _lacks_descriptors(cause.value or b""):
            error = Error(f"{subject}: cannot connect: too many open files (raise `ulimit -n`)")
            error.name = "ERR_IO"  # as for a handle that cannot be opened
            raise error
        if now() >= self.deadline:
            raise exception(c.TIMEOUT, subject, b"the cluster has not answered within `wait`: "
                            + (cause.value or b"no node answers"))

    def attempts(self) -> Iterator[Any]:
        """Yield the options to try in turn, each within `judging`. The last succeeds or raises."""
        if seconds(self.ttl) < 1:
            raise UsageError(f"the ttl of a lock must be at least 1 second, not {self.ttl}")
        key = encode(self.key)
        options = functools.partial(c.LockOptions, key, len(key), self.shared,
                                    ttl_ms=milliseconds("ttl", self.ttl),
                                    owner=encode(f"{os.uname().nodename}:{os.getpid()}"))
        if self.wait is None:
            yield options()
            return
        if self.wait:
            yield options(timeout_ms=milliseconds("wait", self.wait))
        yield options(is_try=True, timeout_ms=self.timeout_ms)

    @contextmanager
    def judging(self, options: Any) -> Iterator[None]:
        try:
            yield
        except (UnavailableError, UnknownOutcome):
            if options.is_try or self.wait is None or now() >= self.deadline:
                raise
        except ConditionError:
            raise LockHeldError(f"lock {self.key!r}: another client holds it") from None

    @contextmanager
    def requesting(self) -> Iterator[None]:
        """Explain libcairn's ERR_USAGE. Connect before this block, because that raises it too."""
        try:
            yield
        except UsageError as error:
            if error.name != "ERR_USAGE":
                raise
            raise UsageError(f"lock {self.key!r}: the key holds data; give the lock its own "
                             "key") from None


class BaseLock(ABC):
    def __init__(self, key: Key, fence: int) -> None:
        self._key, self._fence = key, fence

    @property
    @abstractmethod
    def held(self) -> bool:
        """Whether this process is certain to hold the lock now."""

    @property
    def fence(self) -> int:
        """The `fence` for each write that the lock protects. Raises like check."""
        self.check()
        return self._fence

    def check(self) -> None:
        """Raise LockLostError unless the lock is held."""
        if not self.held:
            raise LockLostError(f"lock {self._key!r}: no longer held; another client may have it")


# A thread alone does not identify a caller: FastAPI lends it to other requests while a dependency
# holds a lock. Each of those requests has its own context.
_acquired: ContextVar[tuple[weakref.ref[BaseLock], ...]] = ContextVar("cairn locks", default=())


class Holders(Generic[L]):
    """The locks that were acquired through one object, each with its thread or task."""

    def __init__(self) -> None:
        self.owners: dict[L, object] = {}

    def add(self, lock: L, owner: object) -> None:
        _acquired.set((*(each for each in _acquired.get() if each()), weakref.ref(lock)))
        self.owners[lock] = owner

    def refuse_reentry(self, terms: Terms, owner: object) -> None:
        if not terms.shared and any(lock.held for lock in self._of(owner)):
            raise UsageError(f"lock {terms.key!r}: the caller already holds it, and a lock is not "
                             "reentrant")

    def pop(self, owner: object) -> L:
        """Remove the owner's last lock, or else the oldest: frameworks may exit elsewhere."""
        for lock in self._of(owner)[::-1] or list(self.owners):
            with suppress(KeyError):
                del self.owners[lock]
                return lock
        raise UsageError("the lock was not acquired")

    def _of(self, owner: object) -> list[L]:
        return [lock for lock, other in self.owners.copy().items()
                if other == owner and weakref.ref(lock) in _acquired.get()]


def unpatched(module: str, name: str) -> Any:
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module, name) if monkey else getattr(sys.modules[module], name)


class Lock(BaseLock):
    """A lock that was acquired; see Client.lock."""

    def __init__(self, resource: Resource, key: Key) -> None:
        super().__init__(key, resource.call(c.lock_fence))
        self._resource = resource
        self._held_until = resource.use(self._step)
        self._ended = threading.Event()
        renew = functools.partial(self._renew, unpatched("select", "poll"))
        start = unpatched("_thread", "start_new_thread")
        if start is sys.modules["_thread"].start_new_thread:
            threading.Thread(target=renew, args=[self._ended], name=f"cairn lock {key!r}",
                             daemon=True).start()
        else:
            start(renew, (None,))  # gevent's Event belongs to the thread of its greenlets

    @property
    def held(self) -> bool:
        resource = self._resource
        return now() < self._held_until and not resource.is_closed and not resource.is_inherited

    def sleep(self, duration: Duration | None = None) -> None:
        """Sleep, by default for ever, but raise LockLostError as soon as the lock is lost."""
        deadline = math.inf if duration is None else now() + seconds(duration)
        while self.held and (left_s := deadline - now()) > 0:
            self._ended.wait(min(left_s, WAKE_MS / 1000))
        self.check()

    def _step(self, lock: c_void_p) -> float:
        c.step(self._resource.handle.pointer)
        return now() + int(c.lock_left_ms(lock)) / 1000

    def _renew(self, new_poller: Any, ended: threading.Event | None) -> None:
        try:
            with suppress(UsageError):  # the lock was released meanwhile
                while self.held:
                    self._resource.wait(new_poller=new_poller)
                    self._held_until = self._resource.use(self._step)
        finally:
            self._held_until = 0
            if ended:
                ended.set()


def _release_all(holders: Holders[Lock]) -> None:
    for lock in holders.owners:
        if lock.held:
            log.warning("lock %r: released, because the result of db.lock was garbage-collected "
                        "(keep a reference to it, or use a `with` block)", lock._key)
        lock._resource.close(blocking=True)


def _defers(function: object) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function) \
        or inspect.isasyncgenfunction(function)


class Locker(AbstractContextManager[Lock]):
    """What Client.lock returns. Each `with` block and each decorated call takes the lock."""

    def __init__(self, pool: Pool, terms: Terms) -> None:
        self._pool, self._terms = pool, terms
        self._holders: Holders[Lock] = Holders()
        finalizer(self, _release_all, self._holders)

    def __enter__(self) -> Lock:
        terms = self._terms.begin()
        self._holders.refuse_reentry(terms, threading.get_ident())
        for options in terms.attempts():
            if lock := self._attempt(terms, options):
                return lock
        raise AssertionError("the last attempt succeeds or raises")

    def _attempt(self, terms: Terms, options: Any) -> Lock | None:
        pool = self._pool
        deadline = min(terms.deadline, now() + (timeout_seconds(options.timeout_ms) or math.inf))
        resource: Resource | None = None

        def acquire() -> Lock:
            nonlocal resource
            if (left_s := deadline - now()) <= 0:
                raise exception(c.TIMEOUT, subject_of("lock", terms.key))
            if left_s < math.inf:
                options.timeout_ms = math.ceil(left_s * 1000)
            resource = Resource(pool, c.unlock, "lock", terms.key, unpatched("_thread", "RLock"))
            try:
                resource.handle.checks.append(functools.partial(terms.check, resource.handle))
                with terms.requesting():
                    resource.open(c.lock, options)
            finally:
                resource.handle.checks.clear()
            return Lock(resource, terms.key)

        line = pool.lines.of(encode(terms.key), terms.shared, options.is_try)
        with terms.judging(options):
            try:
                lock = line.call(acquire, deadline)
                self._holders.add(lock, threading.get_ident())
                return lock
            except BaseException:
                if resource:
                    resource.close(blocking=True)
                raise
        return None

    def __exit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        lock = self._holders.pop(threading.get_ident())
        try:
            if kind is None:
                lock.check()
        finally:
            lock._resource.close(blocking=True)  # if the release fails, the lock expires

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        if _defers(function):
            raise TypeError(_RUNS_UNLOCKED)
        may_defer = _defers(inspect.unwrap(function, stop=_defers))

        @functools.wraps(function)
        def locked(*arguments: P.args, **options: P.kwargs) -> T:
            with self:
                result = function(*arguments, **options)
            if may_defer and isinstance(result, _DEFERRED):
                raise TypeError(_RUNS_UNLOCKED)
            return result
        return locked
