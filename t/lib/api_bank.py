# The clients of t/http/751_api_bank.t. Arguments: the duration in seconds, and the nodes' HTTP addresses.
#
# Each of eight movers keeps a ledger of the transfers that it was told had committed. After a
# failure it either repeats the transaction or asks for its outcome, at another node. Two auditors
# add up all accounts, by one read or by the pages of one snapshot. At the end the balances must
# equal the ledgers, which shows that no transfer was lost, doubled or misreported.
import collections
import itertools
import os
import random
import sys
import threading
import time
import traceback

from api_fronts import Failure, Grpc, Http

seconds, addresses = float(sys.argv[1]), sys.argv[2:]
KEYS, START = [f"account/{i:03}" for i in range(100)], 1000
TEMPORARY = {None, "ERR_UNKNOWN_OUTCOME", "ERR_UNAVAILABLE", "ERR_TIMEOUT", "ERR_BUSY", "ERR_ABORTED", "ERR_LOCKED",
             "ERR_CONNECT", "ERR_CLOSED", "ERR_LATE", "ERR_NOT_PRIMARY"}
PAUSE = 0.02  # between a client's rounds; it bounds the test's use of CPU
is_over = threading.Event()
random.seed(os.environ.get("SEED", "1"))


class Client(threading.Thread):
    def __init__(self, kind, number, work):
        super().__init__(daemon=True)
        self.kind, self.number, self.work = kind, number, work
        self.nodes = [kind(address) for address in addresses]
        self.counts, self.ledger, self.wrong = collections.Counter(), collections.Counter(), []

    def attempt(self, route, **body):
        """Calls a random node. Returns None after a temporary failure."""
        try:
            return random.choice(self.nodes).call(route, **body)
        except Failure as error:
            if error.code not in TEMPORARY and not (error.code == "ERR_SNAPSHOT_LOST" and "snapshot" in body):
                raise
            self.counts[error.code or "no response"] += 1
            time.sleep(PAUSE)

    def insist(self, route, **body):
        while (answer := self.attempt(route, **body)) is None:
            pass
        return answer

    def run(self):
        try:
            for turn in itertools.count():
                if is_over.wait(PAUSE):
                    return
                self.work(self, turn)
        except Exception:
            traceback.print_exc()
            os._exit(1)


def move(client, turn):
    source, target = client.insist("read", keys=random.sample(KEYS, 2))["records"]
    amount = random.randint(1, 50)
    body = dict(id=f"txn/{client.kind.name}/{client.number}/{turn}",
                conditions=[{"key": r["key"], "version": r["version"]} for r in (source, target)],
                writes=[{"key": source["key"], "value": str(int(source["value"]) - amount)},
                        {"key": target["key"], "value": str(int(target["value"]) + amount)}])
    result = client.attempt("txn", **body)
    if result is None or turn % 10 == 0:  # kills alone lose few responses of committed transactions
        result = client.insist("txn", **body) if random.random() < 0.5 else client.insist("txn/outcome", id=body["id"])
        client.counts["settled by id"] += 1
    if result["committed"]:
        client.ledger.update({source["key"]: -amount, target["key"]: amount})
        client.counts["done"] += 1


def list_pages(client):
    snapshot, records = client.insist("snapshot/open")["snapshot"], []
    while (page := client.attempt("list", prefix="account/", limit=40, snapshot=snapshot, start_after=records[-1]["key"] if records else "")):
        records += page["records"]
        if not page["more"]:
            break
    client.attempt("snapshot/release", snapshot=snapshot)
    return records if page else None


def audit(client, turn):
    records = list_pages(client) if turn % 2 else client.insist("read", keys=KEYS)["records"]
    if records is not None:
        found = ([r["key"] for r in records] == KEYS, sum(int(r["value"]) for r in records))
        client.wrong += [found] if found != (True, START * len(KEYS)) else []
        client.counts["done"] += 1
    time.sleep(2 * PAUSE)


def request(action):
    print("request", action, flush=True)
    sys.stdin.readline()


def check(name, got, expected):
    print(f"ok {name}" if got == expected else f"not ok {name}: {got!r}", flush=True)


def wait_for_progress(rounds):
    before = [client.counts["done"] for client in clients]
    while any(client.counts["done"] < count + rounds for client, count in zip(clients, before)):
        time.sleep(PAUSE)


owner = Client(Http, 0, None)
owner.insist("txn", id="txn/start", writes=[{"key": key, "value": str(START)} for key in KEYS])
movers = [Client(kind, number, move) for kind in (Http, Grpc) for number in range(4)]
auditors = [Client(kind, 0, audit) for kind in (Http, Grpc)]
clients = movers + auditors
for client in clients:
    client.start()
end, kills = time.monotonic() + seconds, 0
while kills < 3 or time.monotonic() < end:  # every node is killed, however slow the machine
    wait_for_progress(3)
    request("kill")
    wait_for_progress(2)
    request("restart")
    kills += 1
is_over.set()
for client in clients:
    client.join()

for name, group in (("movers", movers), ("auditors", auditors)):
    print(f"{kills} kills; {name}:", dict(sum((client.counts for client in group), collections.Counter())))
check("every snapshot had all accounts and all the money", [found for client in auditors for found in client.wrong], [])
balances = {r["key"]: int(r["value"]) for r in owner.insist("read", keys=KEYS)["records"]}
check("the balances are those of the transfers reported as committed", balances,
      {key: START + sum(client.ledger[key] for client in movers) for key in KEYS})
