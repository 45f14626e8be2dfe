"""Runs steps on Cairn and on the native table, and raises Difference if they disagree.

A step runs on Cairn first. The native server then runs it in a transaction or savepoint, which is
kept only if Cairn has succeeded. So after a refusal the tables are equal only if Cairn has changed
nothing. Each of the two Cairn servers has its own native session, with the same settings.

The judge accepts any list of steps, and skips those that make no sense where they are. A script
therefore stays valid when steps are removed from it.
"""
import re
import uuid
from dataclasses import dataclass, field, replace

import contents
import reference
from definition import UNPREDICTABLE, VOLATILE, Definition, describe
from script import PUBLISH, Step
from session import CONNECTION_LOST, Result, Session
from tally import Tally
from values import USER_TYPES

CONTROL = re.compile(r"BEGIN( ISOLATION.*)?$|COMMIT|ROLLBACK|SAVEPOINT|RELEASE")
WRITE = re.compile(r"(BEGIN; )?(INSERT|UPDATE|DELETE) ")
QUERIES = ("SELECT", "SET ", "RESET ")
TYPE_DDL = re.compile(r"(ALTER|DROP) (TYPE|DOMAIN) (?!t )")
CHANGES_COLUMN = re.compile(r" TYPE |(SET|DROP) (DEFAULT|NOT NULL|EXPRESSION)")
ADDS_TIME_ZONE = re.compile(r" TYPE time(stamp)?(\(\d\))? with time zone")
# The DDL that each server must run. Indexes are shared, and only A has the neighbor.
LOCAL_DDL = re.compile(r"ALTER (?!INDEX)|DROP (TYPE|DOMAIN)|CREATE (FOREIGN TABLE t|TABLE parent) ")

CANCELED, LOCK_TIMEOUT, NOT_SUPPORTED, OUTDATED = "57014", "55P03", "0A000", "55000"
NO_ASSIGNMENT_CAST, NO_CAST, NO_COLUMN, DUPLICATE = "42804", "42846", "42703", "23505"
CHECK_VIOLATION = "23514"
# A nullable json column that was added with a default cannot hold this value (reference/sql.md).
JSON_NULL = "cannot store JSON's null"
UNPUBLISHED = "has a change that is not published"
PUBLISHED_CONSTRAINT = "the constraint is in the published definition"


class Difference(Exception):
    def __init__(self, rule: str, detail: str, got: Result = Result()) -> None:
        super().__init__(f"{rule}: {detail}")
        self.symptom = f"{rule} {got.cause}"


class NoReference(Exception):
    """The native table cannot follow Cairn, which has done nothing wrong. This ends the seed."""


@dataclass
class Migration:
    statements: list[str]
    result: Definition


@dataclass
class Server:
    cairn: Session
    native: Session
    definition: Definition  # what its copy of the table corresponds to
    missed: list[Migration] = field(default_factory=list)
    held: tuple[Step, Result] | None = None
    may_publish: bool = True  # false after it has repeated a migration without publishing
    # It has repeated now(), or a change of type in another time zone, and has not caught up since.
    has_own_time: bool = False

    @property
    def missed_types(self) -> list[str]:
        return [sql for migration in self.missed for sql in migration.statements
                if TYPE_DDL.match(sql)]


