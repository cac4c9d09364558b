"""What counts as "as it was found"."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import snapshot
from pytest_pveha.observe.state.at_the_end import surroundings, without_trace
from pytest_pveha.observe.state.settings import changed
from pytest_pveha.observe.state.snapshot import Snapshot, differences, take_with_retries
from tests.support.fake_site import ManualClock, fake_observer

FOUND = Snapshot(
    cluster="c",
    quorate=True,
    nodes={"pve1": "online", "pve2": "online"},
    services={"vm:101": "started@pve1"},
    guests={"vm:101": "running@pve1"},
    boot_ids={"pve1": "a", "pve2": "b"},
    guarded={"pve1": True, "pve2": False},
    storages={"pve1": ["local-lvm", "vault"], "pve2": None},
)


def test_nothing_differs_from_itself() -> None:
    """The same site is as it was found, on either side of a journal."""
    assert differences(FOUND, Snapshot.from_json(FOUND.to_json())) == []


def test_a_new_boot_id_is_no_difference() -> None:
    """A healed node has a new boot id."""
    assert differences(FOUND, replace(FOUND, boot_ids={"pve1": "x", "pve2": "b"})) == []


@pytest.mark.parametrize(
    ("now", "told"),
    [
        ({"quorate": False}, "quorate: True → False"),
        ({"nodes": {"pve1": "online", "pve2": "offline"}}, "node pve2: online → offline"),
        ({"services": {"vm:101": "started@pve2"}}, "service vm:101: started@pve1 → started@pve2"),
        ({"guests": {}}, "guest vm:101: running@pve1 → absent"),
        (
            {"guarded": {"pve1": False, "pve2": False}},
            "the LRM of pve1: active → not active, or without its watchdog-mux",
        ),
        ({"storages": {"pve1": ["vault"], "pve2": []}}, "storage local-lvm on pve1: active → not active"),
    ],
)
def test_what_differs_is_told(now: dict[str, object], told: str) -> None:
    """Each part of the site that is not as it was is told, alone."""
    assert differences(FOUND, replace(FOUND, **now)) == [told]


def test_an_lrm_that_woke_up_is_no_difference() -> None:
    """A node that had no services and has had some since goes idle by itself, much later."""
    assert differences(FOUND, replace(FOUND, guarded={"pve1": True, "pve2": True})) == []


def test_an_lrm_with_nothing_to_guard_may_go_idle() -> None:
    """It does so ten minutes after its last guest left, which may have been before the run (pve-ha-manager, LRM.pm)."""
    asleep = {"guarded": {"pve1": False, "pve2": False}}
    for services in ({}, {"vm:101": "stopped@pve1"}):
        found = replace(FOUND, services=services)
        assert differences(found, replace(found, **asleep)) == []


def test_storages_that_came_are_no_difference_and_those_unseen_are() -> None:
    """What was lost is told, and what can no longer be told; not what somebody added, nor where nobody asked."""
    more: dict[str, list[str] | None] = {"pve1": ["iso", "local-lvm", "vault"], "pve2": ["vault"]}
    assert differences(FOUND, replace(FOUND, storages=more)) == []
    assert differences(FOUND, replace(FOUND, storages={})) == []
    assert differences(FOUND, replace(FOUND, storages={"pve1": None, "pve2": None})) == [
        "storage local-lvm on pve1: active → unknown",
        "storage vault on pve1: active → unknown",
    ]


def test_one_late_answer_costs_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """The site is asked again while it may be about to answer, and then what it said last is told."""
    clock = ManualClock()
    answers = iter([Unreachable("n1 is late"), FOUND])

    def take(observer: Observer) -> Snapshot:
        clock.sleep(10)
        if isinstance(answer := next(answers, Unreachable("n2 is gone")), Exception):
            raise answer
        return answer

    monkeypatch.setattr(snapshot, "take", take)
    observer = fake_observer(clock=clock)
    assert take_with_retries(observer) is FOUND
    begin = clock.seconds
    with pytest.raises(SiteError, match="n2 is gone"):
        take_with_retries(observer)
    assert clock.seconds - begin < 90


def test_a_snapshot_without_what_came_later_can_be_read() -> None:
    """A journal of before can still be healed."""
    old = {key: value for key, value in FOUND.to_json().items() if key not in ("guarded", "storages")}
    assert differences(Snapshot.from_json(old), FOUND) == []


SET = {
    "HA rules": "read",
    "HA rule pin": "nodes=n1 type=node-affinity",
    "HA resource vm:101": "state=started",
    "Ceph flags": "nothing",
    "ours on pve1, unit": "nothing",
    "ours on pve2, unit": "unknown",
}


@pytest.mark.parametrize(
    ("now", "told"),
    [
        ({"Ceph flags": "noout"}, "Ceph flags: nothing → noout"),
        ({"HA rule pin": "nodes=n2 type=node-affinity"}, "HA rule pin: nodes=n1 type=node-affinity → nodes=n2 type=n"),
        ({"HA rule new": "type=resource-affinity"}, "HA rule new: absent → type=resource-affinity"),
        ({"ours on pve1, unit": "unit pveha-x.timer"}, "ours on pve1, unit: nothing → unit pveha-x.timer"),
        ({"Ceph flags": "unknown"}, "Ceph flags: nothing → unknown"),
    ],
)
def test_how_it_is_set_is_compared(now: dict[str, str], told: str) -> None:
    """A rule, a flag or something of ours that is not as it was is told, and so is what can no longer be read."""
    found = replace(FOUND, settings=SET)
    (row,) = differences(found, replace(found, settings={**SET, **now}))
    assert row.startswith(told)


def test_what_was_never_known_is_not_compared() -> None:
    """What could not be read as it was found cannot differ; nor can what was not asked."""
    found = replace(FOUND, settings=SET)
    assert differences(found, replace(found, settings={**SET, "ours on pve2, unit": "nothing"})) == []
    assert differences(found, FOUND) == []
    unread = {key: text for key, text in SET.items() if not key.startswith("HA r")} | {"HA rules": "unknown"}
    assert differences(replace(found, settings=unread), found) == []
    assert differences(found, replace(found, settings=unread)) == ["HA rules: read → unknown"]


def test_surroundings_are_told_and_not_waited_for() -> None:
    """A table of somebody's that a reboot took away is told apart from what must be as it was."""
    found = replace(FOUND, settings=SET, surroundings={"nft tables of pve1": "ip mangle"})
    now = replace(found, surroundings={"nft tables of pve1": "nothing"})
    assert differences(found, now) == []
    assert surroundings(found, now) == ["nft tables of pve1: ip mangle → nothing"]
    unread = replace(found, surroundings={**found.surroundings, "boot override of pve1": "unknown"})
    read = replace(now, surroundings={**now.surroundings, "boot override of pve1": "none"})
    assert surroundings(unread, read) == [
        "nft tables of pve1: ip mangle → nothing",
        "not compared, since it could not be read at first: boot override of pve1",
    ]


