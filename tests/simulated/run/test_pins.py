"""Which node is emptied for a test, and which stops a new consent asks for."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning.consent_block import as_yaml
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.planning.pins import Pins, hits_production, why_spared
from pytest_pveha.run.planning.proposed_consent import ConsentRequest, proposed_consent
from pytest_pveha.run.selection.covering import EVENT, WATCHDOG
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import footprint_of
from pytest_pveha.scenario.roles import Fit
from pytest_pveha.terms.run_plan import EmptiedNode
from tests.support.moves_kit import Moving, guest, proven_in_order
from tests.support.plan_kit import entry, run_plan

NODES = ("pve1", "pve2", "pve3")
SCENE = PlanScene("orcl", NODES, (), connected=True)
LOCAL = {"storage": "local-lvm"}
UNGRANTED = ["clean-stops-not-granted"]


def loss(site: Moving, role: str = "other-1", name: str = "test_loss", **declared: object) -> SuiteTest:
    marks = {"destructive": pytest.mark.destructive(breaks="power-cut", **declared).mark}
    name = f"{name}[{role}]"
    item = SimpleNamespace(
        name=name,
        nodeid=f"test_a.py::{name}",
        callspec=SimpleNamespace(params={"victim": role}),
        get_closest_marker=marks.get,
        iter_markers=lambda name: (),
    )
    return SuiteTest(item, site.inventory())


def pinned(
    site: Moving,
    *tests: SuiteTest,
    granted=NODES,
    asking: bool = False,
    shutdowns: bool = False,
    proven=(),
    master=None,
) -> Pins:
    fits = dict.fromkeys(NODES, Fit.UNGRANTED) | dict.fromkeys(granted, Fit.GOOD)
    turns = DecisionFacts(site.inventory(), proven_in_order(*proven), SCENE).node_turns
    known = SimpleNamespace(
        node_turns=turns, inventory=site.inventory(), scene=replace(SCENE, master=master), fits=lambda judging: fits.get
    )
    evacuations = site.evacuations(assume_shutdowns=shutdowns or not asking)
    pins = Pins(known, evacuations, lambda storage: [], asking, asks_for_shutdowns=shutdowns, master_last=bool(master))
    pins.give(tests)
    return pins


def chosen(site: Moving, **options) -> list[str]:
    return [one.node for one in pinned(site, loss(site), **options).emptied]


def test_migrations_come_before_restarts_and_restarts_before_a_shutdown(tmp_path: Path) -> None:
    containers = [guest(number, "pve2", kind="ct") for number in (120, 121)]
    site = Moving(tmp_path, guest(**LOCAL), *containers, *(guest(number, "pve3") for number in (130, 131, 132)))
    assert chosen(site) == ["pve3"]
    assert chosen(site, granted=NODES[:2]) == ["pve2"]
    site.consent(clean_stops=["vm:110"])
    assert chosen(site, granted=NODES[:2]) == ["pve1"]


def test_a_node_that_cannot_be_emptied_is_avoided_although_it_is_cheapest(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(), guest(120, "pve2", **LOCAL))
    site.world.guests[110].lock = "backup"
    assert chosen(site, granted=NODES[:2]) == ["pve2"]
    assert chosen(site, granted=NODES[:1], asking=True, shutdowns=True) == []


def test_no_node_is_emptied_that_the_consent_does_not_grant(tmp_path: Path) -> None:
    assert chosen(Moving(tmp_path), granted=()) == []


@pytest.mark.parametrize(
    ("kind", "options", "refusals"),
    [
        ({"kind": "ct"}, {}, UNGRANTED),
        ({"kind": "ct"}, {"asking": True}, []),
        (LOCAL, {"asking": True}, UNGRANTED),
        (LOCAL, {"shutdowns": True}, UNGRANTED),
        (LOCAL, {"asking": True, "shutdowns": True}, []),
    ],
)
def test_a_new_consent_asks_for_restarts_and_on_request_for_shutdowns(tmp_path: Path, kind, options, refusals) -> None:
    site = Moving(tmp_path, guest(**kind))
    site.consent()
    test = loss(site)
    pins = pinned(site, test, granted=["pve1"], **options)
    assert [why.code for why in test.pin.refused] == refusals
    assert bool(pins.emptied) is not bool(refusals)


def test_a_simulated_site_proposes_no_shutdown_either(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(**LOCAL))
    assert (chosen(site, granted=["pve1"]), chosen(site, granted=["pve1"], asking=True)) == (["pve1"], [])


def test_a_further_role_is_left_out_unless_its_stops_are_asked_for(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(120, "pve2", **LOCAL), guest(130, "pve3", kind="ct"))
    site.consent()
    first = loss(site)
    second = loss(site, "other-2")
    pins = pinned(site, first, second)
    assert (first.pin.node, first.pin.emptied, list(pins.left_out)) == ("pve1", True, [second])
    assert [one.node for one in pinned(site, first, second, asking=True).emptied] == ["pve1", "pve3"]


def test_the_node_with_the_oldest_proof_is_taken_as_far_as_the_consent_allows(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(120, "pve2", kind="ct"), guest(130, "pve3"))
    proven = list[str]()
    for _ in range(4):
        proven += chosen(site, proven=proven)
    assert proven == ["pve1", "pve3", "pve2", "pve1"]
    assert chosen(site, proven=proven, granted=NODES[:2]) == ["pve2"]
    site.consent()
    assert chosen(site, proven=["pve3", "pve1"]) == ["pve3"]


@pytest.mark.parametrize(
    ("consent", "options", "later", "never"),
    [
        ({}, {}, [], ["pve2", "pve3"]),
        ({}, {"asking": True}, ["pve2"], ["pve3"]),
        ({}, {"asking": True, "shutdowns": True}, ["pve2", "pve3"], []),
        ({"never_touch": {"guests": ["ct:120"]}}, {"asking": True}, [], ["pve2", "pve3"]),
    ],
)
def test_a_plan_asks_for_later_turns_or_says_why_a_node_gets_none(tmp_path, consent, options, later, never) -> None:
    site = Moving(tmp_path, guest(120, "pve2", kind="ct"), guest(130, "pve3", **LOCAL))
    site.consent(**consent)
    pins = pinned(site, loss(site), **options)
    assert ([one.node for one in pins.later_turns], [why.subject for why in pins.without_turn]) == (later, never)


def test_a_plan_says_why_for_each_node_if_none_can_be_emptied(tmp_path: Path) -> None:
    site = Moving(tmp_path, *(guest(110 + number, node, **LOCAL) for number, node in enumerate(NODES)))
    site.consent()
    assert [why.subject for why in pinned(site, loss(site)).without_turn] == list(NODES)


def test_each_role_of_the_watchdogs_test_has_another_node(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    tests = [loss(site, role, WATCHDOG) for role in ("other-1", "other-2", "crm-master")]
    pins = pinned(site, *tests, loss(site, "crm-master"), proven=NODES)
    assert [test.pin.node for test in tests] == [one.node for one in pins.emptied] == list(NODES)


def test_a_test_that_resets_all_nodes_hits_production(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    assert hits_production(loss(site, site_reset=True), site.inventory())
    assert not hits_production(loss(site), site.inventory())


def printed(site: Moving) -> str:
    emptied = EmptiedNode("pve1", {}, {"ct:110": ""}, kept=("vm:111",))
    document = run_plan(tests=(entry("test", ["pve1"]),), emptied=(emptied,))
    now = datetime(2026, 6, 1, tzinfo=UTC)
    block = as_yaml(proposed_consent(site.inventory(), document, SCENE, ConsentRequest("quick", 600, now)))
    return "\n".join(block)


def test_the_printed_consent_can_be_pasted_and_covers_kept_guests(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    site.consent(approval={"file": "plan.approval", "allowed_signers": "true"})
    block = printed(site).replace("# who allows it", "ops").replace("# the change ticket", "CHG-2")
    site.file.write_text(site.file.read_text().partition("consent:")[0] + block)
    consent = load(site.file).model.consent
    assert (consent.clean_stops, consent.bystanders) == (("ct:110",), ("vm:111",))
    assert consent.approval.allowed_signers.name == "true"


def test_no_consent_without_a_target_is_printed(tmp_path: Path) -> None:
    site = Moving(tmp_path)
    site.consent(never_touch={"nodes": ["pve1"]})
    assert "targets" not in printed(site)


def test_the_line_in_a_refusal_can_be_pasted(tmp_path: Path) -> None:
    site = Moving(tmp_path, guest(**LOCAL))
    site.consent(clean_stops=["ct:200"])
    (refusal,) = site.evacuations().refusals("pve1")
    site.file.write_text(site.file.read_text().replace('"clean_stops": ["ct:200"]', refusal.remedy.split("`")[1]))
    assert load(site.file).model.consent.clean_stops == ("ct:200", "vm:110")


@pytest.mark.parametrize(
    ("seconds", "taken", "passed_over"),
    [
        ((60, 61, 61), "pve1", []),
        ((61, 60, 0), "pve2", ["pve1"]),
        ((61, 61, 0), "pve3", ["pve1", "pve2"]),
        ((61, 61, 61), "pve1", []),  # the run refuses this price
    ],
)
def test_the_turn_passes_to_a_node_whose_price_fits(tmp_path: Path, seconds, taken, passed_over) -> None:
    site = Moving(tmp_path)
    test = loss(site)
    first = pinned(site, test, proven=NODES)
    first.known.scene = replace(SCENE, guests=[SimpleNamespace(id=f"on {node}", node=node) for node in NODES])
    pins = first.within(60, [test], lambda _: {f"on {test.pin.node}": seconds[NODES.index(test.pin.node)]})
    assert (test.pin.node, test.pin.refused, [one.node for one in pins.emptied]) == (taken, (), [taken])
    assert [why.subject for why in pins.without_turn] == passed_over
    assert first.within(60, [test], lambda _: {"on pve1": 61}) is first, "no other node avoids this downtime"


@pytest.mark.parametrize(
    ("roles", "proven", "stuck", "emptied"),
    [
        (("other-1", "other-2"), (), False, ["pve2", "pve3", "pve1"]),
        (("other-2",), ("pve2",), False, ["pve3", "pve1"]),
        ((), ("pve1", "pve3"), False, ["pve2"]),
        (("other-1", "other-2"), (), True, ["pve3", "pve1"]),
    ],
)
def test_an_acceptance_loses_each_open_node_once_and_the_master_last(tmp_path, roles, proven, stuck, emptied) -> None:
    site = Moving(tmp_path, guest(), guest(120, "pve2", **(LOCAL if stuck else {})), guest(130, "pve3"))
    tests = [loss(site, role) for role in (*roles, "crm-master")]
    for test in tests:
        test.fixtures = {EVENT}
        test._kind_of_event = None
    pins = pinned(site, *tests, asking=True, proven=proven, master="pve1")
    assert [evacuation.node for evacuation in pins.emptied] == emptied
    assert [test.pin.node for test in tests if test not in pins.left_out] == emptied


@pytest.mark.parametrize(
    ("consent", "granted", "emptied", "cause"),
    [
        ({"never_touch": {"nodes": ["pve1"]}}, NODES[1:], ["pve2", "pve3"], "never_touch"),
        ({"targets": ["pve2", "pve3"]}, NODES[1:], ["pve2", "pve3"], "`process` on pve1"),
        ({"faults": ["power"]}, NODES, ["pve2", "pve3", "pve1"], None),
    ],
)
def test_no_test_gets_a_node_for_which_the_master_may_not_be_changed(tmp_path, consent, granted, emptied, cause):
    site = Moving(tmp_path)
    site.consent(**consent)
    tests = [loss(site, role) for role in ("other-1", "other-2", "crm-master")]
    for test in tests:
        test.fixtures = {EVENT}
        test._kind_of_event = None
    pins = pinned(site, *tests, granted=granted, proven=["pve1"], master="pve1")
    assert [evacuation.node for evacuation in pins.emptied] == emptied
    assert [test.role for test, why in pins.left_out.items() if cause in why.text] == ["crm-master"] * bool(cause)
    assert pinned(site, tests[0], granted=granted, proven=NODES, master="pve1").emptied[0].node == "pve2"


@pytest.mark.parametrize(
    ("file", "kind", "named"),
    [
        ("test_a.py", "maintenance", "--production all"),
        ("test_a.py", "guest-moved", "to move it, so it needs `--production all`"),
        ("test_a.py", "power-cut", "production guests, so it needs `--production all`"),
        ("suites/nodes/test_a.py", "maintenance", "stop or freeze"),
    ],
)
def test_an_own_test_that_hits_production_is_told_what_it_needs(file: str, kind: str, named: str) -> None:
    test = SimpleNamespace(id=f"{file}::test_it", footprint=SimpleNamespace(kinds={kind}), cuts_home=False)
    finding = why_spared(test, SimpleNamespace(production="spare"))
    assert finding.code == "spares-production"
    assert named in finding.text


@pytest.mark.parametrize(("kind", "hits"), [("link-loss", False), ("power-cut", True), ("guest-killed", True)])
def test_a_fault_that_spares_guests_may_be_aimed_at_a_production_guests_node(kind: str, hits: bool) -> None:
    declared = SimpleNamespace(breaks=(kind,), may=(), families=(), site_reset=False, combined=False, in_a_row=None)
    test = SimpleNamespace(id="test_a.py::test_it", role="", footprint=footprint_of(declared, {"guest": "vm:101"}))
    assert hits_production(test, SimpleNamespace(own_ids=frozenset(), production="spare")) is hits