class Judge:
    def __init__(self, sessions: dict[str, tuple[Session, Session]], tally: Tally) -> None:
        self.tally = tally
        self.directory = uuid.uuid4().hex[:8]
        for pair in sessions.values():
            for session in pair:
                session.reset()
        for session in (*sessions["A"], sessions["B"][0]):
            session.must("DROP SCHEMA IF EXISTS m CASCADE; CREATE SCHEMA m; "
                         + "; ".join(USER_TYPES.values()))
        self.definition = describe(sessions["A"][1])
        self.servers = {name: Server(*pair, self.definition) for name, pair in sessions.items()}
        self.first_defaults: dict[int, str | None] = {}
        self.uncommitted: list[str] = []  # local DDL and PUBLISH
        self.savepoints: list[int] = []  # lengths of `uncommitted`
        self.is_published = False

    def other(self, server: Server) -> Server:
        return next(other for other in self.servers.values() if other is not server)

    def is_usable(self, server: Server) -> bool:
        """An outdated server can know only of published changes."""
        return not server.missed or bool(self.is_published and server.definition.columns)

    def run(self, step: Step) -> None:
        server = self.servers[step.server]
        if self.other(server).native.in_transaction:
            return
        if server.held:
            if step.sql == r"\release":
                held, server.held = server.held, None
                self.commit_held(server, *held)
        elif step.sql in (r"\kill", r"\crash"):
            self.kill(server, step)
        elif step.sql.startswith("\\"):
            if not server.native.in_transaction and not self.other(server).held:
                self.run_command(server, step)
        elif not server.missed or step.sql.startswith(("SET ", "RESET ")):
            if CONTROL.match(step.sql):
                self.run_control(server, step)
            elif not server.cairn.has_failed and (
                    server.may_publish or not (LOCAL_DDL.match(step.sql) or step.sql == PUBLISH)):
                self.run_current(server, step)
        elif self.is_usable(server) and WRITE.match(step.sql):
            if step.sql.startswith("BEGIN; "):
                self.commit_held(server, step, self.send(server, step))
            else:
                self.judge_outdated_write(server, step, self.send(server, step))
        elif self.is_usable(server) and step.sql.startswith("SELECT") and step.sql != PUBLISH:
            self.run_outdated_read(server, step)

    def expand(self, sql: str) -> str:
        return sql.replace("@/", self.directory + "/")

    def send(self, server: Server, step: Step) -> Result:
        """Runs a statement on Cairn. An error must be a clear one."""
        sql = self.expand(step.sql)
        cairn = server.cairn
        got = cairn.run_and_cancel(sql, step.cancel_us) if step.cancel_us else cairn.run(sql)
        if got.code.startswith(("XX", "57P", CONNECTION_LOST)):
            raise Difference("internal error or crash", str(got), got)
        if got.code == CANCELED and not step.cancel_us:
            raise Difference("hang", str(got), got)
        if step.cancel_us and got.code in ("08007", "40003"):
            raise NoReference("a canceled commit has an unknown outcome")
        return got

    def read(self, server: Server, definition: Definition) -> Result:
        sql = contents.select_all(definition)
        got = self.send(server, Step("", sql, "read"))
        if self.awaits_publication(got) and not server.cairn.in_transaction:
            # A transaction that alters the table may still read it by its own definition.
            server.cairn.must("BEGIN; ALTER FOREIGN TABLE t OPTIONS (ADD rows '1')")
            got = self.send(server, Step("", sql, "read"))
            server.cairn.roll_back()
        return got

    def changes_definition(self, sql: str) -> bool:
        return bool(LOCAL_DDL.match(sql))

    def awaits_publication(self, got: Result) -> bool:
        """Whether Cairn has refused what the published definition forbids, and the table not."""
        is_ahead = not self.is_published or self.uncommitted[-1:] not in ([], [PUBLISH])
        return is_ahead and (UNPUBLISHED in got.message or PUBLISHED_CONSTRAINT in got.detail)

    def judge_outcome(self, step: Step, got: Result, wanted: Result, may_refuse: bool) -> None:
        self.tally.count(step.kind, got, wanted)
        both = f"Cairn: {got}; native: {wanted}"
        may_refuse |= got.message.startswith(JSON_NULL) or self.awaits_publication(got)
        if wanted.code and not got.code:
            raise Difference("accepted what a native table refuses", both)
        if got.code and not wanted.code and not may_refuse and got.code != CANCELED:
            rule = "false violation" if got.code.startswith("23") else "refused an ordinary step"
            raise Difference(rule, both, got)
        if not got.code and step.sql != PUBLISH and (got.rows != wanted.rows or (
                WRITE.match(step.sql) and got.count != wanted.count)):
            raise Difference("wrong result", both)

    def run_current(self, server: Server, step: Step) -> None:
        native, in_block = server.native, server.native.in_transaction
        got, may_refuse = self.send_beside_held(server, step)
        if step.sql.startswith(QUERIES) and not in_block:
            self.judge_outcome(step, got, native.run(reference.translate(step.sql)), may_refuse)
            self.is_published |= step.sql == PUBLISH and not got.code
            return
        old, before = self.definition, self.rows_before(native)
        wanted = self.run_native(native, "" if in_block else "BEGIN; ", step, got)
        if in_block and wanted.code == DUPLICATE and not got.code and WRITE.match(step.sql):
            # A session that has not yet heard of a new index finds the duplicate at COMMIT.
            self.judge_outcome(step, self.send(server, replace(step, sql="COMMIT")), wanted, False)
            native.must("ROLLBACK")
            self.end_transaction(server, is_commit=False)
            return
        self.judge_outcome(step, got, wanted, may_refuse)
        if got.code:
            native.run("ROLLBACK TO step; RELEASE step; SELECT 1 / 0" if in_block else "ROLLBACK")
        else:
            if self.changes_definition(step.sql) or step.sql == PUBLISH:
                self.uncommitted.append(step.sql)
            if not step.sql.startswith(QUERIES):
                if not WRITE.match(step.sql):
                    self.read_definition(native)
                self.adopt(server, step, old, before)
            native.must("RELEASE step" if in_block else "COMMIT")
        if not in_block and WRITE.match(step.sql):
            self.compare(server)
        elif not in_block:
            self.end_transaction(server, is_commit=True)

    def send_beside_held(self, server: Server, step: Step) -> tuple[Result, bool]:
        """Also returns whether Cairn may refuse. To wait for a held transaction would never end."""
        if not self.other(server).held:
            return self.send(server, step), step.is_optional
        server.cairn.run("SET lock_timeout = '50ms'")
        got = self.send(server, step)
        server.cairn.run("RESET lock_timeout")
        return got, step.is_optional or got.code == LOCK_TIMEOUT

    def run_native(self, native: Session, begin: str, step: Step, got: Result) -> Result:
        sql = reference.translate(step.sql)
        wanted = native.run(f"{begin}SAVEPOINT step; {sql}")
        if wanted.code == NO_ASSIGNMENT_CAST:
            wanted = native.run("ROLLBACK TO step; " + reference.with_casts(sql))
        has_no_cast = wanted.code == NO_CAST
        if has_no_cast:
            wanted = native.run("ROLLBACK TO step; " + reference.with_casts(sql, "::text"))
        if wanted.code and not got.code and (has_no_cast or wanted.code == NOT_SUPPORTED):
            self.judge_unsupported(native, step, wanted)
        return wanted

    def judge_unsupported(self, native: Session, step: Step, wanted: Result) -> None:
        """Cairn has made a change that native tables lack. The rows must still look the same."""
        native.must("ROLLBACK TO step")
        self.compare(self.servers[step.server])
        raise NoReference(f"native tables do not support the change ({step.kind}, {wanted.code})")

    def read_definition(self, native: Session) -> None:
        self.definition = describe(native)
        # After a rollback, another column can get the same number.
        known = {number: default for number, default in self.first_defaults.items()
                 if number <= self.definition.last_number}
        self.first_defaults = {c.number: c.default for c in self.definition.columns} | known

    def rows_before(self, native: Session) -> contents.Rows:
        if not any(column.is_unpredictable for column in self.definition.columns):
            return {}
        return contents.by_key(native.run(contents.select_all(self.definition)), self.definition)

    def adopt(self, server: Server, step: Step, old: Definition, before: contents.Rows) -> None:
        """`old` is the definition with which the step began."""
        columns = {}
        for column in self.definition.members:
            was = old.find(column.number)
            source = f"{column.default} {was.default if was else step.sql}"
            if not was:
                source += f" {self.first_defaults[column.number]}"
            if UNPREDICTABLE.search(source) and (WRITE.match(step.sql) or not was):
                columns[column.name] = bool(VOLATILE.search(source))
        if columns:
            got = self.read(server, self.definition)
            if server.cairn.in_transaction and self.awaits_publication(got):
                raise NoReference("a random value cannot be read until its table is published")
            if got.code and server.cairn.in_transaction:
                raise Difference("unreadable table", str(got), got)
            rows = contents.by_key(got, self.definition)
            if not contents.adopt_unpredictable(server.native, rows, before, self.definition,
                                                columns):
                raise NoReference("a constraint keeps a random value out of the native table")

    def run_control(self, server: Server, step: Step) -> None:
        had_failed = server.cairn.has_failed
        got = self.send(server, step)
        if step.sql == "COMMIT" and got.code:
            server.native.must("ROLLBACK")
            may_refuse = step.is_optional or bool(self.other(server).held)
            self.judge_outcome(step, got, Result(), may_refuse)
        else:
            self.judge_outcome(step, got, server.native.run(step.sql), False)
        if not server.native.in_transaction:
            self.end_transaction(server, step.sql == "COMMIT" and not got.code and not had_failed)
        elif got.code:
            pass
        elif step.sql.startswith("SAVEPOINT"):
            self.savepoints.append(len(self.uncommitted))
        elif step.sql.startswith("RELEASE"):
            self.savepoints.pop()
        elif step.sql.startswith("ROLLBACK TO"):
            del self.uncommitted[self.savepoints[-1]:]
            self.read_definition(server.native)

    def kill(self, server: Server, step: Step) -> None:
        server.cairn.kill(is_crash=step.sql == r"\crash")
        server.native.reset()
        self.tally.count(step.kind, Result(), Result())
        self.end_transaction(server, is_commit=False)

    def end_transaction(self, server: Server, is_commit: bool) -> None:
        statements = [sql for sql in self.uncommitted if sql != PUBLISH]
        if not is_commit:
            self.read_definition(server.native)
        elif self.uncommitted:
            self.is_published = self.uncommitted[-1] == PUBLISH
            if statements:
                self.other(server).missed.append(Migration(statements, self.definition))
        self.uncommitted, self.savepoints = [], []
        for each in self.servers.values():
            if not each.missed and not each.held:
                each.definition = self.definition
        self.compare_all()

    def compare_all(self) -> None:
        for server in self.servers.values():
            if self.definition.columns and not server.missed and not server.held:
                self.compare(server)

    def compare(self, server: Server) -> None:
        got = self.read(server, self.definition)
        wanted = server.native.run(contents.select_all(self.definition))
        if got.rows != wanted.rows or got.code != wanted.code:
            name = "A" if server is self.servers["A"] else "B"
            detail = contents.describe_difference(got, wanted, self.definition)
            rule = "unreadable table" if got.code else "wrong rows"
            raise Difference(rule, f"on {name}: {detail}", got)

    def run_outdated_read(self, server: Server, step: Step) -> None:
        got = self.send(server, step)
        wanted = server.native.run(
            reference.outdated_read(step.sql, server.definition, self.definition))
        if wanted.code != NO_COLUMN:
            self.judge_outcome(step, got, wanted, not self.must_work(server))

    def must_work(self, server: Server) -> bool:
        sql = " ".join(sql for migration in server.missed for sql in migration.statements)
        if (server.has_own_time or server.missed_types or UNPREDICTABLE.search(sql)
                or CHANGES_COLUMN.search(sql)):
            return False
        return reference.is_additive(server.definition, self.definition)

    def judge_outdated_write(self, server: Server, step: Step, got: Result) -> None:
        """The write must have one of its readings, as the current server shows the rows."""
        current = self.other(server) if server.missed else server
        sql = step.sql.removeprefix("BEGIN; ")
        readings = reference.outdated_write(sql, server.definition, self.definition,
                                            self.first_defaults)
        before = self.rows_before(current.native)
        # The writer's settings decide what its literals mean, and the reader's how rows look.
        begin, restore = "BEGIN; " + server.native.settings(), current.native.settings()
        if got.code:
            current.native.must(begin)
            wanted = current.native.run(readings[0])
            current.native.must("ROLLBACK")
            # The copy still has the constraints that the other server has dropped.
            is_stricter = got.code == CHECK_VIOLATION and any(
                f'"{name}"' in got.message for name in server.definition.checks
                if name not in self.definition.checks)
            self.judge_outcome(step, got, wanted,
                               step.is_optional or is_stricter or not self.must_work(server))
            self.compare(current)
            return
        differences = []
        arbiter = reference.dropped_arbiter(sql, server.definition, self.definition)
        # An upsert may propose a row that a newer constraint refuses, if that row is not stored.
        drop, add = (reference.newer_constraints(current.native, server.definition, self.definition)
                     if " ON CONFLICT " in sql else ("", ""))
        for reading in readings:
            current.native.must(f"{begin}; {drop}")
            if arbiter and current.native.run(arbiter).code:
                raise NoReference("duplicates keep a dropped arbiter out of the native table")
            wanted = current.native.run(reading)
            if add and not wanted.code and (stored := current.native.run(add)).code:
                wanted = stored
            try:
                if not wanted.code:
                    current.native.must("DROP VIEW old.t; DROP INDEX IF EXISTS arbiter; " + restore)
                    self.adopt(current, step, server.definition, before)
                    self.compare(current)
                    self.judge_outcome(step, got, wanted, False)
                    current.native.must("COMMIT")
                    return
            except Difference as difference:
                differences.append(difference)
            current.native.must("ROLLBACK")
        if differences:
            raise differences[0]
        # A statement that has written no row has lost nothing, even if it names a dropped column.
        if got.count > 0:
            self.judge_outcome(step, got, wanted, False)
        self.compare(current)

    def commit_held(self, server: Server, held: Step, got: Result) -> None:
        """Commits a transaction with one write, which has returned `got`."""
        commit = self.send(server, Step(held.server, "COMMIT", held.kind))
        got = commit if commit.code else got
        if not got.code and not self.is_usable(server):
            raise NoReference("a transaction has outlasted a change that is not published")
        self.judge_outdated_write(server, held, got)
        if not server.missed:
            server.definition = self.definition

    def run_command(self, server: Server, step: Step) -> None:
        command, _, sql = step.sql.partition(" ")
        if command == r"\hold" and not server.missed:
            held = Step(step.server, "BEGIN; " + sql, step.kind, is_optional=True)
            got = self.send(server, held)
            if got.code:
                server.cairn.roll_back()
            else:
                server.held = held, got
        elif command == r"\repeat":
            self.repeat(server, step)
        elif command in (r"\refresh", r"\import") and self.is_published:
            self.replace(server, step)

    def repeat(self, server: Server, step: Step) -> None:
        """Runs each missed migration in a transaction. The last one may also publish."""
        while server.missed and self.is_published:
            migration, is_last = server.missed[0], len(server.missed) == 1
            publishes = is_last and step.sql.endswith(" publish")
            if not (publishes or server.definition.columns):
                break
            sql = "; ".join(migration.statements + [PUBLISH] * publishes)
            got = self.send(server, Step(step.server, sql, step.kind))
            self.judge_outcome(step, Result(got.code, got.message), Result(), step.is_optional)
            if got.code:
                break
            server.definition, server.may_publish = server.missed.pop(0).result, publishes
            uses_time = "now()" in sql or bool(ADDS_TIME_ZONE.search(sql))
            server.has_own_time = bool(server.missed) and (server.has_own_time or uses_time)
        # The copy differs from the published one if a migration has used now() or the time zone.
        if not server.missed and not server.may_publish:
            got = self.read(server, self.definition)
            if got.code == OUTDATED:
                self.judge_outcome(step, got, Result(), step.is_optional)
                self.replace(server, Step(step.server, r"\refresh", "refresh"))
        self.compare_all()

    def replace(self, server: Server, step: Step) -> None:
        types = server.missed_types
        # cairn_refresh keeps a virtual column, because it takes it for the server's own.
        can_refresh = server.definition.columns and not types and not server.definition.virtual
        if step.sql == r"\import" or not can_refresh:
            for sql in ["DROP FOREIGN TABLE IF EXISTS t", *types]:
                server.cairn.must(sql)
            sql = f'IMPORT FOREIGN SCHEMA "{self.directory}" LIMIT TO (t) FROM SERVER cairn INTO m'
            may_refuse = False
        else:
            sql, may_refuse = "SELECT FROM cairn_refresh('t')", step.is_optional
        got = self.send(server, Step(step.server, sql, step.kind))
        self.judge_outcome(step, Result(got.code, got.message), Result(), may_refuse)
        if not got.code:
            server.missed, server.definition, server.may_publish = [], self.definition, True
            server.has_own_time = False
        self.compare_all()

    def remove_indexes(self) -> list[tuple[str, str]]:
        """Drops the table's indexes. Returns the prefix and name of those that SQL cannot drop."""
        for server in self.servers.values():
            server.cairn.reset()
        cairn = min(self.servers.values(), key=lambda server: len(server.missed)).cairn
        query = (f"SELECT DISTINCT prefix, name FROM cairn_indexes "
                 f"WHERE prefix LIKE '{self.directory}/%'")
        return [(str(prefix), str(name)) for prefix, name in cairn.run(query).rows
                if cairn.run(f"DROP INDEX {name}").code]
