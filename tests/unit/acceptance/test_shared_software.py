"""After an update, the loss of one node stands for the others, as long as their own proofs hold."""

import ast
from collections.abc import Collection
from datetime import date
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance.attestation import attestation
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.record_text import NODE_TIMES, document
from pytest_pveha.acceptance.repetition import DueRun, due_steps
from pytest_pveha.hooks.acceptance_record import foresee_record
from pytest_pveha.results.history.present_site import HaGuest
from pytest_pveha.run.selection.covering import WATCHDOG
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.left_out import NODE_NOT_GRANTED
from tests.support.journal_builder import Entry
from tests.unit.acceptance.conftest import NODES, Lab
from tests.unit.acceptance.test_completeness import SEEN, add_container, answers, spared, turn
from tests.unit.acceptance.test_due_steps import LOSSES

__all__ = ["spared"]

AS_MASTER = LOSSES[-1]
RESET = f"suites/nodes/test_watchdog.py::{WATCHDOG}[other-1-watchdog-mux]"
OLD = {
    "kernel": "6.14",
    "packages": {"corosync": "1", "openssh-server": "1"},
    "firmware": "2.19",
    "watchdog": "Software Watchdog",
    "NICs": "eno1",
    "hardware": "R650",
}
PATCH = {"packages": {"corosync": "2", "openssh-server": "1"}}
KERNEL = {"kernel": "6.17"}


def software(of_all: dict[str, Any], **of_one: dict[str, Any]) -> dict[str, Any]:
    return {node: OLD | of_all | of_one.get(node, {}) for node in NODES}


def trials(nodes: Collection[str] = NODES, outcome: str = "passed", what: str = "hardware") -> tuple[Entry, ...]:
    return tuple(Entry("trial", {"what": what, "node": node, "outcome": outcome}) for node in nodes)


def lose(lab: Lab, node: str, versions: dict[str, Any], more: tuple[Entry, ...] = trials(), **how: Any) -> None:
    turn(lab, node, software=versions, pve=dict.fromkeys(NODES, "9.1"), more=more, **{"test": AS_MASTER} | how)


def accept(lab: Lab, **of_one: dict[str, Any]) -> None:
    for node in NODES:
        lose(lab, node, software({}, **of_one))


def unproven(lab: Lab, **present: Any) -> list[str]:
    return [node.id for node in lab.status(**present).of(Kind.NODE) if node.state is not State.PROVEN]


def job(
    lab: Lab, versions: dict[str, Any], days: int = 0, reached: Collection[str] = NODES, tried: Collection[str] = NODES
) -> DueRun:
    return due_steps(lab.status(days=days, software=versions), LOSSES, LOSSES, reached, tried=tried)


# --- what is proven


@pytest.mark.parametrize("update", [PATCH, KERNEL])
def test_one_loss_as_master_renews_the_record_until_the_oldest_own_proof_expires(lab: Lab, update: dict) -> None:
    accept(lab)
    assert unproven(lab, software=software(update)) == list(NODES)
    lose(lab, "pve1", software(update))
    status = lab.status()
    assert (status.is_complete, status.until) == (True, date(2026, 4, 1))  # pve2 was lost on 2 January
    assert [row["software_by"] for row in lab.record()["tested_nodes"]] == [[], ["pve1"], ["pve1"]]
    assert "the loss of pve1 stands for that of pve2 and pve3." in attestation(status)
    assert "only when pve2 or pve3 shuts down or boots may have gone unnoticed." in attestation(status)
    assert unproven(lab, days=60) == ["pve2"]


def test_a_renewed_record_keeps_the_older_times_with_their_date(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH))
    (table,) = (table for table in document(lab.combined(), grouped=True).tables if table.title == NODE_TIMES)
    power_cuts = [row[2].splitlines() for row in table.rows]
    assert len({cell[0] for cell in power_cuts}) == 1
    assert [cell[2:] for cell in power_cuts] == [[], ["older, of 2026-01-02"], ["older, of 2026-01-03"]]
    assert {row[4] for row in table.rows} == {"not tested"}


