# The client of t/http/750_api.t. It prints "ok NAME" or "not ok NAME: RESULT" for each check, and
# "request ACTION" to have the test act on the cluster. Arguments: the path of `cairn`, and the HTTP
# addresses of three nodes. Most checks run once over HTTP and once over gRPC.
import base64
import json
import re
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import api_description
from api_fronts import DESCRIPTION, Failure, Grpc, Http, method_of, to_message

program, *addresses = sys.argv[1:]
pool = ThreadPoolExecutor(8)
front = ""


def check(name, got, expected=True):
    name = f"{front}: {name}"
    print(f"ok {name}" if got == expected else f"not ok {name}: {got!r:.600}", flush=True)


def failure(call, *arguments, **body):
    try:
        return Failure("success", repr(call(*arguments, **body)), False)
    except Failure as error:
        return error


def refused(name, code, text, call, /, *arguments, **body):
    error = failure(call, *arguments, **body)
    check(name, (error.code, text if text in error.text else error.text, error.is_unknown), (code, text, False))
    return error


def request(action):
    print("request", action, flush=True)
    sys.stdin.readline()


def wait_until(what, condition):
    deadline = time.monotonic() + 30
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited too long for {what}"
        time.sleep(0.02)
    return result


def cairn(*words):
    return subprocess.run([program, *words], capture_output=True, text=True)


def b64(data):
    return base64.b64encode(data).decode()


def connect(kind, node, token=None):
    return Http(addresses[node], token, api_description.inspect) if kind is Http else Grpc(addresses[node], token)


def record(client, key):
    return client.call("read", keys=[key])["records"][0]


def put(client, key, value, **more):
    return client.call("txn", writes=[{"key": key, "value": value}], **more)


def in_flight(node):
    """The requests in progress at a node, besides this one."""
    return int(re.search(rb"^cairn_http_requests_in_flight (\d+)", Http(addresses[node]).send("GET", "/metrics")[1], re.M)[1]) - 1


def transactions(p, a, b, c):
    result = a.call("txn", conditions=[{"key": p + "a", "exists": False}, {"key": p + "b", "version": "0"}],
                    writes=[{"key": p + "a", "value": "100"}, {"key": p + "b", "value": ""}, {"key": p + "c", "value": "x"}])
    check("a transaction commits", result, {"committed": True, "replayed": False, "else_reads": []})
    first = record(b, p + "a")
    check("an empty value exists", (record(b, p + "b")["exists"], record(b, p + "b")["value"]), (True, ""))
    for test in ({"version": "1"}, {"version": "0"}, {"version": str(2**64 - 1)}, {"exists": False}, {"value": "99"}, {"value": ""}):
        result = a.call("txn", conditions=[{"key": p + "c", "exists": True}, {"key": p + "a", **test}],
                        writes=[{"key": p + "c", "delete": True}], else_reads=[p + "a", p + "none"])
        check(f"the condition {test} fails", (result["committed"], result["failed_condition"], [r.get("value") for r in result["else_reads"]]),
              (False, 1, ["100", None]))
    result = a.call("txn", writes=[{"key": p + "c", "delete": True}, {"key": p + "none", "attributes": {"uid": 1}}])
    check("attributes of an absent key fail it", (result["committed"], result["failed_write"], record(b, p + "c")["exists"]), (False, 1, True))
    move = dict(id=p + "id/1", conditions=[{"key": p + "a", "version": first["version"]}, {"key": p + "b", "value": ""}],
                writes=[{"key": p + "a", "value": "70"}, {"key": p + "c", "delete": True}])
    check("it commits with an id", a.call("txn", **move)["committed"])
    after = record(b, p + "a")
    check("and has applied its writes", (after["value"], record(b, p + "c")["exists"]), ("70", False))
    other_front = connect(Grpc if front == "HTTP" else Http, 2)
    check("a retry over the other interface is replayed", other_front.call("txn", **move), {"committed": True, "replayed": True, "else_reads": []})
    check("and writes nothing", record(b, p + "a"), after)
    check("another node knows the outcome", c.call("txn/outcome", id=p + "id/1"), {"committed": True})
    check("the receipt expires", 3500000 < int(record(b, p + "id/1")["ttl_ms"]) <= 3601000)
    refused("an id serves one transaction", "ERR_EXISTS", "different transaction", put, a, p + "a", "0", id=p + "id/1")
    check("an unknown id has not committed", c.call("txn/outcome", id=p + "id/2"), {"committed": False})
    check("and never will", (put(a, p + "a", "0", id=p + "id/2")["committed"], record(b, p + "a")), (False, after))
    late = dict(id=p + "id/3", conditions=[{"key": p + "c", "exists": True}], writes=[{"key": p + "a", "value": "0"}])
    check("a failed condition", a.call("txn", **late)["committed"], False)
    put(a, p + "c", "back")
    check("is final for its id", b.call("txn", **late), {"committed": False, "replayed": True, "failed_condition": 0, "else_reads": []})
    refused("an id cannot be a key with data", "ERR_USAGE", "holds other data", c.call, "txn/outcome", id=p + "a")
    check("that key is unchanged", record(b, p + "a"), after)
    kind = type(a)
    results = list(pool.map(lambda n: put(connect(kind, n % 3), p + "once", "1", id=p + "id/4"), range(6)))
    check("of concurrent copies one is applied", sorted((r["committed"], r["replayed"]) for r in results), [(True, False)] + [(True, True)] * 5)

    key, value = b64(p.encode() + b"\xff\0"), b64(bytes(range(256)))
    a.call("txn", id_b64=b64(p.encode() + b"id/\xfe"), writes=[{"key_b64": key, "value_b64": value}, {"key": p + "\0ü", "value": "\0\U0001f600"}])
    got = b.call("read", keys_b64=[key])["records"][0]
    check("binary keys and values", (got["key_b64"], got["value_b64"], got["size"]), (key, value, "256"))
    check("text with NUL", record(b, p + "\0ü")["value"], "\0\U0001f600")

    write = {"key": p + "a", "value": "0"}
    large = {"key": p + "large", "value": "v" * (8 << 20) + "v"}
    for text, code, body in [
        ("no conditions and no writes", "ERR_USAGE", {}),
        ("conditions[0]: a condition must have one of version, exists and value", "ERR_USAGE", dict(conditions=[{"key": p + "a"}], writes=[write])),
        ("writes[1]: the write changes nothing", "ERR_USAGE", dict(writes=[write, {"key": p + "b"}])),
        ("delete must be true", "ERR_USAGE", dict(writes=[{"key": p + "a", "delete": False}])),
        ("writes[1]: the key is written twice", "ERR_USAGE", dict(writes=[{"key": p + "b", "value": ""}, write, write])),
        ("written twice", "ERR_USAGE", dict(writes=[write], id=p + "a")),
        ("id is empty", "ERR_USAGE", dict(writes=[write], id="")),
        ("at least 60000", "ERR_USAGE", dict(writes=[write], id=p + "id/5", id_ttl_ms=5)),
        ("else_reads[1]: the key is missing or empty", "ERR_KEY_EMPTY", dict(writes=[write], else_reads=["k", ""])),
        ("writes[0]: the key is missing or empty", "ERR_KEY_EMPTY", dict(writes=[{"value": "1"}])),
        ("writes[1]: the key has 512 bytes; the limit is 511 bytes", "ERR_KEY_TOO_LONG", dict(writes=[write, {"key": "k" * 512, "value": "1"}])),
        ("limit is 10000", "ERR_LIMIT", dict(writes=[write] * 10001)),
        ("limit is 1000", "ERR_LIMIT", dict(writes=[write], else_reads=["k"] * 1001)),
        ("8388608 bytes", "ERR_VALUE_TOO_LARGE", dict(conditions=[large], writes=[write])),
    ]:
        refused(f"refused: {text}", code, text, a.call, "txn", **body)
    check("none of these was applied", record(b, p + "a"), after)

    a.call("txn", writes=[large, {"key": p + "beside", "value": "1"}])
    written = [{"key": p + "large", "exists": True}, {"key": p + "beside", "value": "1"}]
    deletes = [{"key": each["key"], "delete": True} for each in written]
    check("a value over 8 MiB beside another", b.call("txn", conditions=written, writes=deletes)["committed"], True)


