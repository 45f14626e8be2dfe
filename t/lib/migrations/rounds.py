"""Runs many seeds side by side, so that one expensive event covers all their tables.

A round has each event once, in a random order, and each table has a migration after each event.
A table's schema is named `m` only during its turn. Its steps make a script that also runs alone.
The events depend on the round's first seed, so repeat a difference by its script.
"""
import random
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import chain

from events import EventJudge
from generator import Generator
from judge import Difference, NoReference
from script import Step
from servers import EVENTS, Servers

TABLES_PER_ROUND = 20


@dataclass
class Table:
    seed: int
    generator: Generator
    judge: EventJudge
    done: list[Step] = field(default_factory=list)
    difference: Difference | None = None
    has_ended: bool = False


class Round:
    def __init__(self, servers: Servers, without: set[str], is_traced: bool) -> None:
        self.servers, self.is_traced = servers, is_traced
        self.events = [event for event in EVENTS if event not in without]
        self.tables: list[Table] = []

    def add(self, seed: int, generator: Generator) -> None:
        assert isinstance(generator.judge, EventJudge)
        self.tables.append(Table(seed, generator, generator.judge))
        self.take_turn(self.tables[-1], generator.create())

    def run(self, turns: int) -> None:
        rng = random.Random(self.tables[0].seed)
        self.servers.is_in_round = True
        for event in rng.sample(self.events + [""] * (turns - len(self.events)), turns):
            name = rng.choice("AB")
            first = [Step(each, "RESET ALL", "settings") for each in "AB"]
            if event and self.running:
                for table in self.running:
                    table.judge.before_event = table.judge.stored()
                self.servers.cause(event, name)
                first.append(Step(name, "\\" + event, event))
            for table in self.running:
                self.everywhere(f"ALTER SCHEMA m_{table.judge.directory} RENAME TO m")
                self.take_turn(table, chain(first, table.generator.turn()))
        self.servers.is_in_round = False
        for table in self.running:
            self.servers.observer.must(f"DROP SCHEMA m_{table.judge.directory} CASCADE")

    @property
    def running(self) -> list[Table]:
        return [table for table in self.tables if not table.has_ended]

    def take_turn(self, table: Table, steps: Iterable[Step]) -> None:
        try:
            for step in steps:
                table.done.append(step)
                if self.is_traced:
                    print(f"{table.seed} {step}", flush=True)
                table.judge.run(step)
            table.has_ended = not table.judge.definition.keys
        except NoReference as reason:
            table.judge.tally.early_ends[str(reason)] += 1
            table.has_ended = True
        except Difference as difference:
            table.difference, table.has_ended = difference, True
        for session in chain(*self.servers.sessions.values()):
            session.reset()
        self.everywhere("DROP SCHEMA m CASCADE" if table.has_ended
                        else f"ALTER SCHEMA m RENAME TO m_{table.judge.directory}")

    def everywhere(self, sql: str) -> None:
        for session in (*self.servers.sessions["A"], self.servers.sessions["B"][0]):
            session.must(sql)
