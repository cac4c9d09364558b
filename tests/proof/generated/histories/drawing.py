"""Draw a history from a seed: what happens to a site after its acceptance was complete."""

from dataclasses import dataclass
from random import Random

from tests.proof.generated.histories.changes import CHANGES, Sort
from tests.proof.generated.histories.sites import PROMISED, SITES
from tests.proof.generated.histories.slowdowns import SLOWDOWNS

_STEPS = {
    "begin": 40,
    "end": 12,
    "days": 14,
    "job": 4,
    "power_test": 4,
    "restore_test": 3,
    "readiness": 3,
    "backup": 4,
    "run_without_consent": 3,
    "reused_number": 2,
    "gentle_copy": 2,
    "upgrade": 1,
    "update": 0.5,
}
"""The methods of ``Owner`` with their weights. Those that cost a whole new acceptance are rare."""
_DAYS = {1: 3, 7: 4, 20: 4, 45: 2, 85: 0.5, 200: 0.5}
_SLOWED = 0.2
"""The part of the histories that begin with an update which slows something. That costs two renewals."""


@dataclass(frozen=True)
class History:
    site: str
    steps: tuple[str, ...]
    """Each is a method of ``Owner`` with its arguments, such as ``days 30``."""

    def __str__(self) -> str:
        return f"{self.site}: {', '.join(self.steps)}"

    @classmethod
    def parse(cls, text: str) -> History:
        site, _, steps = text.partition(": ")
        return cls(site, tuple(steps.split(", ")))


def draw_history(seed: int) -> History:
    chance = Random(f"history {seed}")
    site = chance.choice(list(SITES))
    length = chance.randint(2, 5)
    steps = []
    in_force = []
    while len(steps) < length:
        (step,) = chance.choices(list(_STEPS), list(_STEPS.values()))
        if step == "begin":
            name = chance.choice(_possible(site, in_force))
            in_force.append(name)
            steps.append(f"begin {name} {chance.choice(PROMISED)}")
            if CHANGES[name].sort in (Sort.DEFECT, Sort.HIDDEN) and chance.random() < 0.25:
                steps.append("restore_test" if CHANGES[name].part == "backups" else "power_test")
        elif step == "end":
            if in_force:
                steps.append(f"end {in_force.pop(chance.randrange(len(in_force)))}")
        elif step == "days":
            steps.append(f"days {chance.choices(list(_DAYS), list(_DAYS.values()))[0]}")
        else:
            steps.append(step)
    return History(site, (*_slow_update(seed), *steps))


def _slow_update(seed: int) -> list[str]:
    """It has its own lots, so that a seed's other steps don't depend on it."""
    chance = Random(f"slow update {seed}")
    return [f"slow_update {chance.choice(list(SLOWDOWNS))}"] if chance.random() < _SLOWED else []


def _possible(site: str, in_force: list[str]) -> list[str]:
    taken = {CHANGES[name].part for name in in_force}
    return [name for name, change in CHANGES.items() if site in change.sites and change.part not in taken]
