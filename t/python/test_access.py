"""TLS, users and the client file. NODE is the node, and the directory PKI has the credentials."""

import os
import sys
import unittest
from contextlib import chdir
from pathlib import Path
from unittest import mock

import cairn
from . import common
from .common import take_lock

NODE, PKI = os.environ["NODE"], Path(os.environ["PKI"])


def connect(name, **options):
    return common.connect([NODE], tls_ca=PKI / "ca.crt", tls_cert=PKI / f"{name}.crt",
                          tls_key=PKI / f"{name}.key", **options)


class Access(unittest.TestCase):
    def test_user_without_rights(self):
        token = PKI / "shop.token"
        for db in (connect("shop", timeout=None), connect("admin", user="shop"),
                   connect("admin", token_file=token),
                   connect("admin", token=token.read_text().strip())):
            db.put("shop/a", "v")
            for call in (db.get, db.delete, db.reader, lambda key: db.watch(key, exact=True),
                         db.increment, lambda key: db.get_many(["shop/a", key]),
                         lambda key: db.put(key, "v"), lambda key: take_lock(db, key),
                         lambda key: db.transact(lambda t: t.put(key, "v"))):
                self.assertRaisesRegex(cairn.AccessError, "permission denied", call, "secret")

    def test_worker_without_rights_starts_no_job(self):
        db = connect("shop", timeout=None)
        name = db.queue("shop/queue/").put("job")
        for queue in (db.queue("secret/"), db.queue("shop/queue/", results="secret/"),
                      db.queue("shop/queue/", failed="secret/")):
            self.assertRaisesRegex(cairn.AccessError, "secret/", queue.run, sys.exit,
                                   until_empty=True)
        db.queue("shop/queue/").run(bytes.upper, until_empty=True)
        self.assertEqual(db.get("shop/results/" + name), b"JOB")

    def test_delete_prefix_reports_what_it_cannot_list(self):
        db = connect("shop")
        for key in "shop/old", "inbox/a":
            db.put(key, "v")
        self.assertEqual(db.delete_prefix("shop/old"), 1)
        self.assertRaisesRegex(cairn.AccessError, 'remain under "inbox/"', db.delete_prefix, "",
                               everything=True)
        self.assertEqual(connect("admin").delete_prefix("inbox/"), 1)

    def test_unusable_credentials(self):
        self.assertRaisesRegex(cairn.Error, "nobody", connect, "nobody")
        self.assertRaises(cairn.AccessError, connect("shop", user="admin").get, "shop/a")
        self.assertRaises(cairn.UsageError, common.connect, NODE, tls_cert=PKI / "shop.crt")
        with common.connect(NODE, timeout=2) as plain:
            self.assertRaisesRegex(cairn.Error, "cairn invite --client", plain.get, "shop/a")

    def test_empty_credentials(self):
        for name in "token", "token_file", "user", "tls_ca", "tls_cert", "tls_key":
            self.assertRaisesRegex(cairn.UsageError, "is set but empty", cairn.connect, NODE,
                                   **{name: ""})
        with mock.patch.dict(os.environ, CAIRN_TOKEN=""):
            self.assertRaisesRegex(cairn.UsageError, "CAIRN_TOKEN", connect, "admin")

    def test_client_file_is_read_once(self):
        file = PKI / "client.env"
        file.touch(0o600)
        with chdir(PKI), mock.patch.dict(os.environ, CAIRN_CLIENT_FILE="client.env"):
            self.assertRaisesRegex(cairn.UsageError, "client file", common.connect)
            file.write_text(f"CAIRN_ENDPOINTS={NODE}\nCAIRN_TLS_CA=ca.crt\n"
                            "CAIRN_TLS_CERT=shop.crt\nCAIRN_TLS_KEY=shop.key\n")
            db = common.connect()
        with db.watch("shop/b") as watch:
            db.put("shop/b", "v")  # opens a second handle
            self.assertEqual(next(watch).value, b"v")
