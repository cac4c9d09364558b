"""The record describes the day on which it is written, also while Ceph rebalances or a node is in maintenance."""

from dataclasses import replace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pytest_pveha.acceptance.record_text import document
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.observe.answer import no
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.ceph import WHOLE, only_rebalances
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.run.read_present_site import HaGuest, answer_during_work
from pytest_pveha.terms.come_back import QUESTION
from tests.unit.acceptance.conftest import NODES, Lab
from tests.unit.acceptance.test_completeness import BACKUP, answers, restored, spared, turn, turns
from tests.unit.acceptance.test_record import KILLED
from tests.unit.acceptance.test_what_counts import DISARMED, look
from tests.unit.readiness.test_ceph import observer, put, whole

__all__ = ["spared"]

MOVING = {"active+clean+scrubbing": 12, "active+remapped+backfill_wait": 20, "active+remapped+backfilling": 1}


@pytest.mark.parametrize(
    ("changes", "is_harmless"),
    [
        ({}, True),
        ({"osds_in": 5, "pgs": {"active+clean": 33}}, True),
        ({"osds_up": 5}, False),
        ({"degraded": 1}, False),
        ({"expected": 34}, False),
        ({"quorum": NODES[:2]}, False),
        ({"checks": ("MGR_DOWN",)}, False),
        ({"pgs": {"remapped": 33}}, False),
        ({"pgs": {"active+undersized+remapped+backfilling": 33}}, False),
        ({"pgs": {"active+remapped+backfill_toofull": 33}}, False),
    ],
)
def test_rebalancing_is_harmless_only_if_ceph_lacks_nothing(changes: dict[str, Any], is_harmless: bool) -> None:
    status = CephStatus("HEALTH_OK", (), tuple(NODES), mons=3, osds=6, osds_up=6, osds_in=6, pgs=MOVING)
    assert only_rebalances(replace(status, **changes)) == is_harmless


def test_a_node_takes_guests_again_after_its_maintenance() -> None:
    site = MagicMock()
    site.cluster.membership().online = dict.fromkeys(NODES, True)
    site.cluster.manager().maintenance = {"pve3"}
    site.cluster.loads.return_value = {}
    assert list(ClusterState(site).ha.nodes) == ["pve1", "pve2"]
    assert list(ClusterState(site, after_maintenance=True).ha.nodes) == list(NODES)


def test_todays_failure_is_not_dated_to_the_last_run(lab: Lab) -> None:
    turns(lab)
    record = lab.combined(**look(DISARMED, unchecked=["pve3 is off."]))
    assert record.verdict == "rejected"
    assert "last run" not in record.completeness.attestation


@pytest.mark.parametrize("unchecked", [[], ["pve3 is in maintenance."]])
def test_only_a_fully_checked_record_asks_for_a_signature(lab: Lab, unchecked: list[str]) -> None:
    turns(lab)
    (step,) = document(lab.combined(**look(unchecked=unchecked)), grouped=True).summary.steps
    assert ("Sign this" in str(step)) == (not unchecked)


@pytest.mark.parametrize(
    ("had_ha", "has_ha", "is_listed"), [(False, True, False), (True, False, False), (False, False, True)]
)
def test_a_forecast_ends_when_its_guest_joins_or_leaves_ha(
    lab: Lab, had_ha: bool, has_ha: bool, is_listed: bool
) -> None:
    turns(lab, **answers(web={"guest": "vm:103", "ha": had_ha}))
    record = lab.record(guests={"vm:103": HaGuest("web", "pve1")} if has_ha else {})
    assert ("vm:103" in [row["guest"] for row in record["come_back"]["guests"]]) == is_listed


def test_each_guest_has_its_own_expected_time(lab: Lab) -> None:
    turns(lab, **answers(web={"expected": [140, 250]}))
    (table,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == QUESTION)
    assert [row[3].splitlines()[0] for row in table.rows] == ["within 4 min 10 s", "within 3 min 45 s"]


@pytest.mark.parametrize(
    ("name", "verdict"),
    [("lrms", "accepted"), ("links", "not proven"), ("ceph-mons", "not proven"), ("disks", "rejected")],
)
def test_maintenance_excuses_only_the_checks_that_it_explains(lab: Lab, name: str, verdict: str) -> None:
    turns(lab)
    check = next(check for check in (*checks_about("site"), *checks_about("ceph")) if check.name == name)
    answer = answer_during_work(CheckResult(check, no("it failed")))
    assert lab.combined(**look(answer)).verdict.startswith(verdict)


@pytest.mark.parametrize(("count", "is_complete"), [("num_in_osds", True), ("num_up_osds", False)])
def test_a_gate_that_met_a_rebalancing_ceph_takes_nothing_away(lab: Lab, count: str, is_complete: bool) -> None:
    turns(lab)
    replies = whole("whole")
    check = next(check for check in checks_about("ceph") if check.name == WHOLE)
    put(f"status/osdmap/{count}", 5)(replies)
    row = CheckResult(check, check.ask(observer(replies))).to_json()
    gate = {"id": "gate", "verdict": "rejected", "findings": row["findings"], "claims": []}
    lab.run(test=None, judged={"verdict": "rejected", "tests": [gate], "gate": {"checks": [row]}})
    assert (row["answer"], lab.status().is_complete) == ("no", is_complete)
    assert bool(lab.combined().earlier_rejections) == is_complete


def test_only_a_complete_record_is_accepted_and_it_is_not_partial(lab: Lab) -> None:
    verdicts = []
    for node in NODES:
        turn(lab, node, not_selected=[{"id": KILLED, "reason": "preset quick"}])
        verdicts.append(lab.status().verdict)
    assert verdicts[1:] == ["not proven", "accepted (simulated)"]


def test_page_one_counts_no_part_of_a_settled_test_as_open(lab: Lab) -> None:
    def counted(*accepted: str) -> str:
        record = lab.combined(*accepted)
        assert document(record, grouped=True).summary.scope[0].label != "Tests"  # it lists two classic tests
        only_restore = replace(record, classic=[row for row in record.classic if row.id == "restore"])
        return document(only_restore, grouped=True).summary.scope[0].value

    lab.blocks["backup"] = BACKUP
    turns(lab)
    restored(lab, "vm:101", content_checked=False)
    assert counted() == "1 passed, 1 not passed yet"
    assert counted("restore") == "1 passed, 1 accepted without proof"
    restored(lab, "vm:102")
    assert counted() == "2 passed"


def test_a_run_that_an_earlier_version_accepted_in_spite_of_a_difference_completes_no_record(lab: Lab) -> None:
    turns(lab)
    assert lab.status().is_complete
    lab.run(judged={"left": {"compared": True, "differences": ["storage files on pve3: active → not active"]}})
    assert not lab.status().is_complete