def snapshots(p, a, b, c):
    keys = [f"{p}s/{i:02}" for i in range(25)]
    a.call("txn", writes=[{"key": key, "value": "old"} for key in keys])
    snapshot = a.call("snapshot/open")["snapshot"]
    a.call("txn", writes=[{"key": keys[3], "delete": True}, {"key": keys[20], "value": "new"}, {"key": p + "s/99", "value": "new"}])
    asked = [keys[3], keys[20], p + "s/99"]
    check("another node reads the snapshot", [r.get("value") for r in b.call("read", keys=asked, snapshot=snapshot)["records"]], ["old", "old", None])
    check("a read without one is current", [r.get("value") for r in b.call("read", keys=asked)["records"]], [None, "new", "new"])
    for reverse in (False, True):
        found, more = [], True
        while more:
            page = (a, b, c)[len(found) % 3].call("list", prefix=p + "s/", limit=5, reverse=reverse, snapshot=snapshot,
                                                  start_after=found[-1][0] if found else "")
            check("a full page", len(page["records"]), 5)
            found, more = found + [(r["key"], r["value"]) for r in page["records"]], page["more"]
        check(f"pages from three nodes, reverse={reverse}", found, [(key, "old") for key in sorted(keys, reverse=reverse)])
    page = c.call("list", prefix=p + "s/", meta_only=True)
    check("meta_only", (len(page["records"]), page["more"], "value" in page["records"][0], page["records"][0]["size"]), (25, False, False, "3"))
    check("an empty listing", c.call("list", prefix=p + "nothing"), {"records": [], "more": False})
    check("a release can be repeated", [c.call("snapshot/release", snapshot=snapshot) for _ in range(2)], [{}, {}])
    wait_until("the snapshot to end", lambda: failure(b.call, "read", keys=keys, snapshot=snapshot).code == "ERR_SNAPSHOT_LOST")
    error = refused("a released snapshot", "ERR_SNAPSHOT_LOST", "take a new one", b.call, "list", snapshot=snapshot)
    check("its status", error.status in (410, "FAILED_PRECONDITION"))
    refused("an empty token is not ignored", "ERR_USAGE", "malformed", b.call, "read", keys=asked, snapshot="")
    refused("no keys", "ERR_USAGE", "at least one", b.call, "read", keys=[])
    refused("an empty key", "ERR_KEY_EMPTY", "keys[1]: ", b.call, "read", keys=["k", ""])
    refused("too many keys", "ERR_LIMIT", "limit is 1000", b.call, "read", keys=["k"] * 1001)
    refused("too long a page", "ERR_LIMIT", "at most 1000", b.call, "list", limit=1001)


