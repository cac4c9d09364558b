"""A campaign (``--pveha-campaign``): tests drawn at random from the selected ones, the same for the same seed.

Each drawn test is a pytest item of its own, whose id ends with the number of its step. The draw asks no site.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from pytest_pveha.terms.pytest_ids import target_of


@dataclass(frozen=True, slots=True)
class DrawRequest:
    """How many tests to draw with which seed."""

    scenarios: int
    seed: int
    only: int | None = None
    """The number of the only step to run; None for all."""

    @classmethod
    def asked_for(cls, config: pytest.Config) -> DrawRequest | None:
        """Return what the command line asks for; None if it asks for no campaign.

        Raises:
            pytest.UsageError: the options contradict each other.
        """
        scenarios, seed, only = (config.getoption(f"--pveha-{name}") for name in ("campaign", "seed", "step"))
        if scenarios is None:
            if given := [name for name, value in (("seed", seed), ("step", only)) if value is not None]:
                raise pytest.UsageError(f"--pveha-{given[0]} is about a campaign; give --pveha-campaign N too")
            return None
        if scenarios < 1:
            raise pytest.UsageError(f"--pveha-campaign {scenarios}: a campaign has one scenario or more")
        if only is not None and not 1 <= only <= scenarios:
            raise pytest.UsageError(f"--pveha-step {only}: the campaign has steps 1 to {scenarios}")
        return cls(scenarios, 1 if seed is None else seed, only)

    def of(self, items: Sequence[pytest.Item]) -> list[tuple[int, pytest.Item]]:
        """Return the steps with their tests. The order of ``items`` does not matter."""
        if not items:
            return []
        by_name = sorted(items, key=lambda item: item.nodeid)
        chance = random.Random(self.seed)
        drawn = [(step, chance.choice(by_name)) for step in range(1, self.scenarios + 1)]
        return [(step, item) for step, item in drawn if self.only in (None, step)]

    def to_json(self, steps: Sequence[tuple[int, str]]) -> dict[str, Any]:
        """Return the campaign as the journal has it."""
        return {
            "seed": self.seed,
            "scenarios": self.scenarios,
            "steps": [{"step": step, "id": name} for step, name in steps],
        }


def step_of(item: pytest.Item, step: int) -> pytest.Item:
    """Return a copy of the test as this step of the campaign."""
    assert isinstance(item, pytest.Function)
    target = target_of(item.name)
    prefix = f"{target}-" if target else ""
    name = f"{item.originalname}[{prefix}step-{step}]"
    clone: pytest.Function = type(item).from_parent(
        item.parent, name=name, callobj=item.obj, fixtureinfo=item._fixtureinfo
    )
    clone.originalname = item.originalname
    callspec = getattr(item, "callspec", None)
    if callspec is not None:  # not an argument above: pytest would make another name of it
        clone.callspec = callspec
    had = {mark.name for mark in clone.own_markers}
    for mark in item.own_markers:  # marks that were added to the item itself
        if mark.name not in had:
            clone.add_marker(getattr(pytest.mark, mark.name)(*mark.args, **mark.kwargs))
    return clone
