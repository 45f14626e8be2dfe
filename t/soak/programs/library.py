"""The Python library's client. Its errors become Failed or Refused, as those in interfaces.py."""
import contextlib
import functools

import cairn

from record import Failed, Refused, violate
from setting import SETTING

# The errors that a fault or another client may cause. Any other is a violation.
REFUSALS = (cairn.ConflictError, cairn.LimitError, cairn.LockLostError, cairn.TooOldError,
            cairn.UnavailableError)


@functools.cache
def client_of(cluster):
    user = SETTING["pki"] + "/python"
    return cairn.connect(SETTING["endpoints"][cluster], tls_ca=SETTING["pki"] + "/ca.crt",
                         tls_cert=user + ".crt", tls_key=user + ".key")


@contextlib.contextmanager
def client(cluster="live"):
    try:
        yield client_of(cluster)
    except cairn.UnknownOutcome as error:
        raise Failed(str(error))
    except cairn.Error as error:
        if not isinstance(error, REFUSALS):
            violate("errors", f"{error.name}: {error}")
        raise Refused(f"{error.name}: {error}")