def test_a_reset_proves_a_node_but_not_its_bmc(lab: Lab) -> None:
    """The record names the BMC if the node's last power cut expires before the record does."""
    accept(lab)
    assert "BMC" not in attestation(lab.status())
    lose(lab, "pve3", software({}), fault="daemon-killed", test=RESET)
    assert "BMC" not in attestation(lab.status())
    lose(lab, "pve1", software({}), fault="daemon-killed", test=RESET)
    assert unproven(lab) == []
    assert "A power cut by the BMC isn't proven for pve1." in attestation(lab.status())


def test_a_power_cut_on_earlier_firmware_proves_no_bmc(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve3", software({}, pve3={"firmware": "2.20"}), fault="daemon-killed", test=RESET)
    assert "A power cut by the BMC isn't proven for pve3." in attestation(lab.status())


def test_a_loss_in_another_role_proves_only_its_node(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH), role="other-1", test=LOSSES[0])
    assert (unproven(lab), lab.status().master_loss) == (["pve2", "pve3"], None)


def test_a_loss_that_was_rejected_later_stands_for_nobody(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH))
    lose(lab, "pve1", software(PATCH), audit="no", test=LOSSES[0])
    assert unproven(lab) == list(NODES)


@pytest.mark.parametrize(
    "on_pve3",
    [
        (),
        trials(["pve3"], "unknown"),
        trials(["pve3"], what="network"),
        (*trials(["pve3"]), *trials(["pve3"], "failed", "migration")),
        (*trials(["pve3"]), Entry("fault.plan", {"fault": "u", "about": {"proves": "update", "of": ["pve3"]}})),
    ],
)
def test_nothing_is_claimed_of_a_node_that_no_trial_saw_healthy_since_its_update(lab: Lab, on_pve3: tuple) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH), (*trials(NODES[:2]), *on_pve3))
    assert unproven(lab) == ["pve3"]


@pytest.mark.parametrize(
    "pve3",
    [
        {"packages": OLD["packages"]},
        {"packages": {"corosync": "2", "ceph-osd": "1"}},
        {"packages": {}},
        KERNEL,
        {"firmware": "2.20"},
        {"watchdog": "iTCO_wdt"},
        {"NICs": "enp1s0"},
        {"hardware": "R650, another NIC"},
    ],
)
def test_a_node_with_other_versions_or_changed_parts_needs_its_own_loss(lab: Lab, pve3: dict) -> None:
    accept(lab)
    versions = software(PATCH, pve3=pve3)
    assert "pve3" in job(lab, versions).nodes
    lose(lab, "pve1", versions)
    assert unproven(lab) == ["pve3"]


def test_a_loss_still_stands_for_other_nodes_when_we_begin_to_watch_more_packages(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH))
    today = software({"packages": PATCH["packages"] | {"grub-common": "1", "drbd-dkms": "1"}})
    assert unproven(lab, software=today) == []


@pytest.mark.parametrize(
    ("today", "left"),
    [
        ({"NICs": "eno1 lan0"}, []),
        ({"network cards": "eno1 lan0 other"}, []),
        ({"NICs": "enp1s0 lan0"}, ["pve3"]),
        ({"network cards": "dmz enp1s0 lan0"}, ["pve3"]),
    ],
)
def test_bridges_among_the_nics_of_a_released_run_are_no_change(lab: Lab, today: dict, left: list[str]) -> None:
    stored = {"NICs": "", "network cards": "dmz eng eno1 lan0"}
    accept(lab, **dict.fromkeys(NODES, stored))
    assert unproven(lab, software=software({"NICs": "eno1 lan0"}, pve3={"NICs": ""} | today)) == left


def test_a_package_that_no_failover_needs_may_differ(lab: Lab) -> None:
    accept(lab)
    lose(lab, "pve1", software(PATCH, pve3={"packages": {"corosync": "2", "openssh-server": "2"}}))
    assert unproven(lab) == []


@pytest.mark.parametrize("pve3", [{"hardware": "DL360"}, {"hardware": ""}, {"watchdog": "iTCO_wdt"}])
@pytest.mark.parametrize(("update", "left"), [(PATCH, []), (KERNEL, ["pve3"])])
def test_only_a_new_kernel_needs_the_same_hardware(lab: Lab, pve3: dict, update: dict, left: list[str]) -> None:
    lose(lab, "pve3", software({}, pve3=pve3), fault="daemon-killed", test=RESET)
    accept(lab, pve3=pve3)
    assert job(lab, software(update, pve3=pve3)).nodes == ["pve1", *left]
    lose(lab, "pve1", software(update, pve3=pve3))
    assert unproven(lab) == left


