"""Histories of accepted sites. The oracle judges each of their commands and records.

``kept.txt`` has a line ``NAME | HISTORY`` for each history that has found a bug. It spells the steps out, so that the
drawing may change. HISTORY=N or HISTORY=FIRST-LAST plays those seeds instead.
"""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.oracle import Broken
from tests.proof.generated.histories import changes, old_bugs
from tests.proof.generated.histories.beginnings import Beginnings
from tests.proof.generated.histories.drawing import History, draw_history
from tests.proof.generated.histories.owner import JOB, PRESET, Owner
from tests.support.lasting_site import SITE

pytestmark = pytest.mark.proof

KEPT = Path(__file__).with_name("kept.txt")
WEEK = 7
RENEWAL_IS_DUE = 10


def kept() -> dict[str, History]:
    rows = (line.partition(" | ") for line in KEPT.read_text().splitlines())
    return {name: History.parse(text) for name, _, text in rows}


def asked() -> dict[str, History]:
    first, _, last = os.environ.get("HISTORY", "").partition("-")
    if not first:
        return kept()
    return {f"seed-{seed}": draw_history(seed) for seed in range(int(first), int(last or first) + 1)}


@pytest.fixture(scope="session")
def beginnings() -> Iterator[Beginnings]:
    with Beginnings() as sites:
        yield sites


@pytest.mark.parametrize("name", asked())
def test_history(beginnings: Beginnings, name: str) -> None:
    history = asked()[name]
    with beginnings.accepted(history.site) as owner:
        owner.play(history.steps, always_thorough=True)


def test_new_history(beginnings: Beginnings, new_history: int) -> None:
    history = draw_history(new_history)
    with beginnings.accepted(history.site) as owner:
        assert owner.violations == []  # a fault of the beginning is no reason to keep this seed
        try:
            owner.play(history.steps)
        except Exception as error:
            if history not in kept().values():
                with KEPT.open("a") as file:
                    print(f"seed-{new_history} | {history}", file=file)
            error.add_note(f"{history}\nagain: make proof HISTORY={new_history}")
            raise


@pytest.mark.parametrize(
    ("bug", "steps", "promise"),
    [
        (old_bugs.refusals_are_forgotten, ["begin votes_are_lowered vm:101", "power_test"], "run-forgotten"),
        (old_bugs.settings_are_ignored, ["begin policy_becomes_freeze vm:101"], "no-longer-true"),
        (old_bugs.proofs_never_expire, ["days 1"], "end-date"),
        (old_bugs.hardware_is_ignored, ["begin new_hardware_starts_only_at_home vm:101"], "would-not-return"),
        (old_bugs.updated_packages_are_ignored, ["begin new_firmware_boots_no_vm vm:101"], "would-not-return"),
    ],
)
def test_the_oracle_finds_an_old_bug(beginnings, bug, steps, promise):
    with beginnings.accepted("unspared") as owner:
        owner.site.call(bug)
        with pytest.raises(Broken) as broken:
            owner.play(steps)
        assert promise in {violation.promise for violation in broken.value.violations}


def test_a_weekly_job_keeps_the_record_complete_for_a_year(beginnings: Beginnings) -> None:
    """With one standing consent, it renews the proofs in time, and warns before the token and the consent expire."""
    with beginnings.accepted("unspared") as owner:
        owner.paste_consent("plan", SITE, "--preset", PRESET, "--standing", "sat 22:00-04:00 Europe/Berlin")
        end_dates = _weekly_jobs(owner, weeks=15)

        owner.site.call(changes.let_token_expire, 20)
        assert _warns(owner)
        owner.site.call(changes.let_token_expire, 400)
        assert not _warns(owner)
        end_dates |= _weekly_jobs(owner, weeks=11)

        owner.upgrade()
        owner.begin("recovered_guests_boot_slowly", "vm:101")
        owner.job()
        assert (owner.runs[-1].exit_code, owner.record.exit_code) == (1, 1)
        owner.end("recovered_guests_boot_slowly")
        owner.upgrade()
        inventory = owner.inventory
        inventory["consent"]["max_downtime"] = "1 h"  # the next plan expects the slow boot that was measured
        owner.site.write_inventory(inventory)
        owner.job()
        end_dates |= _weekly_jobs(owner, weeks=26)

        assert _warns(owner)
        assert owner.record.stored["earlier_rejections"]
        assert len(end_dates) >= 5
        assert owner.violations == []


def _weekly_jobs(owner: Owner, weeks: int) -> set[str]:
    """Return the end dates that the records have had. Weeks that are far from the end date pass in one step."""
    end_dates = set()
    while weeks:
        assert owner.record.is_complete, owner.record.lacking
        passing = min(weeks, max(1, owner.record.days_left // WEEK - 1))
        weeks -= passing
        owner.days(str(passing * WEEK))
        assert owner.record.is_complete, "The job hasn't renewed the proofs in time."
        end_dates.add(owner.record.until)
        owner.job()
    return end_dates


def _warns(owner: Owner) -> bool:
    code = owner.type(*JOB, "--pveha-fail-on=renewal").returncode
    assert code in (0, RENEWAL_IS_DUE)
    return code == RENEWAL_IS_DUE
