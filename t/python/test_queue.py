"""The job queue, on nodes whose process ids are in NODE_PIDS, and whose values have 300 MiB."""

import logging
import signal
import subprocess
import sys
import threading
import time
from unittest import mock

import cairn
from cairn import _native
from cairn._values import write_request
from .common import IS_AIO, Case, blocking_only, connect, wait_until
from .test_outages import outage

logging.getLogger("cairn").addHandler(logging.NullHandler())

# Each job is an expression, whose value is the result.
WORKER = """
import cairn, multiprocessing, os, signal, subprocess, sys, time
queue = cairn.connect(timeout=None).queue(sys.argv[1])
def ask():
    print("working", flush=True)
    return input()
exec(sys.argv[2])
queue.run(lambda job: eval(job), ttl=int(sys.argv[3]), until_empty=True)
"""

# Stops a worker at each line of the queue and the lock in turn, and prints the claims that stay.
STOPPED = """
import asyncio, cairn, cairn.aio, itertools, os, signal, sys
client, top = sys.argv[1:]
db = cairn.connect(timeout=120)
def trace(frame, event, argument):
    is_finalizer = frame.f_code.co_name == "_release_all"  # Python would print the interrupt
    if frame.f_code.co_filename.endswith(("_queue.py", "_lock.py")) and not is_finalizer:
        if event == "line" and next(lines) == turn:
            signal.raise_signal(signal.SIGTERM)
        return trace
async def serve():
    async def work(job):
        return job
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with cairn.aio.connect(timeout=120) as db:
        sys.settrace(trace)
        await db.queue(top).run(work, ttl=600, until_empty=True)
for turn in itertools.count():
    db.queue(top).put("x", name="a")
    if os.fork() == 0:
        lines = itertools.count()
        try:
            if client == "aio":
                asyncio.run(serve())
            else:
                sys.settrace(trace)
                db.queue(top).run(bytes.upper, ttl=600, until_empty=True)
        finally:
            os._exit(next(lines) > turn)
    if os.wait()[1] == 0:
        break
    if db.delete(top + "claims/a"):
        print("a claim after line", turn)
assert turn > 100
"""


class QueueCase(Case):
    def setUp(self):
        super().setUp()
        self.top = self.key + "/"
        self.queue = self.db.queue(self.top)

    def state(self):
        return {each.key.removeprefix(self.top): each.value for each in self.db.scan(self.top)}

    def drain(self, work=bytes.upper, **options):
        """Run all jobs, and return those that `work` was called with."""
        calls = []
        self.queue.run(lambda job: calls.append(job) or work(job), until_empty=True, **options)
        return calls

    def store_as_a_mount(self, name, value, is_unfinished):
        """Put a job, or with None set only its mark. See src/client/files/record_stamp.h."""
        key = self.top + "jobs/" + name
        verb = _native.SETATTR if value is None else _native.PUT
        request = write_request(verb, key, value or b"")
        request.attributes.mask = 256
        request.attributes.mode = (1 << 12 | is_unfinished) << 16
        with cairn.connect(timeout=120) as db:
            db._pool.call("put", key, request, bool)

    def serve(self, work=bytes.upper, **options):
        thread = threading.Thread(target=self.queue.run, args=[work], kwargs=options, daemon=True)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(self.queue.stop)


