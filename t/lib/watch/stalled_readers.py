"""The client of t/watch/stalled_readers.t. Its argument is the HTTP address of a node that has room
for two shared values of 8 MiB."""

import http.client
import os
import sys
import time

import cairn
import grpc
from watch_clients import changes, check, grpc_watch, http_watch

address = sys.argv[1]
MIB = 1 << 20
db = cairn.connect(timeout=120)


def started(watch, prefix):
    events = watch(address, prefix)
    return changes(events), next(events).token


def next_or_cut(events):
    """Returns None if the stream breaks off inside the event."""
    try:
        return next(events, None)
    except (http.client.IncompleteRead, ValueError):
        return None
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE, error
        return None


def stalled_readers():
    """The sockets hold less than a value of 8 MiB, so the first two watches stall inside one."""
    values = {key: os.urandom(8 * MIB) for key in ("kept", "gone")}
    kept, _ = started(http_watch, "kept")
    gone, token = started(http_watch, "gone")
    versions = {key: db.put(key, value) for key, value in values.items()}
    for watch, size in (grpc_watch, 3 * MIB), (http_watch, 8 * MIB):
        prefix, value = f"{watch.__name__}/", os.urandom(size)
        events, _ = started(watch, prefix)
        db.put(prefix + "a", value)
        check(f"{watch.__name__}: a client that reads gets its value", next(events).value == value)

    others = [started(http_watch, f"other/{n}")[0] for n in range(2)]
    for n in range(2):
        db.put(f"other/{n}", values["kept"])
    check("and so do two at once", all(next(other).value == values["kept"] for other in others))
    check("a stalled client that reads on gets its value", next(kept).value == values["kept"])

    for _ in range(3):
        db.put("gone", os.urandom(8 * MIB))
    event = next_or_cut(gone)
    if event:
        check("one whose value was replaced gets that value", event.value == values["gone"])
    else:
        event = next(changes(http_watch(address, "gone", since=token)))
        check("one whose value was replaced resumes at that change",
              event.version, versions["gone"])


def open_watch():
    connection = http.client.HTTPConnection(address, timeout=120)
    connection.request("GET", "/v1/watch?prefix=many/")
    return connection.getresponse()


def many_watches():
    first, _ = started(http_watch, "many/")
    responses = [open_watch()]
    while responses[-1].status == 200 and len(responses) < 900:
        responses.append(open_watch())
    refused = responses.pop()
    check("the node refuses a watch for which it has no memory", refused.status, 503)
    check("but serves hundreds", len(responses) > 500)
    db.put("many/a", "1")
    check("which go on", next(first).value, b"1")
    for response in responses:
        response.close()
    deadline = time.monotonic() + 60
    while (status := open_watch().status) != 200 and time.monotonic() < deadline:
        time.sleep(0.05)
    check("closed watches make room", status, 200)


stalled_readers()
many_watches()
