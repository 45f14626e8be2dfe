"""Runs scenarios of the backup checker, and prints TAP. t/lib/Cairn/BackupCheck.pm has its options.

    make backup-check                               # every case
    make backup-check SCENARIOS=keep ONLY=^151:     # a case that the checker has printed
    make backup-check SEED=2 SCENARIOS=damage       # other bits

The checker runs `cairn-faulty` (faulty_io.c), and gives each of its file calls a fault in turn.
`make lint` refuses file and clock calls that bypass backup_io.h. The data has a large value with
holes, hard links, extended attributes, TTLs, deleted keys and users. The checker records the
source's keys at each backup, and compares every restore with that record. The faults are:

    fail   The call returns EIO. A failed fsync or close loses data, and a failed write stores half.
    full   The call returns ENOSPC, and so do later writes until the command sleeps.
    short  A read or write transfers half of its bytes.
    rot    A write of a merge succeeds, but stores a wrong bit.
    crash  The process ends. Of the bytes and names that were not synced, all, none or some are
           lost. A command that writes is crashed only at the calls that change the directory.

The scenarios, and what must hold in them:

    full, incremental, keep, follow   The rules of writing.py hold, and `verify` finds no damage.
    restore, merge, salvage           The rules of reading.py hold. `salvage` uses --skip-damaged,
                                      which must name its losses.
    standby, promote                  The standby reaches the newest backup, and is promoted with
                                      exactly that data.
    damage, damage-merged, healing, million    See damage.py.

The planted bugs 590 to 598 show that the gate's sample finds what it should.

The checker has limits. A case has one fault. Time is virtual, and a merge runs between two cycles
instead of beside one, so races between threads do not show. The clusters have one node and no
faults. Fences, indexes, quotas and history rules are left to the other tests in t/backup.
"""
import argparse
import random
import re
import signal
import sys
import tempfile
import time
from pathlib import Path

import damage
import reading
import writing
from cases import Scenario, choose
from world import Violation, World

SCENARIOS: list[type[Scenario]] = [
    writing.Full, writing.Incremental, writing.Keep, writing.Follow,
    reading.Restore, reading.Salvage, reading.Merge, reading.Standby, reading.Promote,
    damage.Damage, damage.MergedDamage, damage.Healing, damage.Million]


def check(scenario: Scenario, options: argparse.Namespace) -> list[str]:
    """Returns the violations."""
    begun = time.monotonic()
    scenario.world.start()
    known = scenario.prepare()
    cases = [case for case in known if re.search(options.only, case.name)]
    if options.cases != "all":
        count = int(options.cases or scenario.sample)
        cases = choose(cases, count, random.Random(options.seed))
    violations = [] if cases else ["no case was chosen"]
    for case in cases:
        try:
            scenario.run(case, random.Random(f"{options.seed} {case.name}"))
        except Violation as violation:
            violations.append(f"{case.name}: {violation}".replace("\n", " | "))
            print(f"# SCENARIOS={scenario.name} ONLY=^{violations[-1]}", file=sys.stderr)
    print(f"# {scenario.name}: {len(cases)} of {len(known)} cases, {len(violations)} violations, "
          f"{time.monotonic() - begun:.1f} s")
    return violations


def main() -> int:
    by_name = {scenario.name: scenario for scenario in SCENARIOS}
    parser = argparse.ArgumentParser()
    parser.add_argument("--build", type=Path, required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--ports", type=int, nargs=2, required=True)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cases", default="")
    parser.add_argument("--only", default="")
    parser.add_argument("scenarios", nargs="+", choices=by_name)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"1..{len(options.scenarios)}")
    failed = False
    for number, name in enumerate(options.scenarios, 1):
        with tempfile.TemporaryDirectory(prefix="cairn-", dir=options.directory) as root:
            world = World(options.build, Path(root), options.ports)
            try:
                violations = check(by_name[name](world), options)
            except Violation as violation:
                violations = [f"without a fault: {violation}".replace("\n", " | ")]
            finally:
                world.stop()
        print(f"not ok {number} - {name}: {violations[0]}" if violations
              else f"ok {number} - {name}")
        failed |= bool(violations)
    return failed


sys.exit(main())
