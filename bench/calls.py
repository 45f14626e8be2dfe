"""Usage: calls.py C_PROGRAM CAIRN_ENDPOINTS ETCD_ENDPOINT TURNS

Lone calls from C (calls.c), from the package cairn, and from python3-etcd3, in alternating turns.
Prints each turn's mean time of a call in microseconds, as JSON: {call: {client: [time, ...]}}.
"""

import json
import subprocess
import sys
import time
from functools import partial

import cairn
import etcd3

KEYS = [f"key{n}" for n in range(100)]
VALUE = bytes(256)
TURN_S = 0.1


def python_turn(client, verb):
    call, arguments = getattr(client, verb), (VALUE,) if verb == "put" else ()
    began, count = time.monotonic(), 0
    while count == 0 or time.monotonic() < began + TURN_S:
        call(KEYS[count % len(KEYS)], *arguments)
        count += 1
    return (time.monotonic() - began) / count * 1e6


def c_turn(process, verb):
    print(verb, TURN_S, file=process.stdin, flush=True)
    return float(process.stdout.readline())


def main(program, endpoints, etcd_endpoint, turns):
    db, etcd = cairn.connect(endpoints), etcd3.client(*etcd_endpoint.split(":"))
    for key in KEYS:
        db.put(key, VALUE)
        etcd.put(key, VALUE)
        assert db.get(key) == etcd.get(key)[0] == VALUE
    with subprocess.Popen([program, endpoints], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as process:
        c_turn(process, "get")  # connects
        clients = [("c", partial(c_turn, process)), ("python", partial(python_turn, db)),
                   ("etcd", partial(python_turn, etcd))]
        times = {"get": {}, "put": {}}
        for verb in times:
            for _ in range(int(turns)):
                for name, turn in clients:
                    times[verb].setdefault(name, []).append(turn(verb))
                clients[:2] = clients[1], clients[0]  # each follows etcd equally often
    print(json.dumps(times))


if __name__ == "__main__":
    main(*sys.argv[1:])
