"""git on one host, and releases that another host builds from its commits.

Commit n of a repository has known contents. The developer starts a new repository after a failure
or after some commits, and removes the older ones. The builder unpacks the newest commit into a new
directory, on the mount with -o writeback, and publishes it by a rename.

    git       A repository passes `git fsck`, and has each acknowledged commit.
    releases  A release is whole, and is built from a commit that is not outdated.
"""
import os
import time
from types import SimpleNamespace

from interfaces import enter, must, read, remove_tree, run, shell, write
from record import Failed, View, Worker, attempt, body, next_number, operations

FILES, COMMITS, KEPT = 3, 8, 2
current = SimpleNamespace(repository=None, n=0)


def files_of(repository, n):
    """Commit n rewrites one file."""
    files = {f"src/{k % FILES}.c": body(f"{repository} {k}", 300 + 700 * (k % 5))
             for k in range(1, n + 1)}
    return {**files, "VERSION": f"{repository} {n}".encode()}


def prepare():
    enter("a")
    os.mkdir("git")
    os.mkdir("releases")


def remove_old(kind):
    for name in sorted(filter(str.isdigit, os.listdir()), key=int)[:-KEPT]:
        with attempt(kind, n=int(name)):
            remove_tree(name)


def start_repository():
    n = next_number("git init")
    with attempt("git init", n=n):
        must("git", "init", "--quiet", "--template=", str(n))
        os.mkdir(f"{n}/src")
    remove_old("git remove")
    return n


def commit():
    enter("a", "git")
    repository, current.repository = current.repository, None
    if repository is None or current.n == COMMITS:
        repository, current.n = start_repository(), 0
    n = current.n = current.n + 1
    os.chdir(str(repository))
    with attempt("git commit", repository=repository, n=n) as results:
        for path in f"src/{n % FILES}.c", "VERSION":
            write(path, files_of(repository, n)[path])
        results["id"] = shell("git add -A; git commit -qm $1; git rev-parse HEAD", str(n)).strip()
    if n == COMMITS // 2:
        with attempt("git gc"):
            must("git", "gc", "--quiet")
    current.repository = repository


def is_whole(release):
    try:
        files = files_of(*map(int, read(release + "/VERSION").split()))
        return all(read(f"{release}/{path}") == data for path, data in files.items())
    except (FileNotFoundError, TypeError):
        return False


def build():
    enter("b", "releases")
    commits = [op for op in operations("developer", "git commit") if op.outcome == "ok"]
    if not commits:
        raise Failed("there is no commit yet")
    repository, begin, n = commits[-1].repository, time.time(), next_number("release")
    with attempt("release", n=n):
        for name in os.listdir():
            if name.endswith(".tmp"):
                run("sync", ".")  # acknowledges the files that -o writeback has lost
                remove_tree(name)
        shell("mkdir $1.tmp; git --git-dir=../git/$2/.git archive HEAD | tar -xC $1.tmp;"
              "mv -T $1.tmp $1", str(n), str(repository))
    View("a release", begin, time.time()).check_count(
        "releases", f"repository {repository}", int(read(f"{n}/VERSION").split()[1]),
        [op for op in operations("developer", "git commit") if op.repository == repository])
    remove_old("release remove")


def judge(view):
    removed = {op.n for op in operations("developer", "git remove") if view.may_have(op)}
    newest = {op.repository: op.id for op in operations("developer", "git commit")
              if view.must_have(op) and op.repository not in removed}
    for repository, commit_id in newest.items():
        for words in ["fsck", "--no-dangling"], ["merge-base", "--is-ancestor", commit_id, "HEAD"]:
            result = run("git", f"--git-dir={view.root}/git/{repository}/.git", *words)
            if result.returncode != 0:
                view.violate("git", f"repository {repository} fails {' '.join(words)}: "
                                    f"{result.stdout} {result.stderr}")

    removals = operations("builder", "release remove")
    present = {int(name) for name in os.listdir(view.root + "/releases") if name.isdigit()}
    due = {op.n for op in operations("builder", "release") if view.must_have(op)}
    for n in (present | due) - {op.n for op in removals if view.may_have(op)}:
        if not is_whole(f"{view.root}/releases/{n}"):
            view.violate("releases", f"release {n} is missing or incomplete")
    for n in present & {op.n for op in removals if view.must_have(op)}:
        view.violate("releases", f"release {n} was removed, and is still there")


WORKERS = [Worker("developer", "a", 1.5, {"commit": commit}, is_slow=True),
           Worker("builder", "b", 3, {"build": build}, is_slow=True)]
