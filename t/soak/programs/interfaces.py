"""The ways to the cluster: mounts, commands, SQL and HTTP. Errors become Failed or Refused."""
import functools
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import sys

import psycopg2

from record import Failed, Refused, chance, violate
from setting import SETTING

sys.path.append(SETTING["lib"] + "/migrations")
from session import Session  # noqa: E402

# The errors that a fault or another client may cause. Any other is a violation.
SQL_REFUSALS = {"08001", "08006", "40001", "40P01", "53000", "53100", "53400", "55000", "55P03",
                "57P01", "72000"}
SQL_UNKNOWN = {"08007", "57014"}
HTTP_REFUSALS = {409, 429, 503, 507}
# The errors of `cairn` that nothing in the soak explains.
COMMAND_FAULTS = r"ERR_(BAD_REQUEST|CHECKSUM|CORRUPT|DENIED|FORMAT|INTERNAL|PROTOCOL)\b"


# --- Files

def enter(host, directory=""):
    """Changes into a mount. Relative paths then fail if it dies, instead of seeing the disk."""
    os.chdir(f"{SETTING['mounts'][host]}/{directory}")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, data, mode="wb"):
    with open(path, mode) as file:
        file.write(data)


def remove_tree(path):
    try:
        shutil.rmtree(path)
    except FileNotFoundError:
        pass


# --- Commands

def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, errors="replace",
                          stdin=subprocess.DEVNULL, **options)


def must(*command, **options):
    result = run(*command, **options)
    if command[0] == SETTING["cairn"]:
        if result.returncode < 0:
            violate("crash", f"{command} died of signal {-result.returncode}: {result.stderr}")
        elif re.search(COMMAND_FAULTS, result.stderr):
            violate("errors", f"{command}: {result.stderr}")
    if result.returncode != 0:
        raise Failed(f"{' '.join(command)[-120:]}: exit {result.returncode}: "
                     f"{result.stderr.strip()[-600:]}")
    return result.stdout


def shell(script, *words):
    return must("bash", "-euo", "pipefail", "-c", script, "bash", *words)


def cairn_command(cluster="live"):
    return SETTING["cairn"], "--endpoints", SETTING["endpoints"][cluster], "--timeout", "20s"


def credentials(user):
    pki = SETTING["pki"]
    return ("--tls-ca", pki + "/ca.crt", "--tls-cert", f"{pki}/{user}.crt",
            "--tls-key", f"{pki}/{user}.key")


def cairn(*words, cluster="live"):
    return must(*cairn_command(cluster), *words)


# --- SQL

class Sql:
    """A session that connects when it is needed. All columns are text."""

    def __init__(self, server):
        self.dsn, self.session = f"host={SETTING['postgres'][server]} user=postgres", None

    def __call__(self, statement):
        """Returns the rows, sorted. A failure ends the transaction."""
        if not self.session or self.session.connection.closed:
            try:
                self.session = Session(self.dsn)
            except psycopg2.OperationalError as error:
                raise Refused(str(error))
        result = self.session.run(statement)
        if not result.code:
            return result.rows
        is_unknown = self.session.connection.closed or result.code in SQL_UNKNOWN
        if self.session.in_transaction:
            self.session.run("ROLLBACK")
        if not is_unknown and result.code not in SQL_REFUSALS:
            violate("errors", f"{statement[:200]}: {result} {result.detail}")
        raise (Failed if is_unknown else Refused)(f"{result} {result.detail}")


sql = functools.cache(Sql)


# --- HTTP

@functools.cache
def http_link(port):
    context = ssl.create_default_context(cafile=SETTING["pki"] + "/ca.crt")
    context.load_cert_chain(SETTING["pki"] + "/web.crt", SETTING["pki"] + "/web.key")
    return http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)


def request(method, path, data=None, answers=()):
    """Asks any node, and returns the body. `answers` are further statuses that are refusals."""
    link = http_link(chance.choice(SETTING["http"]))
    try:
        link.request(method, "/v1/" + path, data)
        response = link.getresponse()
        content = response.read()
    except (OSError, http.client.HTTPException) as error:
        link.close()
        raise Failed(f"{method} {path}: {error!r}")
    if response.status < 300:
        return content
    text = f"{method} {path}: {response.status} {content.decode()}"
    if response.getheader("cairn-outcome") == "unknown":
        raise Failed(text)
    if response.status not in HTTP_REFUSALS | set(answers) and b"ERR_SNAPSHOT_LOST" not in content:
        violate("errors", text)
    raise Refused(text)


def post(route, **members):
    return json.loads(request("POST", route, json.dumps(members)))