def filtered_listings(p, a, b, c):
    people = {f"{p}u/{n:02}": json.dumps({"age": n, "city": "Oslo" if n % 3 == 0 else "Rome"}) for n in range(30)}
    a.call("txn", writes=[{"key": key, "value": value} for key, value in {**people, p + "u/text": "age"}.items()])
    where = "age >= 6 and city = 'Oslo'"
    matches = [(key, value) for key, value in people.items() if int(key[-2:]) in range(6, 30, 3)]
    snapshot = a.call("snapshot/open")["snapshot"]
    a.call("txn", writes=[{"key": p + "u/09", "value": "{}"}])
    for reverse in (False, True):
        found, sizes, more = [], [], True
        while more:
            page = b.call("list", prefix=p + "u/", where=where, limit=4, reverse=reverse, snapshot=snapshot,
                          start_after=found[-1][0] if found else "")
            found, more = found + [(r["key"], r["value"]) for r in page["records"]], page["more"]
            sizes.append(len(page["records"]))
        check(f"matches with values, reverse={reverse}", (found, sizes), (sorted(matches, reverse=reverse), [4, 4]))
    a.call("snapshot/release", snapshot=snapshot)
    page = c.call("list", prefix=p + "u/", where=where, meta_only=True)
    check("without values, in the present", [(r["key"], "value" in r) for r in page["records"]],
          [(key, False) for key, _ in matches if key != p + "u/09"])
    check("no match", c.call("list", prefix=p + "u/", where="age = 99"), {"records": [], "more": False})
    refused("an invalid filter", "ERR_USAGE", "invalid where at byte 7", c.call, "list", where="age > ")
    a.call("txn", writes=[{"key": p + "deep", "value": '{"a":' * 1000 + "1" + "}" * 1000}])
    refused("a record that is too deep", "ERR_LIMIT", f"key {p}deep is nested", c.call, "list", prefix=p, where="b = 1")


def appends_and_attributes(p, a, b, c):
    key, kind = p + "log", type(a)
    first = a.call("append", key=key, value="ab", if_version="0")
    check("append creates", first["size"], "2")
    refused("a repeated conditional append", "ERR_CONDITION_FAILED", "version", b.call, "append", key=key, value="ab", if_version="0")
    big = str(2**53 + 1)
    changed = b.call("attributes", key=key, if_version=first["version"], attributes={"mode": 0o600, "uid": 0, "gid": 7, "mtime_us": big, "ttl_ms": "100000"})
    got = c.call("read", keys=[key], meta_only=True)["records"][0]
    expires = got["attributes"].pop("expires_at_us")
    check("attributes, with a number above 2^53", (got["version"], got["attributes"]), (changed["version"], {"mode": 0o600, "uid": 0, "gid": 7, "mtime_us": big}))
    check("the TTL is read", 40000 < int(got["ttl_ms"]) <= 101000)
    list(pool.map(lambda n: connect(kind, n % 3).call("append", key=key, value=str(n)), range(8)))
    got = record(c, key)
    check("concurrent appends", "".join(sorted(got["value"])), "01234567ab")
    check("keep the expiry and the mode", (got["attributes"]["expires_at_us"], got["attributes"]["mode"]), (expires, 0o600))
    a.call("txn", writes=[{"key": key, "value": "new", "attributes": {"keep_expiry": True}}])
    check("keep_expiry", record(c, key)["attributes"]["expires_at_us"], expires)
    a.call("attributes", key=key, attributes={"ttl_ms": "900000"})
    check("a TTL is renewed", int(record(c, key)["ttl_ms"]) > 800000)
    a.call("attributes", key=key, attributes={"expires_at_us": "0"})
    check("and removed", "ttl_ms" in record(c, key), False)
    refused("an old version", "ERR_CONDITION_FAILED", "version", a.call, "attributes", key=key, attributes={"uid": 1}, if_version=first["version"])
    refused("a TTL of 0", "ERR_USAGE", "must be positive", a.call, "attributes", key=key, attributes={"ttl_ms": "0"})
    refused("no value to append", "ERR_USAGE", "missing", a.call, "append", key=key)
    longest = (2**30 - 1) * 1000
    refused("too long a TTL", "ERR_USAGE", f"at most {longest}", a.call, "attributes", key=key, attributes={"ttl_ms": str(longest + 1)})
    a.call("attributes", key=key, attributes={"ttl_ms": str(longest)})
    check("the longest TTL is kept", abs(int(record(c, key)["ttl_ms"]) - longest) < 600000)
    a.call("attributes", key=key, attributes={"ttl_ms": "1"})
    wait_until("the key to expire", lambda: not record(c, key)["exists"])
    refused("an expired key is not renewed", "ERR_NOT_FOUND", "no such key", a.call, "attributes", key=key, attributes={"ttl_ms": "1000"})
    a.call("txn", writes=[{"key": p + "fifo", "value": "", "attributes": {"mode": 0o10600}}])
    refused("only files grow", "ERR_USAGE", "append to a fifo", a.call, "append", key=p + "fifo", value="x")


