"""Watches over HTTP and gRPC as iterators of events, for the tests in t/watch."""

import base64
import http.client
import json
import sys
from dataclasses import dataclass

import grpc
import service_pb2 as pb


@dataclass
class Event:
    kind: str
    token: str
    key: str = ""
    value: bytes | None = None
    size: int = 0
    version: int = 0


def check(name, got, expected=True):
    print(f"ok {name}" if got == expected else f"not ok {name}: {got!r:.600}", flush=True)


def request(action):
    print("request", action, flush=True)
    sys.stdin.readline()


def http_watch(address, prefix, initial=False, since="", token=None):
    connection = http.client.HTTPConnection(address, timeout=200)
    connection.request("GET", f"/v1/watch?prefix={prefix}&initial={int(initial)}&since={since}",
                       headers={"Authorization": f"Bearer {token}"} if token else {})
    response = connection.getresponse()
    assert response.status == 200, response.read()
    last = ""
    try:
        for line in response:
            if line.startswith(b"id: "):
                last = line[4:].strip().decode()
            elif line == b":\n":
                yield Event("heartbeat", last)
            elif line.startswith(b"data: "):
                data = json.loads(line[6:])
                assert "kind" in data, data
                value = (base64.b64decode(data["value_b64"]) if "value_b64" in data
                         else data["value"].encode() if "value" in data else None)
                yield Event(data["kind"], last, data.get("key", ""), value, data.get("size", 0),
                            data.get("version", 0))
    finally:
        connection.close()


def grpc_watch(address, prefix, initial=False, since="", token=None):
    """The channel has gRPC's default limit of 4 MiB for a message."""
    with grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)]) as channel:
        wanted = pb.WatchFilter(prefix=prefix.encode(), initial=initial, since=since)
        for message in channel.unary_stream("/cairn.v1.Watch/Watch")(
                wanted.SerializeToString(), timeout=280,
                metadata=[("authorization", f"Bearer {token}")] if token else []):
            change = pb.Change.FromString(message)
            kind = pb.Change.Kind.Name(change.kind).lower()
            has_value = kind in ("put", "present", "attributes")
            yield Event("heartbeat" if kind == "none" else kind, change.since, change.key.decode(),
                        change.value if has_value else None, change.meta.size, change.meta.version)


def changes(events):
    return (event for event in events if event.kind not in ("heartbeat", "ready"))
