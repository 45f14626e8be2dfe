"""The client of t/watch/large_values.t. Arguments: `cairn`, a node's pid and its HTTP address."""

import asyncio
import http.client
import json
import os
import pickle
import re
import socket
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import cairn
import cairn.aio
import grpc
import service_pb2 as pb
from watch_clients import changes, check, grpc_watch, http_watch

program, pid, address = sys.argv[1:]
KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
HTTP_MAX, GRPC_MAX = 8 * MIB, 4_000_000
db = cairn.connect(timeout=120)
pool = ThreadPoolExecutor(200)


def store(key, value):
    """A number stands for a sparse value of that size."""
    if not isinstance(value, int):
        return db.put(key, value)
    with db.writer(key) as file:
        file.seek(value - 1)
        file.write(b"!")


def summary(key, size, value):
    return key, size, None if value is None else zlib.crc32(value)


def expected(values, most):
    return sorted((key, value, None) if isinstance(value, int)
                  else summary(key, len(value), value if len(value) <= most else None)
                  for key, value in values.items())


def collect(events, count):
    return sorted(summary(e.key, e.size, e.value) for e in islice(changes(events), count))


def collect_python(watch, count):
    with watch:
        return sorted(summary(c.key, c.size, c.value if c.size <= HTTP_MAX else None)
                      for c in islice(watch, count))


def started(events):
    assert next(events).kind == "ready"
    return events


def send(method, path, body=None):
    connection = http.client.HTTPConnection(address, timeout=120)
    connection.request(method, path, json.dumps(body) if body else None,
                       {"Content-Type": "application/json"})
    response, size = connection.getresponse(), 0
    while piece := response.read(MIB):
        size += len(piece)
    connection.close()
    return response.status


def call(method, message):
    with grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1),
                                         ("grpc.max_receive_message_length", -1)]) as channel:
        try:
            for _ in channel.unary_stream("/cairn.v1." + method)(message.SerializeToString()):
                pass
            return "OK", ""
        except grpc.RpcError as error:
            return error.code().name, error.details()


def stalled(path):
    """Returns a connection that never reads its response."""
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.connect((address.split(":")[0], int(address.split(":")[1])))
    connection.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    assert connection.recv(12) == b"HTTP/1.1 200"
    return connection


def note_memory(when):
    with open(f"/proc/{pid}/status") as file:
        print(when, *re.findall(r"^(?:VmHWM|VmData|RssAnon):.*", file.read(), re.M), flush=True)


def many_watches(values):
    count = len(values)
    live = {"HTTP": [pool.submit(collect, started(http_watch(address, "up/")), count)
                     for _ in range(40)],
            "gRPC": [pool.submit(collect, started(grpc_watch(address, "up/")), count)
                     for _ in range(40)],
            "Python": [pool.submit(collect_python, db.watch("up/"), count) for _ in range(20)]}
    for key, value in values.items():
        store(key, value)
    for name, futures in live.items():
        wanted = expected(values, GRPC_MAX if name == "gRPC" else HTTP_MAX)
        check(f"{name}: all watches get each change, with the values up to the limit",
              [got for future in futures if (got := future.result()) != wanted], [])
    note_memory("after the changes")
    for name, watch, most in ("HTTP", http_watch, HTTP_MAX), ("gRPC", grpc_watch, GRPC_MAX):
        futures = [pool.submit(collect, watch(address, "up/", True), count) for _ in range(30)]
        wanted = expected(values, most)
        check(f"{name}: and so do watches that begin with the existing keys",
              [got for future in futures if (got := future.result()) != wanted], [])
    note_memory("after the initial keys")


