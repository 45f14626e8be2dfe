r"""The generator and the judge for owned tables, on which nothing calls cairn_publish.

`@app` stands for the foreign server that owns the run's directory. These steps are added:

    \join          calls cairn_join, which must make the server current
    \drop          drops the table, which must leave the rows; CREATE must then fail; joins
    \replay        runs the DDL that the server has missed, which must fail
    \split         commits in Cairn, and fails before the local commit; replays, and joins
    \split crash   the same, with SIGKILL between the two commits
    \serial N      inserts an id N above the highest into a second table, unless N is 0; the next
                   generated id must be higher than all others
"""
import re
from dataclasses import replace

import contents
from events import EventJudge
from generator import Generator, Steps
from judge import Difference, Judge, Migration, Server
from script import PUBLISH, Step
from servers import Servers, create_server
from session import Result
from tally import Tally

OWNED_FEATURES = ["split", "replay", "drop_table", "serial"]
# What an owned table refuses, or a definition cannot hold. The last is a virtual column.
UNSUPPORTED = re.compile(r"TABLE t RENAME TO|NOT VALID|GENERATED ALWAYS AS (?!.* STORED)")
CREATE_IDS = "CREATE FOREIGN TABLE ids (id bigserial OPTIONS (key '1')) SERVER @app"


class OwnedGenerator(Generator):
    def __init__(self, seed: int, judge: Judge, version: int, without: set[str]) -> None:
        super().__init__(seed, judge, version, without | {"neighbor"})

    def define(self, columns: str) -> Steps:
        yield Step("A", f"CREATE FOREIGN TABLE t ({columns}) SERVER @app", "create")
        yield Step("B", r"\join", "join")

    def create(self) -> Steps:
        yield from super().create()
        yield Step("B", r"\join", "join")  # A may have added a unique index

    def turn(self) -> Steps:
        if self.chance(0.5, "serial"):
            yield Step(self.rng.choice("AB"), rf"\serial {self.rng.choice([0, 1, 500])}", "serial")
        yield from super().turn()
        if self.chance(0.05, "drop_table"):
            yield Step(self.rng.choice("AB"), r"\drop", "drop_table")

    def migration(self) -> Steps:
        for step in super().migration():
            if step.sql == "COMMIT" and self.can_split() and self.chance(0.25, "split"):
                kind = "split_crash" if self.chance(0.4, "crash") else "split"
                yield Step(step.server, "\\" + kind.replace("_", " "), kind)
            elif step.sql != PUBLISH:
                yield replace(step, is_optional=True) if UNSUPPORTED.search(step.sql) else step

    def can_split(self) -> bool:
        return not (self.judge.servers[self.leader].cairn.has_failed
                    or self.judge.servers[self.follower].held)

    def catch_up(self) -> Steps:
        if self.chance(0.4, "replay"):
            yield Step(self.follower, r"\replay", "replay")
        yield Step(self.follower, r"\join", "join")


class OwnedJudge(EventJudge):
    def __init__(self, site: Servers, tally: Tally) -> None:
        super().__init__(site, tally)
        self.history += [create_server("@app", ", owns '@/'"), CREATE_IDS]
        for server in self.servers.values():
            server.cairn.must(self.expand(self.history[-2]))
        self.servers["A"].cairn.must(self.expand(CREATE_IDS))
        self.highest_id = 0

    def expand(self, sql: str) -> str:
        sql = re.sub(r"; DROP SEQUENCE \w+", "", sql)  # a serial column has no local one
        return super().expand(sql).replace("@app", f"app_{self.directory}")

    def changes_definition(self, sql: str) -> bool:
        return super().changes_definition(sql) or sql.startswith(("CREATE UNIQUE", "DROP INDEX"))

    def awaits_publication(self, got: Result) -> bool:
        return False

    def end_transaction(self, server: Server, is_commit: bool) -> None:
        self.uncommitted.append(PUBLISH)
        super().end_transaction(server, is_commit)

    def careless_statements(self, server: Server) -> list[str]:
        return super().careless_statements(server) + [
            "INSERT INTO ids DEFAULT VALUES", "INSERT INTO ids VALUES (1000000)",
            CREATE_IDS.replace("ids", "another"), "SELECT cairn_drop('t')"]

    def run(self, step: Step) -> None:
        server = self.servers[step.server]
        if not step.sql.startswith(r"\split"):
            super().run(step)
        elif server.native.in_transaction and not (server.cairn.has_failed
                                                   or self.other(server).held):
            self.split(server, step)

    def run_command(self, server: Server, step: Step) -> None:
        if step.sql == r"\join":
            self.join(server, step)
        elif not server.definition.columns:
            return
        elif step.sql == r"\drop":
            self.drop(server, step)
        elif step.sql == r"\replay":
            self.replay(server, step)
        elif step.sql.startswith(r"\serial"):
            self.insert_ids(server, step)
        else:
            super().run_command(server, step)

    def must(self, server: Server, step: Step, sql: str) -> Result:
        got = self.send(server, replace(step, sql=sql))
        if got.code:
            raise Difference("refused an ordinary step", f"{sql}: {got}", got)
        return got

    def must_fail(self, server: Server, step: Step, sql: str) -> None:
        got = self.send(server, replace(step, sql=sql))
        self.judge_outcome(step, got, Result("55000", f"has already run: {sql}"), False)

    def join(self, server: Server, step: Step) -> None:
        """Types belong to each database, so the server first repeats their changes."""
        before = self.stored()
        if server.missed_types:
            for sql in ["DROP FOREIGN TABLE IF EXISTS t", *server.missed_types]:
                self.must(server, step, sql)
        self.tally.count("join", self.must(server, step, "SELECT cairn_join('@app')"), Result())
        self.expect_unchanged(before, "a join has changed the cluster")
        server.missed, server.definition = [], self.definition
        self.compare_all()

    def drop(self, server: Server, step: Step) -> None:
        before = self.stored()
        self.must(server, step, "DROP FOREIGN TABLE t")
        self.must_fail(server, step, CREATE_IDS.replace("ids", "t"))
        self.expect_unchanged(before, "DROP has changed the cluster")
        self.join(server, step)

    def replay(self, server: Server, step: Step) -> None:
        if server.definition.columns != self.definition.columns and not server.missed_types:
            before = self.stored()
            self.must_fail(server, step, "; ".join(
                sql for migration in server.missed for sql in migration.statements))
            self.expect_unchanged(before, "a failed replay has changed the cluster")

    def split(self, server: Server, step: Step) -> None:
        """Afterwards, the server has missed its own migration."""
        got = self.site.split_commit(server.cairn, is_crash=step.sql.endswith("crash"))
        self.judge_outcome(step, got, Result(), False)
        server.native.must("COMMIT")
        server.native.reset()
        server.cairn.reset()
        server.missed.append(Migration(list(self.uncommitted), self.definition))
        self.end_transaction(server, is_commit=True)
        self.run_outdated_read(server, Step(step.server, contents.select_all(server.definition),
                                            "outdated_read"))
        self.replay(server, replace(step, kind="replay"))
        self.join(server, step)

    def insert_ids(self, server: Server, step: Step) -> None:
        if gap := int(step.sql.split()[1]):
            self.highest_id += gap
            self.must(server, step, f"INSERT INTO ids VALUES ({self.highest_id})")
        got = self.must(server, step, "INSERT INTO ids DEFAULT VALUES RETURNING id")
        previous, self.highest_id = self.highest_id, int(str(got.rows[0][0]))
        if self.highest_id <= previous:
            raise Difference("a sequence is behind", f"{self.highest_id} follows {previous}")
        self.tally.count(step.kind, got, Result())
