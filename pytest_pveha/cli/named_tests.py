"""Find tests that an inventory names although the suites don't have them."""

import re
from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from pathlib import Path

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.run.selection.waivers import expired, without_test
from pytest_pveha.terms.updates import UPDATE
lazy from pytest_pveha.judge.stand_ins import is_own

_PACKAGE = Path(__file__).parents[1]


def unknown_tests(site: InventoryFile) -> Iterator[str]:
    """Yield a line for each scenario and active waiver that no test of the suites has, and for each expired waiver."""
    known = suite_tests()
    scenarios = [UPDATE, *(name.rpartition("::test_")[2] for name in known)]
    for scenario in site.model.objectives.scenarios:
        if scenario not in scenarios:
            yield f"objectives.scenarios.{scenario}: {_advice(scenario, scenarios)}"
    for index in without_test(site, known):
        waiver = site.model.waivers[index]
        condition = "If there never was one" if is_own(waiver.test) else "If there is none"
        yield f"waivers[{index}].test: {waiver.test}: {_advice(waiver.test, known)}. {condition}, no run begins"
    yield from expired(site)


def suite_tests() -> list[str]:
    """Return the ids of all tests of the suites, without their targets."""
    installed = _PACKAGE / "suites"
    folder = installed if installed.is_dir() else _PACKAGE.parent / "suites"
    return [
        f"{file.relative_to(_PACKAGE.parent).as_posix()}::{name}"
        for file in sorted(folder.glob("*/test_*.py"))
        for name in re.findall(r"^def (test_\w+)", file.read_text(encoding="utf-8"), re.M)
    ]


def _advice(name: str, known: Iterable[str]) -> str:
    (closest,) = get_close_matches(name, known, n=1, cutoff=0.0) or [""]
    return f"no test of the suites has this name, so it only applies to a test of your own; the closest is {closest}"
