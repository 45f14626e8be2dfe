"""Programs that forget an `await` or a `close`, catch too much, or shut down in a hurry."""

import asyncio
import contextvars
import csv
import functools
import gc
import io
import os
import pickle
import select
import signal
import subprocess
import time
import warnings
from contextlib import asynccontextmanager, contextmanager, suppress
from unittest import mock

import cairn.aio
from .common import Case, wait_until
from .test_outages import outage
from .test_queue import ProcessCase, QueueCase


class Forgotten(Case):
    def setUp(self):
        super().setUp()
        self.enterContext(warnings.catch_warnings(action="ignore"))
        self.aio = cairn.aio.connect(timeout=120)
        self.db.put(self.key, "old")

    def test_await_of_a_write(self):
        async def save():
            async with self.aio.writer(self.key) as file:
                pickle.dump("new", file)
        self.assertRaisesRegex(cairn.UsageError, "not awaited", asyncio.run, save())
        self.assertEqual(self.db.get(self.key), b"old")

    def test_await_in_a_transaction(self):
        call = self.aio.transact(lambda t: t.get("absent") and t.delete(self.key))
        self.assertRaisesRegex(TypeError, "await", asyncio.run, call)
        self.assertEqual(self.db.get(self.key), b"old")

    def test_close_of_a_text_wrapper(self):
        for count in 1, 5000:
            with self.db.writer(self.key) as file:
                rows = csv.writer(io.TextIOWrapper(file, "utf-8", newline=""))
                rows.writerows(["ab"] * count)
            self.assertTrue(self.db.get(self.key) == b"a,b\r\n" * count)

    def test_other_writers_do_not_search_for_wrappers(self):
        with mock.patch("gc.get_referrers") as search:
            with self.db.writer(self.key) as file:
                pickle.dump("new", file)
            with self.db.writer(self.key) as file, io.TextIOWrapper(file, "utf-8") as text:
                text.write("new")
        search.assert_not_called()

    def test_conversion_of_a_setting_to_a_number(self):
        self.assertRaisesRegex(TypeError, "seconds.*not '5'", cairn.connect, timeout="5")
        for option in "ttl", "fence", "if_version":
            with self.assertRaisesRegex(TypeError, "must be a number.*not '5'"):
                self.db.put(self.key, "new", **{option: "5"})

    def test_close_of_a_loop(self):
        gc.collect()
        before = len(os.listdir("/proc/self/fd"))
        for _ in range(10):
            asyncio.new_event_loop().run_until_complete(self.aio.get(self.key))
        gc.collect()
        self.assertLess(len(os.listdir("/proc/self/fd")), before + 10)

    def test_with_block_of_a_lock(self):
        with self.assertLogs("cairn") as logs:
            lock = self.db.lock("dropped").__enter__()
        self.assertIn("lock 'dropped': released", logs.output[0])
        self.assertEqual((lock.held, self.db.get("dropped")), (False, None))


class Frameworks(Case):
    def test_lock_is_released_despite_a_cancellation_at_every_await_as_by_anyio(self):
        async def hold():
            async with cairn.aio.connect(timeout=120) as db, db.lock(self.key, ttl=600) as lock:
                started.set()
                await lock.sleep()

        async def main():
            task = asyncio.create_task(hold())
            await started.wait()
            with outage():
                for _ in range(100):
                    await asyncio.sleep(0, task.cancel())
                self.assertFalse(task.done(), "the loop would end before the release")
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())
        started = asyncio.Event()
        with mock.patch("cairn._aio_lock._CANCELLED_RELEASE_S", 60):
            asyncio.run(main())
        self.assertIsNone(self.db.get(self.key))

    def test_requests_share_a_thread_and_a_lock_as_in_fastapi(self):
        def step(function, *arguments):
            return contextvars.copy_context().run(function, *arguments)
        locker = self.db.lock(self.key, ttl=600, wait=0)
        with locker:
            self.assertRaisesRegex(cairn.UsageError, "reentrant", step, locker.__enter__)
        step(locker.__enter__)
        self.assertRaises(cairn.LockHeldError, step, locker.__enter__)
        step(locker.__exit__, None)
        self.assertIsNone(self.db.get(self.key))

    def test_lock_above_another_decorator(self):
        def decorated(function, convert=lambda result: result):
            return functools.wraps(function)(lambda: convert(function()))

        async def coroutine():
            return self.db.get(self.key)

        def generator():
            yield self.db.get(self.key)

        async def stream():
            yield
        self.enterContext(warnings.catch_warnings(action="ignore"))
        locker = self.db.lock(self.key)
        for function in (*map(decorated, (coroutine, generator, stream)),
                         contextmanager(generator), asynccontextmanager(stream)):
            self.assertRaisesRegex(TypeError, "without the lock", locker(function))
        self.assertIsNotNone(locker(decorated(coroutine, asyncio.run))())
        self.assertIsNotNone(locker(decorated(generator, list))()[0])
        self.assertEqual(list(locker(lambda: (each for each in "ab"))()), ["a", "b"])

    def test_missing_poll_as_under_eventlet(self):
        with mock.patch.dict(vars(select)):
            del select.poll
            self.assertRaisesRegex(cairn.UsageError, "eventlet.*gevent", cairn.connect)


