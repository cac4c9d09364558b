"""The page about testing one's own application works as printed, and a test guest never passes for that application."""

import re
from collections.abc import Iterator

import pytest

from pytest_pveha.judge.stand_ins import MOVED_AWAY, NOTE
from tests.support import whole_run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

PAGE = (whole_run.ROOT / "docs" / "how-to" / "test-your-application.md").read_text(encoding="utf-8")
FILES = dict(re.findall(r"Save this as `(\S+)`.*?```\w+\n(.*?)```", PAGE, re.DOTALL))
SPARING, CRASHING, PLANNING, _ = (command.split() for command in re.findall(r"^    pveha (.+)", PAGE, re.MULTILINE))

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
OWN_CUT = """
from pytest_pveha.api import ha

@pytest.mark.destructive(breaks=("power-cut",), in_a_row=1)
@pytest.mark.parametrize("guest", ["vm:101"], indirect=True)
def test_own_cut(guest, home, nodes, guests, faults, run):
    lost = guests.on(home)
    run.watch(guests)
    with faults.power_cut(home):
        run.expect(ha.fenced(home))
        run.expect(ha.started(lost, on=nodes - {home}))
        run.expect(ha.answering(lost))
    run.expect(ha.online(home))
    run.claim(recovery_time(guest), at_most="5 min")
"""
FORGETS = """
from pytest_pveha.sim.defects import defect

@defect("the database's disk forgets its last second")
def forgets(site):
    site.replace("forgotten_seconds", lambda usual, guest: 1.0 if guest.vmid == 102 else usual)
"""


@pytest.fixture
def here() -> Iterator[whole_run.Place]:
    with whole_run.place() as place:
        for name, text in FILES.items():
            (place.folder / name).write_text(text)
        yield place


def own_tests(outcome: whole_run.Outcome) -> list[dict]:
    return [test for test in outcome.verdict["tests"] if test["id"].startswith("test_")]


def results(outcome: whole_run.Outcome) -> dict[str, str]:
    return {re.search(r"::test_(\w+)", test["id"])[1]: test["verdict"] for test in own_tests(outcome)}


def power_cuts(outcome: whole_run.Outcome) -> list[str]:
    return [line["node"] for line in outcome.truth if line["kind"] == "bmc_command" and line["command"] == "off"]


def test_both_recipes_share_the_power_cut_that_the_plan_announces(here: whole_run.Place) -> None:
    """The consent names only nodes. A test that would cut the same node again is left out."""
    (here.folder / "test_web.py").write_text(FILES["test_web.py"] + OWN_CUT)
    proposal = here.type(*(word.replace("prod.yml", "shop.yml") for word in PLANNING)).output
    consent = re.search(r"^consent:\n(?:  .*\n)+", proposal, re.MULTILINE)[0]
    (here.folder / "shop.yml").write_text(FILES["shop.yml"] + re.sub(r"(granted_by|ticket):", r"\1: test", consent))
    outcome = whole_run.outcome_of(here.type(*CRASHING, healthy=True), here)
    assert results(outcome) == {"shop_returns": "accepted", "orders_survive": "accepted"}, outcome.output
    assert (outcome.exit_code, power_cuts(outcome)) == (0, ["pve2"])
    assert [test.get("notes") for test in own_tests(outcome)] == [None, None]
    assert re.search(r"home_power_loss. would share it: test_own_cut", " ".join(outcome.output.split()))
    assert outcome.junit["test_orders_survive[shop-db]"].find("*/property[@name='pveha.node']").get("value") == "pve2"


def test_a_lost_commit_fails_in_the_power_cut_of_our_own_test(here: whole_run.Place) -> None:
    (here.folder / "forgets.py").write_text(FORGETS)
    (here.folder / "shop.yml").write_text(
        FILES["shop.yml"].replace("simulator: {", "simulator: {defects: [./forgets.py], ")
    )
    words = ("-k", "power_loss_of_one_node and other or orders_survive", "--production", "once")
    outcome = whole_run.outcome_of(here.type("run", "shop.yml", *words), here)
    (finding,) = own_tests(outcome)[0]["findings"]
    assert (outcome.exit_code, finding["code"], finding["subject"]) == (1, "lost_commits", "vm:102"), outcome.output
    assert power_cuts(outcome) == ["pve2"]
    ours = outcome.junit["test_power_loss_of_one_node[other-1]"]
    properties = {row.get("name"): row.get("value") for row in ours.iter("property")}
    assert (properties["pveha.verdict"], properties["pveha.node"]) == ("accepted", "pve2")


def test_commands_that_fail_cost_no_power_cut(here: whole_run.Place) -> None:
    (here.folder / "test_db.py").write_text(FILES["test_db.py"].replace("INSERT", "INSRT"))
    outcome = whole_run.outcome_of(here.type("run", "shop.yml", "test_db.py", "--production", "once"), here)
    assert (results(outcome), power_cuts(outcome)) == ({"orders_survive": "inconclusive"}, []), outcome.output


def test_the_examples_prove_the_shop(here: whole_run.Place) -> None:
    outcome = whole_run.outcome_of(here.type(*SPARING, healthy=True), here)
    assert outcome.exit_code == 0, outcome.output
    proven = [(test["verdict"], test["claims"][0]["subject"]) for test in own_tests(outcome)]
    assert proven == [("accepted", "vm:101")] * 2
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


@pytest.mark.parametrize("production", ["once", "all"])
def test_a_slow_shop_fails_for_its_boot(here: whole_run.Place, production: str) -> None:
    """With `once`, a test may also cut the power itself."""
    (here.folder / "test_web.py").write_text(FILES["test_web.py"] + OWN_CUT)
    test = "own_cut" if production == "once" else "shop_returns"
    (here.folder / "shop.yml").write_text(FILES["shop.yml"].replace("boot_seconds: 30", "boot_seconds: 240"))
    outcome = whole_run.outcome_of(here.type("run", "shop.yml", "-k", test, "--production", production), here)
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
