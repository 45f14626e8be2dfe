"""Cancels cairn.aio's calls at each of their waits in turn, in each of several ways."""

import asyncio
import gc
import itertools
import types
from unittest import mock

import cairn.aio
from cairn import _native
from .test_aio import LARGE, Case, hold, until
from .test_volume import drop_cancelled_timers, memory_and_descriptors


def after_steps(steps, function):
    if steps:
        asyncio.get_running_loop().call_soon(after_steps, steps - 1, function)
    else:
        function()


def when_answered(future, cancel):
    """Cancel when the wait is over, but the task has not continued yet."""
    future.add_done_callback(lambda _: cancel()) if future else cancel()


WAYS = [*(lambda _, cancel, n=n: after_steps(n, cancel) for n in (0, 1, 2)), when_answered]


async def cancelled(awaitable, waits, way):
    """Cancel at the waits with these numbers. Return whether the first of them was reached."""
    @types.coroutine
    def spy():
        nonlocal count
        inner, error = awaitable.__await__(), None
        try:
            while True:
                future, error = inner.throw(error) if error else inner.send(None), None
                if (count := count + 1) in waits:
                    way(future, lambda: requests.append(task.cancel()))
                try:
                    yield future
                except asyncio.CancelledError as thrown:
                    error = thrown
        except StopIteration:
            pass

    async def run():
        await spy()

    count, requests, task = 0, [], asyncio.create_task(run())
    await asyncio.wait([task])
    task.cancelled() or task.result()
    assert task.cancelled() == any(requests), "a cancellation was swallowed"
    return count >= waits[0]


async def everywhere(start, check=None, ways=WAYS, repeats=(1, 2)):
    for way, times in itertools.product(ways, repeats):
        for first in itertools.count(1):
            was_reached = await cancelled(start(), range(first, first + times), way)
            if check:
                await check()
            if not was_reached:
                break


