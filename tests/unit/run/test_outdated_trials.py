"""A network trial is repeated only after a fault that could have changed its result."""

import pytest

from pytest_pveha.run.preparation.trials import nodes_hit
from tests.support.journal_builder import Entry, chained

NODES = {"n1", "n2", "n3"}
INJECTED = Entry("fault.inject", {"fault": "f-1"})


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
    assert nodes_hit(chained([planned, INJECTED]), NODES) == (NODES if is_outdated else set())
    assert not nodes_hit(chained([planned]), NODES)


@pytest.mark.parametrize(("down", "hit"), [(["n2"], {"n2"}), ([], NODES)])
def test_only_a_fault_that_takes_its_node_down_leaves_the_others_alone(down: list[str], hit: set[str]) -> None:
    planned = Entry("fault.plan", {"fault": "f-1", "type": "Partition", "about": {"of": ["n2"], "down": down}})
    assert nodes_hit(chained([planned, INJECTED]), NODES) == hit
