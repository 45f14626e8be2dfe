"""The client of t/http/737_grpc_fields.t. Arguments: `cairn`, and three HTTP addresses.

Each row of a table sets one field of a request, and says what must result: an error's name, or a
test of the response. The same request without that field must give another result. Every call has
new keys, for which "$" stands: $a holds "old" with the fence 50, and $b holds {"n": 2}.
"""
import copy
import importlib
import itertools
import sys
from typing import Any, Callable, Iterator

import api_pb2
import grpc
import health_pb2
import service_pb2
from checks import check, wait_until

Fields = dict[str, Any]
Expected = str | Callable[[Any], Any]
# The value and the result, and optionally the rest of the request, if it is not the table's.
Row = tuple[Any, ...]

METHODS = {f"{service.full_name}/{method.name}".removeprefix("cairn.v1."): method
           for module in (service_pb2, api_pb2, health_pb2)
           for service in module.DESCRIPTOR.services_by_name.values() for method in service.methods}
REFUSED, FAILED, FENCED = "ERR_USAGE", "ERR_CONDITION_FAILED", "ERR_FENCED"
WRONG, DATE_US, HOUR_MS = 999_999, 1 << 51, 3_600_000

# Not an import statement, for which mypy would require stubs.
classes = importlib.import_module("google.protobuf.symbol_database").Default()
channel = grpc.insecure_channel(sys.argv[2])
prefixes = (f"f{number}/" for number in itertools.count())
prefix = ""
covered: set[tuple[str, str]] = set()


def expand(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: expand(item) for name, item in value.items()}
    if isinstance(value, list):
        return [expand(item) for item in value]
    if isinstance(value, bytes):
        return value.replace(b"$", prefix.encode())
    return value.replace("$", prefix) if isinstance(value, str) else value


def call(name: str, fields: Fields, label: str = "", timeout: int = 60) -> Any:
    """Returns the response, the first message of a watch, a scan's list, or an error's name."""
    method = METHODS[name]
    request = classes.GetSymbol(method.input_type.full_name)(**expand(fields))
    stream = channel.unary_stream(f"/{method.containing_service.full_name}/{method.name}")(
        request.SerializeToString(), timeout, [("cairn-label", label)] if label else [])
    responses = map(classes.GetSymbol(method.output_type.full_name).FromString, stream)
    try:
        if method.name == "Watch":
            return next(each for each in responses if "since" not in fields or each.key)
        return list(responses) if method.name == "Scan" else list(responses)[0]
    except grpc.RpcError as error:
        return dict(error.trailing_metadata()).get("cairn-error", error.code().name)
    finally:
        stream.cancel()


def write(values: dict[bytes, bytes], label: str = "", **more: Any) -> None:
    writes = [{"key": key, "value": value} for key, value in values.items()]
    assert call("Transactions/Commit", {"writes": writes, **more}, label=label).committed


def read(key: bytes = b"$a") -> Any:
    return call("Snapshots/Read", {"keys": [key]}).records[0]


def meets(result: Any, expected: Expected) -> bool:
    if isinstance(result, str) or isinstance(expected, str):
        return bool(result == expected)
    return bool(expected(result))


def gives(name: str, fields: Fields, expected: Expected) -> tuple[bool, Any]:
    global prefix
    prefix = next(prefixes)
    write({b"$a": b"old", b"$b": b'{"n": 2}'}, fence=50)
    result = call(name, fields)
    assert not isinstance(result, str) or read().value == b"old", f"{name} fails, but writes"
    return meets(result, expected), result


def with_field(base: Fields, path: str, value: Any) -> Fields:
    request = copy.deepcopy(base)
    inner: Any = request
    *parents, last = path.split(".")
    for parent in parents:
        inner = inner.setdefault(parent, {})
        inner = inner[0] if isinstance(inner, list) else inner
    inner[last] = value
    return request


def table(name: str, base: Fields, rows: dict[str, Row]) -> None:
    for path, (value, expected, *own) in rows.items():
        rest = own[0] if own else base
        has, result = gives(name, with_field(rest, path, value), expected)
        lacks, other = gives(name, rest, expected)
        check(f"{name} {'refuses' if expected == REFUSED else 'obeys'} {path}",
              (has and not lacks) or (result, other))
        covered.add((name, path))


def paths_of(message: Any, parent: str = "") -> Iterator[str]:
    for field in message.fields:
        if field.message_type:
            yield from paths_of(field.message_type, f"{parent}{field.name}.")
        else:
            yield parent + field.name


def keys_are(*names: str, member: str = "") -> Expected:
    """Compares the last parts of the keys in a scan, or in a member of the response."""
    return lambda r: tuple(item.key.decode().split("/")[-1]
                           for item in (getattr(r, member) if member else r)) == names