def history(p, a, b, c):
    p += "kept/"
    refused("the past without a rule", "ERR_NO_HISTORY", "", a.call, "read", keys=[p + "a"], at="1s")
    check("a rule", a.call("history/keep", prefix=p, keep_ms="3600000")["keep_ms"], "3600000")
    refused("a shorter one", "ERR_CONDITION_FAILED", "set force", b.call, "history/keep", prefix=p, keep_ms="3000000")
    check("needs force", b.call("history/keep", prefix=p, keep_ms="3000000", force=True)["keep_ms"], "3000000")
    a.call("history/keep", prefix=p, keep_ms="3000000", max_bytes="1000000000", force=True)
    check("keeps an omitted limit", b.call("history/keep", prefix=p, keep_ms="3000000")["max_bytes"], "1000000000")
    check("which 0 removes", b.call("history/keep", prefix=p, keep_ms="3000000", max_bytes="0")["max_bytes"], "0")
    check("is listed at another node", p in [rule["prefix"] for rule in b.call("history/rules")["rules"]])
    a.call("txn", writes=[{"key": p + name, "value": "1"} for name in "abcde"])
    check("a named snapshot", b.call("snapshots/create", name=front, prefix=p)["prefix"], p)
    refused("its name is taken", "ERR_EXISTS", "named", c.call, "snapshots/create", name=front, prefix=p)
    check("it is listed", front in [one["name"] for one in c.call("snapshots")["snapshots"]])
    b.call("txn", writes=[{"key": p + "a", "value": "22"}, {"key": p + "b", "delete": True}, {"key": p + "f", "value": "2"}])

    def values(**where):
        return {one["key"][len(p):]: one["value"] for one in c.call("list", prefix=p, **where)["records"]}

    before, after = dict.fromkeys("abcde", "1"), values()
    check("a listing at the snapshot", values(at=front), before)
    read = c.call("read", keys=[p + "b", p + "f"], at=front)
    check("a read at it", [one["exists"] for one in read["records"]], [True, False])
    check("the response names the same time", values(at=read["at"]), before)
    refused("an unknown snapshot is not an absent key", "ERR_NO_HISTORY", "missing", c.call, "read", keys=[p + "a"], at="missing")
    refused("the future", "ERR_USAGE", "future", c.call, "read", keys=[p + "a"], at="2099-01-01T00:00:00Z")
    refused("an empty point", "ERR_USAGE", "at is empty", c.call, "list", at="")

    changes = a.call("history", prefix=p)["changes"]
    last = changes[0]["transaction"]
    check("the log", sorted((one["key"][len(p):], one["kind"], one["old_size"], one["size"]) for one in changes if one["transaction"] == last),
          [("a", "update", "1", "2"), ("b", "delete", "1", "0"), ("f", "create", "0", "1")])
    check("a transaction's id is a point", [values(at=last + "~"), values(at=last)], [before, after])
    check("the log since a point", a.call("history", prefix=p, since=front)["changes"], changes[:3])
    check("of one transaction", a.call("history", transaction=last)["changes"], changes[:3])
    check("of one key", [one["kind"] for one in a.call("history", key=p + "b")["changes"]], ["delete", "create"])
    for scope, expected in ((dict(prefix=p), changes), (dict(transaction=last), changes[:3])):
        paged, page = [], {"next_page": ""}
        while not paged or page["next_page"]:
            page = b.call("history", **scope, limit=2, page=page["next_page"])
            paged += page["changes"]
        check("pages that end within a transaction", paged, expected)
    refused("a wrong page", "ERR_USAGE", "next_page", a.call, "history", prefix=p, page="1.2")

    first = a.call("diff", **{"prefix": p, "from": front, "limit": 2})
    rest = b.call("diff", **{"prefix": p, "from": first["from"], "to": first["to"], "start_after": p + "b"})
    check("differences", [(one["key"][len(p):], one["kind"]) for one in first["differences"] + rest["differences"]] + [first["more"], rest["more"]],
          [("a", "update"), ("b", "delete"), ("f", "create"), True, False])

    check("a dry run", [a.call("undo", transaction=last, dry_run=True)["step_count"], values()], ["3", after])
    put(a, p + "a", "3")
    blocked = a.call("undo", transaction=last)
    check("a conflict blocks the undo", [blocked["blocked"], [one["key"] for one in blocked["conflicts"]], values()], [True, [p + "a"], {**after, "a": "3"}])
    skipped = a.call("undo", transaction=last, on_conflict="skip")
    check("or is skipped", [skipped["step_count"], values()], ["2", {**before, "a": "3"}])
    a.call("undo", **skipped["committed"][0])
    check("an undo is undone", values(), {**after, "a": "3"})
    plan = a.call("undo", prefix=p, to=front, dry_run=True)["plan"]
    a.call("txn", writes=[{"key": p + "a", "value": "4"}])
    check("a change after the dry run blocks its plan", [a.call("undo", prefix=p, to=front, plan=plan)["blocked"], values()], [True, {**after, "a": "4"}])
    plan = a.call("undo", prefix=p, to=front, dry_run=True)["plan"]
    a.call("txn", writes=[{"key": p + "new", "value": "5"}])
    check("and so does a new key", a.call("undo", prefix=p, to=front, plan=plan)["blocked"], True)
    refused("a plan is for one transaction", "ERR_USAGE", "in_parts", a.call, "undo", prefix=p, to=front, plan=plan, in_parts=True)
    a.call("undo", prefix=p, to=front, plan=a.call("undo", prefix=p, to=front, dry_run=True)["plan"])
    check("back to a snapshot", values(), before)
    refused("an undo needs a scope", "ERR_USAGE", "give a transaction", a.call, "undo", to=front)
    refused("and a point", "ERR_USAGE", "to is missing", a.call, "undo", prefix=p)

    check("a purge names the snapshots with a copy", [one["name"] for one in a.call("history/purge", key=p + "a")["snapshots"]], [front])
    refused("a purged value", "ERR_PURGED", "", c.call, "read", keys=[p + "a"], at=last)
    if front == "HTTP":
        history_by_query(p, a, before)
    a.call("snapshots/remove", name=front)
    refused("a rule needs a prefix", "ERR_USAGE", "prefix is missing", a.call, "history/stop")
    a.call("history/stop", prefix=p)
    refused("no history after the rule", "ERR_NO_HISTORY", "", c.call, "list", prefix=p, at=read["at"])


