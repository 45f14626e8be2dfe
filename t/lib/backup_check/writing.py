"""Faults in `cairn backup`.

A case starts from a copy of a directory with a few backups, and runs the command with one fault.
It then changes the source, runs the command without a fault, and loses power. After each run, all
backups that the directory offers must restore exactly, and those that were reported must be among
them, unless the retention policy has expired them.

After an attempt that fails, `cairn health` must show the error that the command has printed. After
the next good one, it must show none.
"""
import random
import re
import time
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import oracle
from cases import Case, Scenario, call_cases, save_template
from world import CRASH_EXIT, SECOND, Run, State, World, require

# `--follow` keeps all backups for 2 s, and then one of every 2 s until they are 4 s old.
YOUNG_S, STEP_S, OLD_S = 2, 2, 4
FOLLOW = ("--follow", "--every", "1s", "--retain", f"all:{YOUNG_S}s,{STEP_S}s:{OLD_S}s")
KEEP = 2
HEALTH_S = 10


@dataclass(frozen=True)
class Backup:
    state: State
    date_s: float | None = None  # None if it was not reported


def check_health(world: World, errors: str) -> None:
    """`errors` is what a failed attempt has printed, and empty after a good one."""
    deadline = time.monotonic() + HEALTH_S
    while True:
        troubles = "\n".join(world.source.troubles())
        causes = re.findall(rf"\({re.escape(world.record_name())}: (.+)\)$", troubles, re.M)
        if any(cause in errors for cause in causes) if errors else "backup" not in troubles:
            return
        require(time.monotonic() < deadline, f"health says '{troubles}' after '{errors}'")
        time.sleep(0.1)