def other_routes():
    def statuses(function, *arguments):
        return set(pool.map(lambda _: function(*arguments), range(40)))

    subprocess.run([program, "snapshot", "create", "s", "up/"], check=True, capture_output=True)
    for method, path, body in [("GET", "/v1/kv/up/random", None),
                               ("GET", "/v1/kv/up/chunked?at=s", None),
                               ("GET", "/v0/kv/key/dXAvY2h1bmtlZA==", None),
                               ("POST", "/v1/read", {"keys": ["up/zeros"]}),
                               ("POST", "/v1/read", {"keys": ["up/random"], "at": "s"}),
                               ("POST", "/v1/txn", {"conditions": [{"key": "no", "exists": True}],
                                                    "else_reads": ["up/random"]}),
                               ("POST", "/v1/list", {"prefix": "up/z"}),
                               ("POST", "/v1/list", {"prefix": "up/", "where": "a=1"}),
                               ("GET", "/v1/kv?prefix=up/&where=a%3D1", None)]:
        check(f"{path} {body or ''}: 40 requests at once are answered, or told to retry",
              statuses(send, method, path, body) | {503}, {200, 503})
    check("/v0 refuses what the node cannot hold", send("GET", "/v0/kv/key/dXAvaHVnZQ=="), 413)
    for method, message in [("KV/Get", pb.client__pb2.GetRequest(key=b"up/chunked")),
                            ("KV/Scan", pb.KeyRange(prefix=b"up/r")),
                            ("Snapshots/List", pb.ListRequest(prefix=b"up/r"))]:
        check(f"{method}: 40 calls at once are answered, or told to retry",
              {code for code, _ in statuses(call, method, message)} | {"UNAVAILABLE"},
              {"OK", "UNAVAILABLE"})
    store("whole", 600 * MIB)
    check("KV/Get refuses what the node cannot hold",
          call("KV/Get", pb.client__pb2.GetRequest(key=b"whole"))[0], "INVALID_ARGUMENT")
    code, text = call("Snapshots/List", pb.ListRequest(prefix=b"up/c"))
    check("List fails instead of omitting a value, and names the remedy",
          (code, "up/chunked" in text, "meta_only" in text), ("INVALID_ARGUMENT", True, True))
    check("which works", call("Snapshots/List", pb.ListRequest(prefix=b"up/", meta_only=True))[0],
          "OK")
    note_memory("after the other routes")


def replaced_values():
    token = next(http_watch(address, "again/")).token
    values = [os.urandom(3 * MIB) for _ in range(5)] + [os.urandom(1500 * KIB), b"last"]
    versions = [db.put("again/a", value) for value in values]
    for name, watch, omitted in ("HTTP", http_watch, "put"), ("gRPC", grpc_watch, "value_omitted"):
        events = list(islice(changes(watch(address, "again/", since=token)), len(values)))
        check(f"{name}: replaced values have their sizes and versions",
              [(event.size, event.version) for event in events],
              list(zip(map(len, values), versions)))
        check(f"{name}: one that is gone is omitted", (events[0].kind, events[0].value),
              (omitted, None))
        check(f"{name}: one that the node still has is sent", events[-2].value == values[-2])


def stalled_readers():
    connections = [stalled(f"/v1/watch?prefix=slow/{n}") for n in range(12)]
    reader = pool.submit(collect, started(http_watch(address, "slow/")), 13)
    for n in range(12):
        db.put(f"slow/{n}", os.urandom(8 * MIB))
    db.put("slow/z", "small")
    got = reader.result()
    check("clients that do not read end no other watch", [size for _, size, _ in got],
          [8 * MIB] * 12 + [5])
    note_memory("beside stalled readers")
    for connection in connections:
        connection.close()


async def aio_values(prefix):
    async with cairn.aio.connect(timeout=120) as other:
        async with other.watch(prefix, initial=True) as watch:
            change = await anext(watch)
        return await anext(other.mirror(prefix)), change


def python_values(value):
    wanted = {"up/chunked": value}
    check("a mirror has a large value", next(db.mirror("up/c")) == wanted)
    state, change = asyncio.run(aio_values("up/c"))
    check("also with asyncio", state == wanted)
    check("a change shows its size without reading it", f"<{len(value)} bytes>" in repr(change))
    db.put("up/chunked", "replaced")
    check("it reads its own value, after a later write and a closed client", change.value == value)
    check("it can be pickled", pickle.loads(pickle.dumps(change)).value == value)


VALUES = {"up/empty": b"", "up/1k": b"k" * KIB, "up/text": 'é"\n'.encode() * (100 * KIB),
          "up/3m": os.urandom(3 * MIB), "up/random": os.urandom(8 * MIB), "up/zeros": bytes(MIB),
          "up/chunked": os.urandom(20 * MIB), "up/huge": 2 * GIB, "up/last": b"end"}
many_watches(VALUES)
db.put("up/zeros", bytes(8 * MIB))
other_routes()
replaced_values()
stalled_readers()
python_values(VALUES["up/chunked"])
