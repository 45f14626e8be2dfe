"""A program for the release's Python package. CAIRN_ENDPOINTS names a cluster.

It writes only below the prefix py/.
"""
from datetime import timedelta

import cairn


def refused(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except cairn.Error as error:
        print(type(error).__name__, error.name)


def keys(db):
    print(db.get("users/01"), db.get("py/absent"))
    version = db.put("py/a", "one", if_absent=True)
    refused(db.put, "py/a", "two", if_absent=True)
    print(db.put("py/a", b"\xff\x00", if_version=version, ttl=timedelta(days=1)) > version)
    entry = db.entry("py/a")
    print(entry.key, entry.value, entry.expires_at > entry.modified_at)
    db.expire("py/a", None)
    print(db.entry("py/a").expires_at)
    print(list(db.keys("users/", reverse=True, limit=2)))


def transactions(db):
    def move(transaction):
        transaction.put("py/b", transaction.get("py/a"))
        transaction.delete("py/a")
        return "moved"

    print(db.transact(move))
    with db.snapshot() as snapshot:
        print([(entry.key, entry.value) for entry in snapshot.scan("py/")])


def streams(db):
    with db.writer("py/large") as file:
        for digit in b"012345678":
            file.write(bytes([digit]) * 2**20)
    with db.reader("py/large") as file:
        data = file.read()
    print(len(data), data[::2**20], db.delete("py/large"))
    refused(db.reader, "py/large")


def watches(db):
    print(next(db.mirror("py/")))
    watch = db.watch("py/")
    db.put("py/b", "watched")
    db.delete("py/b")
    for change in watch.poll(60), watch.poll(60):
        print(change.key, change.value, change.expired)
    watch.close()


def locks(db):
    with db.lock("py/lock", ttl=60) as lock:
        db.put("py/state", "guarded", fence=lock.fence)
        refused(db.put, "py/state", "late", fence=lock.fence - 1)
        print(lock.held, db.get("py/state"))


with cairn.connect(timeout=60) as client:
    for part in keys, transactions, streams, watches, locks:
        part(client)
    for key in list(client.keys("py/")):
        client.delete(key)
