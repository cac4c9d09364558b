"""A network trial is repeated only after a fault that could have changed its result."""

from __future__ import annotations

import pytest

from pytest_pveha.run.preparation.trials import may_change_networks
from tests.support.journal_builder import Entry, chained


@pytest.mark.parametrize(
    ("fault", "is_outdated"),
    [
        ("OsdKilled", False),
        ("OsdLost", False),
        ("GuestRestored", False),
        ("PowerCut", True),
        ("CleanReboot", True),
        ("Partition", True),
        ("BridgeDown", True),
        ("SitesOwnFault", True),
    ],
)
def test_only_a_fault_of_a_node_or_a_network_outdates_a_trial(fault: str, is_outdated: bool) -> None:
    planned = Entry("fault.plan", {"fault": "f-1", "type": fault})
    assert may_change_networks(chained([planned, Entry("fault.inject", {"fault": "f-1"})])) is is_outdated
    assert not may_change_networks(chained([planned]))
