"""New entries about power and the watchdog in a BMC's log go into the journal."""

from pytest_pveha.base.errors import Unreachable
from pytest_pveha.handles.bmc import SelEntry
from pytest_pveha.observe.watchers.bmc_log import BmcLogs
from tests.support.fake_site import fake_node, fake_observer, state

OLD = SelEntry("1", 100.0, "watchdog reset", "Watchdog 2", "an earlier one")
RESET = SelEntry("2", 200.0, "watchdog reset", "Watchdog 2", "asserted")
FAN = SelEntry("3", 201.0, "other", "Fan", "slow")
SILENT = Unreachable("no answer")
Log = tuple[SelEntry, ...] | Unreachable


def told(before: Log, after: Log, *, bmc: bool = True) -> list[str]:
    """Return what the journal says about a BMC that gives these two answers in turn."""
    node = fake_node(bmc=dict(sel=before) if bmc else None)
    observer = fake_observer()
    logs = BmcLogs(observer, [node])
    if node.bmc:
        state(node.bmc, sel=after)
    logs.note()
    assert all((kind, data["what"]) == ("seen", "bmc_log/n1") for kind, data in observer.lines)
    return [data["new"] for data in observer.written("seen")]


def test_what_was_added_is_told() -> None:
    """Old entries and other topics are left out. After the log was cleared, all entries are new."""
    assert told((OLD,), (OLD, RESET, FAN)) == ["watchdog reset"]
    assert told((OLD,), (OLD,)) == []
    assert told((OLD,), (RESET,)) == ["watchdog reset"]


def test_a_log_that_was_not_read_before_or_after_says_nothing() -> None:
    """Whatever it has may be old; and a node without a BMC has none."""
    assert told(SILENT, (OLD, RESET)) == []
    assert told((OLD,), SILENT) == []
    assert told((), (RESET,), bmc=False) == []
