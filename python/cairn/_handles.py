"""libcairn's handles, and how a blocking call waits on one.

Invariants of the blocking client:

  H1  A handle has one user. A call borrows it from the pool, and a scan, watch, file, snapshot or
      lock keeps it while open. Unlike a handle for each thread, this is also safe in signal
      handlers and finalizers, and for objects that move between threads.
  H2  A forked child neither uses nor frees what it has inherited. A fork from C, as in uWSGI,
      may skip Python's hooks. libcairn then gives the idle handles new sessions itself.
  H3  An object is freed before its handle, and never during a call on it.
"""

import os
import select
import weakref
from collections.abc import Callable, Iterator
from ctypes import byref, c_void_p, create_string_buffer
from functools import partial
from typing import Any, TypeAlias

from . import _native as c
from ._clock import now
from ._cluster import ERROR_BYTES, Cluster, Stall
from ._errors import UsageError, exception, subject_of
from ._values import Key

# A wait notices within this time that another thread has closed its object or got its signal.
WAKE_MS = 200
_HOOK_DELAY_MS = 10

# A function that is called during a wait, and ends it by raising.
Check: TypeAlias = Callable[[], None]


def finalizer(owner: object, function: Callable[..., object], *arguments: object) -> Any:
    """Return a callable that runs the function once, at the latest when `owner` is collected."""
    pid = os.getpid()
    once = weakref.finalize(owner, lambda: os.getpid() == pid and function(*arguments))  # H2
    once.atexit = False  # a daemon thread may still be in a call
    return once


def _waits(poll: Callable[[int], object], cluster: Cluster, stall: Stall, checks: list[Check],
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
                if now() >= stall.due:
                    stall.sample()
                for check in checks:
                    check()
                yield c.CANCELLED if cluster.is_closed else 0
        except GeneratorExit:
            return
        except BaseException as interrupt:
            status = c.CANCELLED
            interrupts += (interrupt,)  # a call to append would let another signal in


class Permit:
    """A handle's place in its pool (_pool.py), with the thread or greenlet that is using it."""

    def __init__(self) -> None:
        self.thread: int | None = None


class Handle:
    """A `struct cairn`: one session with the cluster."""

    def __init__(self, cluster: Cluster, timeout_ms: int, permit: Permit | None = None) -> None:
        if not hasattr(select, "poll"):
            raise UsageError("cannot connect: select.poll is missing, as under eventlet (use "
                             "gevent or threads)")
        self.pointer = c_void_p()
        self.permit = permit
        self.stall = Stall(cluster, self.pointer)
        self.get_request, self.result = c.Request(c.GET), c.Result()
        self.get_request_ref, self.result_ref = byref(self.get_request), byref(self.result)
        self.interrupts: list[BaseException] = []
        self.checks: list[Check] = []
        self._poller = select.poll()
        waits = _waits(self._poller.poll, cluster, self.stall, self.checks, self.interrupts)
        next(waits)
        self.raise_interrupt()
        self._hook = c.Hook(partial(next, waits, c.CANCELLED))
        options = c.Options(program=b"python", timeout_ms=timeout_ms, wait=self._hook)
        text = create_string_buffer(ERROR_BYTES)
        if status := c.open_cluster(cluster.settings, options, self.pointer, text):
            raise exception(status, "connect", text.value)
        self.close = finalizer(self, c.close, self.pointer)
        self.fd: int = c.fd(self.pointer)
        self._poller.register(self.fd, select.POLLIN)
        if type(self._poller).__module__ == "select":  # gevent needs every wait
            c.delay_hook(self.pointer, _HOOK_DELAY_MS)

    def raise_interrupt(self) -> None:
        if self.interrupts:
            # With the hook's frame in the traceback, traceback.clear_frames would end the hook.
            raise self.interrupts.pop().with_traceback(None)

    def check(self, status: int, action: str, key: Key | None = None) -> int:
        """Raise what has interrupted the last call, or else its error, or return its status."""
        self.raise_interrupt()
        if status >= 0:
            return status
        raise exception(status, subject_of(action, key), self.detail(status))

    def detail(self, status: int) -> bytes:
        """Return the handle's last message if it is about this error. Not every error sets it."""
        detail: bytes = c.last_error(self.pointer)
        return detail if detail.startswith(c.error(status).contents.text) else b""
