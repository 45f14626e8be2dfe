r"""The steps of a run, and their text form, which the checker prints and replays.

    A: ALTER TABLE t ALTER b TYPE date  -- retype, optional
    B: \refresh  -- refresh

A line names the server, the statement and its kind. Cairn may refuse an `optional` step that a
native table accepts. `cancel=N` cancels the statement after N microseconds. `@/` stands for the
run's directory in the cluster. Besides SQL, a step can be one of these:

    \kill      terminates the backend
    \crash     kills the backend with SIGKILL, which restarts its server
    \repeat    runs the DDL that the other server has committed meanwhile; `\repeat publish` then
               publishes
    \refresh   calls cairn_refresh
    \import    drops the table, and imports its published definition
    \hold SQL  runs an INSERT in a transaction that stays open until \release commits it

The heads of events.py and owned.py list further steps.

On an outdated server, `BEGIN; SQL` is a write in a transaction block, which commits at once.
"""
from dataclasses import dataclass

PUBLISH = "SELECT cairn_publish('t')"


@dataclass(frozen=True)
class Step:
    server: str
    sql: str
    kind: str
    is_optional: bool = False
    cancel_us: int = 0

    def __str__(self) -> str:
        notes = [self.kind] + ["optional"] * self.is_optional
        if self.cancel_us:
            notes.append(f"cancel={self.cancel_us}")
        return f"{self.server}: {self.sql}  -- {', '.join(notes)}"


def parse(text: str) -> list[Step]:
    """Ignores other lines, and the `#` that prove puts before each."""
    steps = []
    for line in text.splitlines():
        server, _, rest = line.lstrip("# ").partition(": ")
        if server in ("A", "B"):
            sql, _, comment = rest.partition("  -- ")
            kind, *notes = comment.split(", ")
            cancel_us = sum(int(note[7:]) for note in notes if note.startswith("cancel="))
            steps.append(Step(server, sql, kind, "optional" in notes, cancel_us))
    return steps