def test_two_unknown_kinds_of_hardware_are_not_the_same(lab: Lab) -> None:
    unknown = {node: {"hardware": ""} for node in NODES}
    accept(lab, **unknown)
    lose(lab, "pve1", software(KERNEL, **unknown))
    assert [node.id for node in lab.status().of(Kind.NODE) if node.has_gap(gaps.SOFTWARE_UNPROVEN)] == ["pve2", "pve3"]


def test_a_kernel_stays_proven_for_its_hardware_through_the_next_update(lab: Lab) -> None:
    other = {"pve1": {"hardware": "DL360"}}
    accept(lab, **other)
    lose(lab, "pve2", software(KERNEL, **other))
    lose(lab, "pve1", software(KERNEL | PATCH, **other))
    assert [node.software_by for node in lab.status().of(Kind.NODE)] == [(), ("pve1",), ("pve1", "pve2")]


# --- what the job does


def test_after_each_update_the_job_loses_the_node_with_the_oldest_own_proof_as_master(lab: Lab) -> None:
    accept(lab)
    for number, node in enumerate([*NODES, "pve1"], start=2):
        versions = software({"packages": {"corosync": str(number)}})
        due = job(lab, versions)
        assert (due.nodes, due.only) == ([node], [AS_MASTER])
        lose(lab, node, versions)
        assert not job(lab, versions).reasons


def test_each_shipped_test_of_a_power_loss_judges_the_masters_cut() -> None:
    """Otherwise that test would cost each renewal a second cut."""
    marks = {}
    for file in (Path(__file__).parents[3] / "suites").rglob("test_*.py"):
        for test in ast.parse(file.read_text()).body:
            if isinstance(test, ast.FunctionDef) and "power_loss" in [argument.arg for argument in test.args.args]:
                marks[test.name] = " ".join(map(ast.unparse, test.decorator_list))
    assert "test_failover_to_a_replica" in marks
    assert [name for name, text in marks.items() if "crm-master" not in text] == []


def test_an_own_proof_that_expires_soon_is_the_turn_and_asks_for_no_other_cut(lab: Lab) -> None:
    accept(lab)
    assert job(lab, software(PATCH), days=50).nodes == ["pve1"]
    assert job(lab, software(PATCH), days=51).nodes == ["pve1", "pve2"]
    assert job(lab, software({}), days=50).nodes == ["pve1"]


def test_the_job_loses_each_node_that_its_test_guests_cannot_try(lab: Lab) -> None:
    accept(lab)
    assert job(lab, software(PATCH), tried=()).nodes == list(NODES)
    assert job(lab, software(PATCH), tried=NODES[:1]).nodes == ["pve2", "pve3"]


def test_another_node_takes_the_turn_of_one_that_cannot_be_emptied(lab: Lab) -> None:
    accept(lab)
    due = job(lab, software(PATCH), reached=NODES[1:])
    assert (due.nodes, due.only) == (["pve2"], [AS_MASTER])
    status = lab.status(software=software(PATCH))
    blocked = {"pve1": NODE_NOT_GRANTED(node="pve1")}
    assert [gap.id for gap in foresee_record(status, blocked).gaps] == ["pve1"]
    assert not foresee_record(status, blocked, tried=NODES).gaps


@pytest.mark.parametrize(("before", "lost"), [("passed", ["pve1"]), ("unknown", [])])
def test_a_guest_gets_the_test_of_its_node_if_only_that_shows_its_network(lab: Lab, before: str, lost: list) -> None:
    def network(outcome: str) -> dict[str, Any]:
        return answers(
            web={"shown": SEEN | {"network": outcome}, "result": "accepted" if outcome == "passed" else "in part"}
        )

    for node in NODES:
        lose(lab, node, software({}), judged=network(before))
    lose(lab, "pve2", software(PATCH), judged=network("unknown"))
    assert job(lab, software(PATCH)).nodes == lost


def test_a_new_container_gives_the_turn_to_its_node_because_only_that_times_its_boot(lab: Lab) -> None:
    accept(lab)
    add_container(lab)
    status = lab.status(software=software(PATCH), guests={"ct:200": HaGuest("dns", "pve3")})
    assert due_steps(status, LOSSES, LOSSES, NODES, tried=NODES).nodes == ["pve3"]
