"""A program for the release's Python package. CAIRN_ENDPOINTS names a cluster.

It writes only below the prefix py/.
"""
import asyncio
import logging
import time

import cairn
import cairn.aio


def counters(db):
    print(db.increment("py/rate", ttl=3600), db.increment("py/total"))
    expiry = db.entry("py/rate").expires_at
    print(db.increment("py/rate", ttl=7200), db.increment("py/total", ttl=7200))
    print(expiry is not None, db.entry("py/rate").expires_at == expiry, db.entry("py/total").expires_at)


def mirrors(db):
    db.put("py/config/sub/", "")
    db.put("py/config/sub/a", "1")
    print(next(db.mirror("py/config/", directories=True)))
    print(next(db.mirror("py/config/", directories=False)))


def fail(job):
    raise ValueError("a bad job")


def outcomes(db):
    queue = db.queue("py/queue/")
    for work in fail, bytes.upper, fail:
        queue.put("job", name="a")
        queue.run(work, attempts=1, backoff=0, ttl=60, until_empty=True)
        print(db.get("py/results/a"), db.get("py/failed/a"))


def backoff(db):
    starts = []

    def work(job):
        starts.append(time.monotonic())
        return fail(job) if len(starts) == 1 else "second attempt"

    queue = db.queue("py/queue/")
    queue.put("job", name="b")
    queue.run(work, attempts=2, backoff=0.5, ttl=60, until_empty=True)
    print(db.get("py/results/b"), starts[1] - starts[0] > 0.4)


async def main():
    attempts = []

    async def work(job):
        attempts.append(job)
        return fail(job)

    async with cairn.aio.connect(timeout=60) as db:
        print(await db.increment("py/async", ttl=3600), (await db.entry("py/async")).expires_at is not None)
        async for state in db.mirror("py/config/", directories=False):
            print(state)
            break
        queue = db.queue("py/queue/")
        await queue.put("job", name="c")
        await queue.run(work, attempts=2, backoff=0.1, ttl=60, until_empty=True)
        print(attempts, await db.get("py/failed/c"))
        await db.delete_prefix("py/")
        print([key async for key in db.keys("py/")])


logging.disable()  # a failed job is logged with its traceback
with cairn.connect(timeout=60) as client:
    for part in counters, mirrors, outcomes, backoff:
        part(client)
asyncio.run(main())