LIVING = replace(
    FOUND,
    services={"vm:101": "started@pve1", "vm:102": "started@pve2"},
    guests={"vm:101": "running@pve1", "vm:102": "running@pve2", "ct:200": "running@pve1", "ct:201": "stopped@pve1"},
    wanted={"vm:101": "started", "vm:102": "started"},
    settings={
        "HA rules": "read",
        "HA resource vm:101": "failback=1 state=started",
        "HA resource vm:102": "failback=1 state=started",
        "HA rule apart": "affinity=negative resources=vm:101,vm:102 type=resource-affinity",
    },
)


def without(found: dict[str, str], *sids: str) -> dict[str, str]:
    return {sid: text for sid, text in found.items() if sid.rpartition(" ")[2] not in sids}


ADDED = {
    "services": {**LIVING.services, "vm:105": "request_stop@pve2"},
    "guests": {**LIVING.guests, "vm:105": "stopped@pve2"},
    "wanted": {"vm:101": "started", "vm:102": "started", "vm:105": "stopped"},
    "settings": {**LIVING.settings, "HA resource vm:105": "state=stopped"},
}
REMOVED = {
    "services": without(LIVING.services, "vm:102"),
    "guests": without(LIVING.guests, "vm:102"),
    "wanted": {"vm:101": "started"},
    "settings": without(LIVING.settings, "vm:102")
    | {"HA rule apart": "affinity=negative resources=vm:101 type=resource-affinity"},
}
STOPPED = {
    "services": {**LIVING.services, "vm:102": "stopped@pve2"},
    "guests": {**LIVING.guests, "vm:102": "stopped@pve2"},
    "wanted": {"vm:101": "started", "vm:102": "stopped"},
    "settings": {**LIVING.settings, "HA resource vm:102": "failback=1 state=stopped"},
}


@pytest.mark.parametrize(
    ("now", "told"),
    [
        (ADDED, "HA resource vm:105: absent → state=stopped"),
        (REMOVED, "guest vm:102: running@pve2 → absent"),
        (STOPPED, "HA resource vm:102: failback=1 state=started → failback=1 state=stopped"),
        (
            {"settings": {**LIVING.settings, "HA resource vm:102": "comment=mine failback=1 state=started"}},
            "HA resource vm:102: failback=1 state=started → comment=mine failback=1 state=started",
        ),
        ({"guests": {**LIVING.guests, "ct:200": "running@pve2"}}, "guest ct:200: running@pve1 → running@pve2"),
        ({"guests": {**LIVING.guests, "ct:201": "running@pve1"}}, "guest ct:201: stopped@pve1 → running@pve1"),
    ],
)
def test_what_other_people_do_is_told_and_is_no_damage(now: dict[str, Any], told: str) -> None:
    """They add, change and remove guests and HA resources while a run is on the site: that makes it not dirty."""
    left = replace(LIVING, **now)
    assert differences(LIVING, left) == []
    assert told in without_trace(LIVING, left)


@pytest.mark.parametrize(
    ("now", "requested"),
    [
        # HA has them, and nobody asked for it
        ({"services": {**LIVING.services, "vm:102": "stopped@pve2"}}, ()),
        ({"guests": {**LIVING.guests, "vm:102": "running@pve1"}}, ()),
        # one that ran without HA, and does not
        ({"guests": {**LIVING.guests, "ct:200": "stopped@pve1"}}, ()),
        # we asked for it ourselves, and have not taken it back
        (STOPPED, ("vm:102",)),
        ({"settings": {**LIVING.settings, "HA resource vm:102": "failback=0 state=started"}}, ()),
        # nobody removes all of them: the cluster has lost its configuration
        ({"guests": {}}, ()),
        ({"services": {}, "wanted": {}}, ()),
    ],
)
def test_what_nobody_asked_for_is_damage(now: dict[str, Any], requested: tuple[str, ...]) -> None:
    """What HA or we did must be as it was found."""
    assert differences(LIVING, replace(LIVING, **now), requested) != []


def test_only_the_osds_that_differ_are_named() -> None:
    """A site may have hundreds."""
    found = {"Ceph OSDs": "0 up 1; 1 up 1; 2 up 1; 3 up 1"}
    now = {"Ceph OSDs": "0 up 1; 1 down 0; 2 up 0.5"}
    assert changed(found, now) == [
        "Ceph OSDs: osd.1: up → down and out, osd.2: up → up with reweight 0.5, osd.3: up → absent"
    ]
