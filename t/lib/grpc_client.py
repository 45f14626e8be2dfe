# The client of t/http/730_grpc.t, which calls a node with Google's gRPC library. It prints "ok NAME" or
# "not ok NAME: RESULT" for each check. Arguments: HOST:PORT, and the directory with the Python code
# that protoc generated.
import http.client
import json
import os
import re
import sys
import threading
import time
import grpc

address, folder = sys.argv[1:3]
sys.path.insert(0, folder)
import api_pb2 as api
import client_pb2 as client
import health_pb2 as health
import reflection_pb2 as reflection
import service_pb2 as service
from google.protobuf import descriptor_pb2

# By default a client accepts responses of at most 4 MiB.
channel = grpc.insecure_channel(address, [("grpc.max_receive_message_length", 16 << 20)])


def check(name, got, expected=True):
    print(f"ok {name}" if got == expected else f"not ok {name}: {got!r}", flush=True)


def settled(observe, expected):
    """Waits for a state of the cluster, which a stalled node can disturb for a moment."""
    deadline = time.monotonic() + 30
    while (got := observe()) != expected and time.monotonic() < deadline:
        time.sleep(0.05)
    return got, expected


def ask(path, request, answer, timeout=60, kind="unary_unary"):
    call = getattr(channel, kind)(path, request_serializer=lambda m: m.SerializeToString(), response_deserializer=answer.FromString)
    return call(request, timeout=timeout)


def refused(*arguments, **options):
    try:
        answer = ask(*arguments, **options)
        return list(answer) if options.get("kind") else answer
    except grpc.RpcError as error:
        return error


def responses_sent():
    """Counts responses with HTTP status 200, as all gRPC responses have. This request adds one."""
    link = http.client.HTTPConnection(address)
    link.request("GET", "/metrics")
    return int(re.search(rb'answers_total{code="2xx"} (\d+)', link.getresponse().read())[1])


# The services of Cairn's predecessors.
ask("/api.Cluster/Set", api.SetRequest(entry=api.Entry(key="b", value="b-value")), api.SetResponse)
check("api.Cluster", ask("/api.Cluster/Get", api.GetRequest(key="b"), api.GetResponse).entry, api.Entry(key="b", value="b-value"))
ask("/api.Node/Set", api.SetRequest(entry=api.Entry(key="ä", value="ö")), api.SetResponse)
check("api.Node", ask("/api.Node/Get", api.GetRequest(key="ä"), api.GetResponse).entry.value, "ö")
check("api.Node/Info", ask("/api.Node/Info", api.InfoRequest(), api.InfoResponse).name, "n1")
check("api.Node/Health", *settled(lambda: ask("/api.Node/Health", api.HealthRequest(), api.HealthResponse).healthy, True))

