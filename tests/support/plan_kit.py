"""Plans for tests that care about only a few of their values."""

from collections.abc import Iterable
from typing import Any

from pytest_pveha.terms.run_plan import GuestPrice, PlanEntry, Price, RunPlan, Target


def entry(test_id: str, nodes: Iterable[str]) -> PlanEntry:
    """Return a power cut of one of these nodes."""
    return PlanEntry(
        id=test_id,
        title="It is fenced.",
        role=None,
        destructive=True,
        blast="one node",
        breaks=("power-cut",),
        families=("power",),
        expected_seconds=600,
        site_reset=False,
        targets=tuple(map(Target, nodes)),
    )


def run_plan(**values: Any) -> RunPlan:
    """Return a plan for three nodes with these values."""
    usual = {
        "site": "unit",
        "simulated": True,
        "inventory": "site.yml",
        "inventory_sha256": "0" * 64,
        "cluster": "orcl",
        "nodes": ("pve1", "pve2", "pve3"),
        "node_digest": f"sha256:{'0' * 64}",
        "connected": True,
        "window": None,
        "scope": "covering",
        "tests": (),
    }
    return RunPlan(**usual | values)


def downtime(sids: Iterable[str], seconds: int) -> Price:
    """Return the price that each of these guests is down for so long."""
    return Price(tuple(GuestPrice(id=sid, downtime=seconds) for sid in sids))
