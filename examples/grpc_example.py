#!/usr/bin/env python3
"""Cairn over gRPC, with grpcio and the messages that protoc generates. See README.md."""
import os
import sys
import time
import uuid
from typing import Any

import grpc
import service_pb2 as pb

URLS = os.environ.get("CAIRN_URL", "http://127.0.0.1:7481").split(",")
TIMEOUT_S = 8  # short enough to renew a lock at another node if one hangs
# Without pings, a watch would wait forever for a node that hangs or has lost power.
OPTIONS = [("grpc.keepalive_time_ms", 5000), ("grpc.keepalive_timeout_ms", 5000),
           ("grpc.http2.max_pings_without_data", 0)]
CHANNELS = [grpc.insecure_channel(url.removeprefix("http://"), OPTIONS) for url in URLS]
TOKEN = os.environ.get("CAIRN_TOKEN")
METADATA = [("authorization", f"Bearer {TOKEN}")] if TOKEN else []


def recover(error: grpc.RpcError) -> None:
    """Moves on to the next node, or exits if a retry cannot help."""
    if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
        sys.exit(error.details())
    CHANNELS.append(CHANNELS.pop(0))
    time.sleep(0.2)


def call(method: str, request: Any, response_type: Any) -> Any:
    """Sends a request that is safe to repeat, until some node answers it."""
    timeout = TIMEOUT_S + getattr(request, "wait_ms", 0) / 1000
    for _ in range(50):
        send = CHANNELS[0].unary_unary(f"/cairn.v1.{method}")
        try:
            answer = send(request.SerializeToString(), timeout=timeout, metadata=METADATA)
            return response_type.FromString(answer)
        except grpc.RpcError as error:
            recover(error)
            last = error.details()
    sys.exit(f"giving up after 50 attempts: {last}")


def read(*keys: str) -> Any:
    request = pb.ReadRequest(keys=[key.encode() for key in keys])
    return call("Snapshots/Read", request, pb.ReadResponse).records


def transact(**fields: Any) -> bool:
    """Runs a transaction. The id makes a repeated request harmless."""
    request = pb.Transaction(id=f"txn/{uuid.uuid4()}".encode(), **fields)
    return bool(call("Transactions/Commit", request, pb.TransactionResult).committed)


def commit(records: Any, values: list[int]) -> bool:
    """Writes the values if the keys are unchanged."""
    return transact(
        conditions=[pb.Comparison(key=r.key, version=r.version) for r in records],
        writes=[pb.Write(key=r.key, value=b"%d" % v) for r, v in zip(records, values)],
    )


def increment(key: str) -> None:
    """Compare-and-set. An absent key has version 0."""
    while True:
        records = read(key)
        count = int(records[0].value or 0) + 1
        if commit(records, [count]):
            print(count)
            return


def transfer(source: str, target: str, amount: str) -> None:
    """Moves an amount between two keys atomically."""
    if not amount.isdecimal():
        sys.exit("the amount must be a whole number, and not negative")
    while True:
        records = read(source, target)
        balances = [int(record.value or 0) for record in records]
        if balances[0] < int(amount):
            sys.exit("insufficient funds")
        if commit(records, [balances[0] - int(amount), balances[1] + int(amount)]):
            return


def lock(name: str, key: str) -> None:
    """Works in steps under a lock. The fence stops the writes of a holder that has lost it."""
    holder = str(uuid.uuid4())  # lets a repeated request recognize its own lock
    request = pb.AcquireRequest(key=name.encode(), holder=holder, ttl_ms=30_000, wait_ms=60_000)
    acquired = call("Locks/Acquire", request, pb.Lock)
    held = pb.HeldLock(key=name.encode(), token=acquired.token)
    try:
        for step in (b"started", b"done"):
            transact(fence=acquired.fence, writes=[pb.Write(key=key.encode(), value=step)])
            call("Locks/KeepAlive", held, pb.Lock)  # every third of the TTL
    finally:
        call("Locks/Release", held, pb.Released)


def watch(prefix: str) -> None:
    """Prints changes. After a failure it resumes at the next node, and misses nothing."""
    request = pb.WatchFilter(prefix=prefix.encode())
    while True:
        stream = CHANNELS[0].unary_stream("/cairn.v1.Watch/Watch")
        try:
            for message in stream(request.SerializeToString(), metadata=METADATA):
                change = pb.Change.FromString(message)
                if change.kind != pb.Change.NONE:  # a heartbeat has only a fresh token
                    kind = pb.Change.Kind.Name(change.kind).lower()
                    print(kind, change.key.decode(errors="replace"), flush=True)
                request.since = change.since or request.since
        except grpc.RpcError as error:
            recover(error)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["increment", key]:
            increment(key)
        case ["transfer", source, target, amount]:
            transfer(source, target, amount)
        case ["lock", name, key]:
            lock(name, key)
        case ["watch", prefix]:
            watch(prefix)
        case _:
            sys.exit("usage: increment KEY | transfer FROM TO N | lock NAME KEY | watch PREFIX")