def attribute_rows(parent: str, **values: int) -> dict[str, Row]:
    def row(name: str, value: int) -> Row:
        key = {"key": b"$a", "meta_only": True}
        return value, lambda _: getattr(call("KV/Get", key).meta.attributes, name) == value
    values = dict(mode=0o600, uid=7, gid=8, mtime_us=9, expires_at_us=DATE_US, **values)
    return {**{f"{parent}.{name}": row(name, value) for name, value in values.items()},
            f"{parent}.ttl_ms": (HOUR_MS, lambda _: HOUR_MS / 2 < read().ttl_ms < HOUR_MS * 2)}


def keys() -> None:
    a: Fields = {"key": b"$a"}
    native: dict[str, Row] = {"tickets": (b"x", REFUSED), "lock_place": (b"x", REFUSED)}
    value: dict[str, Row] = {**native, "space": (1, REFUSED), "file": (b"x", REFUSED),
                             "ancestors": (b"12345678", REFUSED)}
    change: dict[str, Row] = {
        "condition": ("VERSION", FAILED), "version": (WRONG, FAILED), "fence": (49, FENCED),
        "ack": (7, REFUSED),
        **{f"session.{name}": (1, REFUSED) for name in (
            "id_high", "id_low", "number", "lowest", "client_time", "not_after_us", "payload")},
        "session.claim": ("x", REFUSED), "session.user": ("x", REFUSED)}
    table("KV/Get", a, {
        **value, "key": (b"$a", lambda r: r.value == b"old", {}),
        "meta_only": (True, lambda r: (r.value, r.meta.size) == (b"", 3)),
        "id": (1, REFUSED), "slice_offset": (1, REFUSED), "slice_size": (1, REFUSED)})
    table("KV/Put", a, {
        **value, **change, **attribute_rows("attributes", flags=1),
        "key": (b"$c", lambda _: read(b"$c").exists),
        "value": (b"new", lambda _: read().value == b"new"),
        "attributes.mask": (1, lambda _: (read().attributes.mode, read().ttl_ms) == (0o600, 0),
                            {**a, "attributes": {"mode": 0o600, "expires_at_us": DATE_US}}),
        **{f"attributes.{name}": (1, REFUSED) for name in ("form", "id", "ctime_us", "stamp")}})
    table("KV/Delete", a, {**native, **change, "guards_xattrs": (True, REFUSED),
                           "key": (b"$b", lambda _: not read(b"$b").exists)})
    table("KV/Scan", {"prefix": b"$"}, {
        "prefix": (b"$a", keys_are("a")), "from": (b"$b", keys_are("b")),
        "to": (b"$b", keys_are("a")), "reverse": (True, keys_are("b", "a")),
        "limit": (1, keys_are("a")), "where": ("n = 2", keys_are("b")),
        "keys_only": (True, lambda r: (r[0].value, r[0].meta.size) == (b"", 0)),
        "meta_only": (True, lambda r: (r[0].value, r[0].meta.size) == (b"", 3))})
    guards: dict[str, Row] = {"if_version": (WRONG, FAILED), "fence": (49, FENCED)}
    table("KV/Append", {**a, "value": b"x"}, {
        **guards, "key": (b"$c", lambda _: read(b"$c").value == b"x"),
        "value": (b"er", lambda _: read().value == b"older")})
    table("KV/SetAttributes", {**a, "attributes": {"uid": 1}}, {
        **guards, **attribute_rows("attributes"), "attributes.keep_expiry": (True, REFUSED),
        "key": (b"$b", lambda _: read(b"$b").attributes.uid == 1)})
    for service in "api.Cluster", "api.Node":
        table(f"{service}/Get", {}, {"key": ("$a", lambda r: r.entry.value == "old")})
        table(f"{service}/Set", {"entry": {"key": "$a"}}, {
            "entry.key": ("$c", lambda _: read(b"$c").exists),
            "entry.value": ("new", lambda _: read().value == b"new")})