class Jobs(QueueCase):
    def test_one_worker_keeps_the_order(self):
        jobs = [b"job %d" % n for n in range(150)]
        results = {"results/" + self.queue.put(job): job.upper() for job in jobs}
        self.assertEqual(self.drain(), jobs)
        self.assertEqual(self.state(), results)

    def test_directories(self):
        for prefix, options, result in [("queue/", {}, "results/a"), ("mail", {}, "mail/results/a"),
                                        ("queue", {"results": self.top + "out"}, "out/a")]:
            self.queue = self.db.queue(self.top + prefix, **options)
            self.queue.put("x", name="a")
            self.drain()
            self.assertTrue(self.db.delete(self.top + result))
            self.assertEqual(self.state(), {})

    def test_results(self):
        results = {b"none": None, b"empty": "", b"dict": {}, b"surrogate": "\ud800",
                   b"huge": bytes(301 << 20), b"sub/\xff": bytearray(b"x")}
        for job in results:
            self.queue.put(job, name=job)
        with self.assertLogs("cairn") as logs:
            self.assertEqual(self.drain(results.get), sorted(results))
        self.assertRegex(logs.output[0], "jobs/dict.*result cannot be stored.*not dict")
        self.assertEqual(self.state(), {
            "results/empty": b"", "results/sub/\udcff": b"x", "failed/dict": b"dict",
            "failed/surrogate": b"surrogate", "failed/huge": b"huge"})

    def test_job_that_raises_has_its_attempts_each_time_it_is_added(self):
        for options, count in ({}, 3), ({}, 3), ({"attempts": 1}, 1):
            self.queue.put("x", name="a")
            with self.assertLogs("cairn") as logs:
                self.assertEqual(len(self.drain(int, **options)), count)
            self.assertIn("ValueError", logs.output[0])
            self.assertEqual(self.state(), {"failed/a": b"x"})

    def test_unfinished_job_waits_for_its_close(self):
        self.store_as_a_mount("a", b"first", is_unfinished=True)
        self.queue.put("x", name="b")
        self.serve()
        wait_until(lambda: "results/b" in self.state())
        self.assertEqual(self.state(), {"jobs/a": b"first", "results/b": b"X"})
        self.store_as_a_mount("a", b"first second", is_unfinished=True)
        self.store_as_a_mount("a", None, is_unfinished=False)
        wait_until(lambda: "results/a" in self.state())
        self.assertEqual(self.db.get(self.top + "results/a"), b"FIRST SECOND")

    def test_unfinished_job_without_a_writer_fails(self):
        self.enterContext(mock.patch.object(_native, "WRITER_SILENT_MS", 1000))
        for name, value in ("a", b"first"), ("empty", b""):
            self.store_as_a_mount(name, value, is_unfinished=True)
        with self.assertLogs("cairn") as logs:
            # A node that has just started or stalled cannot tell yet that nobody reports the file.
            wait_until(lambda: self.drain() or "jobs/" not in "".join(self.state()))
        self.assertRegex(logs.output[0], "jobs/.*may be incomplete: its writer's mount ended")
        self.assertEqual(self.state(), {"failed/a": b"first", "failed/empty": b""})

    def test_job_has_one_outcome(self):
        failure = "oops", {"failed/a": b"oops"}
        for job, outcome in [("1", {"results/a": b"1"}), failure, ("2", {"results/a": b"2"}),
                             failure, ("0", {})]:
            self.queue.put(job, name="a")
            self.drain(lambda job: job if int(job) else None, attempts=1)
            self.assertEqual(self.state(), outcome)

    def test_result_that_work_has_stored_stays(self):
        self.queue.put("x", name="a")
        self.drain(lambda job: self.db.put(self.top + "results/a", job) and None)
        self.assertEqual(self.state(), {"results/a": b"x"})

    def test_pauses_grow_and_apply_to_every_worker(self):
        def work(job):
            times.append(time.monotonic())
            return job if len(times) == 3 else 1 / 0
        times = []
        self.queue.put("x", name="a")
        self.serve(work, backoff=2)
        self.drain(work, backoff=2)
        self.assertEqual(self.state(), {"results/a": b"x"})
        self.assertGreater(times[1] - times[0], 1.9)
        self.assertGreater(times[2] - times[1], 3.9)

    def test_paused_jobs_hold_up_no_other(self):
        calls = []
        self.db.transact(lambda t: [t.put(f"{self.top}jobs/a{n}", "x") for n in range(140)])
        self.queue.put("1", name="b")
        self.serve(lambda job: calls.append(job) or str(int(job)), backoff=3600)
        wait_until(lambda: self.db.get(self.top + "results/b"))
        self.queue.put("2", name="a0")  # a new job, which does not inherit the pause
        wait_until(lambda: self.db.get(self.top + "results/a0"))
        self.assertEqual(sorted(calls), [b"1", b"2"] + [b"x"] * 140)

    def test_replaced_job_runs_again_even_with_the_same_value(self):
        def work(job):
            if (turn := next(turns)) < 5:
                self.queue.put(job, name="a")
            return str(turn) if turn % 2 else 1 / 0
        turns = iter(range(6))
        self.queue.put("x", name="a")
        self.drain(work, attempts=2)
        self.assertEqual(self.state(), {"results/a": b"5"})

    def test_deleted_job_leaves_nothing(self):
        self.queue.put("x", name="a")
        self.drain(lambda _: str(self.db.delete(self.top + "jobs/a")))
        self.assertEqual(self.state(), {})

    def test_large_jobs(self):
        self.serve(lambda job: job.upper() if job.islower() else 0)
        self.queue.put(b"x" * (9 << 20), name="a")
        self.queue.put(b"Y" * (9 << 20), name="b")
        wait_until(lambda: not list(self.db.keys(self.top + "jobs/")))
        self.assertTrue(self.db.get(self.top + "results/a") == b"X" * (9 << 20))
        self.assertTrue(self.db.get(self.top + "failed/b") == b"Y" * (9 << 20))

    def test_other_keys_stay_and_hide_no_job(self):
        names = ["", "d/", ".a.swp", "a~", "#a#", "a.tmp", "a.part", ".git/HEAD",
                 "n" * (506 - len(self.top))]
        others = {"jobs/" + name: b"x" for name in names} | {f"jobs/{n}": b"" for n in range(300)}
        self.db.transact(lambda t: [t.put(self.top + key, others[key]) for key in others])
        with self.db.writer(self.top + "jobs/huge") as file:
            file.seek(256 << 20)
            file.write(b"x")
        self.queue.put("z", name="z")
        with self.assertLogs("cairn") as logs:
            self.drain()
        self.assertRegex(" ".join(logs.output), "huge.*at most 256 MiB.*nnn.*name may have")
        self.assertTrue(self.db.delete(self.top + "jobs/huge"))
        self.assertEqual(self.state(), others | {"results/z": b"Z"})
        for name in names:
            self.assertRaises(cairn.UsageError, self.queue.put, "x", name=name)

    def test_bad_arguments(self):
        self.assertRaises(cairn.UsageError, self.db.queue, "")
        self.assertRaises(cairn.UsageError, self.db.queue, "q", results="q/jobs/done")
        self.assertRaises(cairn.UsageError, self.queue.put, "")
        self.assertRaises(cairn.UsageError, self.drain, attempts=0)
        self.assertRaises(cairn.UsageError, self.drain, ttl=0.5)
        self.assertRaises(cairn.UsageError, self.drain, backoff=-1)

    @blocking_only
    def test_unsuitable_work(self):
        async def work(job):
            pass
        self.assertRaises(TypeError, self.queue.run, work)
        self.assertRaises(TypeError, self.queue.run, None)

    def test_stopped_worker_leaves_no_claim(self):
        command = [sys.executable, "-c", STOPPED, "aio" if IS_AIO else "blocking", self.top]
        self.assertEqual(subprocess.check_output(command, text=True), "")

    def test_early_name_does_not_wait_for_the_backlog(self):
        def work(job):
            self.queue.stop() if job == b"early" else self.queue.put("early", name="a")
        self.db.transact(lambda t: [t.put(f"{self.top}jobs/b{n}", "x") for n in range(500)])
        self.assertLessEqual(self.drain(work).index(b"early"), 128)

    def test_job_outlasts_the_ttl(self):
        calls = []
        self.queue.put("x")
        self.serve(lambda job: calls.append(job) or time.sleep(14))
        wait_until(lambda: calls)
        self.assertEqual(self.drain(), [])

    @blocking_only
    def test_workers_of_a_backlog_rarely_meet(self):
        self.db.transact(lambda t: [t.put(f"{self.top}jobs/{n}", "x") for n in range(400)])
        with mock.patch.object(self.db, "lock", wraps=self.db.lock) as lock:
            for _ in range(8):
                self.serve()
            self.drain()
        print(f"9 busy workers tried {lock.call_count} claims for 400 jobs")
        self.assertLess(lock.call_count, 3 * 400)

    def test_outage_longer_than_the_timeout_loses_no_work(self):
        calls, may_end = [], threading.Event()
        self.queue.put("x", name="a")
        self.queue = self.enterContext(connect(timeout=5)).queue(self.top)
        self.serve(lambda job: calls.append(job) or may_end.wait(60) and job, ttl=4)
        wait_until(lambda: calls)
        with self.assertLogs("cairn") as logs, outage():
            may_end.set()
            wait_until(lambda: "will retry" in str(logs.output))
        self.db.put(self.top + "jobs/b", "y")
        wait_until(lambda: self.state() == {"results/a": b"x", "results/b": b"y"})
        self.assertEqual(calls, [b"x", b"y"])


