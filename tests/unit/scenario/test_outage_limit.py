"""After a cut that may reset any number of nodes, guests get more than their RTO only if the quorum was lost."""

from typing import Any, cast

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.cluster.corosync import Quorum
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.scenario.scenario import Scenario
from tests.support.fake_site import fake_node, fake_observer, state

CUT = 1000
"""The second of the cut."""


def after(boots: list[tuple[int, int]], *, expected: int = 5) -> Scenario:
    """A test on five nodes, of which the first ones got a new boot id between these seconds."""
    votes = Quorum(True, 5, expected, expected, expected // 2 + 1, frozenset(), None)
    observer = fake_observer(nodes=[fake_node(f"pve{number}", ask=votes) for number in range(5)])
    observer.incident.broken_at = CUT * SECOND
    changes = {f"boot_id/pve{number}": (low * SECOND, high * SECOND) for number, (low, high) in enumerate(boots)}
    run = cast("Any", Scenario.__new__(Scenario))
    run._site, run._clock, run._observer = (
        observer.site,
        observer.site.clock,
        state(observer, change=lambda what: changes.get(what)),
    )
    return cast("Scenario", run)


@pytest.mark.parametrize(
    ("run", "limit"),
    [
        pytest.param(after([]), 300, id="no reset"),
        pytest.param(after([(1060, 1270)] * 2), 300, id="a minority"),
        pytest.param(after([(1060, 1270)] * 2 + [(100, 310)] * 3), 300, id="resets of earlier tests"),
        pytest.param(after([(1060, 1270)] * 4, expected=9), 300, id="the quorum device keeps one node quorate"),
        pytest.param(after([(1060, 1270), (1062, 1265), (1065, 1280)]), 520, id="a majority"),
        pytest.param(after([(1060, 2500)] * 5), 1740, id="a very slow boot"),
    ],
)
def test_the_boot_counts_only_without_quorum(run: Scenario, limit: float) -> None:
    """While HA can recover guests on other nodes, the RTO applies."""
    assert run.outage_limit(Objective("rto", {"gold": 300})).by_tier == {"gold": limit}


def test_one_boot_counts_if_the_fault_kept_quorum_away() -> None:
    """All HA guests were on one node, so only that one reset itself."""
    assert after([(1060, 1270)]).outage_limit(Objective("rto", {"gold": 300}), without_quorum=True).by_tier == {
        "gold": 510
    }
