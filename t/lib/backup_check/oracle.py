"""Compares what a restore has written with what the source had."""
import re
from collections.abc import Iterable

from world import Run, State, World, require

LEFT_OUT = re.compile(r"cairn: left out: (\S+): ")
MISSING = re.compile(r"cairn: missing(?P<outdated>, outdated or deleted)?: "
                     r'(?:all keys|key "(?P<key>[^"]*)"|keys(?: after "(?P<after>[^"]*)")?'
                     r'(?: and)?(?: before "(?P<before>[^"]*)")?): ')


def show(key: str) -> str:
    return key.rstrip("-")


def differences(found: State, wanted: State) -> list[str]:
    """Returns the keys that differ, including the hard links that were parted or joined."""
    keys = found.keys.keys() | wanted.keys.keys()
    wrong = {key for key in keys if found.keys.get(key) != wanted.keys.get(key)}
    linked = (found.inodes.keys() | wanted.inodes.keys()) - wrong
    return sorted(wrong | {
        a for a in linked for b in linked
        if (found.inodes.get(a, a) == found.inodes.get(b, b))
        != (wanted.inodes.get(a, a) == wanted.inodes.get(b, b))})


def describe(key: str, found: State, wanted: State) -> str:
    got, due = found.keys.get(key, "absent"), wanted.keys.get(key, "absent")
    return f"{show(key)} " + ("has other links" if got == due else f"is {got}, not {due}")


def require_exact(found: State, wanted: State, what: str, has_users: bool = True) -> None:
    for key in differences(found, wanted):
        require(False, f"{what} is not exact: {describe(key, found, wanted)}")
    require(not has_users or found.users == wanted.users,
            f"{what} has the users {sorted(found.users)}, not {sorted(wanted.users)}")


def require_no_wrong_key(found: State, allowed: Iterable[State], what: str) -> None:
    for key, record in found.keys.items():
        require(any(state.keys.get(key) == record for state in allowed),
                f"{what} has written a wrong key: {show(key)} is {record}")


class Losses:
    """The keys and ranges that `restore --skip-damaged` has named."""

    def __init__(self, run: Run):
        self.keys = set(LEFT_OUT.findall(run.errors))
        self.ranges = list(MISSING.finditer(run.errors))
        self.has_users = "cairn: missing: the users: " in run.errors

    def cover(self, key: str, is_outdated: bool) -> bool:
        """Whether the key may be absent or, with is_outdated, as in an earlier backup."""
        return (key in self.keys and not is_outdated) or any(
            (named["outdated"] or not is_outdated) and named["key"] in (None, key)
            and (named["after"] or "") < key < (named["before"] or "\x7f") for named in self.ranges)


def require_named(run: Run, found: State, wanted: State, earlier: list[State], what: str) -> None:
    """Checks the result of `restore --skip-damaged`."""
    if run.exit == 0:
        require_exact(found, wanted, f"{what}, which reports success,")
        return
    losses = Losses(run)
    for key in differences(found, wanted):
        problem = f"{describe(key, found, wanted)}; {run}"
        require(losses.cover(key, key in found.keys), f"{what} does not name a loss: {problem}")
        # The extended attributes have a record of their own, which is lost separately.
        bare = [state.keys.get(key, "").split(",xattrs")[0] for state in (found, wanted, *earlier)]
        require(key not in found.keys or bare[0] in bare[1:], f"{what} invents a value: {problem}")
    require(found.users == wanted.users or losses.has_users,
            f"{what} does not name the loss of the users: {run}")


def restore(world: World, *options: str, fault: str = "") -> tuple[Run, State]:
    """Restores into the emptied target."""
    world.target.wipe()
    run = world.run(world.target, "restore", "DIR", "--users", *options, fault=fault)
    return run, world.target.state()


def verify(world: World) -> tuple[Run, list[int]]:
    """Returns the numbers of the good backups."""
    run = world.run(world.target, "verify", "DIR")
    return run, run.reports[0]["good"] if run.reports else []
