"""The clusters, their data, and runs of `cairn-faulty`."""
import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from disk import Disk

SECOND = 1_000_000
MIB = 1 << 20
CRASH_EXIT = 99
DEADLINE_S = 300


class Violation(Exception):
    pass


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Violation(problem)


def user_names(packed: bytes) -> frozenset[bytes]:
    """Returns the checker's users in a packed Users, which also has the names of removed ones."""
    # The tag and the size of Users.users, and then those of User.name.
    found = re.findall(rb"\x0a[\x80-\xff]*[\x00-\x7f]\x0a(.)(user-\d+)", packed, re.S)
    return frozenset(name[:size[0]] for size, name in found)


@dataclass
class State:
    """What a cluster has. `inodes` gives each hard link the key of its inode."""
    keys: dict[str, str] = field(default_factory=dict)
    inodes: dict[str, str] = field(default_factory=dict)
    users: frozenset[bytes] = frozenset()


@dataclass
class Run:
    exit: int
    reports: list[Any]
    errors: str
    calls: list[tuple[str, str]]

    def __str__(self) -> str:
        return f"exit {self.exit}: " + re.sub(r"-{20,}", "-", self.errors.strip())[:900]


class Cluster:
    """One node, and a connection to it."""

    def __init__(self, build: Path, directory: Path, port: int):
        self.build, self.directory, self.address = build, directory, f"127.0.0.1:{port}"
        self.processes: list[subprocess.Popen[str]] = []
        self.first_users = ""

    def start(self) -> None:
        """Replaces the cluster by a new one."""
        self.stop()
        log = Path(f"{self.directory}.log")
        with log.open("w") as file:
            node = subprocess.Popen(
                [self.build / "bin/cairnd", "--standalone", "--data", self.directory, "--listen",
                 self.address, "--partitions", "16", "--reserve-bytes", "1MiB",
                 "--keep-replaced", "1s"], stdout=file, stderr=file, text=True)
        self.processes.append(node)
        deadline = time.monotonic() + DEADLINE_S
        while " ready " not in log.read_text():
            assert node.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.005)
        self.connect()

    def connect(self) -> None:
        self.processes.append(subprocess.Popen(
            [self.build / "t/backup_keys", self.address], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def stop(self) -> None:
        while self.processes:
            with self.processes.pop() as process:
                process.kill()
        shutil.rmtree(self.directory, ignore_errors=True)

    def ask(self, request: str) -> list[str]:
        client, lines = self.processes[-1], []
        assert client.stdin and client.stdout
        print(request, file=client.stdin, flush=True)
        while not (line := client.stdout.readline()).startswith("= "):
            assert line, f"backup_keys has ended during `{request}`"
            lines.append(line.rstrip("\n"))
        require(line == "= ok\n", f"`{request[:40]}` fails: {line[2:].strip()}")
        return lines

    def edit(self, *words: str, text: str = "") -> None:
        """Runs a command of the ordinary `cairn`."""
        done = subprocess.run(
            [self.build / "bin/cairn", "--endpoints", self.address, "--timeout", "60s", *words],
            input=text, text=True, capture_output=True, timeout=DEADLINE_S)
        assert done.returncode == 0, done.stderr

    def troubles(self) -> list[str]:
        done = subprocess.run(
            [self.build / "bin/cairn", "--endpoints", self.address, "--timeout", "60s", "-o",
             "json", "health"], text=True, capture_output=True, timeout=DEADLINE_S)
        return [found["trouble"] for found in json.loads(done.stdout)["troubles"]]

    def state(self) -> State:
        users, *lines = self.ask("dump")
        records = {key: rest for key, *rest in (line.split(" ") for line in lines)}
        state = State(users=user_names(bytes.fromhex(users)))
        for key, (inode, xattrs, rest) in records.items():
            if key.startswith(".cairn-"):
                continue
            if inode != "-":
                state.inodes[key] = inode
                _, xattrs, rest = records.get(inode, ("-", "-", "a link without its inode"))
            if xattrs in records:
                rest += ",xattrs:" + records[xattrs][2].split(",mode")[0]
            state.keys[key] = rest
        return state

    def wipe(self) -> None:
        """Deletes all keys, and all users but the first."""
        self.ask("wipe")
        self.ask(f"users {self.first_users}")


class World:
    """The source, whose data changes in generations, and a target to restore into."""

    def __init__(self, build: Path, root: Path, ports: list[int]):
        self.build, self.root = build, root
        self.source = Cluster(build, root / "source", ports[0])
        self.target = Cluster(build, root / "target", ports[1])
        self.disk = Disk(root)
        # Merging depends on the date's remainder, so every run starts at a full hour.
        self.clock_us = (int(time.time()) // 3600 - 24) * 3600 * SECOND
        self.generation = 0
        self.present = State()

    def start(self) -> None:
        """Gives both clusters the same administrator."""
        os.environ.pop("CAIRN_TOKEN", None)
        self.source.start()
        token = self.root / "token"
        self.source.edit("user", "add", "root", "--admin", "--keep-open", "--save", str(token))
        os.environ["CAIRN_TOKEN"] = token.read_text().strip()
        self.source.connect()
        self.target.first_users = self.source.ask("dump")[0]
        self.target.start()
        self.target.wipe()

    def stop(self) -> None:
        self.source.stop()
        self.target.stop()

    def record_name(self) -> str:
        return f"{socket.gethostname()}:{self.disk.path.resolve()}"

    def errors(self) -> str:
        """Returns the standard error of the present or the last run."""
        return (self.root / "errors").read_text(errors="replace")

    def forget_directory(self) -> None:
        """Keeps a backup from noticing that the directory has lost the last case's backups."""
        self.source.ask(f"forget {self.record_name()}")

    def change(self, width: int = 0, is_large: bool = False, has_user: bool = False) -> None:
        """Begins the next generation. Of `width` long keys it changes half, and deletes some."""
        self.generation += 1
        now = self.generation
        rows: list[dict[str, Any]] = [
            {"key": "file", "value": f"text {now}", "mode": "0640", "uid": now, "gid": 7,
             "xattrs": {"user.generation": str(now)}},
            {"key": f"short-lived/{now}", "value": "x"},
            {"key": "ttl", "value": "", "expires_at": f"{2100 + now % 50}-01-01T00:00:00Z"}]
        for name in ("new", "old") if now == 1 else ("new",):
            rows += [{"key": f"{place}/{name}", "value": f"{name} {now}", "mode": "0644",
                      "link": f"{len(rows):016x}", "xattrs": {"user.link": str(now)}}
                     for place in ("a", "z")]
        wide = {i: f"wide/{i:04}{'-' * 440}" for i in range(width)}
        rows += [{"key": key, "value": f"{i} of {now} " * 20}
                 for i, key in wide.items() if now == 1 or (i + now) % 2]
        self.source.edit("import", "-", text="".join(json.dumps(r) + "\n" for r in rows))
        for key in [f"short-lived/{now - 1}", *(wide[i] for i in wide if (i + now) % 46 == 0)]:
            self.source.ask(f"delete {key}")
        if now == 1:
            self.source.ask("write medium 0 70000 1")
            self.source.ask(f"write large {8 * MIB} 70000 1")
        if is_large:
            self.source.ask(f"write medium {5000 * (now % 14)} 100 {now}")
            self.source.ask(f"write large {8 * MIB + 100 * (now % 600)} 100 {now}")
        if has_user:
            self.source.edit("user", "add", f"user-{now}", "--no-token")
        self.present = self.source.state()

    def must(self, cluster: Cluster, *words: str) -> Run:
        run = self.run(cluster, *words)
        require(run.exit == 0, f"`{' '.join(words)}` fails without a fault: {run}")
        return run

    def run(self, cluster: Cluster, *words: str, fault: str = "",
            goes_on: Callable[[list[Any], int, int], bool] | None = None) -> Run:
        """Runs a command, in which DIR is the backup directory.

        At each sleep, `goes_on` gets the reports so far, the number of calls and the time since the
        start in µs. If it returns false, the command gets SIGTERM.
        """
        settings = {"BACKUP_TRACE": str(self.disk.trace), "BACKUP_CLOCK": str(self.clock_us),
                    "BACKUP_FAULT": fault, "BACKUP_PAUSE": "1" if goes_on else ""}
        command = [str(self.build / "bin/cairn-faulty"), "--endpoints", cluster.address,
                   "--timeout", "60s", "-o", "jsonl",
                   *(str(self.disk.path) if word == "DIR" else word for word in words)]
        reports, passed_us = [], 0
        with open(self.root / "errors", "w") as errors, \
                subprocess.Popen(command, env=os.environ | {k: v for k, v in settings.items() if v},
                                 stdin=subprocess.PIPE, bufsize=0,
                                 stdout=subprocess.PIPE, stderr=errors) as process:
            watchdog = threading.Timer(DEADLINE_S, process.kill)
            watchdog.start()
            try:
                assert process.stdout
                for line in open(process.stdout.fileno(), closefd=False):
                    if line.startswith(("{", "[")):
                        reports.append(json.loads(line))
                    elif line.startswith("pause ") and goes_on and process.stdin:
                        calls, passed_us = map(int, line.split()[1:])
                        if not process.stdin.closed and goes_on(reports, calls, passed_us):
                            process.stdin.write(b".")
                        else:
                            process.stdin.close()
                process.wait()
            finally:
                watchdog.cancel()
                process.kill()
        if words[0] == "backup":
            self.clock_us += (passed_us // SECOND + 1) * SECOND
        run = Run(process.returncode, reports, self.errors(), self.disk.follow())
        require(0 <= run.exit <= 7 or (run.exit == CRASH_EXIT and fault.endswith("crash")),
                f"`{' '.join(words)}` hangs or aborts: {run}")
        require(run.errors or run.exit in (0, CRASH_EXIT), f"`{words[0]}` fails silently: {run}")
        return run
