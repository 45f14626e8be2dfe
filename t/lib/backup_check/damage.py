"""Damaged, cut and missing files.

A plain restore must be exact or refuse, and `verify` must predict which. With `--skip-damaged`,
every key that is not exact must be named: one that is absent, is outdated, or should have been
deleted. Bits are flipped in each file's header and trailer, and in the header and contents of each
block. In the scenario `healing`, `--follow` must report the damage, and have an exact backup again
within two cycles.

`make backup-million` flips one bit at a time in a backup of 1,000,000 keys with values of 56 bytes.
It fails if `--skip-damaged` loses or names more than 1% of them. With seed 1, a bit costs 400 to
744 keys in the keys file and 576 to 1,172 in the values file, and exactly those are named.
"""
import json
import os
import random
from pathlib import Path

import oracle
from cases import Case, Scenario, kind_of_file, save_template
from world import require
from writing import FOLLOW, Backup, back_up

BLOCK_BYTES, BLOCK_HEAD_BYTES = 24 + 65536, 24
# So many long keys fill five blocks of a full backup's keys file.
WIDTH = 520


def flip(path: Path, bit: int) -> None:
    with open(path, "r+b") as file:
        byte = os.pread(file.fileno(), 1, bit // 8)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 1 << bit % 8]), bit // 8)


def list_damage(size: int) -> list[tuple[str, int, int]]:
    """Returns each way to damage a file, with the range of bytes in which it happens."""
    ways = [("remove", 0, 1), ("empty", 0, 1)]
    if size > BLOCK_HEAD_BYTES:
        ways += [("flip-head", BLOCK_HEAD_BYTES, min(size, 152)), ("cut", 1, size),
                 ("flip-trailer", max(0, size - 88), size), ("cut-last-byte", size - 1, size)]
    for start in range(0, size, BLOCK_BYTES):
        ways += [("flip-block-head", start, min(size, start + BLOCK_HEAD_BYTES)),
                 ("flip", start, min(size, start + BLOCK_BYTES))]
        ways += [("cut-at-block", start, start + 1)] if start else []
    return ways


class Damage(Scenario):
    name, sample = "damage", 20

    def take_backups(self) -> None:
        for _ in range(3):
            self.world.change(WIDTH, is_large=True, has_user=True)
            back_up(self.world, self.backups, ())

    def prepare(self) -> list[Case]:
        world = self.world
        self.backups: dict[int, Backup] = {}
        self.take_backups()
        self.numbers = oracle.verify(world)[1]
        self.template = save_template(world)
        files = [path for path in sorted(world.disk.path.iterdir()) if path.name[0] != "."]
        return [Case(f"{path.name[:13]}:{kind_of_file(path.name)}:{way}:{start}",
                     f"{kind_of_file(path.name)}:{way}", f"{path.name} {way} {start} {end}",
                     is_urgent=path.suffix == ".keys")
                for path in files for way, start, end in list_damage(path.stat().st_size)]

    def spoil(self, case: Case, choices: random.Random) -> None:
        world = self.world
        world.disk.fill(self.template)
        name, way, start, end = case.fault.split()
        bit = choices.randrange(8 * int(start), 8 * int(end))
        if way.startswith("flip"):
            flip(world.disk.path / name, bit)
        else:
            os.truncate(world.disk.path / name, bit // 8)
        if way == "remove":
            world.disk.remove(name)

    def run(self, case: Case, choices: random.Random) -> None:
        self.spoil(case, choices)
        run, good = oracle.verify(self.world)
        require(run.exit != 0 or set(good) >= set(self.numbers),
                f"verify succeeds, but finds only {good} of {self.numbers}: {run}")
        self.check(self.numbers[-1], good, ())
        number = choices.choice(self.numbers[:-1])
        # Without its keys file, an older backup does not exist.
        if f"{number:06}.keys remove" not in case.fault:
            self.check(number, good, ("--at", str(number)))

    def check(self, number: int, good: list[int], options: tuple[str, ...]) -> None:
        wanted = self.backups[number].state
        what = " ".join(("restore", *options))
        run, found = oracle.restore(self.world, *options)
        require((run.exit == 0) == (number in good), f"verify lists {good}, but {what} has {run}")
        if run.exit == 0:
            oracle.require_exact(found, wanted, what)
            return
        require(not found.keys, f"{what} refuses after it has written keys: {run}")
        run, found = oracle.restore(self.world, "--skip-damaged", *options)
        earlier = [backup.state for known, backup in self.backups.items() if known < number]
        oracle.require_named(run, found, wanted, earlier, f"{what} --skip-damaged")


class MergedDamage(Damage):
    """The directory has patches, merged layers, and the layers that some of these replace."""
    name, sample = "damage-merged", 20

    def take_backups(self) -> None:
        self.world.change(WIDTH, is_large=True, has_user=True)
        back_up(self.world, self.backups, FOLLOW, 8, width=WIDTH, has_user=True)


class Healing(MergedDamage):
    """`--follow` reports damage that its backups depend on, and soon has a good one again."""
    name, sample = "healing", 10

    def run(self, case: Case, choices: random.Random) -> None:
        world, backups = self.world, dict(self.backups)
        self.spoil(case, choices)
        world.forget_directory()
        is_needed = self.numbers[-1] not in oracle.verify(world)[1]
        run = back_up(world, backups, FOLLOW, 2)
        require(run.exit == 0 and run.reports, f"--follow takes no backup: {run}")
        require(run.errors or not is_needed, "--follow does not report the damage")
        restored, found = oracle.restore(world)
        require(restored.exit == 0, f"--follow ({run}) does not heal: {restored}")
        oracle.require_exact(found, backups[max(backups)].state, "the healed backup")


class Million(Scenario):
    """One flipped bit costs at most 1% of 1,000,000 keys."""
    name, sample = "million", 1
    keys = 1_000_000

    def prepare(self) -> list[Case]:
        world = self.world
        rows = (json.dumps({"key": f"key/{i:07}", "value": f"{i:07}" * 8})
                for i in range(self.keys))
        world.source.edit("import", "-", text="\n".join(rows))
        self.wanted = world.source.state()
        world.must(world.source, "backup", "DIR")
        world.source.stop()
        self.template = save_template(world)
        return [Case(f"{path.suffix[1:]}:{way}", way, f"{path.name} {start} {end}")
                for path in sorted(world.disk.path.glob("000001*"))
                for size in [path.stat().st_size]
                for way, start, end in (("head", 0, 152), ("middle", 0, size),
                                        ("trailer", size - 88, size))]

    def run(self, case: Case, choices: random.Random) -> None:
        world = self.world
        name, start, end = case.fault.split()
        world.disk.fill(self.template)
        flip(world.disk.path / name, choices.randrange(8 * int(start), 8 * int(end)))
        world.target.start()
        run = world.run(world.target, "restore", "DIR", "--skip-damaged")
        found, losses = world.target.state(), oracle.Losses(run)
        oracle.require_named(run, found, self.wanted, [], "--skip-damaged")
        named = sum(losses.cover(key, False) for key in self.wanted.keys)
        print(f"# {case.name}: {len(found.keys):,} keys restored, {named:,} named")
        require(max(named, self.keys - len(found.keys)) <= self.keys // 100, f"over 1% lost: {run}")
