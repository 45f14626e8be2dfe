"""The client of t/watch/heartbeats.t. Arguments: the HTTP addresses of three nodes."""

import sys
from concurrent.futures import ThreadPoolExecutor

import cairn
import grpc
from watch_clients import changes, check, grpc_watch, http_watch, request

first, second, _ = sys.argv[1:]
WATCHES = {"HTTP": http_watch, "gRPC": grpc_watch}
db = cairn.connect(timeout=120)


def outcome(watch, token):
    """Returns the first change after the token, or the text of the error."""
    try:
        return next(changes(watch(second, "config/", since=token))).key
    except (AssertionError, grpc.RpcError) as error:
        return "too old" if "no longer have the changes" in str(error) else str(error)


def last_event(events):
    try:
        for event in events:
            pass
    except (AssertionError, grpc.RpcError):
        return event


streams = {name: watch(first, "config/") for name, watch in WATCHES.items()}
old = {name: next(events).token for name, events in streams.items()}
for round in range(20):
    db.transact(lambda t: [t.put(f"busy/{round}/{n}", "v") for n in range(200)])
with ThreadPoolExecutor() as pool:
    beats = dict(zip(streams, pool.map(next, streams.values())))
    for name, beat in beats.items():
        check(f"{name}: a quiet watch gets a heartbeat with a new token",
              (beat.kind, beat.key, beat.token not in ("", old[name])), ("heartbeat", "", True))
    request("stop_first")
    ends = dict(zip(streams, pool.map(last_event, streams.values())))
db.put("config/color", "blue")
for name, watch in WATCHES.items():
    check(f"{name}: a stopping node sends a last heartbeat", ends[name].kind, "heartbeat")
    check(f"{name}: its token resumes at another node", outcome(watch, ends[name].token),
          "config/color")
    check(f"{name}: the first token is too old, although a node is down", outcome(watch, old[name]),
          "too old")
