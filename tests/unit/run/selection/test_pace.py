"""A test's estimate grows with the site's boots and migrations."""

from dataclasses import replace
from math import inf
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import migration
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.network import nic_load
from pytest_pveha.handles.network.underlying_nics import RingWiring
from pytest_pveha.handles.storage.replication import Job
from pytest_pveha.observe.site_facts import boots
from pytest_pveha.run.planning.estimate import seconds_of
from pytest_pveha.run.planning.pace import Pace, migration_time, read_pace
from pytest_pveha.run.selection.suite_test import Pin
from pytest_pveha.scenario.destructive_marker import Declared
from tests.support.api_kit import FIRST, THIRD, observer_of
from tests.support.fake_site import fake_node, fake_site
from tests.support.servers_kit import small_site
from tests.unit.run.selection.stand_ins import stand_in

GIB = 2**30
SLOW = Pace({"n1": 340, "n2": 130}, {"n1": 1000, "n2": 10, "vm:1": 900})
ROLE = {"victim": "other-1"}


def marked(breaks: str, params: dict[str, str], seconds: float = 600) -> Any:
    declared = Declared(expected=seconds, breaks=tuple(breaks.split()))
    return stand_in(declared, params)


@pytest.mark.parametrize(
    ("breaks", "params", "policy", "added"),
    [
        ("power-cut", ROLE, "migrate", 210 + 1000),
        ("power-cut", {"node": "n2"}, "migrate", 10),
        ("power-cut isolation", ROLE, "migrate", 210 + 1000),
        ("mains-cut cord-pulled", ROLE, "migrate", 210 + 1000),
        ("isolation", ROLE, "migrate", 130 + 1000),
        ("partition", ROLE, "migrate", 130 + 1000),
        ("partition", {"node": "n2"}, "migrate", -60 + 10),
        ("maintenance", ROLE, "conditional", 2000),
        ("clean-reboot", ROLE, "conditional", 210),
        ("clean-reboot", ROLE, "migrate", 210 + 2000),
        ("clean-power-off", ROLE, "conditional", 210 + 1000),
        ("maintenance clean-reboot", {}, "conditional", 210 + 2000 + 20),
        ("guest-moved", {"guest": "vm:1"}, "conditional", 1800),
        ("link-loss", ROLE, "migrate", 0),
    ],
)
def test_boots_and_migrations_are_added_to_the_mark(breaks: str, params: Any, policy: str, added: float) -> None:
    assert seconds_of(marked(breaks, params), {}, replace(SLOW, policy=policy)) == 600 + added


def test_the_nodes_that_a_test_may_hit_count_on_average() -> None:
    test = marked("power-cut", ROLE)
    assert [seconds_of(test, {}, SLOW, among) for among in (["n2"], ["n1", "n2"], [])] == [610, 1210, 1810]


def test_fast_boots_shorten_a_test_and_replication_lengthens_a_power_loss() -> None:
    pace = Pace({"n1": 30, "n2": 30}, replicating=frozenset({"n2"}))
    assert [seconds_of(marked("power-cut", {"node": node}), {}, pace) for node in pace.boots] == [500, 650]
    assert seconds_of(marked("mains-cut", {"node": "n2"}), {}, pace) == 650
    assert seconds_of(marked("clean-reboot", {"node": "n2"}), {}, pace) == 500


def test_an_evacuation_transfers_only_what_migrates_and_checks_each_batch_and_route() -> None:
    pace = Pace(memory={"vm:1": 1000, "vm:2": 1000}, link=1)
    assert [pace.evacuation(moves, []) for moves in ([], ["vm:1"], ["vm:1", "vm:2"])] == [0, 2130, 4130]
    assert replace(pace, one_at_a_time=True).evacuation(["vm:1", "vm:2"], [], routes=2) == 4130 + 2 * (35 + 140)
    assert pace.evacuation([], ["vm:1"]) == 150


