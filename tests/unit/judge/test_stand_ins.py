"""A test guest's results say that they are a test guest's."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.faults.safety.sentinel import GUEST_DOWN, NODE_LOST
from pytest_pveha.judge import fault_findings, stand_ins
from pytest_pveha.judge.claims import evaluate
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.stand_ins import labelled, needs_note
from pytest_pveha.logbook.kinds import ClaimLine
from pytest_pveha.results.report.causes import GuestNames
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed
from tests.unit.judge.test_timing_probes import probed

TEST_GUEST = "vm:9100"
SHOP = "vm:101"


@pytest.mark.parametrize("text", ["vm:9100 is late", "guest vm:9100 is late", "test guest vm:9100 is late"])
def test_a_test_guest_is_labelled_once(text):
    headline = labelled(text, {TEST_GUEST})
    assert headline == "test guest vm:9100 is late"
    assert GuestNames({}, {TEST_GUEST}).sentence(headline) == "A test guest is late."


@pytest.mark.parametrize("text", ["guest vm:101", "vm:91000", "`ha-manager set vm:9100`", "probe tcp:vm:9100"])
def test_other_guests_and_commands_are_not_labelled(text):
    assert labelled(text, {TEST_GUEST}) == text


@pytest.mark.parametrize(
    ("test", "claims", "noted"),
    [
        ("test_shop.py::test_back", [("downtime", TEST_GUEST)], True),
        ("test_shop.py::test_back", [("downtime", TEST_GUEST), ("write_stall", SHOP)], True),
        ("test_shop.py::test_back", [("downtime", TEST_GUEST), ("downtime", SHOP)], False),
        ("test_shop.py::test_back", [("fences", "cluster")], False),
        ("pytest_pveha/suites/nodes/test_hang.py::test_hang_of_one_node", [("downtime", TEST_GUEST)], False),
    ],
)
def test_an_own_test_gets_a_note_if_a_measure_saw_only_test_guests(test, claims, noted):
    facts = SimpleNamespace(id=test, claims=[ClaimLine(measure, subject) for measure, subject in claims])
    assert needs_note(facts, {TEST_GUEST}) is noted


MOVED = Entry("change", {"change": "moved", "guest": SHOP, "state": "open", "params": {"home": "pve1"}})
RETURNED = Entry("change", {"change": "moved", "guest": SHOP, "state": "undone"})


def own_test(node, probe="http", before=()):
    """An own test that cuts the power of pve1 while the shop runs on ``node``."""
    entries = [entry for entry in accepted_run() if entry.kind not in ("samples", "seen", "watch")]
    entries = changed(entries, "scene", guests={SHOP: {"was": f"running@{node}"}})
    entries = changed(entries, "fault.plan", about={"of": ["pve1"], "down": ["pve1"]})
    outages = [(0, 100)] if node == "pve1" else []
    facts = gather(chained([*before, *entries, *probed(probe, *outages), RETURNED]))
    return replace(facts.tests[TEST], id="test_shop.py::test_back")


def claimed(test, measure):
    return evaluate(test, ClaimLine(measure, SHOP, op="at_most", objective=300))


@pytest.mark.parametrize(
    ("node", "probe", "before", "notes"),
    [
        ("pve1", "http", [], []),
        ("pve1", "agent", [], [stand_ins.NO_APPLICATION]),
        ("pve1", "tcp", [], [stand_ins.ONLY_A_PORT]),
        ("pve2", "http", [MOVED], [stand_ins.MOVED_AWAY]),
        ("pve2", "http", [MOVED, RETURNED], [stand_ins.ELSEWHERE]),
    ],
)
def test_an_own_test_says_what_it_did_not_show(node, probe, before, notes):
    test = own_test(node, probe, before)
    claims = [claimed(test, "downtime")]
    assert stand_ins.notes_on_production(test, claims, ()) == [note.format(guests=SHOP) for note in notes]
    assert stand_ins.notes_on_production(replace(test, id=TEST), claims, ()) == []


def test_a_fault_that_leaves_another_node_running_gets_the_note_too():
    test = own_test("pve2")
    test.faults[0].down = ()
    notes = stand_ins.notes_on_production(test, [claimed(test, "downtime")], ())
    assert notes == [stand_ins.ELSEWHERE.format(guests=SHOP)]


def test_a_spared_guest_has_no_recovery_time():
    test = own_test("pve2", before=[MOVED])
    claim = stand_ins.explained(test, claimed(test, "recovery_time"), ())
    assert (claim.verdict, claim.findings[0].remedy) == ("inconclusive", stand_ins.HIT_ITS_NODE)


@pytest.mark.parametrize(("node", "named"), [("pve1", True), ("pve2", False)])
def test_a_shell_fault_that_takes_its_own_node_down_names_resets_node(node, named):
    test = own_test("pve1")
    test.faults[0].params = {"node": "pve1", "resets_node": False}
    for finding in (NODE_LOST(node), GUEST_DOWN(SHOP, node=node)):
        explained = fault_findings.explained(test, finding)
        assert (explained.verdict, "resets_node" in explained.headline) == ("rejected", named)
