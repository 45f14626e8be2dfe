"""What all handles of a client share: its settings, and the warning about long waits."""

import logging
import math
import os
from collections.abc import Sequence
from ctypes import c_char_p, c_void_p, create_string_buffer
from typing import TypeAlias

from . import _native as c
from ._clock import now
from ._errors import UsageError, exception, explain
from ._values import FOREVER_MS, Duration, milliseconds

Path: TypeAlias = str | os.PathLike[str]

ERROR_BYTES = 256
_WARN_AFTER_S, _WARN_EVERY_S = 10, 60
# A wait is sampled at the first interval. A gap of the second means that nobody was waiting.
_SAMPLE_S, _GAP_S = 0.5, 6

log = logging.getLogger("cairn")


def _strings(*settings: Path | None) -> tuple[bytes | None, ...]:
    return tuple(None if setting is None else os.fsencode(setting) for setting in settings)


class Cluster:
    """The arguments of connect. The missing ones are found once, so all handles have the same."""

    def __init__(self, endpoints: str | Sequence[str] | None, timeout: Duration | None,
                 tls_ca: Path | None, tls_cert: Path | None, tls_key: Path | None,
                 token: str | None, token_file: Path | None, user: str | None) -> None:
        if endpoints is not None and not isinstance(endpoints, str):
            endpoints = ",".join(endpoints)
        if endpoints == "":
            raise UsageError("endpoints is empty; pass HOST:PORT, or None to find the cluster")
        given = c.Cluster(*_strings(endpoints), _strings(tls_ca, tls_cert, tls_key),
                          _strings(token, token_file, user))
        self.timeout_ms = FOREVER_MS if timeout is None else milliseconds("timeout", timeout)
        self.is_closed = False
        self.warned_at = -math.inf
        found, text = c.Cluster(), create_string_buffer(ERROR_BYTES)
        if status := c.cluster_find(given, found, text):
            raise exception(status, "connect", text.value)
        tls, identity = found.tls, found.identity
        self.settings = c.Cluster(found.endpoints, (tls.ca, tls.cert, tls.key),
                                  (identity.token, identity.token_file, identity.user))
        c.cluster_free(found)
        if (tls_cert or tls_key) and not self.settings.tls.ca:
            raise UsageError("a client certificate also needs tls_ca")

    def require_open(self) -> None:
        if self.is_closed:
            raise UsageError("the client is closed")


class Stall:
    """Warns if a handle has waited long without being served.

    Whoever waits calls `sample` once `due` has passed. A wait for a held lock or for a change is no
    stall, because the nodes answer it every few seconds.
    """

    def __init__(self, cluster: Cluster, handle: c_void_p) -> None:
        self._cluster, self._handle = cluster, handle
        self._since = self.due = -math.inf

    def sample(self, lag_ms: int = 0, has_requests: bool = True) -> None:
        """`lag_ms` is the greatest lag of the watches that are being waited for."""
        time, cause = now(), c_char_p()
        silence_ms = c.silence_ms(self._handle, cause)
        served_at = time - max(lag_ms, silence_ms if has_requests else 0) / 1000
        self._since = time if time > self.due + _GAP_S else max(self._since, served_at)
        self.due = time + _SAMPLE_S
        if time >= max(self._since + _WARN_AFTER_S, self._cluster.warned_at + _WARN_EVERY_S):
            self._cluster.warned_at = time
            log.warning("still waiting for the Cairn cluster after %d seconds: %s",
                        time - self._since, explain(cause.value or b"no node answers"))