@pytest.mark.parametrize(
    ("memory", "stops", "workers", "one_way"),
    [(100, 3, 4, 135), (100, 4, 4, 135 + 45), (100, 1, 1, 135 + 45), (1, 1, 4, 45)],
)
def test_stops_share_a_batch_with_the_last_migrations(memory: int, stops: int, workers: int, one_way: int) -> None:
    pace = Pace(memory={"vm:1": memory}, link=1, workers=workers)
    assert pace.evacuation(["vm:1"], [f"ct:{200 + n}" for n in range(stops)]) == 2 * (one_way + 30)


def test_an_emptied_node_waits_only_for_the_replicas_of_test_guests() -> None:
    pace = Pace({"n1": 130, "n2": 130}, replicating=frozenset({"n1", "n2"}), own_replicating=frozenset({"n2"}))
    test = marked("power-cut", ROLE)
    test.pin = Pin(emptied=True)
    assert [seconds_of(test, {}, pace, [node]) for node in pace.boots] == [600, 750]


def test_a_short_cut_boots_no_node() -> None:
    assert seconds_of(marked("partition", ROLE, 60), {}, SLOW) == 60


def test_a_measured_time_comes_first() -> None:
    assert seconds_of(marked("power-cut", ROLE), {"test": 77.0}, SLOW) == 77


@pytest.mark.parametrize(("link", "limit", "workers", "seconds"), [(10, inf, 4, 50), (100, 5, 4, 40), (100, 5, 1, 100)])
def test_migrations_share_the_link_and_wait_for_workers(link: float, limit: float, workers: int, seconds: int) -> None:
    assert migration_time([100] * 5, link, limit, workers) == seconds


@pytest.mark.parametrize(
    ("options", "seconds"),
    [
        ({}, 0),
        ({"migration": {"network": "10.1.0.0/24"}}, 73.1),
        ({"bwlimit": "default=1024,migration=8192"}, 1024),
        ({"bwlimit": "restore=1,default=16384"}, 512),
        (SiteError("no answer"), 0),
    ],
)
def test_the_pace_is_read_from_the_site(monkeypatch: pytest.MonkeyPatch, options: Any, seconds: float) -> None:
    """Containers restart, nothing migrates a VM without HA, and the marks include a few seconds."""
    links = {"fast": {"addr_info": [{"local": "10.0.0.1"}]}, "slow": {"addr_info": [{"local": "10.1.0.1"}]}}
    monkeypatch.setattr(migration, "wiring", lambda node: RingWiring(links))
    monkeypatch.setattr(nic_load, "speed", lambda node, nic: 10_000.0 if nic == "fast" else 1000.0)
    monkeypatch.setattr(boots, "gaps_between_boots", lambda *_: [420.0])
    states = {"vm:1": "started", "vm:2": None, "ct:3": "started"}
    guests = {sid: GuestRow(sid, "", "n1", "running", ha, 8 * GIB) for sid, ha in states.items()}
    cluster = {"guests": guests, "options": options, "addresses": {"n1": "10.0.0.1"}}
    jobs = {"3-0": Job("3-0", 3, "n1", "n2", "*/15", disabled=False, removing=False)}
    pace = read_pace(fake_site(nodes=[fake_node("n1")], cluster=cluster, replication={"jobs": jobs}))
    assert pace.replicating == (set() if isinstance(options, SiteError) else {"n1"})
    assert (pace.boots, pace.migrations.get("n1", 0)) == ({"n1": 420}, pytest.approx(seconds, abs=0.1))


def test_a_first_restore_is_estimated_from_the_size_of_the_newest_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    """470 GB take 4,000 s at 1 Gbit/s. The second guest's backups are on another storage."""
    monkeypatch.setattr(
        "pytest_pveha.run.planning.pace.read_boot_time", lambda node, clock: SimpleNamespace(estimate=130)
    )
    monkeypatch.setattr(migration, "link_speed", lambda *args: 0.0)
    world = small_site(backup={"storage": "pbs1", "others": {"other": [103]}})
    world.pbs.on("pbs1")[0].size = world.pbs.on("other")[0].size = 470 * 10**9
    pace = read_pace(observer_of(world, FIRST, THIRD).site)
    tests = (marked("guest-restored", params, 180) for params in ({"guest": "vm:101"}, {"whole_tier": "gold"}))
    assert [seconds_of(test, {}, pace) for test in tests] == pytest.approx([180 + 3910, 180 + 2 * 3910])
