"""Defects that users write: what the page promises them is what the simulated site has, and errors name the line."""

import inspect
import re
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.sim.defects import DEFECTS
from pytest_pveha.sim.hook_points import ANSWERS, EVENTS, DefectError
from tests.support.servers_kit import small_site

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs" / "reference" / "simulator.md").read_text(encoding="utf-8")
EXAMPLE = inspect.cleandoc(re.findall(r"^(?: {4}.*\n|\n)+", PAGE.partition("our-outage.py`:\n\n")[2], re.M)[0]) + "\n"
"""The file that the page shows."""
SIMULATOR = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "pytest_pveha" / "sim").rglob("*.py"))


def test_the_simulator_tells_and_asks_what_is_listed() -> None:
    """Nothing is listed that never comes, and nothing comes that is not listed."""
    assert set(re.findall(r'\btell\(\s*"(\w+)"', SIMULATOR)) == EVENTS.keys()
    assert set(re.findall(r'\bask\(\s*"(\w+)"', SIMULATOR)) == ANSWERS.keys()


@pytest.mark.slow
def test_the_simulator_knows_no_defect() -> None:
    """The name of a defect stands in its definition alone."""
    world = [*(ROOT / "pytest_pveha" / "sim" / "world").rglob("*.py"), *(ROOT / "pytest_pveha" / "sim").glob("*/*.py")]
    text = "".join(path.read_text(encoding="utf-8") for path in world if path.parent.name != "defects")
    assert [name for name in DEFECTS if f'"{name}"' in text] == []


def test_the_example_does_what_it_says(tmp_path: Path) -> None:
    """The file of the page is planted as it stands there: the lost node's neighbour hears nobody for two minutes."""
    truth: list[tuple[str, Any]] = []
    world = planted(tmp_path, EXAMPLE)
    world.truth = lambda kind, data: truth.append((kind, data))
    world.power.mains("pve1", False)
    assert ("switch_restarts", {"node": "pve2"}) in truth
    assert not world.nodes["pve2"].link_up
    world.timeline.run_until(world.timeline.now + 121 * 10**9)
    assert world.nodes["pve2"].link_up


def planted(folder: Path, text: str) -> Any:
    """A small site with the defects of that file."""
    file = folder / "our-outage.py"
    file.write_text(text, encoding="utf-8")
    return small_site(defects=[str(file)])


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("def cut_neighbour(node):", "def cut_neighbour(node)", r"our-outage\.py:8: expected ':'"),
        ("import defect", "import defects", r"our-outage\.py:3: ImportError: cannot import name 'defects'"),
        ('"power_lost"', '"power_gone"', r"our-outage\.py:13: there is no event 'power_gone'; known: started, "),
        ("cut_neighbour(node)", "cut_neighbour()", r"our-outage\.py:13: event 'power_lost' calls .* with \(node\)"),
        ("@defect", "# ", r"our-outage\.py: defines no defect; it needs a function with @defect"),
    ],
)
def test_a_wrong_file_is_named_with_its_line(tmp_path: Path, old: str, new: str, message: str) -> None:
    """Whatever is wrong with it before the site begins is one sentence."""
    with pytest.raises(DefectError, match=message):
        planted(tmp_path, EXAMPLE.replace(old, new))


def test_a_file_that_is_not_there_is_named(tmp_path: Path) -> None:
    """It is no defect by name either."""
    with pytest.raises(DefectError, match=r"our-outage\.py: cannot be read \(No such file or directory\)"):
        small_site(defects=[str(tmp_path / "our-outage.py")])


def test_what_fails_later_is_told_and_the_site_goes_on(tmp_path: Path) -> None:
    """The line that failed is told to whoever plays the site, who can then heal what is broken."""
    failures: list[str] = []
    world = planted(tmp_path, EXAMPLE.replace("neighbour.name", "neighbour.nmae"))
    world.points.failed = lambda error: failures.append(str(error))
    world.power.mains("pve1", False)
    assert re.search(r"our-outage\.py:10: AttributeError: 'Node' object has no attribute 'nmae'", failures[0])
    assert not world.nodes["pve1"].running


def test_a_repetition_may_begin_with_an_event(tmp_path: Path) -> None:
    """``every`` also works once the site runs."""
    text = EXAMPLE.replace(
        "site.cut_network(neighbour, seconds=120)", 'site.every(10, lambda: site.tell_truth("tick"))'
    )
    truth: list[str] = []
    world = planted(tmp_path, text)
    world.truth = lambda kind, data: truth.append(kind)
    world.power.mains("pve1", False)
    world.timeline.run_until(world.timeline.now + 35 * 10**9)
    assert truth.count("tick") == 3
