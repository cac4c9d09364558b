"""A plan announces that its run will boot another kernel, and names the gaps that the record will then have."""

from types import SimpleNamespace
from typing import Any

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.hooks.acceptance_record import foresee_record
from pytest_pveha.run.planning.new_kernels import KernelChange, kernel_change
from tests.unit.acceptance.conftest import NODES, Lab
from tests.unit.acceptance.test_completeness import open_, turns
from tests.unit.acceptance.test_whose_turn import FULL, UPDATED

KERNELS = {"pve1": ("6.17.2", "6.17.9"), "pve2": ("6.17.2", "6.17.9"), "pve3": ("6.17.9",) * 2, "pve4": SiteError("")}


def announced(node: str, *, may_boot: bool = True) -> KernelChange | None:
    nodes: Any = SimpleNamespace(tried=lambda ask: KERNELS)
    nodes.answering = lambda ask: Nodes.answering(nodes, ask)
    site: Any = SimpleNamespace(cluster=SimpleNamespace(proxmox=True), nodes=nodes)
    document: Any = SimpleNamespace(targets_by_test={"runs": (node,), "is refused": ("pve2",)})
    test: Any = SimpleNamespace(id="runs", footprint=SimpleNamespace(may_boot=may_boot))
    return kernel_change(site, document, [test])


def test_a_new_kernel_is_announced_only_if_a_test_boots_its_node() -> None:
    assert [announced("pve1", may_boot=False), announced("pve3"), announced("pve4")] == [None] * 3
    change = announced("pve1")
    assert change is not None
    assert [node for node in KERNELS if node in change.why] == ["pve1"]
    assert [node for node in KERNELS if node in change.remedy] == ["pve1", "pve2"]


def test_the_announced_gaps_are_those_of_the_record_after_an_update(tmp_path) -> None:
    lab = Lab(tmp_path)
    turns(lab)
    outlook = foresee_record(lab.status(), {})
    assert not outlook.gaps
    assert {gap.id for gap in KernelChange("", "").gaps(outlook.proven)} == open_(lab, **UPDATED).keys()


def test_what_the_run_would_prove_is_reopened_too_and_another_gap_keeps_its_cause(tmp_path) -> None:
    outlook = foresee_record(Lab(tmp_path).status(), {"pve2": FULL["pve2"]})
    assert outlook.proven.keys() & set(NODES) == {"pve1", "pve3"}