# Keys and values.
key, value = bytes(range(256)), bytes(range(256)) * 16384
put = ask("/cairn.v1.KV/Put", client.PutRequest(key=key, value=value), client.PutResponse)
got = ask("/cairn.v1.KV/Get", client.GetRequest(key=key), client.GetResponse)
check("4 MiB under a key of all bytes", got.value == value and got.meta.version == put.version and got.meta.size == len(value))
error = refused("/cairn.v1.KV/Put", client.PutRequest(key=key, value=b"", condition=client.ABSENT), client.PutResponse)
check("a key that exists", error.code(), grpc.StatusCode.ALREADY_EXISTS)
trailers = dict(error.trailing_metadata())
check("its present version", trailers["cairn-version"], str(put.version))
check("the error's name in the details", b"ERR_EXISTS" in trailers["grpc-status-details-bin"])
error = refused("/cairn.v1.KV/Put", client.PutRequest(key=key, value=b"", condition=client.VERSION, version=1), client.PutResponse)
check("another version", error.code(), grpc.StatusCode.FAILED_PRECONDITION)
error = refused("/cairn.v1.KV/Get", client.GetRequest(key=key, consistency=client.SNAPSHOT, max_staleness_ms=8), client.GetResponse)
check("Get has no snapshots", error.code(), grpc.StatusCode.INVALID_ARGUMENT)
error = refused("/cairn.v1.KV/Scan", service.KeyRange(consistency=client.SNAPSHOT, max_staleness_ms=8), service.Entry, kind="unary_stream")
check("nor has Scan", error.code(), grpc.StatusCode.INVALID_ARGUMENT)
check("a NUL ends no key", refused("/api.Cluster/Get", api.GetRequest(key="b\0"), api.GetResponse).code(), grpc.StatusCode.NOT_FOUND)
ask("/cairn.v1.KV/Put", client.PutRequest(key=b"bytes", value=b"\xff"), client.PutResponse)
check("bytes are no text", refused("/api.Cluster/Get", api.GetRequest(key="bytes"), api.GetResponse).code(), grpc.StatusCode.FAILED_PRECONDITION)
check("delete", ask("/cairn.v1.KV/Delete", client.DeleteRequest(key=key), client.DeleteResponse).existed)
check("delete again", ask("/cairn.v1.KV/Delete", client.DeleteRequest(key=key), client.DeleteResponse).existed, False)
error = refused("/cairn.v1.KV/Get", client.GetRequest(key=key), client.GetResponse)
check("an absent key", (error.code(), error.details()), (grpc.StatusCode.NOT_FOUND, "no such key"))
check("no key", refused("/cairn.v1.KV/Get", client.GetRequest(), client.GetResponse).code(), grpc.StatusCode.INVALID_ARGUMENT)
check("a long key", refused("/cairn.v1.KV/Get", client.GetRequest(key=b"k" * 512), client.GetResponse).code(), grpc.StatusCode.INVALID_ARGUMENT)
error = refused("/cairn.v1.KV/Put", client.PutRequest(key=b"k", value=bytes(9 << 20)), client.PutResponse)
check("a large value", error.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
check("where it can be stored", "PUT /v1/kv/KEY" in error.details())
error = refused("/cairn.v1.KV/Put", client.PutRequest(key=b"k", value=bytes((8 << 20) + 1)), client.PutResponse)
check("a value that is hardly too large", "PUT /v1/kv/KEY" in error.details())

# Streams and concurrent calls.
put_many = channel.unary_unary("/cairn.v1.KV/Put", request_serializer=lambda m: m.SerializeToString(), response_deserializer=client.PutResponse.FromString)
calls = [put_many.future(client.PutRequest(key=b"scan/%05d" % i, value=b"v" * 1000), timeout=60) for i in range(3000)]
check("3,000 calls at once", all(call.result().version for call in calls))
scan = lambda **options: list(ask("/cairn.v1.KV/Scan", service.KeyRange(**options), service.Entry, kind="unary_stream"))
entries = scan(prefix=b"scan/")
check("a scan", ([entry.key for entry in entries] == [b"scan/%05d" % i for i in range(3000)], len(entries[0].value)), (True, 1000))
check("backwards, with a limit", [e.key for e in scan(prefix=b"scan/", reverse=True, limit=2, keys_only=True)], [b"scan/02999", b"scan/02998"])
check("an empty one", scan(prefix=b"nothing/"), [])
for age in range(4):
    ask("/cairn.v1.KV/Put", client.PutRequest(key=b"aged/%d" % age, value=b'{"age":%d}' % age), client.PutResponse)
check("with a filter", [(e.key, e.value) for e in scan(prefix=b"aged/", where="age in (1, 3)")], [(b"aged/1", b'{"age":1}'), (b"aged/3", b'{"age":3}')])
check("and without values", [(e.key, e.value) for e in scan(prefix=b"aged/", where="age < 3", keys_only=True, reverse=True, limit=1)], [(b"aged/2", b"")])
error = refused("/cairn.v1.KV/Scan", service.KeyRange(where="age"), service.Entry, kind="unary_stream")
check("an invalid filter", (error.code(), "invalid where at byte 4" in error.details()), (grpc.StatusCode.INVALID_ARGUMENT, True))
ask("/cairn.v1.KV/Put", client.PutRequest(key=b"aged/deep", value=b'{"a":' * 1000 + b"1" + b"}" * 1000), client.PutResponse)
error = refused("/cairn.v1.KV/Scan", service.KeyRange(prefix=b"aged/d", where="age = 1"), service.Entry, kind="unary_stream")
check("a record that is too deep is named", "key aged/deep is nested" in error.details())
stream = ask("/cairn.v1.KV/Scan", service.KeyRange(), service.Entry, kind="unary_stream")
next(stream)
stream.cancel()
check("one that is given up", ask("/cairn.v1.KV/Get", client.GetRequest(key=b"scan/00001"), client.GetResponse).value, b"v" * 1000)

# Watches.
changes = ask("/cairn.v1.Watch/Watch", service.WatchFilter(prefix=b"watched/"), service.Change, kind="unary_stream", timeout=60)
check("a watch is ready", next(changes).kind, service.Change.READY)
ask("/cairn.v1.KV/Put", client.PutRequest(key=b"watched/1", value=b"one"), client.PutResponse)
ask("/cairn.v1.KV/Put", client.PutRequest(key=b"elsewhere", value=b"two"), client.PutResponse)
ask("/cairn.v1.KV/Delete", client.DeleteRequest(key=b"watched/1"), client.DeleteResponse)
first, second = next(changes), next(changes)
check("changes, watched", [(c.kind, c.key, c.value) for c in (first, second)], [(service.Change.PUT, b"watched/1", b"one"), (service.Change.DELETE, b"watched/1", b"")])
changes.cancel()
changes = ask("/cairn.v1.Watch/Watch", service.WatchFilter(prefix=b"watched/", since=first.since), service.Change, kind="unary_stream", timeout=60)
check("a watch goes on", [next(changes).kind, next(changes).kind], [service.Change.READY, service.Change.DELETE])
changes.cancel()
check("no token", refused("/cairn.v1.Watch/Watch", service.WatchFilter(since="x"), service.Change, kind="unary_stream").code(), grpc.StatusCode.INVALID_ARGUMENT)

# Node information and health.
check("Node/Info", ask("/cairn.v1.Node/Info", service.InfoRequest(), service.InfoResponse).name, "n1")
check("Node/Health", *settled(lambda: ask("/cairn.v1.Node/Health", service.HealthRequest(), service.HealthResponse), service.HealthResponse(ready=True)))
partitions = int(os.environ.get("CAIRN_TEST_PARTITIONS") or 128)
summary = lambda cluster: (len(cluster.nodes), cluster.partitions, sum(n.primaries for n in cluster.nodes), [n.error for n in cluster.nodes])
check("Cluster/Status", *settled(lambda: summary(ask("/cairn.v1.Cluster/Status", service.ClusterStatusRequest(), service.ClusterStatus)), (3, partitions, partitions, ["", "", ""])))
check("health", *settled(lambda: ask("/grpc.health.v1.Health/Check", health.HealthCheckRequest(service="cairn.v1.KV"), health.HealthCheckResponse).status, 1))
check("health of nothing", refused("/grpc.health.v1.Health/Check", health.HealthCheckRequest(service="x"), health.HealthCheckResponse).code(), grpc.StatusCode.NOT_FOUND)

# Reflection, under both service names.
for version in ("v1", "v1alpha"):
    info = channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
                                 request_serializer=lambda m: m.SerializeToString(), response_deserializer=reflection.ServerReflectionResponse.FromString)
    asked = threading.Event()

    def questions():
        yield reflection.ServerReflectionRequest(list_services="")
        asked.wait(120)  # the response must arrive while the request stream is still open
        yield reflection.ServerReflectionRequest(file_containing_symbol="cairn.v1.KV.Get")
        yield reflection.ServerReflectionRequest(file_by_filename="client.proto")
        yield reflection.ServerReflectionRequest(file_by_filename="nothing.proto")

    answers = info(questions(), timeout=60)
    services = [s.name for s in next(answers).list_services_response.service]
    asked.set()
    check(f"reflection {version} lists", {"cairn.v1.KV", "api.Cluster", "api.Node", "grpc.health.v1.Health"} <= set(services))
    file = descriptor_pb2.FileDescriptorProto.FromString(next(answers).file_descriptor_response.file_descriptor_proto[0])
    check(f"reflection {version} describes", (file.name, list(file.dependency)), ("service.proto", ["client.proto"]))
    check(f"reflection {version} by name", next(answers).file_descriptor_response.file_descriptor_proto[0] != b"")
    check(f"reflection {version} of nothing", next(answers).error_response.error_code, 5)