def transactions() -> None:
    def fails(result: Any) -> bool:
        return not result.committed and read().value == b"old"

    put: Fields = {"writes": [{"key": b"$a", "value": b"x"}]}
    touch: Fields = {"writes": [{"key": b"$a", "attributes": {"uid": 1}}]}
    holds: Fields = {**put, "conditions": [{"key": b"$a", "exists": True}]}
    open_test: Fields = {**put, "conditions": [{"key": b"$a"}]}
    write({b"done/key": b""}, id=b"done/id")
    call("KV/Put", {"key": b"expiring", "attributes": {"ttl_ms": HOUR_MS}})
    table("Transactions/Commit", put, {
        **attribute_rows("writes.attributes"),
        "writes.attributes.keep_expiry": (True, lambda _: read(b"expiring").ttl_ms,
                                          {"writes": [{"key": b"expiring", "value": b"x"}]}),
        "writes.key": (b"$c", lambda _: read(b"$c").exists),
        "writes.value": (b"new", lambda _: read().value == b"new", touch),
        "writes.delete": (True, lambda _: not read().exists, {"writes": [{"key": b"$a"}]}),
        "conditions.key": (b"$c", fails, holds), "conditions.exists": (False, fails, holds),
        "conditions.version": (WRONG, fails, open_test),
        "conditions.value": (b"other", fails, open_test),
        "else_reads": ([b"$b"], keys_are("b", member="else_reads"),
                       with_field(holds, "conditions.exists", False)),
        "fence": (49, FENCED), "id": (b"$id", lambda _: read(b"$id").exists),
        "id_ttl_ms": (9 * HOUR_MS, lambda _: read(b"$id").ttl_ms > 8 * HOUR_MS,
                      {**put, "id": b"$id"})})
    table("Transactions/Outcome", {}, {"id": (b"done/id", lambda r: r.committed)})


def the_past() -> None:
    call("History/Keep", {"prefix": b"h/", "keep_ms": HOUR_MS})
    write({b"h/a": b"1", b"h/b": b"1", b"h/undone": b"1"})
    call("History/CreateSnapshot", {"name": "one", "prefix": b"h/"})
    token = call("Snapshots/Open", {}).snapshot
    write({b"h/a": b"2"}, label="second")
    call("History/CreateSnapshot", {"name": "two", "prefix": b"h/"})
    for key in b"h/a", b"h/b", b"h/undone":
        write({key: b"3"})
    second = call("History/ListChanges", {"key": b"h/a"}).changes[1].transaction

    reads: dict[str, Row] = {"snapshot": (token, lambda r: r.records[0].value == b"1"),
                             "at": ("two", lambda r: r.records[0].value == b"2"),
                             "meta_only": (True, lambda r: not r.records[0].HasField("value"))}
    table("Snapshots/Read", {"keys": [b"h/a"]},
          {**reads, "keys": ([b"$b", b"$a"], keys_are("b", "a", member="records"))})
    table("Snapshots/List", {"prefix": b"h/"}, {
        **reads, "prefix": (b"$", keys_are("a", "b", member="records")),
        "start_after": (b"h/b", keys_are("undone", member="records")),
        "reverse": (True, keys_are("undone", "b", "a", member="records")),
        "limit": (1, keys_are("a", member="records")),
        "where": ("n = 2", keys_are("b", member="records"), {"prefix": b"$"})})
    table("Snapshots/Release", {}, {"snapshot": (token, lambda _: True)})

    page: Fields = {"prefix": b"h/", "limit": 1}
    table("History/ListChanges", {"key": b"h/a"}, {
        "prefix": (b"h/b", keys_are("b", "b", member="changes"), {}),
        "key": (b"h/b", keys_are("b", "b", member="changes")),
        "transaction": (second, keys_are("a", member="changes"), {}),
        "since": ("two", lambda r: len(r.changes) == 1),
        "until": ("two", lambda r: len(r.changes) == 2),
        "by": ("label:second", lambda r: [each.transaction for each in r.changes] == [second]),
        "limit": (1, lambda r: len(r.changes) == 1),
        "page": (call("History/ListChanges", page).next_page,
                 keys_are("b", member="changes"), page)})
    only_a = keys_are("a", member="differences")
    table("History/Compare", {"prefix": b"h/", "from": "one"}, {
        "prefix": (b"h/a", only_a), "key": (b"h/a", only_a, {"from": "one"}),
        "from": ("one", only_a, {"prefix": b"h/", "from": "two", "to": "two"}),
        "to": ("two", only_a), "limit": (1, only_a),
        "start_after": (b"h/b", keys_are("undone", member="differences"))})
    dry: Fields = {"prefix": b"h/", "to": "one", "dry_run": True}
    conflict: Fields = {"transaction": second, "dry_run": True}
    table("History/Undo", dry, {
        "prefix": (b"h/b", keys_are("b", member="steps")),
        "key": (b"h/b", keys_are("b", member="steps"), {"to": "one", "dry_run": True}),
        "transaction": (second, keys_are("a", member="conflicts"), {"dry_run": True}),
        "to": ("now", lambda r: r.step_count == 0),
        "by": ("label:second", keys_are("a", member="conflicts")),
        "on_conflict": ("overwrite", lambda r: (r.blocked, r.step_count) == (False, 1), conflict),
        "dry_run": (True, lambda _: read(b"h/undone").value == b"3",
                    {"key": b"h/undone", "to": "one"}),
        "plan": (WRONG, lambda r: r.blocked, {"key": b"h/b", "to": "one"}),
        "in_parts": (True, REFUSED, {**dry, "plan": WRONG})})


