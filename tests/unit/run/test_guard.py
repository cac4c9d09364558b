"""What the guard waits for before the interlock, whom it spares, and which faults get a forecast."""

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.errors import PreflightRefused, Unreachable
from pytest_pveha.faults.crash import DaemonKilled, KernelCrash
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.maintenance import Maintenance
from pytest_pveha.faults.network import LinkLoss, Partition
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.shutdown import CleanReboot
from pytest_pveha.faults.storage import StorageCut
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.results.history import History
from pytest_pveha.run import guard as guard_module
from pytest_pveha.run.guard import ENDS, PASSES, Guard
from pytest_pveha.terms import ha_timers
from tests.support.fake_site import ManualClock, fake_observer

TEST_GUEST = "vm:9100"
NODE = Reach(frozenset({"n1"}))
NO_NODE = Reach(frozenset())
NEVER = float("inf")


def guard_of(running: dict[str, list[str]] | None = None, left: float | None = None, **site: Any) -> Guard:
    """Return the guard of a run with ``production: once``, whose consent has so many seconds left."""
    observer = fake_observer(**site)
    observer.keep_looking = lambda: None
    observer.processes = lambda node: SimpleNamespace(ages=dict.fromkeys((running or {}).get(node.name, ()), 1))
    inventory: Any = SimpleNamespace(production="once", own_ids=frozenset({TEST_GUEST}), granted_restarts=None)
    permission: Any = SimpleNamespace(left=left, allow_reach=lambda reach: None)
    return Guard(inventory, observer, permission, History())


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> ManualClock:
    """The clock of a site without tasks, whose interlock has no objection."""
    monkeypatch.setattr(guard_module, "interlock", lambda look, reach, active_faults: None)
    monkeypatch.setattr(Guard, "terms", SimpleNamespace(waits_for=lambda task: True))
    monkeypatch.setattr(Cluster, "running_tasks", lambda cluster: ())
    return ManualClock(0)


@pytest.mark.parametrize(
    ("backup_ends", "active_faults", "waited"), [(0, [], 0), (20, [], 20), (NEVER, [], ENDS), (NEVER, [NODE], PASSES)]
)
def test_a_fault_waits_for_a_backup_but_only_briefly_during_another_fault(
    clock: ManualClock, monkeypatch: pytest.MonkeyPatch, backup_ends: float, active_faults: list[Reach], waited: float
) -> None:
    backup = SimpleNamespace(type="vzdump", id="101", node="n1")
    monkeypatch.setattr(Cluster, "running_tasks", lambda cluster: [backup] if clock.seconds < backup_ends else [])
    guard_of(clock=clock).interlock(NODE, active_faults)
    assert clock.seconds == waited


@pytest.mark.parametrize(
    ("healthy_at", "reach", "active_faults", "left", "waited"),
    [
        (20, NODE, [], None, 20),
        (NEVER, NODE, [], None, 300),
        (NEVER, NODE, [], 1000, 300),
        (NEVER, NODE, [], 160, 60),
        (NEVER, NODE, [], 50, 0),
        (NEVER, NO_NODE, [], None, 0),
        (NEVER, NODE, [NODE], None, 0),
        (None, NODE, [], None, 0),
    ],
    ids=["resync", "limit", "long consent", "short consent", "no time", "no copy lost", "copy away", "broken command"],
)
def test_a_fault_waits_for_a_resync_that_can_end_and_leaves_the_test_its_time(
    clock: ManualClock,
    healthy_at: float | None,
    reach: Reach,
    active_faults: list[Reach],
    left: float | None,
    waited: float,
) -> None:
    def trouble(_: object) -> str:
        if healthy_at is None:
            raise Unreachable("the command can't be run")
        return "resyncing" if clock.seconds < healthy_at else ""

    guard = guard_of(left=left, clock=clock, storage_health={"drbd": SimpleNamespace(within=300, trouble=trouble)})
    guard.takes = 100
    guard.interlock(reach, active_faults)
    assert clock.seconds == waited


def test_a_guest_that_has_crashed_is_spared_for_the_rest_of_the_run() -> None:
    running = {"n1": ["vm:101", TEST_GUEST], "n2": ["vm:102", TEST_GUEST], "n3": ["vm:101"]}
    guard = guard_of(running)
    guard.may_crash = True
    guard.spare(PowerCut("n1"))
    guard.spare(PowerCut("n2"))
    with pytest.raises(PreflightRefused, match="vm:101"):
        guard.spare(PowerCut("n3"))


def test_no_storage_is_cut_under_a_production_guest() -> None:
    def cut(sid: str) -> StorageCut:
        return StorageCut("tag", ("n1",), "nfs", (("192.0.2.5", 2049),), (sid,), 30.0, 45.0, None)

    guard_of().spare(cut(TEST_GUEST))
    with pytest.raises(PreflightRefused, match="vm:101"):
        guard_of().spare(cut("vm:101"))


def test_the_plan_is_held_to_the_production_guests_that_really_run_on_a_node() -> None:
    guard = guard_of({"n1": ["vm:101", TEST_GUEST], "n2": ["vm:102"]})
    assert guard._production_of(["n1"], ["ct:103", TEST_GUEST]) == {"vm:101", "ct:103"}


@pytest.mark.parametrize(
    ("fault", "lives_on"),
    [
        (PowerCut("n1"), [0]),
        (KernelCrash("tag", "n1", returns=True), [0]),
        (DaemonKilled("tag", "n1", "watchdog-mux", 640, "5f76b90a"), [ha_timers.RESET]),
        (Maintenance("n1"), []),
        (CleanReboot("n1", "3f1c"), []),
        (LinkLoss("tag", ("n1",), 1, ()), []),
        (Partition("tag", ("n1",), ("n2", "n3"), (), brief=20.0), []),
        (Partition("tag", ("n1",), ("n2",), (), halves=True), []),
        (Partition("tag", ("n1", "n2"), ("n3",), (), about_quorum=True), []),
    ],
)
def test_only_the_sudden_loss_of_known_nodes_gets_a_forecast(fault: Fault, lives_on: list[float]) -> None:
    guard = guard_of()
    asked = []

    def line(name: str, nodes: object, *, lives_on: float, **_: object) -> SimpleNamespace:
        asked.append(lives_on)
        return SimpleNamespace(guests={})

    guard._forecaster.line = line
    guard.forecast(fault, "it", [])
    assert asked == lives_on


def test_spared_production_gets_a_forecast_for_the_power_loss_of_each_node() -> None:
    def line(name: str, nodes: list[str], **how: object) -> SimpleNamespace:
        assert how == {"lives_on": 0, "gone": (), "alone": True}
        return SimpleNamespace(guests={f"guest of {node}": None for node in nodes})

    guard = guard_of()
    guard._inventory.production, guard._inventory.model = "spare", SimpleNamespace(nodes=["n1", "n2"])
    guard._forecaster.line = line
    assert list(guard.production().forecast) == ["guest of n1", "guest of n2"]