# Refusals and deadlines.
check("an unknown method", refused("/cairn.v1.KV/Nothing", client.GetRequest(), client.GetResponse).code(), grpc.StatusCode.UNIMPLEMENTED)
policy = {"maxAttempts": 4, "initialBackoff": "0.01s", "maxBackoff": "0.01s", "backoffMultiplier": 1, "retryableStatusCodes": ["NOT_FOUND"]}
config = json.dumps({"methodConfig": [{"name": [{"service": "cairn.v1.KV"}], "retryPolicy": policy}]})
with grpc.insecure_channel(address, [("grpc.service_config", config), ("grpc.enable_retries", 1)]) as retrying:
    before = responses_sent()
    error = retrying.unary_unary("/cairn.v1.KV/Get").future(client.GetRequest(key=b"absent").SerializeToString(), timeout=60).exception()
    check("a retry policy makes four attempts", (error.code(), responses_sent() - before - 1), (grpc.StatusCode.NOT_FOUND, 4))
raw = channel.unary_unary("/cairn.v1.KV/Get")
try:
    check("a malformed message", raw(b"\xff\xff\xff", timeout=60))
except grpc.RpcError as error:
    check("a malformed message", error.code(), grpc.StatusCode.INVALID_ARGUMENT)
watch = ask("/grpc.health.v1.Health/Watch", health.HealthCheckRequest(), health.HealthCheckResponse, kind="unary_stream", timeout=60)
check("health, watched", any(answer.status == 1 for answer in watch))  # a stall can report 2 first
print("ready for a node to stop", flush=True)
sys.stdin.readline()
began = time.monotonic()
error = refused("/cairn.v1.KV/Put", client.PutRequest(key=b"late", value=b""), client.PutResponse, timeout=0.5)
check("a put that can't be made", error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE))
if os.environ.get("CAIRN_TIMING"):
    check("ends by its deadline", time.monotonic() - began < 2)
check("health, when there is no majority", next(watch).status, 2)