def catalog() -> None:
    table("History/CreateSnapshot", {}, {
        "name": ("three", lambda r: r.name == "three", {"prefix": b"$"}),
        "prefix": (b"h/", lambda r: r.prefix == b"h/", {"name": "four"})})
    table("History/RemoveSnapshot", {}, {"name": ("three", lambda _: "three" not in [
        each.name for each in call("History/ListSnapshots", {}).snapshots])})
    table("History/Keep", {"prefix": b"$", "keep_ms": HOUR_MS}, {
        "prefix": (b"kept/", lambda r: r.prefix == b"kept/"),
        "keep_ms": (2 * HOUR_MS, lambda r: r.keep_ms == 2 * HOUR_MS),
        "max_bytes": (1 << 30, lambda r: r.max_bytes == 1 << 30)})
    shorter = {"prefix": b"kept/", "keep_ms": HOUR_MS // 2}
    check("History/Keep obeys force", (call("History/Keep", shorter), call(
        "History/Keep", {**shorter, "force": True}).keep_ms), (FAILED, HOUR_MS // 2))
    covered.add(("History/Keep", "force"))
    table("History/Stop", {}, {"prefix": (b"kept/", lambda _: b"kept/" not in [
        each.prefix for each in call("History/ListRules", {}).rules])})
    table("History/Purge", {}, {"key": (b"h/a", lambda r: len(r.snapshots) >= 2)})


def locks_and_watches() -> None:
    held: Fields = {"key": b"held", "ttl_ms": HOUR_MS}
    token = call("Locks/Acquire", {**held, "holder": "me"}).token
    table("Locks/Acquire", {"key": b"$lock"}, {
        "key": (b"$other", lambda _: read(b"$other").exists),
        "shared": (True, lambda _: read(b"$lock").value.startswith(b"shared ")),
        "ttl_ms": (HOUR_MS, lambda r: r.valid_ms > HOUR_MS / 2),
        "owner": ("ann", lambda _: read(b"$lock").value.endswith(b" ann\n")),
        "wait_ms": (1, "ERR_TIMEOUT", held), "holder": ("me", lambda r: r.token, held)})
    for name in "Locks/KeepAlive", "Locks/Release":
        table(name, {}, {"key": (b"held", lambda _: True, {"token": token}),
                         "token": (token, lambda _: True, {"key": b"held"})})

    since = call("Watch/Watch", {"key": b"watched"}).since
    write({b"watched": b"x"})
    table("Watch/Watch", {"key": b"$a", "initial": True}, {
        "prefix": (b"$b", lambda r: r.value == b'{"n": 2}', {"initial": True}),
        "key": (b"$b", lambda r: r.value == b'{"n": 2}'),
        "initial": (True, lambda r: r.value == b"old", {"key": b"$a"}),
        "meta_only": (True, lambda r: (r.value, r.meta.size) == (b"", 3)),
        "since": (since, lambda r: r.value == b"x", {"key": b"watched"})})
    table("grpc.health.v1.Health/Check", {}, {"service": ("none", "NOT_FOUND")})
    table("grpc.health.v1.Health/Watch", {},
          {"service": ("none", lambda r: r.status == r.SERVICE_UNKNOWN)})


def stale_reads() -> None:
    """Only a node without a majority shows at which level it reads."""
    def reads(name: str, fields: Fields, timeout: int) -> bool:
        return not isinstance(call(name, fields, timeout=timeout), str)

    requests: Fields = {"KV/Get": {"key": b"watched"}, "KV/Scan": {"prefix": b"watched"}}
    print("request cut_off", flush=True)
    sys.stdin.readline()
    for name, request in requests.items():
        stale = {**request, "consistency": "STALE"}
        wait_until("a stale read", lambda: reads(name, stale, 60))
        check(f"{name} obeys consistency", reads(name, request, 1), False)
        check(f"{name} obeys max_staleness_ms",
              reads(name, {**stale, "max_staleness_ms": 1}, 1), False)
        covered.update({(name, "consistency"), (name, "max_staleness_ms")})


def unknown_fields() -> None:
    """The message has only field 1000, so the error must come from that."""
    for name, method in METHODS.items():
        if method.full_name.startswith("cairn.v1."):
            path = f"/{method.containing_service.full_name}/{method.name}"
            try:
                text = repr(next(channel.unary_stream(path)(b"\xc0\x3e\x01", 60), None))
            except grpc.RpcError as error:
                text = error.details()
            check(f"{name} refuses an unknown field", "has no field 1000" in text or text)


keys()
transactions()
the_past()
catalog()
locks_and_watches()
unknown_fields()
stale_reads()
check("every field of every request has a row",
      covered ^ {(name, path) for name, method in METHODS.items()
                 for path in paths_of(method.input_type)}, set())
