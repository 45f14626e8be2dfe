"""What a statement on a Cairn table means on the native table.

A statement can have several acceptable readings. Each is SQL for the native server.

An outdated server sees the native table through a view, which maps its columns to the present ones
by identity. A dropped column is not in the view, so a write to it must fail. The write may count as
made before the migrations that the server has missed, or after them. That decides which defaults
apply, and how a value gets a column's new type.

A newer constraint applies to the row that an outdated server's upsert stores, and need not apply to
one that it only proposes. Its reads are compared only in columns that still have their type.

Two more things have no exact counterpart. ALTER TYPE without USING stands for the explicit cast,
where a native table would demand one. A value of gen_random_uuid() or now() must be new and not
NULL, and the former must differ between rows. The checker then copies it to the native table.
"""
import re
from dataclasses import replace

from definition import Column, Definition
from script import PUBLISH
from session import Session
from values import ZONES

RETYPE = re.compile(r'(ALTER (\w+) TYPE ((?:[^,;(]|\([\d,]+\))+?)( COLLATE "\w+")?)(?=$|[,;])')
TYPED_LITERAL = re.compile(r"CAST\(('(?:[^']|'')*') AS (?:[^()]|\([\d,]+\))+\)")


def translate(sql: str) -> str:
    if sql == PUBLISH:
        return "SELECT"
    if sql.startswith("CREATE FOREIGN TABLE"):
        keys = ", ".join(re.findall(r"[( ](k\d) ", sql))
        sql = re.sub(r" OPTIONS \(key '\d'\)", "", sql.partition(") SERVER ")[0])
        sql += f", PRIMARY KEY ({keys}))"
    return sql.replace("FOREIGN TABLE", "TABLE").replace(" CONCURRENTLY", "")


def with_casts(sql: str, through: str = "") -> str:
    """PostgreSQL allows no USING on a foreign table, so ALTER TYPE stands for the explicit cast."""
    sql = re.sub(r" USING \w+(?=$|[,;])", "", sql)
    return sql if " USING " in sql else RETYPE.sub(rf"\1 USING \2{through}::\3", sql)


def unchanged_columns(old: Definition, new: Definition) -> list[tuple[Column, Column]]:
    """The columns that an outdated server must still read rightly: its own, and the new."""
    pairs = [(column, new.find(column.number)) for column in old.columns]
    return [(was, now) for was, now in pairs if now and now.type == was.type
            and ("v" not in (was.generated, now.generated) or was == now)]


def outdated_read(sql: str, old: Definition, new: Definition) -> str:
    columns = ", ".join(f"{now.name} AS {was.name}" for was, now in unchanged_columns(old, new))
    return f"WITH t AS (SELECT {columns} FROM t) {sql}"


def outdated_write(sql: str, old: Definition, new: Definition,
                   first_defaults: dict[int, str | None]) -> list[str]:
    """`first_defaults` has the default with which each column was added."""
    outputs, before, after = [], "", ""
    for now in new.columns:
        was = old.find(now.number)
        name = was.name if was else f"unknown_{now.number}"
        outputs.append(f"{now.name} AS {name}")
        default = was.default if was and not was.generated else first_defaults[now.number]
        if not now.generated and (default or now.default):
            before += view_default(name, default, now.type)
            after += view_default(name, now.default, now.type)
    view = f"CREATE VIEW old.t AS SELECT {', '.join(outputs)} FROM m.t; "
    sql = re.sub(r"\b(INTO|UPDATE|FROM) t\b", r"\1 old.t AS t", sql)
    untyped = TYPED_LITERAL.sub(r"\1", sql)
    readings = [before + sql, before + untyped, after + untyped]
    readings += [f"SET LOCAL TimeZone = '{zone}'; {before}{sql}" for zone in ZONES]
    return [view + reading for reading in dict.fromkeys(readings)]


def dropped_arbiter(sql: str, old: Definition, new: Definition) -> str:
    """Recreates the dropped index that ON CONFLICT names, for a write that counts as before."""
    for index in old.indexes:
        names = ", ".join(column.name for column in old.columns if column.number in index.numbers)
        columns = [column.name for column in new.columns if column.number in index.numbers]
        is_kept = any(now.is_unique and {*now.numbers} == {*index.numbers} for now in new.indexes)
        if (index.is_unique and not is_kept and f"ON CONFLICT ({names})" in sql
                and len(columns) == len(index.numbers)):
            return (f"CREATE UNIQUE INDEX arbiter ON m.t ({', '.join(columns)})"
                    + " NULLS NOT DISTINCT" * index.has_equal_nulls)
    return ""


def newer_constraints(native: Session, old: Definition, new: Definition) -> tuple[str, str]:
    """Drops the constraints that `old` lacks, and adds them again, which checks the stored rows."""
    checks = native.must("SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint "
                         "WHERE conrelid = 'm.t'::regclass AND contype = 'c'")
    actions = [(f"DROP CONSTRAINT {name}", f"ADD CONSTRAINT {name} {text}")
               for name, text in checks if name not in old.checks]
    for now in new.members:
        was = old.find(now.number)
        if now.is_not_null and was and not was.is_not_null:
            actions.append((f"ALTER {now.name} DROP NOT NULL", f"ALTER {now.name} SET NOT NULL"))
    return ("".join(f"ALTER TABLE m.t {drop}; " for drop, _ in actions),
            "".join(f"ALTER TABLE m.t {add}; " for _, add in actions))


def view_default(name: str, default: str | None, type_name: str) -> str:
    # Without COALESCE, PostgreSQL would take a NULL for "no default", and use the table's.
    value = f"COALESCE(({default or 'NULL'})::{type_name})"
    return f"ALTER VIEW old.t ALTER {name} SET DEFAULT {value}; "


def is_additive(old: Definition, new: Definition) -> bool:
    """Whether columns were only renamed or plainly added, so that an outdated server must work."""
    kept = [replace(now, name=was.name) for was, now in zip(old.columns, new.columns)]
    added = new.columns[len(old.columns):]
    numbers = {column.name: column.number for column in old.columns}
    if any(numbers.get(column.name, column.number) != column.number for column in new.columns):
        return False  # one of its names now means another column
    return kept == old.columns and not any(
        column.generated or new.is_indexed(column) or column.is_not_null and not column.default
        for column in added)
