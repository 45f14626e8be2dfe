"""Many calls, on a node that remembers few changes for watches."""

import asyncio
import ctypes
import gc
import os
import sys
import threading

import cairn
from .common import IS_AIO, Case, connect, increment, take_lock, wait_until

if IS_AIO:
    from .bridge import run


class Mallinfo(ctypes.Structure):
    _fields_ = [(name, ctypes.c_size_t) for name in
                "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keep".split()]


mallinfo = ctypes.CDLL(None).mallinfo2
mallinfo.restype = Mallinfo


def usage(db):
    wait_until(lambda: threading.active_count() == 1 + IS_AIO)
    for _ in range(3):  # an event loop frees what the collector has found
        gc.collect()
        db.get("absent")
    if IS_AIO:
        run(drop_cancelled_timers)
    return memory_and_descriptors()


async def drop_cancelled_timers():
    """An event loop keeps up to 100 cancelled timers. With more, its next turn frees them all."""
    for _ in range(200):
        asyncio.get_running_loop().call_later(3600, print).cancel()
    await asyncio.sleep(0)


def memory_and_descriptors():
    """Return the bytes from malloc, Python's small blocks, and the descriptors."""
    sys._clear_type_cache()
    heap = mallinfo()
    return heap.uordblks + heap.hblkhd, sys.getallocatedblocks(), len(os.listdir("/proc/self/fd"))


class Volume(Case):
    def make_calls(self, count):
        """Make at least that many calls, and one of each kind that opens an object."""
        db, key = self.db, self.key
        for _ in range(count // 200):
            db.put(key, bytes(100))
            self.assertRaises(cairn.ConditionError, db.put, key, "v", if_absent=True)
        for _ in range(count // 3):
            db.get(key), db.entry(key), db.get("absent")
        increment(db, "count")
        db.increment("count"), db.get_many([key] * 20), db.delete_prefix("count")
        take_lock(db, "lock")
        with db.writer(key) as file:
            file.write(b"v")
        # These objects are left to the collector.
        db.reader(key).read()
        db.snapshot().get(key)
        next(db.scan(key))
        next(db.mirror(key))
        connect().get(key)

    def test_leaks(self):
        for _ in range(30):
            self.make_calls(200)
        before, calls = usage(self.db), int(os.environ.get("CALLS", 20000))
        for _ in range(100):
            self.make_calls(calls // 100)
        heap, blocks, descriptors = (now - then for now, then in zip(usage(self.db), before))
        print(f"{calls} calls added {heap} bytes, {blocks} blocks and {descriptors} descriptors")
        self.assertLess(heap, 64 << 10)
        self.assertLess(blocks, 100)
        self.assertLess(descriptors, 5)  # a handle connects when it first needs to

    def test_mirror_recovers_where_a_watch_falls_behind(self):
        self.db.put("m/gone", "v")
        watch, mirror = self.db.watch("m/"), self.db.mirror("m/")
        self.assertEqual(next(mirror), {"m/gone": b"v"})
        for n in range(2000):
            self.db.put("m/busy", bytes(1000))
            if n == 1000:
                self.db.delete("m/gone")
        self.db.put("m/busy", "last")
        with self.assertRaises(cairn.TooOldError):
            next(change for change in watch if change.value == b"last")
        self.assertEqual(next(state for state in mirror if state.get("m/busy") == b"last"),
                         {"m/busy": b"last"})

    def test_a_watch_does_not_skip_a_value_that_is_gone(self):
        watch, mirror = self.db.watch("v/"), self.db.mirror("v/")
        self.assertEqual(next(mirror), {})
        values = [bytes([n]) * 4000 for n in range(40)]  # the node keeps only their changes
        for value in values:
            self.db.put("v/busy", value)
        with self.assertRaisesRegex(cairn.TooOldError, "v/busy.*mirror"):
            for value in values:
                self.assertEqual(watch.poll(60).value[0], value[0])
        self.assertIn({"v/busy": values[-1]}, mirror)
