"""Transfers between accounts, by SQL on two servers and by HTTP, while migrations run.

Each teller has a counter, which its transfer raises in the same transaction. The accounts and the
amount follow from the teller and that number, so the counters determine all balances. A migration
copies the balance into a new column, drops the old one and publishes the table. In the stored rows,
the balance is therefore the member `bN` with the highest N.

    bank  Each counter has the acknowledged transfers and no refused one. The balances match the
          counters in every snapshot, also when they are read through the index.
"""
import contextlib
import json
import random
import re
import time
from functools import partial

from interfaces import post, read, sql
from record import Refused, View, Worker, attempt, chance, next_number, operations

ACCOUNTS, BRANCHES = 12, 3
TELLERS = ("teller-0", "teller-1", "teller-http")
sums = {teller: [(0,) * ACCOUNTS] for teller in TELLERS}  # the balances after n transfers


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


def prepare():
    tellers = ", ".join(f"('{teller}', 0)" for teller in TELLERS)
    sql(0)(f"""
        CREATE FOREIGN TABLE account (id int OPTIONS (key '1'), branch int,
                                      balance bigint OPTIONS (field 'b0'))
            SERVER cairn OPTIONS (prefix 'site/bank/account/', format 'json', keep_fields 'true');
        CREATE FOREIGN TABLE teller (name text OPTIONS (key '1'), n bigint)
            SERVER cairn OPTIONS (prefix 'site/bank/teller/', format 'json', keep_fields 'true');
        INSERT INTO account SELECT k, k % {BRANCHES}, 0 FROM generate_series(0, {ACCOUNTS - 1}) k;
        INSERT INTO teller VALUES {tellers}""")
    sql(0)("CREATE INDEX ON account (branch)")
    sql(0)("SELECT cairn_publish('account'), cairn_publish('teller')")
    sql(1)('IMPORT FOREIGN SCHEMA "site/bank" FROM SERVER cairn INTO public')


@contextlib.contextmanager
def refreshing(server):
    try:
        yield sql(server)
    except Refused as error:
        if str(error).startswith("55000"):
            sql(server)("SELECT cairn_refresh('account')")
        raise


def check_counter(view, teller, n):
    view.check_count("bank", teller, n, operations(teller, "transfer"))


def transfer_by_sql(server):
    teller, begin = TELLERS[server], time.time()
    with refreshing(server) as ask:
        ask("BEGIN ISOLATION LEVEL " + chance.choice(["READ COMMITTED", "SERIALIZABLE"]))
        [(n,)] = ask(f"UPDATE teller SET n = n + 1 WHERE name = '{teller}' RETURNING n")
        check_counter(View("a transfer", begin, time.time()), teller, int(n) - 1)
        with attempt("transfer", n=int(n)):
            for account, change in transfer_of(teller, int(n)):
                ask(f"UPDATE account SET balance = balance + {change} WHERE id = {account}")
            ask("COMMIT")


def transfer_by_http():
    teller, begin = TELLERS[2], time.time()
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


def migrate(server):
    n, ask = next_number("migration"), sql(server)
    with attempt("migration", n=n):
        ask("SELECT cairn_refresh('account')")
        for statement in ("BEGIN", f"ALTER TABLE account ADD b{n} {('numeric', 'bigint')[n % 2]}",
                          f"UPDATE account SET b{n} = balance", "ALTER TABLE account DROP balance",
                          f"ALTER TABLE account RENAME b{n} TO balance",
                          "SELECT cairn_publish('account')", "COMMIT"):
            ask(statement)


def check(view, counters, balances):
    for teller in TELLERS:
        check_counter(view, teller, counters[teller])
    expected = dict(enumerate(map(sum, zip(*(balances_after(*each) for each in counters.items())))))
    if balances != expected:
        view.violate("bank", f"the balances after {counters} are {balances}, not {expected}")


def audit(server):
    begin = time.time()
    with refreshing(server) as ask:
        ask("BEGIN ISOLATION LEVEL REPEATABLE READ")
        # As on a native table, a snapshot from before a migration has no values in its new column.
        # So the transaction locks this table before it has a snapshot.
        rows = [row for branch in range(BRANCHES)
                for row in ask(f"SELECT id, balance FROM account WHERE branch = {branch}")]
        counters = {name: int(n) for name, n in ask("SELECT name, n FROM teller")}
        ask("COMMIT")
    check(View(f"an audit on server {server}", begin, time.time()), counters,
          {int(k): balance and int(balance) for k, balance in rows})


def judge(view):
    def row_of(path):
        return json.loads(read(f"{view.root}/bank/{path}"))

    rows = {k: row_of(f"account/{k}") for k in range(ACCOUNTS)}
    check(view, {teller: row_of("teller/" + teller)["n"] for teller in TELLERS},
          {k: row[balance_member(row)] for k, row in rows.items()})


def on_each_server(function):
    return {f"server{server}": partial(function, server) for server in (0, 1)}


WORKERS = [*(Worker(TELLERS[server], None, 0.7, {"transfer": partial(transfer_by_sql, server)})
             for server in (0, 1)),
           Worker(TELLERS[2], None, 1, {"transfer": transfer_by_http}),
           Worker("bank-auditor", None, 1.5, on_each_server(audit)),
           Worker("migrator", None, 15, on_each_server(migrate), is_early=False, is_slow=True)]
