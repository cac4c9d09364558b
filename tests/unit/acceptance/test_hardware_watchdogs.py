"""A node with a hardware watchdog is proven only once that has reset it."""

import pytest

from pytest_pveha.acceptance.next_update import record_needs
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.repetition import due_steps
from pytest_pveha.terms.completeness import Kind
from tests.unit.acceptance.conftest import NODES, Lab
from tests.unit.acceptance.test_completeness import spared
from tests.unit.acceptance.test_due_steps import LOSSES
from tests.unit.acceptance.test_shared_software import PATCH, RESET, accept, lose, software, unproven

__all__ = ["spared"]

ITCO = {"watchdog": "iTCO_wdt"}


def reset(lab: Lab, node: str, versions: dict) -> None:
    lose(lab, node, versions, fault="daemon-killed", test=RESET)


@pytest.mark.parametrize("driver", ["iTCO_wdt", "IPMI"])
def test_a_power_cut_and_another_nodes_reset_prove_no_hardware_watchdog(lab: Lab, driver: str) -> None:
    hardware = {"pve2": {"watchdog": driver}, "pve3": {"watchdog": driver}}
    accept(lab, **hardware)
    reset(lab, "pve2", software({}, **hardware))
    status = lab.status()
    assert [node.id for node in status.of(Kind.NODE) if node.has_gap(gaps.WATCHDOG_UNTRIED)] == ["pve3"]
    assert due_steps(status, [*LOSSES, RESET], LOSSES, NODES, tried=NODES).nodes == ["pve3"]
    assert "pve3" not in record_needs(status).stands_for["pve2"]
    reset(lab, "pve3", software({}, **hardware))
    assert unproven(lab) == []


def test_a_reset_outlasts_an_update_but_not_new_firmware(lab: Lab) -> None:
    for node in NODES:
        reset(lab, node, software(ITCO))
    lose(lab, "pve1", software(ITCO | PATCH))
    assert unproven(lab) == []
    lose(lab, "pve3", software(ITCO | PATCH, pve3={"firmware": "2.20"}))
    assert unproven(lab) == ["pve3"]


def test_the_node_expires_with_its_reset(lab: Lab) -> None:
    versions = software({}, pve1=ITCO)
    reset(lab, "pve1", versions)
    for node in NODES:
        lose(lab, node, versions)
    assert unproven(lab, days=59) == ["pve1"]
