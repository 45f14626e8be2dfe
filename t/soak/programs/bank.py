"""Transfers between accounts in two banks, on two SQL servers, while migrations run.

The bank in site/bank has published tables from before the upgrade, which HTTP writes too. The one
in site/shop has owned tables, and opens after the upgrade. Its transfers also draw a serial id.

Each teller has a counter, which its transfer raises in the same transaction. The accounts and the
amount follow from the teller and that number, so the counters determine all balances. A migration
copies the balance into a new column, and drops the old one. In the stored rows, the balance is
therefore the member `bN` with the highest N.

    bank  Each counter has the acknowledged transfers and no refused one. The balances match the
          counters in every snapshot, also when they are read through the index. No serial id is
          given out twice.
"""
import collections
import contextlib
import json
import random
import re
import time
from dataclasses import dataclass
from functools import partial

from interfaces import cairn, credentials, post, read, sql
from record import Refused, View, Worker, attempt, chance, next_number, operations, own


@dataclass
class Bank:
    directory: str
    accounts: str  # the names of its two tables
    counters: str
    tellers: tuple
    refresh: str  # updates a server's outdated definitions


PUBLISHED = Bank("bank", "account", "teller", ("teller-sql", "teller-http"),
                 "SELECT cairn_refresh('account')")
OWNED = Bank("shop", "wallet", "cashier", ("cashier-0", "cashier-1"), "SELECT cairn_join('app')")
ACCOUNTS, BRANCHES = 12, 3
# The balances after n transfers.
sums = {teller: [(0,) * ACCOUNTS] for teller in PUBLISHED.tellers + OWNED.tellers}


def transfer_of(teller, n):
    """Returns the two accounts in ascending order, each with its change."""
    dice = random.Random(f"{teller} {n}")
    amount = dice.randint(1, 1000)
    return sorted(zip(dice.sample(range(ACCOUNTS), 2), (amount, -amount)))


def balances_after(teller, n):
    known = sums[teller]
    while len(known) <= n:
        changes = dict(transfer_of(teller, len(known)))
        known.append(tuple(have + changes.get(k, 0) for k, have in enumerate(known[-1])))
    return known[n]


def balance_member(row):
    return "b%d" % max(int(name[1:]) for name in row if re.fullmatch(r"b\d+", name))


def fill(bank):
    tellers = ", ".join(f"('{teller}', 0)" for teller in bank.tellers)
    sql(0)(f"""
        INSERT INTO {bank.accounts}
            SELECT k, k % {BRANCHES}, 0 FROM generate_series(0, {ACCOUNTS - 1}) k;
        INSERT INTO {bank.counters} VALUES {tellers}""")
    sql(0)(f"CREATE INDEX ON {bank.accounts} (branch)")


def prepare():
    sql(0)("""
        CREATE FOREIGN TABLE account (id int OPTIONS (key '1'), branch int,
                                      balance bigint OPTIONS (field 'b0'))
            SERVER cairn OPTIONS (prefix 'site/bank/account/', format 'json', keep_fields 'true');
        CREATE FOREIGN TABLE teller (name text OPTIONS (key '1'), n bigint)
            SERVER cairn OPTIONS (prefix 'site/bank/teller/', format 'json', keep_fields 'true');
        """)
    fill(PUBLISHED)
    sql(0)("SELECT cairn_publish('account'), cairn_publish('teller')")
    sql(1)('IMPORT FOREIGN SCHEMA "site/bank" FROM SERVER cairn INTO public')


def open_shop():
    with attempt("open shop"):
        for ask in sql(0), sql(1):
            cairn(*credentials("sql"), "sql", "setup", "--owns", "site/shop/", ask.dsn)
            ask("ALTER SERVER app OPTIONS (ADD timeout '60s')")
        for table in ("wallet (id int OPTIONS (key '1'), branch int, b0 bigint)",
                      "cashier (name text OPTIONS (key '1'), n bigint)",
                      "receipt (id bigserial OPTIONS (key '1'), cashier text)"):
            sql(0)(f"CREATE FOREIGN TABLE {table} SERVER app")
        sql(0)("ALTER TABLE wallet RENAME b0 TO balance")
        fill(OWNED)
        sql(1)(OWNED.refresh)


@contextlib.contextmanager
def refreshing(bank, server):
    try:
        yield sql(server)
    except Refused as error:
        if str(error).startswith("55000"):
            sql(server)(bank.refresh)
        raise


def check_counter(view, teller, n):
    view.check_count("bank", teller, n, operations(teller, "transfer"))


