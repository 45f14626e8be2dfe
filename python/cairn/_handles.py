"""Owns libcairn's handles, and the objects that are opened from them.

Invariants:

  H1  A handle has one user. A call borrows it from the pool, and a scan, watch, file, snapshot or
      lock keeps it while open. Unlike a handle for each thread, this is also safe in signal
      handlers and finalizers, and for objects that move between threads.
  H2  A forked child neither uses nor frees what it has inherited. A fork from C, as in uWSGI,
      may skip Python's hooks. libcairn then gives the idle handles new sessions itself.
  H3  An object is freed before its handle, and never during a call on it.
"""

import os
import select
import threading
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from ctypes import byref, c_void_p, create_string_buffer
from functools import partial
from typing import Any, TypeVar

from . import _native as c
from ._errors import UsageError, exception
from ._values import Key

T = TypeVar("T")

# A wait notices within this time that another thread has closed its object or got its signal.
WAKE_MS = 200
_IDLE_HANDLES_MAX = 32
_ERROR_BYTES = 256


def _finalizer(owner: object, function: Callable[..., object], *arguments: object) -> Any:
    """Return a callable that runs the function once, at the latest when `owner` is collected."""
    pid = os.getpid()
    finalizer = weakref.finalize(owner, lambda: os.getpid() == pid and function(*arguments))  # H2
    finalizer.atexit = False  # a daemon thread may still be in a call
    return finalizer


class Cluster:
    """The settings, which are found once, so that all of a client's handles have the same."""

    def __init__(self, given: Any) -> None:
        self.is_closed = False
        found, text = c.Cluster(), create_string_buffer(_ERROR_BYTES)
        if status := c.cluster_find(given, found, text):
            raise exception(status, "connect", text.value)
        tls, identity = found.tls, found.identity
        self.settings = c.Cluster(found.endpoints, (tls.ca, tls.cert, tls.key),
                                  (identity.token, identity.token_file, identity.user))
        c.cluster_free(found)


def _waits(poll: Callable[[int], object], cluster: Cluster,
           interrupts: list[BaseException]) -> Iterator[int]:
    """The wait hook. It waits in Python, so that signal handlers run, and saves their exception.

    ctypes discards an exception that leaves a callback, and a pending signal would raise in a
    function before its `try` begins. A generator resumes inside its `try`. The hook needs no
    timeout, because the handle's timers make its descriptor readable too.
    """
    status = 0
    while True:
        try:
            yield status
            while True:
                poll(WAKE_MS)
                yield c.CANCELLED if cluster.is_closed else 0
        except GeneratorExit:
            return
        except BaseException as interrupt:
            status = c.CANCELLED
            interrupts += (interrupt,)  # a call to append would let another signal in


class Handle:
    """A `struct cairn`: one session with the cluster."""

    def __init__(self, cluster: Cluster, timeout_ms: int) -> None:
        self.pointer = c_void_p()
        self.get_request, self.result = c.Request(c.GET), c.Result()
        self.get_request_ref, self.result_ref = byref(self.get_request), byref(self.result)
        self.interrupts: list[BaseException] = []
        self._poller = select.poll()
        waits = _waits(self._poller.poll, cluster, self.interrupts)
        next(waits)
        self.raise_interrupt()
        self._hook = c.Hook(partial(next, waits, c.CANCELLED))
        options = c.Options(program=b"python", timeout_ms=timeout_ms, wait=self._hook)
        text = create_string_buffer(_ERROR_BYTES)
        if status := c.open_cluster(cluster.settings, options, self.pointer, text):
            raise exception(status, "connect", text.value)
        self.close = _finalizer(self, c.close, self.pointer)
        self.fd: int = c.fd(self.pointer)
        self._poller.register(self.fd, select.POLLIN)

    def raise_interrupt(self) -> None:
        if self.interrupts:
            # With the hook's frame in the traceback, traceback.clear_frames would end the hook.
            raise self.interrupts.pop().with_traceback(None)

    def check(self, status: int, action: str, key: Key | None = None) -> int:
        """Raise what has interrupted the last call, or else its error, or return its status."""
        self.raise_interrupt()
        if status >= 0:
            return status
        detail = c.last_error(self.pointer)
        is_current = detail.startswith(c.error(status).contents.text)  # not every error sets it
        subject = action if key is None else f"{action} {key!r}"
        raise exception(status, subject, detail if is_current else b"")


