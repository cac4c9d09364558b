"""The Python examples of the released manual are still collected, proofread without a finding, and run."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from manual import BLOCKS, Block, block_with, rows

from tests.simulated.sim.test_own_defects import planted
from tests.support import whole_run

SHOP = block_with("name: shop-db, tier: gold, preferred_node")
SHELL_FAULT = block_with("shell_fault(")
TEST_FILES = [block for block in BLOCKS if block.language == "python" and block.text != SHELL_FAULT]

TODAYS_HOW_TOS = "".join(page.read_text(encoding="utf-8") for page in (whole_run.ROOT / "docs/how-to").glob("*.md"))
RUN_NOWHERE_ELSE = [block for block in TEST_FILES if block.text not in TODAYS_HOW_TOS]
"""Other tests run each example of today's how-to pages."""

MISSPELLED = """
import pytest

@pytest.mark.destructive(breaks=("power-cut",))
def test_misspelled(victim, faults):
    with faults.power_cutt(victim):
        pass
"""


@pytest.fixture
def here() -> Iterator[whole_run.Place]:
    with whole_run.place() as place:
        (place.folder / "shop.yml").write_text(SHOP)
        (place.folder / "conftest.py").write_text(SHELL_FAULT)
        yield place


def names_of_tests(text: str) -> set[str]:
    return set(re.findall(r"def (test_\w+)", text))


def with_every_argument_of_the_mark() -> str:
    arguments = ", ".join(cells[0].strip("`") for cells in rows("fixtures.md", "`destructive`"))
    return re.sub(r"destructive\(.*", f"destructive({arguments})", block_with("def test_guests_return"))


@pytest.mark.slow
@pytest.mark.usefixtures("file_in_process")
def test_the_plan_has_every_example_and_objects_only_to_a_planted_mistake(here: whole_run.Place) -> None:
    texts = [block.text for block in TEST_FILES]
    texts.append(with_every_argument_of_the_mark().replace("test_guests_return", "test_marked"))
    texts.append(MISSPELLED)
    files = {f"test_example_{number}.py": text for number, text in enumerate(texts)}
    for name, text in files.items():
        (here.folder / name).write_text(text)
    words = ["--no-connect", "--production=all", "--site-reset", "--json=plan.json"]
    done = here.type("plan", "shop.yml", *files, "-m", "readiness or destructive", *words)
    plan = json.loads((here.folder / "plan.json").read_bytes())
    planned = set(re.findall(r"::(test_\w+)", json.dumps(plan["tests"])))
    assert names_of_tests("".join(texts)) - planned == set(), done.output
    output = " ".join(done.output.split())
    objected_to = re.findall(r"your test \S+::(\w+) (?:will be refused|may go wrong)", output)
    assert objected_to == ["test_misspelled"], done.output


@pytest.mark.slow
@pytest.mark.usefixtures("file_in_process")
@pytest.mark.parametrize("example", RUN_NOWHERE_ELSE, ids=lambda block: min(names_of_tests(block.text)))
def test_an_example_passes(here: whole_run.Place, example: Block) -> None:
    (here.folder / "test_my_site.py").write_text(example.text)
    as_the_page_says = ["--production", "all"] if "power_cut(home)" in example.text else []
    done = here.type("run", "shop.yml", "test_my_site.py", "-m", "readiness or destructive", *as_the_page_says)
    verdicts = set()
    for test in whole_run.outcome_of(done, here).verdict["tests"]:
        if name := re.match(r"test_my_site\.py::(\w+)", test["id"]):
            verdicts.add((name[1], test["verdict"]))
    assert verdicts == {(name, "accepted") for name in names_of_tests(example.text)}, done.output


def test_the_example_of_a_defect_is_planted(tmp_path: Path) -> None:
    world = planted(tmp_path, block_with("def switch_restarts"))
    world.power.mains("pve1", False)
    assert not world.nodes["pve2"].link_up