def transfer_by_sql(bank, server):
    teller, begin = own.name, time.time()
    with refreshing(bank, server) as ask:
        ask("BEGIN ISOLATION LEVEL " + chance.choice(["READ COMMITTED", "SERIALIZABLE"]))
        [(n,)] = ask(f"UPDATE {bank.counters} SET n = n + 1 WHERE name = '{teller}' RETURNING n")
        check_counter(View("a transfer", begin, time.time()), teller, int(n) - 1)
        with attempt("transfer", n=int(n)) as results:
            for account, change in transfer_of(teller, int(n)):
                ask(f"UPDATE {bank.accounts} SET balance = balance + {change} WHERE id = {account}")
            if bank is OWNED:
                ask(f"DELETE FROM receipt WHERE cashier = '{teller}'")
                [(results["receipt"],)] = ask(
                    f"INSERT INTO receipt (cashier) VALUES ('{teller}') RETURNING id")
            ask("COMMIT")


def transfer_by_http():
    teller, begin = own.name, time.time()
    [counter] = post("read", keys=["site/bank/teller/" + teller])["records"]
    n = json.loads(counter["value"])["n"] + 1
    check_counter(View("a transfer", begin, time.time()), teller, n - 1)
    changes = transfer_of(teller, n)
    accounts = post("read", keys=[f"site/bank/account/{k}" for k, _ in changes])["records"]
    writes = [{"key": counter["key"], "value": json.dumps({"n": n})}]
    for account, (_, change) in zip(accounts, changes):
        row = json.loads(account["value"])
        row[balance_member(row)] += change
        writes.append({"key": account["key"], "value": json.dumps(row)})
    conditions = [{"key": seen["key"], "version": seen["version"]} for seen in (counter, *accounts)]
    with attempt("transfer", n=n):
        if not post("txn", conditions=conditions, writes=writes)["committed"]:
            raise Refused("a row has changed")


def migrate(bank, server):
    n, ask, table = next_number("migration"), sql(server), bank.accounts
    with attempt("migration", n=n):
        for statement in (bank.refresh, "BEGIN",
                          f"ALTER TABLE {table} ADD b{n} {('numeric', 'bigint')[n % 2]}",
                          f"UPDATE {table} SET b{n} = balance", f"ALTER TABLE {table} DROP balance",
                          f"ALTER TABLE {table} RENAME b{n} TO balance"):
            ask(statement)
        if bank is PUBLISHED:
            ask(f"SELECT cairn_publish('{table}')")
        ask("COMMIT")


def check(bank, view, counters, balances):
    for teller in bank.tellers:
        check_counter(view, teller, counters[teller])
    expected = dict(enumerate(map(sum, zip(*(balances_after(*each) for each in counters.items())))))
    if balances != expected:
        view.violate("bank", f"the balances after {counters} are {balances}, not {expected}")


def audit(bank, server):
    begin = time.time()
    with refreshing(bank, server) as ask:
        ask("BEGIN ISOLATION LEVEL REPEATABLE READ")
        # As on a native table, a snapshot from before a migration has no values in its new column.
        # So the transaction locks this table before it has a snapshot.
        rows = [row for branch in range(BRANCHES)
                for row in ask(f"SELECT id, balance FROM {bank.accounts} WHERE branch = {branch}")]
        counters = {name: int(n) for name, n in ask(f"SELECT name, n FROM {bank.counters}")}
        ask("COMMIT")
    check(bank, View(f"an audit on server {server}", begin, time.time()), counters,
          {int(k): balance and int(balance) for k, balance in rows})


def judge_bank(bank, view):
    def row_of(table, key):
        return json.loads(read(f"{view.root}/{bank.directory}/{table}/{key}"))

    rows = {k: row_of(bank.accounts, k) for k in range(ACCOUNTS)}
    check(bank, view, {teller: row_of(bank.counters, teller)["n"] for teller in bank.tellers},
          {k: row[balance_member(row)] for k, row in rows.items()})


def judge(view):
    judge_bank(PUBLISHED, view)
    if any(map(view.must_have, operations("open-shop"))):
        judge_bank(OWNED, view)
    ids = collections.Counter(op.receipt for op in operations("cashier-*") if op.outcome == "ok")
    if twice := [receipt for receipt, count in ids.items() if count > 1]:
        view.violate("bank", f"the serial ids {twice} were given out twice")


def on_each_server(function, bank):
    return {f"server{server}": partial(function, bank, server) for server in (0, 1)}


MIGRATIONS = {**on_each_server(migrate, OWNED), "published": partial(migrate, PUBLISHED, 0)}
WORKERS = [Worker("teller-sql", None, 1.5, {"transfer": partial(transfer_by_sql, PUBLISHED, 1)}),
           Worker("teller-http", None, 3, {"transfer": transfer_by_http}),
           Worker("bank-auditor", None, 3, on_each_server(audit, PUBLISHED)),
           *(Worker(name, None, 1, {"transfer": partial(transfer_by_sql, OWNED, server)},
                    is_early=False) for server, name in enumerate(OWNED.tellers)),
           Worker("shop-auditor", None, 2, on_each_server(audit, OWNED), is_early=False),
           Worker("migrator", None, 12, MIGRATIONS, is_early=False, is_slow=True)]