class Workers(ProcessCase):
    def test_caught_signal_gives_the_job_back(self):
        setup = "def careless():\n try: return ask()\n except: pass"
        for number in signal.SIGTERM, signal.SIGINT:
            self.queue.put("careless()", name="a")
            worker = self.start_working(setup)
            worker.send_signal(number)
            self.assertEqual((worker.wait(60), self.state()), (-number, {"jobs/a": b"careless()"}))

    def test_failing_worker_slows_down_until_a_job_succeeds(self):
        for job in "x" * 10 + "1x":
            self.queue.put(job)
        with mock.patch("cairn._queue.time", wraps=time) as clock:
            clock.sleep.return_value = None
            self.drain(lambda job: str(int(job)), attempts=1)
        self.assertEqual([call.args[0] for call in clock.sleep.call_args_list],
                         [0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 1.28, 2, 2, 0.01])

    def test_advice_about_a_quota_drains_the_queue(self):
        def quota(*arguments):
            subprocess.run([os.environ.get("BUILD", "build") + "/bin/cairn", "quota", *arguments],
                           check=True, capture_output=True)

        def is_full():
            with suppress(cairn.LimitError):
                return not self.queue.put("x")
            return True
        quota("set", self.top, "--keys", "3")
        wait_until(is_full)
        with self.assertLogs("cairn") as logs:
            self.serve()
            wait_until(lambda: logs.output)
        self.assertIn("only on its jobs/", logs.output[0])
        quota("set", self.top + "jobs/", "--keys", "3")
        quota("remove", self.top)
        wait_until(lambda: not list(self.db.keys(self.top + "jobs/")))


class Tasks(QueueCase):
    def run_worker(self, work, beside=None):
        async def main():
            async with cairn.aio.connect(timeout=120) as db:
                task = asyncio.create_task(db.queue(self.top).run(work, until_empty=True))
                await (beside(task) if beside else task)
        self.queue.put("x", name="a")
        asyncio.run(main())

    def gives_back(self, end, caught=()):
        async def work(job):
            started.set()
            with suppress(caught):
                await asyncio.Future()

        async def beside(task):
            await started.wait()
            await end(task)
        started = asyncio.Event()
        self.run_worker(work, beside)
        wait_until(lambda: "claims/a" not in self.state())
        self.assertEqual(self.state(), {"jobs/a": b"x"})

    def test_caught_cancellation(self):
        self.gives_back(lambda task: task.cancel() and asyncio.wait([task]), BaseException)

    def test_cancellation_at_every_await_as_by_anyio(self):
        async def end(task):
            while task.cancel():
                await asyncio.sleep(0)
        self.gives_back(end)

    def test_close_just_after_the_cancellation(self):
        self.gives_back(lambda task: asyncio.sleep(0, task.cancel()))

    def test_close_without_a_cancellation(self):
        self.gives_back(lambda task: asyncio.sleep(0))

    def test_failed_task_group_is_no_cancellation(self):
        async def work(job):
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.to_thread(int, job))
        with mock.patch("asyncio.sleep", wraps=asyncio.sleep) as sleep:
            self.run_worker(work)
        sleep.assert_any_call(0.04)
        self.assertEqual(self.state(), {"failed/a": b"x"})

    def test_exit_uses_an_attempt(self):
        async def work(job):
            raise SystemExit
        self.assertRaises(SystemExit, self.run_worker, work)
        self.assertIn("attempts/a", self.state())
