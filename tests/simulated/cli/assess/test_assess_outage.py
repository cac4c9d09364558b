"""During an outage ``pveha assess`` says what is down, what HA does, and how long to wait."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.cli.assess import drawing
from pytest_pveha.cli.assess.assessment import Assessment
from pytest_pveha.cli.assess.outage import OutageFacts
from pytest_pveha.cli.assess.outage_text import Situation, situation
from pytest_pveha.handles.ceph.api import PoolSize
from pytest_pveha.handles.ceph.status import CephStatus
from pytest_pveha.handles.cluster.cluster import NOBODY, GuestRow, HaService, Lrm, Membership
from tests.simulated.cli.assess.assess_kit import Played, played

LOST = 1_800_000_000
FENCE = HaService("fence", "n2", running=False)


def told(service: HaService | None = FENCE, *, quorate: bool = True, disarmed: bool = False, **facts: Any) -> Situation:
    """Return the situation a minute after the loss of n2, which had vm:1."""
    services = {"vm:1": service} if service else {}
    lrms = {"n1": Lrm("active", "active", LOST)}
    outage = OutageFacts(
        Membership("lab", quorate, {"n1": True, "n2": False, "n3": True}, NOBODY.asked),
        lost=["n2"],
        responding=frozenset(),
        manager=replace(NOBODY, master="n1", services=services, lrms=lrms, disarmed=disarmed),
        now=LOST + 60,
        guests={"vm:1": GuestRow("vm:1", "erp", "n2", "running", None, 2**37)},
        left={"n2": LOST},
        elected=0,
    )
    return situation(replace(outage, **facts))


@pytest.mark.parametrize(
    ("service", "facts", "states"),
    [
        (HaService("started", "n2", running=True), {}, ["waiting"]),
        (HaService("freeze", "n2", running=False), {}, ["frozen"]),
        (HaService("freeze", "n2", running=False), {"disarmed": True}, ["disarmed"]),
        (HaService("recovery", "n2", running=False), {}, ["no-node"]),
        (HaService("error", "n1", running=False), {}, ["error"]),
        (HaService("started", "n1", running=False), {"restarted": {"vm:1"}}, ["starting"]),
        (HaService("started", "n1", running=True), {"restarted": {"vm:1"}}, ["restarted"]),
        (FENCE, {"wanted": {"vm:1": "stopped"}}, []),
        (FENCE, {"quorate": False}, ["unknown"]),
        (None, {}, ["not-ha"]),
        (None, {"responding": {"n2"}}, ["unknown"]),
    ],
)
def test_a_guest_has_its_state(service: HaService | None, facts: dict[str, Any], states: list[str]) -> None:
    """The cluster's list calls it running in all cases. Only what runs is drawn green, and the lost node is marked."""
    now = told(service, **facts)
    assert [guest.state for guest in now.guests] == states
    assert (now.wait is not None) is (states == ["waiting"])
    (band,) = drawing.outage_bands(now)
    assert [box.label for box in band.boxes if box.single_point] == ["n2"]
    kinds = [chip.kind for box in band.boxes for chip in box.chips]
    assert kinds == ["ha" if state == "restarted" else "lost" for state in states]


@pytest.mark.parametrize(
    ("facts", "wait"),
    [
        ({}, 100),
        ({"elected": None}, 150),
        ({"now": LOST + 900}, 0),
        ({"now": LOST + 900, "quorate_since": LOST + 890}, 200),
    ],
)
def test_the_wait_follows_the_timers(facts: dict[str, Any], wait: float) -> None:
    assert told(**facts).wait == wait


@pytest.mark.parametrize(("later", "resets"), [(30, True), (600, False)])
def test_a_reset_is_announced_only_while_it_is_to_come(later: int, resets: bool) -> None:
    assert ("resets itself" in told(quorate=False, guarded=["n1"], now=LOST + later).lines[0]) is resets


@pytest.mark.parametrize(
    ("state", "size", "said"),
    [
        ("active+undersized+degraded", 3, "2 of 3 copies"),
        ("active+undersized+degraded+remapped+backfilling", 4, "fewer copies"),
        ("undersized+degraded+peered", 3, "doesn't serve 8 of 8"),
        ("stale+active+clean", 3, "doesn't know"),
    ],
)
def test_ceph_is_told_as_it_is(state: str, size: int, said: str) -> None:
    status = CephStatus("HEALTH_WARN", (), ("n1", "n3"), 3, 3, 2, 3, {state: 8})
    lines = " ".join(told(ceph=status, pools={"vm": PoolSize(size, 2)}).lines)
    assert said in lines
    assert ("rebuilding" in lines) is ("backfilling" in state)


def test_every_guest_that_is_hit_is_named() -> None:
    guests = {f"vm:{n}": GuestRow(f"vm:{n}", f"box{n}", "n2", "unknown", None, 0) for n in range(100, 115)}
    assert all(row.name in told(None, guests=guests).lines[1] for row in guests.values())


def in_time(site: Played, assess: Callable[[Played], Assessment]) -> Situation:
    began = site.after(0)
    result = assess(site)
    assert site.after(0) - began < 20
    assert (result.verdict, [one.code for one in result.checked.findings]) == ("fail", ["quorate"])
    assert result.situation is not None
    return result.situation


@pytest.mark.slow
@pytest.mark.parametrize(("assess", "first"), [(Played.over_ssh, "pve3"), (Played.by_inventory, "pve1")])
def test_it_answers_within_20_s_and_its_wait_holds(assess: Callable[[Played], Assessment], first: str) -> None:
    """From the moment of the loss on, also if the inventory's first endpoints are dead, and without quorum."""
    with played({"ceph": {}}) as site:
        site.switch_off(first)
        now = in_time(site, assess)
        waiting = {guest.sid for guest in now.guests if guest.state == "waiting"}
        assert now.wait
        site.after(now.wait)
        assert {one.sid for one in in_time(site, assess).guests if one.state in ("starting", "restarted")} == waiting
        site.switch_off("pve2")
        site.after(10)
        assert not in_time(site, assess).quorate


@pytest.mark.slow
def test_a_node_that_is_cut_off_gives_the_view_of_the_others() -> None:
    with played() as site:
        with site.site.scheduler.acting(None):
            site.site.world.cut_network("pve1")
        site.after(15)
        for assess in (Played.over_ssh, Played.by_inventory):
            now = in_time(site, assess)
            assert (now.quorate, now.nodes["pve1"]) == (True, "cut off")
