"""Whether watchdogs are fed again after quorum was lost and is back: by the LRMs' own word since then."""

import pytest

from pytest_pveha.handles.cluster.cluster import Lrm
from pytest_pveha.observe.ha import guarding
from tests.support.fake_site import fake_observer, manager

SINCE = 1000.5


def answer(**lrms: Lrm) -> str:
    return guarding(["n1", "n2"], SINCE).ask(fake_observer(cluster=dict(manager=manager(lrms=lrms)))).verdict


def lrm(state: str, at: int) -> Lrm:
    return Lrm(state, "active", at)


@pytest.mark.parametrize(
    "other",
    [
        lrm("active", 1000),  # from before: it may not have had the quorum to write since
        lrm("lost_agent_lock", 1002),  # it writes, and cannot feed
        lrm("wait_for_agent_lock", 1002),
    ],
    ids=["stale", "lost its lock", "waits for it"],
)
def test_one_that_has_not_fed_since_is_waited_for(other: Lrm) -> None:
    assert answer(n1=lrm("active", 1002), n2=other) == "no"


def test_all_that_wrote_since_have_fed() -> None:
    """An LRM feeds its watchdog if it has been active since. A missing LRM doesn't."""
    assert answer(n1=lrm("active", 1002), n2=lrm("active", 1001)) == "yes"
    assert answer(n1=lrm("active", 1002)) == "no"