class ProcessCase(QueueCase):
    def start(self, setup="", ttl=60):
        worker = self.enterContext(subprocess.Popen(
            [sys.executable, "-c", WORKER, self.top, setup, str(ttl)], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        self.addCleanup(worker.kill)
        return worker

    def start_working(self, *arguments, **options):
        worker = self.start(*arguments, **options)
        self.assertEqual(worker.stdout.readline(), "working\n")
        with open(f"/proc/{worker.pid}/stat") as stat:  # Python misses a signal just before a read
            wait_until(lambda: stat.seek(0) or ") S " in stat.read())
        return worker


class Processes(ProcessCase):
    def test_job_that_kills_its_worker_fails(self):
        for job, code in (b"os.kill(os.getpid(), 9)", -9), (b"sys.exit(7)", 7):
            self.queue.put(job, name="a")
            self.assertEqual([self.start(ttl=2).wait(60) for _ in range(4)], [code] * 3 + [0])
            self.assertEqual(self.state(), {"failed/a": job})

    def test_signals_give_the_job_back(self):
        self.queue.put("ask()", name="a")
        for number, setup, code in [
                (signal.SIGINT, "", -2), (signal.SIGTERM, "", -15),
                (signal.SIGTERM, "signal.signal(15, lambda *_: sys.exit(0))", 0),
                (signal.SIGTERM, "signal.signal(15, lambda *_: 1 / 0)", 1)]:
            worker = self.start_working(setup)
            worker.send_signal(number)
            self.assertEqual(worker.wait(60), code)
            self.assertEqual(self.state(), {"jobs/a": b"ask()"})

    def test_stop_lets_the_job_end(self):
        self.queue.put("ask()", name="a")
        self.queue.put("ask()", name="b")
        worker = self.start_working("signal.signal(15, lambda *_: queue.stop())")
        worker.terminate()
        self.assertEqual(worker.communicate("done\n", 60), ("", ""))
        self.assertEqual(self.state(), {"results/a": b"done", "jobs/b": b"ask()"})

    def test_sigterm_ends_a_worker_during_an_outage(self):
        self.queue.put("ask()")
        worker = self.start_working()
        with outage():
            worker.terminate()
            self.assertEqual(worker.wait(60), -15)

    def test_sigterm_ends_a_worker_that_claims_during_an_outage(self):
        self.queue.put("ask()")
        for setup, code in ("", -15), ("signal.signal(15, lambda *_: sys.exit(3))", 3):
            worker = self.start_working(
                f"{setup}\nenter = cairn._lock.Locker.__enter__\n"
                "cairn._lock.Locker.__enter__ = lambda self: ask() or enter(self)")
            with outage():
                worker.terminate()
                worker.communicate("\n", 60)
            self.assertEqual(worker.returncode, code)

    def test_child_of_a_job_dies_of_sigterm(self):
        self.queue.put("[p := multiprocessing.Process(target=signal.raise_signal, args=[15]),"
                       " p.start(), p.join(), str(p.exitcode)][-1]", name="a")
        self.assertEqual(self.start().wait(60), 0)
        self.assertEqual(self.state(), {"results/a": b"-15"})

    def test_stalled_worker_stores_no_second_result(self):
        self.queue.put("ask()", name="a")
        worker = self.start_working(ttl=2)
        worker.send_signal(signal.SIGSTOP)
        self.drain()
        worker.send_signal(signal.SIGCONT)
        worker.communicate("late\n", 60)
        self.assertEqual((worker.returncode, self.state()), (0, {"results/a": b"ASK()"}))
