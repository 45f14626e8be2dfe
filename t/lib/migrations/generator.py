"""The steps of one seed: a table, and migrations with reads and writes between them.

Each step is chosen after the previous one has run, because it depends on the table's definition
and keys. Those come from the native table.
"""
import random
from collections.abc import Iterator
from dataclasses import replace

import changes
import reference
import values
from definition import Definition
from judge import Judge
from script import PUBLISH, Step
from statements import Statements

# What can be left out, besides the kinds of change.
FEATURES = ["virtual", "parent", "other_names", "rollback", "savepoint", "kill", "crash", "cancel",
            "dump_settings", "settings", "outdated", "overlap", "repeat", "refresh", "neighbor"]
SETTINGS = [f"SET TimeZone = '{zone}'" for zone in values.ZONES] * 2 + [
    "SET DateStyle = 'German, DMY'", "SET IntervalStyle = sql_standard", "RESET ALL"]
DUMP_SETTINGS = ("SET check_function_bodies = false; SET xmloption = content; "
                 "SET client_min_messages = warning; SET row_security = off")
OPTIONS = "SERVER cairn OPTIONS (prefix '@/t/', format 'json', keep_fields 'true')"

Steps = Iterator[Step]


class Generator:
    def __init__(self, seed: int, judge: Judge, version: int, without: set[str]) -> None:
        self.rng = random.Random(seed)
        self.judge, self.without = judge, without
        self.changes = changes.Changes(self.rng, version, without)
        self.kinds = {kind: n for kind, n in changes.KINDS.items() if kind not in without}
        self.leader, self.follower = "A", "B"
        self.neighbor: Definition | None = None

    def chance(self, probability: float, feature: str = "") -> bool:
        return self.rng.random() < probability and feature not in self.without

    def steps(self, migrations: int) -> Steps:
        yield from self.create()
        for _ in range(migrations):
            yield from self.turn()

    def turn(self) -> Steps:
        """One migration, and the reads and writes after it."""
        if not self.judge.definition.keys:
            return
        follower = self.judge.servers[self.follower]
        if not follower.missed and follower.may_publish and self.chance(0.3):
            self.leader, self.follower = self.follower, self.leader
        if self.chance(0.25, "settings"):
            yield Step(self.rng.choice("AB"), self.rng.choice(SETTINGS), "settings")
        if self.chance(0.05, "dump_settings"):
            yield Step(self.leader, DUMP_SETTINGS, "dump_settings")
        old = self.judge.definition
        refusals = self.judge.tally.refused.total()
        yield from self.overlapped(self.migration())
        self.judge.tally.migrations += 1
        self.judge.tally.refused_migrations += self.judge.tally.refused.total() > refusals
        if self.judge.definition.keys:
            yield from self.traffic(old)

    def create(self) -> Steps:
        self.changes.table = self.judge.definition
        keys = [f"k{n} {self.rng.choice(values.KEYS)} OPTIONS (key '{n}')"
                for n in range(1, self.rng.choice([2, 2, 2, 3]))]
        types = [values.pick_type(self.rng) for _ in range(self.rng.randint(2, 4))]
        members = [self.changes.column(*pair) for pair in zip(changes.NAMES, types)]
        yield from self.define(", ".join(keys + members))
        for _ in range(4):
            yield Step("A", self.statements("A").insert(), "write")
        if self.chance(0.5) and "unique" in self.kinds:
            for sql, is_optional in self.changes.make("unique", self.judge.definition):
                yield Step("A", sql, "unique", is_optional)
        # A second table under the same prefix, whose keys are longer.
        if types[0] in values.COMMON and self.chance(0.3, "neighbor"):
            keys = [f"k{n} integer OPTIONS (key '{n}')" for n in (1, 2, 3)]
            yield Step("A", f"CREATE FOREIGN TABLE neighbor ({', '.join(keys)}, a {types[0]}) "
                       + OPTIONS, "neighbor")
            self.neighbor = self.judge.definition

    def define(self, columns: str) -> Steps:
        yield Step("A", f"CREATE FOREIGN TABLE t ({columns}) {OPTIONS}", "create")
        yield Step("A", PUBLISH, "publish")
        yield Step("B", self.rng.choice([r"\import", r"\repeat publish"]), "create")

    def statements(self, name: str) -> Statements:
        server, present = self.judge.servers[name], self.judge.definition
        keys = []
        if not server.native.has_failed:
            columns = ", ".join(column.name for column in present.keys)
            keys = server.native.must(f"SELECT {columns} FROM t")
        definition = server.definition if server.missed else present
        return Statements(self.rng, definition, keys, is_typed=bool(server.missed))

    def overlapped(self, migration: Steps) -> Steps:
        """Sometimes the other server has an open transaction during the migration."""
        is_held = not self.judge.servers[self.follower].missed and self.chance(0.15, "overlap")
        if is_held:
            statements = self.statements(self.follower)
            statements.is_typed = True
            yield Step(self.follower, r"\hold " + statements.insert(), "overlap")
        yield from migration
        if is_held:
            yield Step(self.follower, r"\release", "overlap")

    def change(self) -> Steps:
        made: list[changes.Change] = []
        while not made and self.judge.definition.keys:
            kind = self.rng.choices(list(self.kinds), list(self.kinds.values()))[0]
            if len(self.judge.definition.members) < 2:
                kind = "add"
            made = self.changes.make(kind, self.judge.definition)
        for sql, is_optional in made:
            step = Step(self.leader, sql, kind, is_optional)
            if self.chance(0.05, "cancel"):
                step = replace(step, cancel_us=self.rng.randrange(1, 1500))
            yield step

    def migration(self) -> Steps:
        if self.chance(0.5):
            yield from self.change()
        else:
            yield from self.transaction()
        # Constraints that are NOT VALID and virtual columns cannot be published, so few stay long.
        for column in self.judge.definition.virtual if self.chance(0.25) else []:
            yield Step(self.leader, f"ALTER TABLE t DROP {column.name}", "drop")
        for name in self.judge.definition.unvalidated if self.chance(0.6) else []:
            yield Step(self.leader, f"ALTER TABLE t VALIDATE CONSTRAINT {name}", "check")
            if name in self.judge.definition.unvalidated:
                yield Step(self.leader, f"ALTER TABLE t DROP CONSTRAINT {name}", "check")
        if self.judge.definition.keys and not self.judge.is_published:
            yield self.publish()

    def publish(self) -> Step:
        table = self.judge.definition
        return Step(self.leader, PUBLISH, "publish", bool(table.unvalidated or table.virtual))

    def control(self, sql: str) -> Step:
        return Step(self.leader, sql, "transaction")

    def transaction(self) -> Steps:
        session = self.judge.servers[self.leader].cairn
        yield self.control(self.rng.choice(["BEGIN"] * 6 + ["BEGIN ISOLATION LEVEL REPEATABLE READ",
                                                            "BEGIN ISOLATION LEVEL SERIALIZABLE"]))
        for _ in range(self.rng.randint(1, 3)):
            has_savepoint = self.chance(0.35, "savepoint")
            if has_savepoint:
                yield self.control("SAVEPOINT s")
            if self.chance(0.3):
                yield from self.access(self.leader)
            yield from self.change()
            if self.chance(0.4):
                yield from self.access(self.leader)
            if has_savepoint:
                is_undone = session.has_failed or self.chance(0.5)
                yield self.control("ROLLBACK TO s" if is_undone else "RELEASE s")
            if session.has_failed:
                break
        if self.judge.definition.keys and self.chance(0.7):
            yield self.publish()
        if self.chance(0.05, "kill"):
            yield Step(self.leader, r"\kill", "kill")
        elif self.chance(0.004, "crash"):
            yield Step(self.leader, r"\crash", "crash")
        elif self.chance(0.15, "rollback"):
            yield self.control(self.rng.choice(["ROLLBACK", "SELECT 1 / 0"]))
        if session.in_transaction:
            yield self.control("COMMIT")

    def access(self, name: str) -> Steps:
        if not self.judge.definition.keys:
            return
        server, statements = self.judge.servers[name], self.statements(name)
        prefix = "outdated_" if server.missed else ""
        if self.chance(0.6):
            sql = statements.write()
            is_block = bool(server.missed) and self.chance(0.3)
            yield Step(name, "BEGIN; " * is_block + sql, prefix + "write")
            return
        pairs = reference.unchanged_columns(statements.definition, self.judge.definition)
        if pairs:
            yield Step(name, statements.read([was for was, _ in pairs]), prefix + "read")

    def probes(self, name: str, old: Definition) -> Steps:
        """Tries to violate some constraints, preferably those that the migration has changed."""
        before, after = ([(index.numbers, True) for index in table.indexes if index.is_unique]
                         + [(numbers, False) for numbers in table.checks.values()]
                         + [([c.number], False) for c in table.members if c.is_not_null]
                         for table in (old, self.judge.definition))
        changed = [each for each in before + after if (each in before) != (each in after)]
        prefix = "outdated_" if self.judge.servers[name].missed else ""
        for numbers, is_unique in changed[:2] + self.rng.sample(after, min(len(after), 1)):
            yield Step(name, self.statements(name).probe(numbers, is_unique), prefix + "probe")

    def writes_of_old_types(self) -> Steps:
        """The outdated server writes the columns that now have another type."""
        old = self.judge.servers[self.follower].definition
        for was in old.members:
            now = self.judge.definition.find(was.number)
            if now and now.type != was.type and not was.generated:
                literals = values.all_values(self.rng, was.type, old)[-2:]
                for value in [was.name] + [f"CAST({text} AS {was.type})" for text in literals]:
                    sql = f"UPDATE t SET {was.name} = {value}"
                    yield Step(self.follower, sql, "outdated_write")

    def traffic(self, old: Definition) -> Steps:
        follower = self.judge.servers[self.follower]
        yield from self.probes(self.leader, old)
        for _ in range(2):
            yield from self.access(self.leader)
        if self.neighbor and self.chance(0.5):
            value = values.pick_value(self.rng, self.neighbor.members[0].type, self.neighbor)
            key = self.rng.randrange(9999)
            yield Step("A", f"INSERT INTO neighbor VALUES (1, 1, {key}, {value})", "neighbor")
        if follower.missed and self.judge.is_usable(follower) and self.chance(0.8, "outdated"):
            yield from self.probes(self.follower, self.judge.definition)
            yield from self.writes_of_old_types()
            for _ in range(2):
                yield from self.access(self.follower)
        if follower.missed and self.chance(0.6):
            yield from self.catch_up()
        if not follower.missed:
            yield from self.probes(self.follower, old)
            yield from self.access(self.follower)

    def catch_up(self) -> Steps:
        ways = ["repeat", "repeat", "refresh", "refresh", "import"]
        way = self.rng.choice([way for way in ways if way not in self.without])
        publishes = way == "repeat" and self.chance(0.6)
        yield Step(self.follower, "\\" + way + " publish" * publishes, way, way == "repeat")
