"""A run has its site to itself, begins only on a healed one, and ends in time. A failure cancels riskier tests."""

from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import AuthRefused, SiteBusy, SiteDirty
from pytest_pveha.base.passes import Pass, once_per_pass
from pytest_pveha.inventory import load
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.results.history import History
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.cluster_hold import ClusterHold
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning.decision import DecisionFacts
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.cancellations import UNSAFE_AFTER, EarlierResult
from pytest_pveha.run.site_access import SiteAccess
from pytest_pveha.run.stop_requests import WINDOW_END, StopRequests
from tests.support.fake_site import fake
from tests.support.provision_kit import Played
from tests.support.whole_run import ROOT
from tests.unit.run.selection.test_cancellations import NODE, REBOOT, found

INVENTORY = ROOT / "inventories" / "sim-3node.yml"


def test_a_second_controller_gets_the_cluster_only_after_the_first() -> None:
    site = Played().site
    first, second = (ClusterHold(load(INVENTORY), site, run, lambda: False) for run in ("0a1b2c3d", "4e5f6a7b"))
    first.take()
    with pytest.raises(SiteBusy, match="0a1b2c3d"):
        second.take()
    first.give_back()
    second.take()


def test_no_run_opens_while_an_earlier_one_is_unhealed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state = {"PVEHA_STATE": str(tmp_path / "state")}
    monkeypatch.setenv("PVEHA_STATE", state["PVEHA_STATE"])
    monkeypatch.setattr(SiteAccess, "enter", lambda *_: pytest.fail("the run goes on to the site"))
    inventory = load(INVENTORY)
    killed = tmp_path / "20260102T030405Z-0a1b2c3d"
    killed.mkdir()
    open_runs(inventory.key, state).add(killed)
    with pytest.raises(SiteDirty, match=killed.name):
        Run(inventory, tmp_path, lambda *words: None).open(SimpleNamespace(staging=Staging()))


@pytest.mark.parametrize(("left", "ends"), [(WINDOW_END + 60, False), (WINDOW_END - 5, True)])
def test_a_run_is_told_to_stop_before_its_window_closes(left: float, ends: bool) -> None:
    now = LiveClock().utc()
    consent = Consent.model_construct(not_before=now, not_after=now + timedelta(seconds=left))
    inventory = SimpleNamespace(simulated=False, model=SimpleNamespace(consent=consent))
    requests = StopRequests(inventory, fake(Lease, stop_asked=None), Played().site, "0a1b2c3d")
    assert (requests.reason() is not None) == ends


def test_a_failed_reboot_cancels_the_power_loss() -> None:
    scene = PlanScene("prod", ("pve1", "pve2", "pve3"), (), connected=True)
    earlier = [EarlierResult(REBOOT, "rejected", [found("reboot-unfinished", node="pve1")])]
    known = DecisionFacts(load(INVENTORY), History(), scene)
    assert known.stops(NODE, [EarlierResult(REBOOT, "accepted")]) == ()
    assert [why.code for why in known.stops(NODE, earlier)] == [UNSAFE_AFTER.name]
    assert known.decide(NODE, ["pve2"], earlier).refused == known.stops(NODE, earlier)


@pytest.mark.parametrize(
    ("verdict", "cancels"),
    [("not proven", True), ("inconclusive", True), ("accepted", False), ("not applicable", False)],
)
def test_a_repetition_without_a_result_cancels_what_the_failure_did(verdict: str, cancels: bool) -> None:
    scene = PlanScene("prod", ("pve1", "pve2", "pve3"), (), connected=True)
    history = History(failed={REBOOT.id: (found("reboot-unfinished", node="pve1"),)})
    assert bool(DecisionFacts(load(INVENTORY), history, scene).stops(NODE, [EarlierResult(REBOOT, verdict)])) is cancels


def test_a_refused_read_decides_about_one_test_only() -> None:
    """A skipped test neither waits nor changes anything, so nothing else would clear the pass before the next one."""
    clock = LiveClock()
    run = SimpleNamespace(clock=clock, deciding=Pass(clock), journal=Mock(test=None), _only_watches_update=False)
    ask = Mock(side_effect=[AuthRefused("the ticket has expired"), "quorate"])

    def decide(test: str) -> str:
        Run.begin(run, test, test, 0.0)
        with run.deciding.open():
            return once_per_pass("the cluster's status", ask)

    for _ in range(2):  # a test is opened again when its roles are known
        with pytest.raises(AuthRefused):
            decide("skipped")
    assert decide("next") == "quorate"
