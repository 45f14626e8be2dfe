"""The client of t/http/770_request_memory.t. Arguments: the part, the port, and the node's pid.

Prints "ok NAME" or "not ok NAME: what came" for each check. The verbs, routes and methods are read
from the sources, so new ones are covered.
"""
import contextlib
import functools
import glob
import os
import re
import signal
import socket
import struct
import sys
from http.client import HTTPConnection

sys.dont_write_bytecode = True
from http2_client import Connection, END_HEADERS, HEADERS, REFUSED_STREAM, Stream, TIMEOUT_S, encode_string

MIB = 1 << 20
HELLO, REQUEST = 1, 3
part, port, pid = sys.argv[1], int(sys.argv[2]), sys.argv[3]


def check(name, got, expected=True):
    print(f"ok {name}" if got == expected else f"not ok {name}: {got!r}", flush=True)


def read(path):
    with open(path) as file:
        return file.read()


def mib(name):
    return int(re.search(name + r":\s*(\d+)", read(f"/proc/{pid}/status"))[1]) >> 10


@contextlib.contextmanager
def growth_below(name, most_mib, before="VmRSS", after="VmHWM"):
    with open(f"/proc/{pid}/clear_refs", "w") as file:
        file.write("5")  # resets VmHWM
    start = mib(before)
    yield
    grown = mib(after) - start
    check(f"{name}: less than {most_mib} MiB", grown < most_mib or f"{grown} MiB")


def empty_fields(number, size):
    """Returns a protobuf message that repeats an empty field, whose number is below 2048."""
    tag = number << 3 | 2
    item = (bytes([tag]) if tag < 128 else bytes([tag & 127 | 128, tag >> 7])) + b"\0"
    return item * (size // len(item))


# --- The native port

CRC_TABLE = [functools.reduce(lambda c, _: c >> 1 ^ (0x82F63B78 if c & 1 else 0), range(8), i) for i in range(256)]


@functools.cache
def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def frame(kind, verb, message, declared_payload=0):
    head = struct.pack("<4sBBHHBBiIIQIIQQQI", b"CRN1", 1, kind, verb, 0, 0, 0, 0, len(message), declared_payload,
                       7, 1000, crc32c(message), 0, 0, 0, 0)
    return head + struct.pack("<I", crc32c(head)) + message


def receive(answers):
    """Returns the status and the message of the next frame."""
    status, message_size, payload_size = struct.unpack_from("<iII", answers.read(72), 12)
    return status, answers.read(message_size + payload_size)[:message_size]


def ask(*frames):
    """Sends the frames on a new connection, and returns the status of the last response."""
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as link, link.makefile("rb") as answers:
        for one in frames:
            link.sendall(one)
            status, _ = receive(answers)
        return status


def pending_watches(hello, count):
    """Sends watches that wait for a second, and whose unknown fields unpack to about 1 MiB."""
    verb = int(re.search(r"^VERB\(WATCH, (\d+)", read("src/tbl/verbs.def"), re.M)[1])
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as link, link.makefile("rb") as answers:
        link.sendall(hello + frame(REQUEST, verb, b"\x0a\x02\x08\x01"))  # partition 1, from now on
        _, (_, answer) = receive(answers), receive(answers)
        place = answer[:2 + answer[1]]  # field 1 of both the response and the request
        link.sendall(frame(REQUEST, verb, place + empty_fields(100, 60000)) * count)
        check("every watch is answered", {receive(answers)[0] for _ in range(count)}, {0})


def native():
    hello = frame(HELLO, 0, b"\x08\x01\x10\x01\x98\x01\x7f")  # protocol 1, level 127
    verbs = [int(number) for number in re.findall(r"^VERB\(\w+, (\d+)", read("src/tbl/verbs.def"), re.M)]
    check("the table of verbs was read", len(verbs) > 20)
    with growth_below("a hello with many items", 16):
        check("is refused", ask(frame(HELLO, 0, empty_fields(39, MIB))), -80)
    for number in 1, 4, 100:  # the repeated messages of the verbs, and an unknown field
        message = empty_fields(number, MIB)
        with growth_below(f"every verb with many fields number {number}", 16):
            for verb in verbs:
                ask(hello, frame(REQUEST, verb, message))
    with growth_below("250 pending requests on one connection", 128):
        pending_watches(hello, 250)
    with contextlib.ExitStack() as links, growth_below("200 frames that only declare 8 MiB", 400, "VmData", "VmData"):
        for _ in range(200):
            link = links.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT_S))
            link.sendall(frame(HELLO, 0, b"", 8 * MIB))
        check("do not stop the next client", ask(hello), 0)