def history_by_query(p, a, before):
    def get(target):
        return json.loads(a.send("GET", target)[1])

    put(a, p + "c", "new")
    response, value = a.send("GET", f"/v1/kv/{p}c?at=HTTP")
    check("GET with at", value, b"1")
    check("Cairn-At names the same time", a.send("GET", f"/v1/kv?key={p}c&at={response.getheader('cairn-at')}")[1], b"1")
    check("HEAD with at", a.send("HEAD", f"/v1/kv/{p}c?at=HTTP")[0].getheader("content-length"), "1")
    check("a key that did not exist then", a.send("GET", f"/v1/kv/{p}f?at=HTTP")[0].status, 404)
    for query, status in (("at=missing", 410), ("at=", 400), ("at=%00", 400), ("at=%zz", 400), ("at=1%2F2", 400), ("at=HTTP&consistency=stale", 400)):
        check(f"a read with {query}", a.send("GET", f"/v1/kv/{p}c?{query}")[0].status, status)
    check("a write has no at", a.send("PUT", f"/v1/kv/{p}c?at=HTTP", "x")[0].status, 400)
    page = get(f"/v1/kv?prefix={p}&at=now&limit=3")
    put(a, p + "z", "1")
    check("all pages of a listing have one time", [one["key"][len(p):] for one in page["entries"] + get(page["next"])["entries"]], list(before))
    check("GET of the log", get(f"/v1/history?key={p}c&limit=1")["changes"], a.call("history", key=p + "c")["changes"][:1])
    check("a log from a moment ago until now", get(f"/v1/history?key={p}c&since=0ms&until=now")["changes"], [])
    check("of differences", [one["key"] for one in get(f"/v1/diff?prefix={p}&from=HTTP")["differences"]], [p + "c", p + "z"])
    check("of snapshots and rules", [len(get("/v1/snapshots")["snapshots"]), len(get("/v1/history/rules")["rules"])], [1, 1])
    for query in ("limit=x", "by=%ff", "key=a&prefix=b", "key=", "transaction=7", "other=1"):
        check(f"a log with {query}", a.send("GET", f"/v1/history?{query}")[0].status, 400)


def large_values(a):
    value = bytes(range(256)) * (9 << 12)
    a.send("PUT", "/v1/kv/large/b", value)
    a.call("txn", writes=[{"key": "large/a", "value": "a"}, {"key": "large/c", "value": "c" * 700000}, {"key": "large/d", "value": "d" * 700000}])
    check("append to a large value", a.call("append", key="large/b", value="end")["size"], str(len(value) + 3))
    check("it is whole", a.send("GET", "/v1/kv/large/b")[1] == value + b"end")
    refused("it exceeds a read", "ERR_LIMIT", "limit is 8388608 bytes", a.call, "read", keys=["large/b"])
    refused("and else_reads", "ERR_LIMIT", "limit is 8388608 bytes", put, a, "large/a", "x", else_reads=["large/b"])
    pages = [a.call("list", prefix="large/", start_after=after) for after in ("", "large/a", "large/b", "large/c")]
    check("pages end by size, and omit it", [([len(r.get("value", "")) for r in page["records"]], page["more"]) for page in pages],
          [([1], True), ([0], True), ([700000], True), ([700000], False)])

    text = "x" * (1 << 20)
    put(a, "chunked", text)
    a.call("append", key="chunked", value="y")  # now it is stored in chunks
    compare = lambda tail, **more: a.call("txn", conditions=[{"key": "large/a", "value": "a"}, {"key": "chunked", "value": text + tail}], **more)
    check("a large value differs", [compare(tail).get("failed_condition") for tail in ("z", "yy")], [1, 1])
    touch = lambda n: connect(Http, 1).call("attributes", key="chunked", attributes={"uid": n})
    touches = pool.submit(lambda: [touch(n) for n in range(20)])
    check("it is equal, also while its version changes", [compare("y")["committed"] for _ in range(3)], [True] * 3)
    touches.result()
    swap = dict(id="chunked/id", writes=[{"key": "chunked", "value": "new"}], else_reads=["large/a"])
    check("it is replaced once", [(r["committed"], r["replayed"]) for r in (compare("y", **swap) for _ in range(2))], [(True, False), (True, True)])


