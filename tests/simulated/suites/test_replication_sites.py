"""An RPO is judged by the schedule, and neither rare runs nor several targets are a defect."""

from itertools import groupby
from typing import Any

import pytest

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.guests.guest import Guests
from pytest_pveha.handles.node import ClockOffset
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.observe.replication import synced, too_rare, turned_round
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.scenario.site_guests import replicas_on
from tests.support.api_kit import FIRST, PlayedApi, observer_of
from tests.support.fake_site import fake_node, fake_observer, manager, membership
from tests.support.servers_kit import PlayingGate, small_site, told


@pytest.mark.parametrize(
    ("schedules", "allowed", "rpo", "verdict"),
    [
        (("*/30",), "", 120, "no"),
        (("*/15",), "", 900, "no"),  # a run takes 4 s
        (("*/15",), "", 904, "yes"),
        (("mon..fri */5",), "", 3600, "no"),
        (("2020-*-* */5",), "", 10**9, "no"),
        (("*/5", "daily"), "", 600, "no"),
        (("*/5", "daily"), "pve1,pve2", 600, "yes"),  # HA never starts from the daily replica
        (("*/5", "daily"), "pve1", 600, "yes"),  # operators choose the replica
        (("*/15", "daily"), "pve1", 600, "no"),
    ],
)
@pytest.mark.parametrize("age", [3600.0, None], ids=["with the block", "without"])
def test_readiness_compares_schedule_and_rpo(schedules, allowed, rpo, verdict, age) -> None:
    jobs = [{"guest": "vm:101", "target": f"pve{number}", "schedule": text} for number, text in enumerate(schedules, 2)]
    api: Any = PlayedApi(
        small_site(
            storages=[{"name": "tank", "kind": "zfs"}],
            guests=[{"vmid": 101, "name": "svc1", "node": "pve1", "storage": "tank"}],
            replication=jobs,
        )
    )
    rule = {"type": "node-affinity", "resources": "vm:101", "nodes": allowed, "strict": "1" if allowed else "0"}
    observer = fake_observer(
        cluster=dict(ha_rules=Rules({"r": rule}, None, {"vm:101": {}})),
        guests=[FIRST],
        nodes=("pve1", "pve2", "pve3"),
        replication=Replication(api),
        replica_age=age,
        replica_rpo={"vm:101": rpo},
    )
    (check,) = (check for check in checks_about("site") if check.name == "replica-rpo")
    assert check.ask(observer).verdict == verdict


@pytest.mark.parametrize("schedule", ["weekly", "7/15"])
def test_jobs_are_triggered_once_and_each_replica_has_its_own_time(schedule: str) -> None:
    """The wait doesn't depend on the schedule, and the second job of a guest runs after the first."""
    jobs = [{"guest": "vm:101", "target": node, "schedule": schedule, "seconds": 50.0} for node in ("pve2", "pve3")]
    world = small_site(
        storages=[{"name": "tank", "kind": "zfs"}],
        guests=[{"vmid": 101, "name": "svc1", "node": "pve1", "storage": "tank"}],
        replication=jobs,
    )
    gate = PlayingGate(world)
    typed = []

    def act(*words: str) -> str:
        typed.append(words[-1])
        return told(gate, " ".join(words))

    node = fake_node("pve1", act=act, clock_offset=ClockOffset(0.0, 0.0))
    cluster = dict(membership=membership(*world.nodes), manager=manager({"vm:101": "started"}, on=world.nodes))
    observer = observer_of(world, FIRST, nodes=[node], cluster=cluster)
    gate.play(70)
    replicas = replicas_on(observer.site, Guests([FIRST]), [node])
    condition = synced(replicas, trigger=True)
    verdicts = []
    for _ in range(20):
        verdicts.append(condition.ask(observer).verdict)
        gate.play(10)
    assert [verdict for verdict, _ in groupby(verdicts)] == ["no", "cant_tell", "yes"]
    assert typed == ["101-0", "101-1"]
    epoch = world.replication.copies[101, "pve2"].epoch
    assert replicas.last_sync("vm:101", "pve2") == epoch == replicas.last_sync("vm:101", "pve3") - 50

    without_ha = observer_of(world, FIRST, nodes=[node], cluster=cluster | dict(manager=manager({}, on=world.nodes)))
    assert [wait(replicas).ask(without_ha).verdict for wait in (synced, turned_round)] == ["cant_tell"] * 2


@pytest.mark.parametrize(
    ("schedules", "rpo", "late"),
    [
        (("*/30",), 120, True),
        (("*/15", "daily"), 899, True),
        (("*/15", "daily"), 900, False),  # neither the second replica nor the last run's 4 s count
    ],
)
def test_a_spared_guest_is_judged_by_its_best_schedule(schedules: tuple[str, ...], rpo: int, late: bool) -> None:
    jobs = [{"guest": "vm:101", "target": f"pve{number}", "schedule": text} for number, text in enumerate(schedules, 2)]
    world = small_site(
        storages=[{"name": "tank", "kind": "zfs"}],
        guests=[{"vmid": 101, "name": "svc1", "node": "pve1", "storage": "tank"}],
        replication=jobs,
    )
    node = fake_node("pve1", clock_offset=ClockOffset(0.0, 0.0))
    observer = observer_of(world, FIRST, nodes=[node], replica_rpo={"vm:101": rpo})
    replicas = replicas_on(observer.site, Guests([FIRST]), [node])
    lines = []
    observer.write = lambda kind, data: lines.append(data["what"])
    for _ in range(2):  # a later test needs the unchanged lag in its own lines
        assert list(too_rare(observer, replicas)) == [FIRST] * late
    assert lines == ["replica_lag/vm:101"] * 2 * late
