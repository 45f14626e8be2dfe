"""The operator moves replicas, drains nodes, compacts stores and runs Cairn's own checks.

    checks  `cairn verify` finds no damage in the backup, and `cairn check` no broken key.
"""
import json
import time

import backups
from interfaces import cairn, cairn_command, run
from record import Failed, Worker, attempt, chance, violate

NODES = [f"n{n}" for n in range(1, 6)]


def move():
    partitions = json.loads(cairn("partition", "list", "-o", "json"))
    partition = chance.choice([each for each in partitions if each["group"]])
    holders = [replica["node"] for replica in partition["replicas"]]
    # The zones are n1 with n4, n2 with n5, and n3.
    moves = [(a, b) for pair in (("n1", "n4"), ("n2", "n5")) for a, b in (pair, pair[::-1])
             if a in holders and b not in holders]
    if not moves:
        raise Failed("the partition is being moved")
    with attempt("move"):
        cairn("partition", "move", "--wait", str(partition["group"]), *chance.choice(moves))


def drain():
    node = chance.choice(NODES)
    with attempt("drain", node=node):
        try:
            cairn("node", "drain", node)
        finally:
            while run(*cairn_command(), "node", "drain", "--undo", node).returncode != 0:
                time.sleep(1)


def compact():
    with attempt("compact"):
        cairn("compact", chance.choice(NODES))


def check():
    with attempt("check"):
        result = run(*cairn_command(), "verify", backups.DIRECTORY)
        if result.returncode != 0:
            violate("checks", f"cairn verify: {result.stdout} {result.stderr}")
        result = run(*cairn_command(), "check")
        if result.returncode == 1 and result.stdout:
            violate("checks", f"cairn check: {result.stdout} {result.stderr}")
        if result.returncode != 0:
            raise Failed(result.stderr)


ROUNDS = {each.__name__: each for each in (move, drain, compact, check)}
WORKERS = [Worker("operator", None, 20, ROUNDS, is_early=False, is_slow=True)]
