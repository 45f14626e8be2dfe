"""The client of t/http/735_lock_retries.t. Arguments: `cairn`, and three HTTP addresses."""
import http.server
import json
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from api_fronts import Failure, Grpc, Http
from checks import cairn, check, wait_until

ADDRESSES = sys.argv[2:]
TTL_MS = 600_000  # no lock expires during the test


def error_of(client: Any, route: str, **body: Any) -> str | None:
    try:
        client.call(route, **body)
    except Failure as failure:
        return str(failure.code)
    return None


def lines(key: str) -> list[list[str]]:
    """Returns the holders of a lock."""
    record = Http(ADDRESSES[0]).call("read", keys=[key])["records"][0]
    return [line.split() for line in record.get("value", "").splitlines()]


def repeats(front: Any, shared: bool) -> None:
    a, b, c = map(front, ADDRESSES)
    key = f"{front.name}/{'shared' if shared else 'exclusive'}"
    request = dict(key=key, holder="one", shared=shared, ttl_ms=TTL_MS)
    first, second = a.call("lock/acquire", **request), b.call("lock/acquire", **request)
    check(f"{key}: a retry at another node is the same holder, whose beat goes on",
          [line[2] for line in lines(key)], ["2"])
    check(f"{key}: its fence is greater", int(second["fence"]) > int(first["fence"]))
    check(f"{key}: both tokens renew the lock",
          [error_of(c, "lock/keep-alive", key=key, token=lock["token"])
           for lock in (first, second)], [None, None])
    others: list[dict[str, Any]] = [{"holder": "two"}, {"holder": ""}, {"ttl_ms": 1000}]
    for other in [{"shared": not shared}] + ([] if shared else others):
        check(f"{key}: a request with {other} is another holder",
              error_of(c, "lock/acquire", **{**request, **other}), "ERR_EXISTS")
    c.call("lock/release", key=key, token=second["token"])
    check(f"{key}: one release frees it", lines(key), [])

    a.call("lock/acquire", **request)
    check(f"{key}: a late attempt does not revive a lock that has ended",
          error_of(b, "lock/keep-alive", key=key, token=second["token"]), "ERR_LOCK_LOST")
    b.call("lock/release", key=key, token=second["token"])
    check(f"{key}: nor does a late release end the new one", len(lines(key)), 1)


def attempts_wait_together() -> None:
    other = Http(ADDRESSES[0]).call("lock/acquire", key="waited", ttl_ms=TTL_MS)
    request = dict(key="waited", holder="one", ttl_ms=TTL_MS, wait_ms=50_000)
    with ThreadPoolExecutor() as pool:
        attempts = [pool.submit(error_of, Http(at), "lock/acquire", **request) for at in ADDRESSES]
        for at in ADDRESSES:
            wait_until("a waiter", lambda: b"\ncairn_http_requests_in_flight 2\n"
                       in Http(at).send("GET", "/metrics")[1])
        Http(ADDRESSES[0]).call("lock/release", key="waited", token=other["token"])
        check("attempts that wait at three nodes all succeed, as one holder",
              ([attempt.result() for attempt in attempts], len(lines("waited"))), ([None] * 3, 1))


def attempts_leave() -> None:
    """The delays make some attempts leave while their write is on its way."""
    request = dict(key="left", holder="one", ttl_ms=TTL_MS, wait_ms=50_000)
    client = Http(ADDRESSES[0])
    token = client.call("lock/acquire", **request)["token"]
    errors = set()
    for delay_us in range(0, 5000, 50):
        leaving = Http(ADDRESSES[1]).link
        leaving.request("POST", "/v1/lock/acquire", json.dumps(request))
        time.sleep(delay_us / 1e6)
        leaving.close()
        errors.add(error_of(client, "lock/keep-alive", key="left", token=token))
    check("an attempt whose client leaves does not release the lock", errors, {None})


class LossyProxy(http.server.BaseHTTPRequestHandler):
    """Loses the response to the first request for a lock."""

    holders: list[str] = []  # the lock's holder after each such request

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        response, content = Http(ADDRESSES[0]).send("POST", self.path, body)
        if self.path.endswith("acquire"):
            self.holders.append(lines(json.loads(body)["key"])[0][1])
        if len(self.holders) > 1:
            self.send_response_only(response.status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)


def examples_lose_a_response() -> None:
    proxy = http.server.HTTPServer(("127.0.0.1", 0), LossyProxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    environment = {**os.environ, "CAIRN_URL": f"http://127.0.0.1:{proxy.server_port}"}
    for program, file in (sys.executable, "http_example.py"), ("node", "fetch_example.js"):
        key = f"examples/{file}"
        LossyProxy.holders.clear()
        subprocess.run([program, key, "lock", key, f"{key}.report"], env=environment, check=True)
        check(f"{key} goes on with its own lock after a lost response, and releases it",
              (LossyProxy.holders, lines(key)), (LossyProxy.holders[:1] * 2, []))


def users_differ() -> None:
    root = cairn("user", "add", "root", "--admin", "--keep-open").split()[-1]
    os.environ["CAIRN_TOKEN"] = root
    bob = cairn("user", "add", "bob", "--admin").split()[-1]
    request = dict(key="users", holder="one", ttl_ms=TTL_MS)
    for token in root, bob:
        wait_until("the user", lambda: not error_of(Http(ADDRESSES[0], token), "read", keys=["k"]))
    check("another user with the same name is another holder",
          [error_of(Http(ADDRESSES[0], token), "lock/acquire", **request)
           for token in (root, bob, root)], [None, "ERR_EXISTS", None])


for each in Http, Grpc:
    repeats(each, shared=False)
    repeats(each, shared=True)
attempts_wait_together()
attempts_leave()
examples_lose_a_response()
users_differ()
