"""Shortens a script that shows a difference, for as long as it shows the same symptom."""
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from judge import Difference
from script import Step
from servers import EVENTS

SECONDS_MAX = 30

Outcome = tuple[list[Step], Difference | None]  # the steps that ran, and how they ended


class Shrinker:
    """The first step creates the table, so it always stays."""

    def __init__(self, steps: list[Step], difference: Difference,
                 run: Callable[[list[Step]], Outcome]) -> None:
        self.steps, self.difference, self.run = steps, difference, run
        self.deadline = time.monotonic() + SECONDS_MAX

    def shrink(self) -> None:
        # Events go first, because each of them makes every attempt slow.
        self.attempt([step for step in self.steps[:-1] if step.kind not in EVENTS]
                     + self.steps[-1:])
        self.attempt([replace(step, server="A") for step in self.steps
                      if not step.sql.startswith("\\")])
        for kind, _ in Counter(step.kind for step in self.steps).most_common():
            self.attempt([self.steps[0], *(step for step in self.steps[1:-1] if step.kind != kind),
                          self.steps[-1]])
        for size in (8, 4, 2, 1, 1):
            end = len(self.steps) - 1
            while end > 1:
                start = max(end - size, 1)
                self.attempt(self.steps[:start] + self.steps[end:])
                end = min(start, len(self.steps) - 1)

    def attempt(self, steps: list[Step]) -> None:
        if len(steps) < len(self.steps) and time.monotonic() < self.deadline:
            done, difference = self.run(steps)
            if difference and difference.symptom == self.difference.symptom:
                self.steps, self.difference = done, difference