def locks(p, a, b, c):
    key, kind = p + "lock", type(a)
    first = a.call("lock/acquire", key=key, ttl_ms=60000, owner="a b")
    check("a lock is valid for less than its TTL", 0 < first["valid_ms"] <= 54000)
    refused("it excludes others", "ERR_EXISTS", "holds the lock", b.call, "lock/acquire", key=key, shared=True)
    refused("also after waiting", "ERR_TIMEOUT", "within 200 ms", b.call, "lock/acquire", key=key, wait_ms=200)
    check("and cairn lock", cairn("lock", "--wait", "100ms", key, "--", "true").returncode, 125)
    before = record(a, key)
    check("keep-alive at another node", b.call("lock/keep-alive", key=key, token=first["token"])["fence"], first["fence"])
    after = record(a, key)
    check("counts a beat and keeps the rest", after["value"], before["value"].replace(" 1 60000 a b\n", " 2 60000 a b\n"))
    check("and restarts the TTL", int(after["attributes"]["expires_at_us"]) > int(before["attributes"]["expires_at_us"]))
    refused("a token serves one key", "ERR_DENIED", "this key", b.call, "lock/release", key=key + "2", token=first["token"])
    waiter = pool.submit(connect(kind, 1).call, "lock/acquire", key=key, wait_ms=50000, ttl_ms=1000)
    wait_until("the waiter", lambda: in_flight(1) == 1)
    c.call("lock/release", key=key, token=first["token"])
    second = waiter.result()
    check("a waiter follows, with a greater fence", int(second["fence"]) > int(first["fence"]))
    refused("a released lock is not renewed", "ERR_LOCK_LOST", "lost", c.call, "lock/keep-alive", key=key, token=first["token"])
    check("a write with the new fence", put(a, p + "fenced", "2", fence=second["fence"])["committed"])
    for route, body in [("txn", dict(writes=[{"key": p + "fenced", "value": "1"}])), ("txn", dict(writes=[{"key": p + "fenced", "delete": True}], id=p + "id/f")),
                        ("append", dict(key=p + "fenced", value="1")), ("attributes", dict(key=p + "fenced", attributes={"uid": 1}))]:
        error = refused(f"{route} with the old fence", "ERR_FENCED", "too old", a.call, route, fence=first["fence"], **body)
        check("its status", error.status in (412, "FAILED_PRECONDITION"))

    holder = subprocess.Popen([program, "lock", key, "--", "sh", "-c", "echo $CAIRN_FENCE; read line"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    check("cairn lock follows a holder that stopped renewing", int(holder.stdout.readline()) > int(second["fence"]))
    refused("which has lost the lock", "ERR_LOCK_LOST", "lost", c.call, "lock/keep-alive", key=key, token=second["token"])
    c.call("lock/release", key=key, token=second["token"])
    refused("and cannot release its successor's", "ERR_EXISTS", "holds the lock", b.call, "lock/acquire", key=key)

    body = dict(key=key, wait_ms=600000, ttl_ms=600000)
    if kind is Http:
        waiter = Http(addresses[1])
        waiter.link.request("POST", "/v1/lock/acquire", json.dumps(body))
        leave = waiter.link.close
    else:
        path, method = method_of("lock/acquire")
        waiter = b.channel.unary_unary(path).future(to_message(method.input_type, body).SerializeToString())
        leave = waiter.cancel
    wait_until("the waiter", lambda: in_flight(1) == 1)
    leave()
    wait_until("the node to drop a waiter that has left", lambda: in_flight(1) == 0)
    holder.communicate(b"\n")
    shared = [client.call("lock/acquire", key=key, shared=True, ttl_ms=60000) for client in (a, b)]
    check("cairn lock --shared joins shared holders", cairn("lock", "--shared", "--wait", "20s", key, "--", "true").returncode, 0)
    c.call("lock/keep-alive", key=key, token=shared[0]["token"])
    c.call("lock/release", key=key, token=shared[1]["token"])
    check("one shared holder remains", re.fullmatch(r"shared \w+ 2 60000 \n", record(a, key)["value"]) is not None)
    c.call("lock/release", key=key, token=shared[0]["token"])
    check("the last release deletes the key", record(a, key)["exists"], False)
    refused("a key with data", "ERR_USAGE", "other than a lock", a.call, "lock/acquire", key=p + "fenced")
    refused("a short TTL", "ERR_USAGE", "at least 1000", a.call, "lock/acquire", key=key, ttl_ms=999)
    refused("a long wait", "ERR_LIMIT", "limit is 600000", a.call, "lock/acquire", key=key, wait_ms=600001)


def strict_input(a, g):
    write = '"writes": [{"key": "strict", "value": "1"}]'
    for members, text in [
        ('"condition": []', "condition: unknown member; the allowed ones are: conditions, writes"),
        ('"conditions": [{"key": "a", "verison": "1"}]', "conditions[0].verison: unknown member"),
        ('"conditions": [{"key": "a", "version": null}]', "conditions[0].version: must be a string of digits"),
        ('"conditions": [{"key": "a", "version": 9007199254740992}]', "2^53"),
        ('"conditions": [{"key": "a", "version": "18446744073709551616"}]', "2^64"),
        ('"conditions": [{"key": "a", "version": -1}]', "must be a string of digits"),
        ('"conditions": [{"key": "a", "version": ""}]', "must be a string of digits"),
        ('"conditions": [{"key": "a", "version": 1, "exists": true}]', "cannot be combined with version"),
        ('"conditions": [{"key": "a", "exists": "false"}]', "must be true or false"),
        ('"conditions": [{"key": "a", "key_b64": "YQ==", "exists": true}]', "cannot be combined"),
        ('"conditions": [{"key_b64": "!", "exists": true}]', "must be base64"),
        ('"conditions": {"key": "a"}', "must be an array"),
        ('"conditions": [1]', "must be a JSON object"),
        ('"writes": []', "duplicate object key"),
        ('"%s": 1' % ("ü" * 200), "unknown member"),
        ("ü", "not valid JSON"),
    ]:
        refused(f"refused: {text}", "ERR_USAGE", text, a.post, "txn", f"{{{members}, {write}}}".encode())
    check("a byte order mark is ignored", a.post("read", b'\xef\xbb\xbf{"keys": ["strict"]}\r\n')["records"][0]["key"], "strict")
    refused("too many values", "ERR_LIMIT", "100000 JSON values", a.post, "txn", "[" + "[]," * 100000 + "0]")
    refused("a header of /v1/kv", "ERR_USAGE", "if-match applies only", a.post, "txn", f"{{{write}}}", {"If-Match": '"1"'})
    refused("a query parameter", None, "unknown query parameter", a.post, "txn?fence=1", f"{{{write}}}")
    refused("a long body, before it is sent", None, "limited to 11250344 bytes", connect(Http, 0).post, "txn", None, {"Content-Length": "11250345"})
    packed = to_message(method_of("txn")[1].input_type, json.loads(f"{{{write}}}")).SerializeToString()
    refused("an unknown field", "ERR_USAGE", "Transaction has no field 15", g.post, "txn", packed + b"\x78\x01")
    refused("a nested one", "ERR_USAGE", "Comparison has no field 15", g.post, "txn", packed + b"\x0a\x02\x78\x01")
    refused("too many items", "ERR_LIMIT", "16 MiB", g.post, "txn", b"\x0a\x00" * 1000000)
    routes = [path[4:] for path, item in DESCRIPTION["paths"].items() if "x-grpc-method" in item.get("post", {})]
    for header in ({"Origin": "https://elsewhere.example"}, {"Host": "elsewhere.example"}):
        check(f"{header} is refused", {failure(connect(Http, 0).post, route, f"{{{write}}}", header).status for route in routes}, {403})
    check("also over gRPC", failure(g.post, "txn", packed, {"origin": "https://elsewhere.example"}).status, "PERMISSION_DENIED")
    check("nothing was written", record(a, "strict")["exists"], False)


def disconnects(a):
    for route, body in [("list", {}), ("read", {"keys": ["a", "b"]}), ("snapshot/open", {}), ("append", {"key": "large/b", "value": "x"}),
                        ("txn", {"id": "gone/id", "writes": [{"key": "gone/a", "value": "1"}], "else_reads": ["a"]}),
                        ("lock/acquire", {"key": "gone/lock", "ttl_ms": 1000})]:
        for delay in (0, 0.0005, 0.001, 0.003):
            leaving = Http(addresses[0])
            leaving.link.request("POST", f"/v1/{route}", json.dumps(body))
            time.sleep(delay)
            leaving.link.close()
    wait_until("abandoned requests to end", lambda: in_flight(0) == 0)
    check("the outcome of a lost response", connect(Http, 1).call("txn/outcome", id="gone/id")["committed"], record(a, "gone/a")["exists"])
    quick = Http(addresses[0])
    check("reads release their snapshots, of which 256 fit", {failure(quick.call, "read", keys=["a", "b"]).code for _ in range(270)}, {"success"})


def description(a):
    check("the node serves the description", json.loads(a.send("GET", "/v1/openapi.json")[1]), DESCRIPTION)
    check("it has the routes and parameters of the server", api_description.parameters_described(), api_description.parameters_routed())
    for target in ("/v1/kv/d/e", "/v1/kv?key=d/e"):
        for method, headers in [("PUT", {"If-None-Match": "*"}), ("PUT", {"If-None-Match": "*"}), ("PUT", {}), ("GET", {}), ("GET", {"Range": "bytes=0-0"}),
                                ("GET", {"If-None-Match": "*"}), ("HEAD", {}), ("DELETE", {}), ("DELETE", {}), ("GET", {})]:
            a.send(method, target, "value" if method == "PUT" else None, headers)
    a.send("POST", "/v0/kv", '{"key": "YQ==", "value": "YQ=="}')
    for target in ("/v1/mounts", "/v0/kv/key/YQ==", "/v1/kv?delimiter=/", "/v1/top", "/v1/kv?prefix=HTTP/&limit=30", "/v1/status"):
        a.send("GET", target)
    for target in ("/", "/page/api.js", "/page.css", "/page.js", "/history.js", "/metrics", "/healthz", "/readyz", "/v1/openapi.json"):
        a.send("GET", target)
        a.send("HEAD", target)
    watcher = Http(addresses[2]).link
    watcher.request("GET", "/v1/watch?prefix=HTTP/&initial=1")
    response = watcher.getresponse()
    api_description.inspect("GET", "/v1/watch", None, response, b":")
    for change in (json.loads(line[6:]) for line in response if line.startswith(b"data: ")):
        api_description.validate("an event", {"$ref": "#/components/schemas/Change"}, change)
        if change["kind"] == "ready":
            break
    response.close()
    watcher.close()
    with socket.create_connection(addresses[2].split(":"), timeout=60) as link:
        link.sendall(b"GET /v1/watch?key=quiet HTTP/1.1\r\nHost: localhost\r\n\r\n")
        lines = link.makefile("rb")
        next(line for line in lines if b'"ready"' in line)
        link.shutdown(socket.SHUT_WR)
        check("a watch ends with the client's input, before any keepalive", b":\n" in lines, False)
    wait_until("closed watches to be freed", lambda: in_flight(2) == 0)
    api_description.compare_messages()
    check("every described operation has succeeded", api_description.operations() - api_description.seen, set())


def rights(kind, tokens):
    alice, bob, nobody = connect(kind, 0, tokens["alice"]), connect(kind, 1, tokens["bob"]), connect(kind, 0)
    p = f"alice/{front}/"
    check("a user writes her keys", put(alice, p + "a", "1", id=p + "id")["committed"])
    snapshot = alice.call("snapshot/open")["snapshot"]
    held = dict(key=p + "lock", token=alice.call("lock/acquire", key=p + "lock", ttl_ms=60000)["token"])
    own = {"key": "bob/a", "value": "1"}
    for route, body in [
        ("txn", dict(writes=[own, {"key": p + "a", "value": "2"}])), ("txn", dict(writes=[own], conditions=[{"key": p + "a", "value": "1"}])),
        ("txn", dict(writes=[own], else_reads=[p + "a"])), ("txn", dict(writes=[own], id=p + "id")), ("txn/outcome", dict(id=p + "id")),
        ("txn/outcome", dict(id=p + "unused")), ("read", dict(keys=["bob/a", p + "a"])), ("read", dict(keys=[p + "a"])), ("list", dict(prefix=p)),
        ("read", dict(keys=["bob/a"], snapshot=snapshot)), ("list", dict(prefix="bob/", snapshot=snapshot)), ("snapshot/release", dict(snapshot=snapshot)),
        ("append", dict(key=p + "a", value="2")), ("attributes", dict(key=p + "a", attributes={"ttl_ms": "1"})),
        ("lock/acquire", dict(key=p + "other")), ("lock/keep-alive", held), ("lock/release", held),
    ]:
        text = "not issued for these credentials" if {"snapshot", "token"} & set(body) else "must be allowed to"
        refused(f"another user's {route} with {list(body)}", "ERR_DENIED", text, bob.call, route, **body)
        check("and without credentials", failure(nobody.call, route, **body).code in ("ERR_UNAUTHENTICATED", "ERR_DENIED"))
    check("the log names the user", alice.call("history", key=p + "a")["changes"][0]["user"], "alice")
    alice.call("snapshots/create", name="hers" + front, prefix=p)
    for route, body in [
        ("read", dict(keys=[p + "a"], at="now")), ("list", dict(prefix=p, at="now")), ("history", dict(key=p + "a")), ("diff", {"prefix": p, "from": "now"}),
        ("undo", dict(prefix=p, to="now")), ("snapshots/create", dict(name="his", prefix=p)), ("history/keep", dict(prefix="bob/", keep_ms="1000")),
        ("history/stop", dict(prefix="alice/")), ("history/purge", dict(key="bob/a")),
    ]:
        refused(f"another user's {route} of the past", "ERR_DENIED", "must be", bob.call, route, **body)
    check("he cannot remove her snapshot", failure(bob.call, "snapshots/remove", name="hers" + front).code in ("ERR_DENIED", "ERR_NOT_FOUND"))
    check("or see it", bob.call("snapshots")["snapshots"], [])
    check("a snapshot needs credentials", failure(nobody.call, "snapshot/open").code, "ERR_UNAUTHENTICATED")
    check("a listing shows only what may be read", bob.call("list")["records"], [])
    alice = connect(kind, 2, tokens["alice"])
    check("her snapshot still works, at another node", alice.call("read", keys=[p + "a"], snapshot=snapshot)["records"][0]["value"], "1")
    check("and her lock", alice.call("lock/keep-alive", **held)["token"], held["token"])


def add_users():
    connect(Http, 0).call("history/keep", prefix="alice/", keep_ms="3600000")
    root = cairn("user", "add", "root", "--admin").stdout.split()[-1]
    admin = lambda *words: subprocess.run(["env", f"CAIRN_TOKEN={root}", program, "user", *words], capture_output=True, text=True, check=True).stdout
    tokens = {name: admin("add", name, "--read", f"{name}/", "--write", f"{name}/").split()[-1] for name in ("alice", "bob")}
    admin("remove", "anonymous")
    for address in addresses:
        wait_until("the users", lambda: Http(address).send("GET", "/metrics")[0].status == 401)
    return tokens


for kind in (Http, Grpc):
    front = kind.name
    for part in (transactions, snapshots, filtered_listings, appends_and_attributes, locks, history):
        part(front + "/", *(connect(kind, node) for node in range(3)))
front = "HTTP"
description(connect(Http, 0))
large_values(connect(Http, 0))
strict_input(connect(Http, 0), connect(Grpc, 0))
disconnects(connect(Http, 0))
tokens = add_users()
for kind in (Http, Grpc):
    front = kind.name
    rights(kind, tokens)

# The followers stop answering, so a write that the first node's primaries accept cannot be decided.
front = "without a majority"
clients = [connect(kind, 0, tokens["alice"]) for kind in (Http, Http, Http, Grpc)]
bodies = [dict(id=f"alice/cut/id{n}", writes=[{"key": f"alice/cut/{n}", "value": "1"}]) for n in range(2)]
clients[0].call("lock/acquire", key="alice/taken", ttl_ms=600000)
waiter = pool.submit(failure, clients[2].call, "lock/acquire", key="alice/taken", wait_ms=600000)
request("pause")
packed = to_message(method_of("txn")[1].input_type, bodies[1]).SerializeToString()
calls = [pool.submit(failure, clients[0].call, "txn", **bodies[0]), pool.submit(failure, clients[3].post, "txn", packed, timeout=5),
         pool.submit(failure, clients[1].call, "read", keys=["alice/a", "alice/b"])]
errors = [call.result() for call in calls]
request("resume")
check("a read says that nothing was applied", (errors[2].status, errors[2].is_unknown), (503, False))
check("and does not blame only the load", errors[2].code != "ERR_BUSY" or "no majority" in errors[2].text)
reader = connect(Http, 1, tokens["alice"])
for error, body in zip(errors, bodies):
    wait_until("the outcome", lambda: failure(reader.call, "txn/outcome", id=body["id"]).code == "success")
    committed = reader.call("txn/outcome", id=body["id"])["committed"]
    check(f"a transaction fails ({error.code})", error.code != "success")
    check("its outcome matches the data", record(reader, body["writes"][0]["key"])["exists"], committed)
    check("and its error", error.is_unknown or not committed)
request("stop")
check("a waiter ends with its node", waiter.result().code != "success")
check("all responses match the description", api_description.mismatches, [])