class Cancel(Case):
    async def is_free(self):
        return await self.db.get(self.key) is None

    async def test_lock(self):
        for wait in None, 0, 60:
            await everywhere(lambda: hold(self.db, self.key, wait=wait),
                             lambda: until(self.is_free))

    async def test_contended_lock(self):
        async def contend():
            rivals.append(asyncio.create_task(hold(self.db, self.key, 0.005)))
            await asyncio.sleep(0)
            await hold(self.db, self.key)

        async def check():
            await rivals.pop()
            await until(self.is_free)
        rivals = []
        await everywhere(contend, check)

    async def test_lock_and_close(self):
        async def use():
            async with cairn.aio.connect(timeout=120) as db:
                await hold(db, self.key)
        await everywhere(use, lambda: until(self.is_free))

    async def test_watch(self):
        async def take():
            seen.append((await anext(watch)).version)

        def put_and_take():
            puts.append(asyncio.create_task(self.db.put(self.key, value)))
            return take()

        async def catch_up():
            await puts[-1]
            if len(seen) < len(puts):
                await asyncio.wait_for(take(), 60)
            self.assertEqual(seen, [put.result() for put in puts])

        seen, puts, value = [], [], "small"
        async with self.db.watch(self.key) as watch:
            await everywhere(put_and_take, catch_up)
            value = LARGE
            await everywhere(put_and_take, catch_up, [when_answered], [1])

    async def test_timeouts_around_iterators(self):
        async def with_timeout(awaitable, seconds):
            async with asyncio.timeout(seconds):
                return await awaitable

        async def impatiently(iterator):
            limits = itertools.product([asyncio.wait_for, with_timeout], [0, 1e-5, 1e-4, 2e-3])
            for limit, seconds in itertools.cycle(limits):
                try:
                    yield await limit(anext(iterator), seconds)
                except TimeoutError:
                    pass
                except StopAsyncIteration:
                    return

        async def follow_watch():
            changes = impatiently(watch)
            return sorted([(await anext(changes)).key for _ in keys])

        async def follow_mirror():
            async for state in impatiently(self.db.mirror("t/")):
                if len(state) == len(keys):
                    return sorted(state)

        keys = [f"t/{n:03}" for n in range(300)]
        async with self.db.watch("t/") as watch, asyncio.timeout(200):
            found = asyncio.gather(follow_watch(), follow_mirror())
            for key in keys:
                await self.db.put(key, "v")
            self.assertEqual(await found, [keys, keys])
        self.assertEqual([key async for key in impatiently(self.db.keys("t/"))], keys)

    async def test_mirror(self):
        async def take():
            states.append(await anext(mirror))

        async def check_and_change():
            while states[-1] != {self.key: await self.db.get(self.key)}:
                await asyncio.wait_for(take(), 60)
            await self.db.increment(self.key)
        await self.db.increment(self.key)
        mirror, states = self.db.mirror(self.key), [None]
        await everywhere(take, check_and_change)

    async def test_transaction_stays_whole(self):
        async def add(t):
            for key in keys:
                t.put(key, (await t.get(key) or b"") + b"x")

        async def check():
            values = await self.db.transact(lambda t: asyncio.gather(*map(t.get, keys)))
            self.assertEqual(len(set(values)), 1)
        keys = [f"{self.key}/{n}" for n in range(4)]
        await everywhere(lambda: self.db.transact(add), check)

    async def test_large_value_stays_whole(self):
        async def write():
            async with self.db.writer(self.key) as file:
                await file.write(value)

        async def check():
            self.assertTrue(await self.db.get(self.key) in (None, value))

        async def check_position():
            self.assertIn(file.tell(), (0, len(value)))
            file.seek(0)
        value = LARGE
        await everywhere(write, check, [when_answered], [1])
        async with self.db.reader(self.key) as file:
            await everywhere(file.read, check_position, [when_answered], [1])
            self.assertTrue(await file.read() == value)

    async def test_snapshots_are_released(self):
        async def use():
            async with self.db.snapshot() as view:
                await view.get(self.key)

        async def are_released():
            return len({call.args[1] for call in release.mock_calls}) == begin.call_count
        begin, release = (self.enterContext(mock.patch.object(_native, name,
                                                              wraps=getattr(_native, name)))
                          for name in ("snapshot_begin", "snapshot_release"))
        await everywhere(use, lambda: until(are_released))

    async def test_worker_gives_its_job_back(self):
        async def work(job):
            return await asyncio.sleep(0, job)

        def run():
            return queue.run(work, attempts=1, ttl=600, until_empty=True)

        async def check():
            await run()
            self.assertEqual([key async for key in self.db.keys("c/")], ["c/results/a"])
            await self.db.delete("c/results/a")
            await queue.put("job", name="a")
        queue = self.db.queue("c")
        await queue.put("job", name="a")
        await everywhere(run, check, [WAYS[1], when_answered], [1])

    async def test_memory(self):
        async def enter(block):
            async with block:
                await asyncio.sleep(0)

        async def usage_after(rounds):
            for start in starts * rounds:
                await everywhere(start, repeats=[2])
            await hold(db, "m/lock")
            await until(is_idle)
            await drop_cancelled_timers()
            return memory_and_descriptors()

        async def is_idle():
            gc.collect()
            drivers = db._drivers.current(), db._lock_drivers.current()
            return not any(each.slots or each._calls or each._cancels for each in drivers)

        db, key = self.db, self.key
        await db.put(key, bytes(20000))
        starts = [lambda: db.get(key), lambda: db.get_many([key, key]), lambda: db.increment("m/n"),
                  lambda: db.put(key, bytes(20000)), lambda: db.delete_prefix("m/n"),
                  lambda: db.transact(lambda t: t.put(key, bytes(20000))),
                  lambda: anext(db.scan(key)), lambda: anext(db.mirror(key)),
                  lambda: enter(db.reader(key)), lambda: enter(db.writer("m/file")),
                  lambda: enter(db.watch(key)), lambda: enter(db.snapshot()),
                  lambda: hold(db, "m/lock")]
        # Buffers and caches grow now and then, but a leak shows in every interval.
        usages = [await usage_after(3) for _ in range(5)]
        heap, blocks, descriptors = (min(b - a for a, b in itertools.pairwise(column))
                                     for column in zip(*usages))
        print(f"cancelled calls added {heap} bytes, {blocks} blocks and {descriptors} descriptors")
        self.assertLess(heap, 16 << 10)
        self.assertLess(blocks, 40)
        self.assertLess(descriptors, 1)
