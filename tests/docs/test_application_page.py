"""The page about testing one's own application works as printed, and a test guest never passes for that application."""

import re
from collections.abc import Iterator

import pytest

from pytest_pveha.judge.stand_ins import MOVED_AWAY, NOTE
from tests.support import whole_run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

PAGE = (whole_run.ROOT / "docs" / "how-to" / "test-your-application.md").read_text(encoding="utf-8")
FILES = dict(re.findall(r"Save this as `(\S+)`.*?```\w+\n(.*?)```", PAGE, re.DOTALL))
SPARING, CRASHING = (command.split() for command in re.findall(r"^    pveha (.+)", PAGE, re.MULTILINE))

MISLEADING = '''
import pytest
from pytest_pveha.api import lost_writes, recovery_time

pytestmark = pytest.mark.roles("other")

def test_orders(residents, power_loss, run):
    """The shop loses no order."""
    run.claim(lost_writes(residents), none=True)

def test_late(residents, power_loss, run):
    """The shop is back in a minute."""
    run.claim(recovery_time(residents), at_most=60)
'''


@pytest.fixture
def here() -> Iterator[whole_run.Place]:
    with whole_run.place() as place:
        for name, text in FILES.items():
            (place.folder / name).write_text(text)
        yield place


def own_tests(outcome: whole_run.Outcome) -> list[dict]:
    return [test for test in outcome.verdict["tests"] if test["id"].startswith("test_")]


@pytest.mark.parametrize(("command", "tests"), [(SPARING, 2), (CRASHING, 1)], ids=["spare", "all"])
def test_the_examples_prove_the_shop(here: whole_run.Place, command: list[str], tests: int) -> None:
    outcome = whole_run.outcome_of(here.type(*command, healthy=True), here)
    assert outcome.exit_code == 0, outcome.output
    results = [(test["verdict"], test["claims"][0]["subject"]) for test in own_tests(outcome)]
    assert results == [("accepted", "vm:101")] * tests
    assert NOTE not in " ".join(outcome.output.split())


def test_every_output_says_that_the_shop_was_moved_away(here: whole_run.Place) -> None:
    outcome = whole_run.outcome_of(here.type(*SPARING, "-k", "keeps_serving", "--node", "pve2"), here)
    assert outcome.exit_code == 0, outcome.output
    here.type("acceptance", "shop.yml")
    (record,) = here.reports.glob("shop/acceptance/2*/acceptance.html")

    outputs = {"terminal": " ".join(outcome.output.split()), "record": record.read_text()}
    for name in ("report.html", "pytest.html", "junit.xml", "summary.md"):
        outputs[name] = (outcome.folder / name).read_text()
    note = re.compile(MOVED_AWAY.format(guests="(vm:101|shop-web).*"))
    assert [name for name, text in outputs.items() if not note.search(text)] == []


def test_a_slow_shop_fails_for_its_boot(here: whole_run.Place) -> None:
    (here.folder / "shop.yml").write_text(FILES["shop.yml"].replace("boot_seconds: 30", "boot_seconds: 240"))
    outcome = whole_run.outcome_of(here.type(*CRASHING), here)
    finding = own_tests(outcome)[0]["findings"][0]
    assert (outcome.exit_code, finding["subject"], finding["fields"].get("slow_phase")) == (1, "vm:101", "boot")
    assert "`objectives`" not in finding["remedy"]


def test_every_output_names_the_test_guest(here: whole_run.Place) -> None:
    (here.folder / "test_shop.py").write_text(MISLEADING)
    outcome = whole_run.outcome_of(here.type(*SPARING), here)
    assert [test["verdict"] for test in own_tests(outcome)] == ["accepted", "rejected"]
    here.type("acceptance", "shop.yml")
    (record,) = here.reports.glob("shop/acceptance/2*/acceptance.html")

    outputs = {"terminal": " ".join(outcome.output.split()), "record": record.read_text()}
    for name in ("report.html", "pytest.html", "junit.xml"):
        outputs[name] = (outcome.folder / name).read_text()
    for name, text in outputs.items():
        assert NOTE in text, name
        assert set(re.findall(r"(\w*).vm:91\d\d responded", text)) == {"guest"}, name
    assert "`objectives`" not in outcome.output
