"""The database of t/lib/sqlite_service.py. Soak::Workloads runs its service and its reader.

    sqlite  The rules of that file's judge: a copy is sound and has all acknowledged commits, reads
            are fresh, and no error means damage.
"""
import json
import os
import shutil
import sys

from interfaces import enter, must, write
from setting import RUN, SETTING

WORKERS = []
FULL = "database or disk is full"


def service(command, *words):
    return must(sys.executable, "-BSE", SETTING["lib"] + "/sqlite_service.py", command,
                RUN + "/sqlite", "a", "0", *words)


def prepare():
    enter("a")
    os.mkdir("app")
    service("prepare", "app/app.db", "0")


def judge(view):
    # SQLite changes the files that it opens, and the original is evidence.
    copy = shutil.copytree(view.root + "/app", view.root + "/../sqlite")
    write(copy + "/begin", str(view.begin).encode())
    for rule, texts in json.loads(service("judge", copy))["violations"].items():
        for text in [text for text in texts if FULL not in text][:3]:
            view.violate("sqlite", f"{rule}: {text}")
