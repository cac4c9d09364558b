"""Generated healthy sites are accepted, from ``pveha init`` to the second night.

SEEDS=FIRST-LAST or SEEDS=N names the sites, and PRESET=quick or PRESET=night their tests. NIGHTS=1 leaves out the
second night, and NIGHTS=0 only plans. PRODUCTION=once or PRODUCTION=all replaces the `spare` that init writes.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

import pytest

from tests.proof.generated.first_nights import nights, planned
from tests.proof.generated.healthy_site import Site, draw
from tests.proof.generated.properties import OF_A_NIGHT, plan_is_clear
from tests.support import whole_run

pytestmark = pytest.mark.usefixtures("file_in_process")

FIRST, _, LAST = os.environ.get("SEEDS", "1-100").partition("-")


# By day, the next test checks the same properties on another site, and the kept histories play later runs.
@pytest.mark.night
@pytest.mark.slow
def test_a_small_site() -> None:
    play(19, "quick", 2)


@pytest.mark.slow
def test_each_property_holds_on_another_and_notices_a_forged_night() -> None:
    site = replace(draw(3), production="all")
    with whole_run.place() as here:
        plan = planned(site, here, "quick")
        night = next(nights(site, here, "quick"))

    def failing(**forged: object) -> set[str]:
        return {holds.__name__ for holds in OF_A_NIGHT if any(holds(site, plan, replace(night, **forged)))}

    def truth(kind: str, **wrong: object) -> list[dict[str, object]]:
        return [event | wrong if event["kind"] == kind else event for event in night.truth]

    skipped = [test | {"verdict": "not applicable"} for test in night.verdict["tests"]]
    unforeseen = [line for line in night.journal if line.kind != "forecast"]
    assert failing() == set()
    assert failing(ended=replace(night.ended, returncode=6)) == {"ends_with_0"}
    assert failing(verdict=night.verdict | {"tests": skipped}) == {"granted_tests_run"}
    assert failing(truth=truth("recovery", node="elsewhere")) == failing(journal=unforeseen) == {"model_agrees"}
    plan.document["price"]["total"]["crashes"] = 0
    assert failing() == {"owners_plan_holds"}


@pytest.mark.night
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_any_site(seed: int) -> None:
    play(seed, os.environ.get("PRESET", "quick"), int(os.environ.get("NIGHTS", "2")))


def play(seed: int, preset: str, count: int) -> None:
    """Fail with all violations, the command that repeats them, and the folder that keeps the site's files."""
    site = replace(draw(seed), production=os.environ.get("PRODUCTION", "spare"))
    with whole_run.place() as here:
        try:
            found = list(dict.fromkeys(violations(site, here, preset, count)))
        except Exception as error:
            error.add_note(_kept(site, here, preset))
            raise
        if found:
            pytest.fail("\n".join([*found, _kept(site, here, preset)]), pytrace=False)


def violations(site: Site, here: whole_run.Place, preset: str, count: int) -> Iterator[str]:
    """Yield the violations, up to those of the first step that doesn't end with 0."""
    plan = planned(site, here, preset)
    yield from plan_is_clear(plan)
    for night in islice(nights(site, here, preset), 0 if plan.ended.returncode else count):
        yield from (f"night {night.number}: {said}" for holds in OF_A_NIGHT for said in holds(site, plan, night))
        if night.ended.returncode:
            return


def _kept(site: Site, here: whole_run.Place, preset: str) -> str:
    folder = tempfile.mkdtemp(prefix=f"pveha-seed-{site.seed}-")
    shutil.copytree(here.folder, folder, symlinks=True, ignore=shutil.ignore_patterns("run"), dirs_exist_ok=True)
    again = f"SEEDS={site.seed} PRESET={preset} PRODUCTION={site.production} pytest tests/proof/generated -m night"
    return f"seed {site.seed}: {site}\nfiles: {folder}\nagain: {again}"
