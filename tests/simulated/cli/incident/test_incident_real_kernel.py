"""Journals of Proxmox VE 9.2 in which pve3 ran its own kernel: softdog reset it, and later it panicked."""

import pytest

from tests.simulated.cli.incident.incident_kit import at, examined, kinds, of_nodes, recorded

DAY = "2026-12-30"
STOPPED = (at("05:20:35.5", DAY), at("05:37:14.1", DAY))
"""When an independent probe lost the node's container."""


@pytest.mark.parametrize("nodes", [("pve1", "pve2", "pve3"), ("pve3",)], ids=" ".join)
def test_both_stops_lie_within_their_bounds(nodes: tuple[str, ...]) -> None:
    result = examined((row for row in recorded("real_kernel") if row.node in nodes), at("06:00", DAY))
    for outage, truth in zip(of_nodes(result), STOPPED, strict=True):
        (loss,) = outage.losses
        assert loss.stopped is not None
        assert loss.stopped.low <= truth <= loss.stopped.high


def test_a_panic_leaves_no_trace_and_the_boots_are_no_trouble() -> None:
    result = examined(recorded("real_kernel"), at("06:00", DAY))
    assert kinds(result) == [{"pve3": "ha-daemon"}, {"pve3": "no-trace"}]
    assert [outage.guests[0].target for outage in result.outages] == ["pve3", "pve1"]
    assert not result.troubles