# --- The HTTP port

def routes():
    rows = re.findall(r'\{ "(/[^"]*)", ([^,]*), (true|false), ([^,]*),', read("src/door/serve.c"))
    return [(method, path + "k" * (has_rest == "true") + "?key=k" * (parameter != "NULL"))
            for path, parameter, has_rest, methods in rows for method in re.findall(r"EXCHANGE_(\w+)", methods)]


def grpc_methods():
    found = []
    for text in map(read, sorted(glob.glob("proto/*.proto"))):
        for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", text, re.M | re.S):
            package = re.search(r"^package (\S+);", text, re.M)[1]
            found += [f"/{package}.{service}/{name}" for name in re.findall(r"rpc (\w+)", body)]
    return found


def call(link, method, message, ends=True):
    body = struct.pack("!BI", 0, len(message)) + message
    return link.request("POST", method, body, [("content-type", "application/grpc")], ends)


def repeated_headers(name, repeats):
    """Opens 25,600 streams that take a few bytes each, and repeat a field of 3,000 bytes."""
    start = b"\x83\x86\x04" + encode_string("/v0/kv") + b"\x01" + encode_string("localhost")  # POST, http
    field = b"\x40" + encode_string("x") + encode_string("y" * 3000)  # is added to the HPACK table
    links = [Connection(port) for _ in range(100)]
    with growth_below(name, 64):
        for link in links:
            for number in range(1, 512, 2):
                link.streams[number] = Stream(number, b"", False, 0)
                link.send(HEADERS, END_HEADERS, number, start + field * (number == 1) + b"\xbe" * repeats)
            link.ping()
            link.ping()  # the first reply may overtake the resets
    check("the first connection keeps its streams", any(s.is_done for s in links[0].streams.values()), False)
    check("the last one has streams refused", {s.reset for s in links[-1].streams.values()}, {None, REFUSED_STREAM})
    other = Connection(port)
    answer = other.finish(other.request("PUT", "/v1/kv/a", bytes(MIB), [("cookie", "c" * 8000), ("content-length", MIB)]))
    check("another client's request reaches the cluster", answer.status, 401)
    for link in links:
        link.socket.shutdown(socket.SHUT_WR)
        while link.socket.recv(MIB):
            pass


def http():
    link = Connection(port)
    check("the routes and methods were read", (len(routes()) > 40, len(grpc_methods()) > 30), (True, True))
    body = b'{"key":[' + b"{}," * (MIB // 2) + b"{}]}"
    with growth_below("every route with many JSON values", 32):
        answers = {route: link.finish(link.request(*route, body, [("content-length", len(body))])) for route in routes()}
    check("every route that takes JSON names the limit",
          [path for (method, path), answer in answers.items() if method == "POST" and b"100000 JSON values" not in answer.content], [])
    for number in 1, 100:
        with growth_below(f"every gRPC method with many fields number {number}", 48):
            for method in grpc_methods():
                link.finish(call(link, method, empty_fields(number, 3 * MIB // 2)))
    with growth_below("50 gRPC requests of 200 KB that do not end", 48):
        calls = [call(link, "/cairn.v1.Transactions/Commit", empty_fields(1, 200000), ends=False) for _ in range(50)]
        link.wait(lambda: all(one.sent == len(one.body) for one in calls))
        link.ping()
    check("they are still open", any(one.is_done for one in calls), False)
    repeated_headers("streams with headers of 30 KiB", 9)
    repeated_headers("streams with small headers", 0)


# --- Requests for a large value

def burst(path, body):
    """Returns the statuses of 900 requests that the node finds waiting at the same moment."""
    links = [HTTPConnection("127.0.0.1", port, TIMEOUT_S) for _ in range(900)]
    for link in links:
        link.request("GET", "/healthz")
        link.getresponse().read()
    os.kill(int(pid), signal.SIGSTOP)
    try:
        for link in links:
            link.request("POST", path, body, {"Content-Type": "application/json"})
    finally:
        os.kill(int(pid), signal.SIGCONT)
    statuses = {link.getresponse().status for link in links}
    for link in links:
        link.close()
    return statuses


def bursts():
    failing = '{"conditions": [{"key": "no", "exists": true}], "else_reads": ["large"]}'
    for path, body in ("/v1/txn", failing), ("/v1/read", '{"keys": ["large"]}'):
        with growth_below(f"a burst of requests to {path}", 200):
            check("some are answered, and the others told to retry", burst(path, body), {200, 503})


{"native": native, "http": http, "bursts": bursts}[part]()