class Pool:
    """The idle handles. It has no mutex, which a fork or a signal handler could find locked."""

    def __init__(self, cluster: Cluster, timeout_ms: int) -> None:
        self.cluster = cluster
        self.timeout_ms = timeout_ms
        self._idle: list[Handle] = []
        _finalizer(self, self._idle.clear)  # a garbage cycle must not close them in the list
        _pools.add(self)

    def take(self) -> Handle:
        if self.cluster.is_closed:
            raise UsageError("the client is closed")
        try:
            return self._idle.pop()
        except IndexError:
            pass
        return Handle(self.cluster, self.timeout_ms)

    def give(self, handle: Handle) -> None:
        if self.cluster.is_closed or handle.interrupts or len(self._idle) >= _IDLE_HANDLES_MAX:
            handle.close()
        else:
            self._idle.append(handle)

    def close(self) -> None:
        self.cluster.is_closed = True
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def call(self, action: str, key: Key, request: Any, convert: Callable[[Any], T]) -> T:
        """Perform one request, and return what `convert` copies from its result."""
        handle = self.take()
        try:
            if status := c.call(handle.pointer, byref(request), handle.result_ref):
                handle.check(status, action, key)
            return convert(handle.result)
        finally:
            c.result_free(handle.result_ref)
            self.give(handle)


def _forget_idle_handles() -> None:
    for pool in _pools:
        pool._idle.clear()


_pools: weakref.WeakSet[Pool] = weakref.WeakSet()
os.register_at_fork(after_in_child=_forget_idle_handles)  # H2


def _free(pool: Pool, handle: Handle, pointer: c_void_p, function: Any) -> None:
    if pointer:
        function(pointer)
    c.step(handle.pointer)  # sends what releases the object on the nodes
    handle.raise_interrupt()
    pool.give(handle)


class Resource:
    """An object of libcairn with its handle. Any thread may use or close it."""

    def __init__(self, pool: Pool, free: Any, kind: str, key: Key | None = None) -> None:
        self.handle = pool.take()
        self.pointer = c_void_p()
        self._pid = os.getpid()
        self._cluster = pool.cluster
        self._kind, self._key = kind, key
        self._is_closed = self._is_in_use = False
        self._mutex = threading.RLock()  # a signal handler must not wait for its own thread
        self._free = _finalizer(self, _free, pool, self.handle, self.pointer, free)

    @property
    def is_closed(self) -> bool:
        return self._is_closed or self._cluster.is_closed

    @property
    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def check(self, status: int) -> int:
        return self.handle.check(status, self._kind, self._key)

    def open(self, function: Any, *arguments: object) -> None:
        self.check(function(self.handle.pointer, *arguments, self.pointer))

    def use(self, action: Callable[[c_void_p], T]) -> T:
        """Run `action` on the object. It must copy whatever it borrows."""
        if self.is_inherited:
            raise UsageError(f"the {self._kind} belongs to the parent process; open another")
        try:
            with self._mutex:
                if self._is_in_use:
                    raise UsageError(f"the {self._kind} is in use; a signal handler can only "
                                     "close it")
                try:
                    self._is_in_use = True
                    if self.is_closed or not self._free.alive:
                        raise UsageError(f"the {self._kind} is closed")
                    return action(self.pointer)
                finally:
                    self._is_in_use = False
        finally:
            if self._is_closed:
                self.close()

    def call(self, function: Any, *arguments: object) -> int:
        return self.use(lambda pointer: self.check(function(pointer, *arguments)))

    def wait(self, most_ms: float = WAKE_MS) -> None:
        """Wait at most that long for the handle to have work. Others may use it meanwhile."""
        if self.use(lambda _: int(c.timeout_ms(self.handle.pointer))) != 0:
            poller = select.poll()
            poller.register(self.handle.fd, select.POLLIN)
            poller.poll(max(0, min(most_ms, WAKE_MS)))

    def close(self, blocking: bool = False) -> None:
        """Free the object. If it is in use, either block, or leave that to its user (H3)."""
        self._is_closed = self._is_closed or not blocking
        if not self.is_inherited and self._mutex.acquire(blocking):
            try:
                self._is_closed = True
                if not self._is_in_use:
                    self._free()
            finally:
                self._mutex.release()
