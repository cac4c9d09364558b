"""After an interruption and the printed commands, the record proves no more than without the interruption.

``INTERRUPTIONS=3,19`` plays these seeds instead of the kept ones.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.proof.crash import interruptions
from tests.proof.crash.interruptions import CONTAINER, UPDATE, VM, Administrator, Outcome, Setting
from tests.support import time_budget
from tests.support.lasting_site import LastingSite, lasting_site
from tests.support.one_run import add_to_consent, grant

pytestmark = [pytest.mark.proof, pytest.mark.xdist_group("interruptions")]

KEPT = "17,1,8,102,103"
"""Each of these has found a bug."""
OTHERS = (100, 101, *range(104, 112))


class Sites(ExitStack):
    """Keeps a site for each command, and what each setting gives without an interruption."""

    def __init__(self) -> None:
        super().__init__()
        self._sites: dict[tuple[str, ...], LastingSite] = {}
        self._whole: dict[Setting, Outcome] = {}

    def before(self, command: tuple[str, ...]) -> LastingSite:
        if command not in self._sites:
            site = self.enter_context(lasting_site(interruptions.inventory()))
            assert grant(site, interruptions.inventory()) == set()
            add_to_consent(site, restart_once=[VM])
            if command == UPDATE:
                interruptions.accept(site)
            self._sites[command] = site
        return self._sites[command]

    def uninterrupted(self, setting: Setting) -> Outcome:
        if setting not in self._whole:
            site = self.before(setting.command)
            with site.branch():
                self._whole[setting] = Administrator(site, setting).play_to_the_end()
        return self._whole[setting]


@pytest.fixture(scope="module")
def sites() -> Iterator[Sites]:
    with Sites() as kept:
        yield kept


def check(seed: int, sites: Sites) -> None:
    case = interruptions.draw(seed)
    whole = sites.uninterrupted(case.setting)
    loser = case.setting.started_by_hand
    assert whole.proven & {VM, CONTAINER} == {VM, CONTAINER} - {loser}, whole
    site = sites.before(case.setting.command)
    with site.branch():
        outcome = Administrator(site, case.setting).play_interrupted(case, whole)
    story = f"{case}: {outcome.typed}"
    assert outcome.proven <= whole.proven, story
    assert bool(outcome.alarms) == outcome.has_lost_its_service, story


@pytest.mark.parametrize("seed", [int(seed) for seed in os.environ.get("INTERRUPTIONS", KEPT).split(",")])
def test_kept_interruption(seed: int, sites: Sites) -> None:
    check(seed, sites)


@pytest.mark.parametrize("seed", OTHERS)
def test_other_interruption(seed: int, sites: Sites) -> None:
    if time_budget.kills_are_over():
        pytest.skip(time_budget.LEFT_OUT)
    check(seed, sites)
