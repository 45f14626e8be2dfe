"""Rarely used data, which exceeds the nodes' memory. A program reads and rewrites random keys.

It lies outside site/, so that the inspector's copies stay small. All of it is read only at the end.

    archive  Every key exists, and has the contents that follow from its name.
"""
import random
from concurrent.futures import ThreadPoolExecutor

from library import client
from record import Worker, attempt, chance, violate
from setting import SETTING

VALUE_BYTES = 127 << 10  # with its header, a value fills whole pages of the store
KEYS = [f"archive/{n:05}" for n in range((SETTING["archive_mib"] << 20) // VALUE_BYTES)]


def contents(key):
    return random.Random(key).randbytes(VALUE_BYTES)


def load():
    with client() as db, ThreadPoolExecutor(8) as pool:
        missing = sorted(set(KEYS) - set(db.keys("archive/")))
        list(pool.map(lambda key: db.put(key, contents(key)), missing))


def check(key, value):
    if value != contents(key):
        violate("archive", f"{key} " + ("is missing" if value is None else "has other contents"))


def use():
    with attempt("archive read", key=(key := chance.choice(KEYS))), client() as db:
        check(key, db.get(key))
    if chance.random() < 0.1:
        with attempt("archive write", key=key), client() as db:
            db.put(key, contents(key))


def judge_all(cluster):
    with client(cluster) as db, ThreadPoolExecutor(8) as pool:
        for key, value in zip(KEYS, pool.map(db.get, KEYS)):
            check(key, value)


WORKERS = [Worker("archivist", None, 0.7, {"use": use}, is_early=False)]
