"""The operator repairs mistakes with undo and restore.

Each round builds a tree with hard links, a symbolic link, modes and extended attributes. A
script then damages it through the mount, and SQL changes one of its files. A round in which a step
fails is given up, because that step may still take effect later.

    undo     After a successful undo, another host sees the tree exactly as it was.
    restore  The same after `restore --exact` from the continuous backup.
"""
import itertools
import os
import re
import sys
import time

import backups
from interfaces import cairn, enter, must, remove_tree, shell, sql, write
from record import Failed, Worker, attempt, body, chance, operations, own, violate
from setting import SETTING

DAMAGE = ("echo more >>b/second-link", "rm a/linked", "mv a/deep b/moved", "chmod 600 b/medium",
          "echo new >b/new && mv b/new a/plain", "ln row b/another-link", "ln -sfn b symlink",
          "setfattr -n user.colour -v red b/medium", "truncate -s 70000 b/medium")


def prepare():
    enter("a")
    os.mkdir("documents")


def state_of(tree):
    """Leaves out the times of directories, which a mount stores up to a second late."""
    enter("b", "documents")
    state = must(sys.executable, "-BSE", SETTING["lib"] + "/tree_state.py", tree)
    return re.sub(r"( 0o40\d+ \d+ \d+) \d+", r"\1", state).splitlines()


def free_name():
    """Names are used again, because each new one would add to the mounts' caches."""
    doubtful = {op.tree for op in operations(own.name)
                if op.outcome != "ok" and min(op.end, op.begin + 600) > time.time() - 120}
    return next(str(n) for n in itertools.count() if str(n) not in doubtful)


def build(tree):
    """Returns the tree's state."""
    enter("a", "documents")
    for name in os.listdir():
        remove_tree(name)
    os.makedirs(tree + "/a/deep")
    os.mkdir(tree + "/b")
    os.chdir(tree)
    sizes = {"a/plain": 100, "a/linked": 3000, "a/deep/inner": 500, "b/medium": 100_000, "row": 50}
    for path, size in sizes.items():
        write(path, body(tree + path, size))
    os.link("a/linked", "b/second-link")
    os.symlink("a/plain", "symlink")
    os.chmod("a/plain", 0o751)
    os.setxattr("b/medium", "user.colour", b"blue")
    return state_of(tree)


def damage(tree, removes):
    sql(0)(f"UPDATE kv SET value = 'wrong' WHERE key = 'site/documents/{tree}/row'")
    enter("a", "documents/" + tree)
    steps = [*DAMAGE[:2], *(step for step in DAMAGE[2:] if chance.random() < 0.6)]
    shell("\n".join(steps))
    state_of(tree)  # fills the other host's cache
    if removes:
        enter("a", "documents")
        steps.append("rm -r " + tree)
        shell(steps[-1])
    return steps


def repair(rule, tree, before, steps, *words):
    """The manual says that both commands may be repeated."""
    for tries_left in reversed(range(5)):
        try:
            cairn(*words)
            break
        except Failed:
            if not tries_left:
                raise
            time.sleep(2)
    enter("b", "documents")
    after = state_of(tree) if tree in os.listdir() else []
    if after != before:
        violate(rule, f"after {steps} and cairn {' '.join(words)}, the tree lacks "
                      f"{set(before) - set(after)} and has {set(after) - set(before)}")


def time_between_writes():
    time.sleep(1)
    now = time.time()
    time.sleep(1)
    return f"@{now:.6f}"


def snapshot_of(tree):
    name = f"tree{time.time_ns()}"
    cairn("snapshot", "create", name, f"site/documents/{tree}/", "--for", "2m")
    return name


def undo(mark):
    enter("a", "documents")
    with attempt("undo", tree=(tree := free_name())):
        before, point = build(tree), mark(tree)
        steps = damage(tree, removes=chance.random() < 0.3)
        repair("undo", tree, before, steps, "undo", f"site/documents/{tree}/", "--to", point)


def restore():
    enter("a", "documents")
    with attempt("restore", tree=(tree := free_name())):
        before, number = build(tree), backups.next_backup()
        steps = damage(tree, removes=chance.random() < 0.3)
        repair("restore", tree, before, steps, "restore", backups.DIRECTORY,
               f"site/documents/{tree}/", "--exact", "--at", str(number))


def before_upgrade():
    with attempt("old mistake") as results:
        results["state"] = build("old")
        results["point"] = time_between_writes()
        results["steps"] = damage("old", removes=False)


def after_upgrade():
    [op] = operations("before-upgrade", "old mistake")
    repair("undo", "old", op.state, op.steps, "undo", "site/documents/old/", "--to", op.point)


ROUNDS = {"undo-to-time": lambda: undo(lambda _: time_between_writes()),
          "undo-to-snapshot": lambda: undo(snapshot_of), "restore": restore}
WORKERS = [Worker("repairer", None, 8, ROUNDS, is_early=False, is_slow=True)]