def back_up(world: World, backups: dict[int, Backup], options: tuple[str, ...], cycles: int = 1,
            fault: str = "", **changes: Any) -> Run:
    """Runs the command, and adds what it reports. `--follow` sees a change after each backup."""
    states: list[State] = []
    last_s, judged = cycles, 0

    def goes_on(reports: list[Any], calls: int, passed_us: int) -> bool:
        nonlocal last_s, judged
        failures = re.findall("cannot back up: .*", world.errors())
        if len(failures) > judged:
            judged = len(failures)
            check_health(world, failures[-1])
        second = (passed_us - SECOND // 20) // SECOND + 1
        if fault and calls >= int(fault.split()[0]):
            last_s = min(last_s, second + 1)
        if len(reports) > len(states) and second < last_s:
            states.append(world.present)
            world.change(is_large=True, **changes)
        return passed_us < last_s * SECOND - SECOND // 20

    run = world.run(world.source, "backup", "DIR", *options, fault=fault,
                    goes_on=goes_on if "--follow" in options else None)
    for report, state in zip(run.reports, states + [world.present]):
        number = report["number"]
        require(number not in backups or backups[number].date_s is None,
                f"backup {number} is reported a second time")
        # A cycle that has failed may have left a backup, of the same data.
        for unreported in range(max(backups, default=0) + 1, number):
            backups[unreported] = Backup(state)
        backups[number] = Backup(state, datetime.fromisoformat(report["moment"]).timestamp())
    return run


class Writing(Scenario):
    options: tuple[str, ...] = ()
    earlier = 0  # backups in the directory at the start
    cycles = 1
    merges = False

    def prepare(self) -> list[Case]:
        world = self.world
        self.backups: dict[int, Backup] = {}
        self.restored: set[tuple[int, int, bytes]] = set()
        self.passed: set[tuple[int, int, bytes]] = set()
        world.change(is_large=True, has_user=True)
        for _ in range(self.earlier):
            back_up(world, self.backups, ())
            world.change(has_user=True)
        if "--follow" in self.options:
            back_up(world, self.backups, self.options, 7, has_user=True)
            world.change()
        self.template, self.clock_us = save_template(world), world.clock_us
        # Unlike all later runs, the first still finds the snapshot of the template's last backup.
        for _ in range(2):
            self.reset()
            calls = back_up(world, dict(self.backups), self.options, self.cycles).calls
        self.check_merging(calls)
        return call_cases(calls, self.merges)

    def check_merging(self, calls: list[tuple[str, str]]) -> None:
        removes = any(call == "unlink" and name.endswith(".values") for call, name in calls)
        require(removes == self.merges, "the scenario no longer merges and removes as it should")

    def reset(self) -> None:
        self.world.disk.fill(self.template)
        self.world.clock_us = self.clock_us
        self.world.forget_directory()

    def run(self, case: Case, choices: random.Random) -> None:
        world, backups = self.world, dict(self.backups)
        self.reset()
        run = back_up(world, backups, self.options, self.cycles, case.fault)
        case.confirm(run)
        if run.exit == 0:
            self.check_success(run)
        elif run.exit != CRASH_EXIT:
            check_health(world, run.errors)
        if run.exit == CRASH_EXIT:
            world.disk.lose_power(case.loss, choices)
        elif run.reports:
            world.disk.lose_power("everything", choices)
        # Many faults leave the same files, such as all that come before the first write.
        outcome = (run.exit, len(run.reports), world.disk.digest())
        if outcome in self.passed and not run.reports:
            return
        self.check(backups, f"after the fault ({run})")
        world.change()
        run = back_up(world, backups, self.options)
        require(run.exit == 0 and run.reports, f"the next run takes no backup: {run}")
        check_health(world, "")
        left = [path.name for path in world.disk.path.glob("[!.]*.part")]
        require(not left, f"the next run leaves {left}")
        self.check_success(run)
        world.disk.lose_power("everything", choices)
        self.check(backups, "after the next run")
        self.passed.add(outcome)

    def check_success(self, run: Run) -> None:
        require(run.reports, f"the command succeeds without a backup: {run}")

    def is_expired(self, number: int, backups: dict[int, Backup], good: list[int]) -> bool:
        return False

    def check(self, backups: dict[int, Backup], when: str) -> None:
        run, good = oracle.verify(self.world)
        for number in set(good) - backups.keys():
            backups[number] = Backup(self.world.present)
        for number, backup in list(backups.items()):
            if number not in good and backup.date_s is None:
                del backups[number]
            elif number not in good:
                require(self.is_expired(number, backups, good),
                        f"backup {number} was reported, but is lost {when}; verify: {good}, {run}")
        for number in good:
            self.check_restore(number, backups[number].state, number == max(good), when)
        require(run.exit == 0 or (run.exit == 3 and not backups),
                f"verify finds damage {when}: {run}")

    def check_restore(self, number: int, state: State, is_newest: bool, when: str) -> None:
        """Skips an older backup that has been restored from the same files before."""
        files = self.world.disk.digest(lambda name: name[0].isdigit() and int(name[:6]) <= number)
        identity = (number, hash(frozenset(state.keys.items())), files)
        if is_newest or identity not in self.restored:
            run, found = oracle.restore(self.world, *(() if is_newest else ("--at", str(number))))
            require(run.exit == 0, f"backup {number} cannot be restored {when}: {run}")
            oracle.require_exact(found, state, f"backup {number} {when}")
            self.restored.add(identity)


class Full(Writing):
    name, sample = "full", 30


class Incremental(Writing):
    name, sample = "incremental", 30
    earlier = 2


class Keep(Writing):
    name, sample = "keep", 50
    options, earlier, merges = ("--keep", str(KEEP)), 2 * KEEP - 1, True

    def check_success(self, run: Run) -> None:
        super().check_success(run)
        good = oracle.verify(self.world)[1]
        require(len(good) < 2 * KEEP, f"--keep succeeds, but leaves the backups {good}: {run}")

    def is_expired(self, number: int, backups: dict[int, Backup], good: list[int]) -> bool:
        return sum(later > number for later in good) >= KEEP


class Follow(Writing):
    name, sample = "follow", 30
    options, cycles, merges = FOLLOW, 2, True

    def check_success(self, run: Run) -> None:
        require(run.reports or run.errors, "--follow takes no backup, and does not say so")

    def is_expired(self, number: int, backups: dict[int, Backup], good: list[int]) -> bool:
        # An unreported backup is at most one cycle later than the one before it.
        dates: dict[int, float] = {}
        for known in sorted(backups):
            dates[known] = backups[known].date_s or max(dates.values(), default=0) + 1
        ages = {known: round(max(dates.values()) - date) for known, date in dates.items()}
        later = [ages[known] for known in good if known > number]
        return bool(later) and (ages[number] >= OLD_S or (
            ages[number] >= YOUNG_S and ages[number] - max(later) < STEP_S))
