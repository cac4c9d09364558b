"""A guest has one time, which holds whenever its node returns. Each guest here boots in 30 s."""

from dataclasses import replace

import pytest

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.rejoin_times import with_rejoin
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.logbook.kinds import GuestOutlook, RecoveryTimes, Timed

NODES = ["pve1", "pve2", "pve3"]
FAILOVERS = {RecoveryTimes.MASTER: Timed(175, 180)}
VM = GuestOutlook(ha=True, restarts=True, rto=300, hosts=NODES, lowest_id="pve1")
CONTAINER = replace(VM, waits=46, late_mounts=1)


def recovery(outlook: GuestOutlook, sid: str = "vm:101", failovers=FAILOVERS) -> GuestRecovery:
    return GuestRecovery(sid, outlook, failovers, Timed(25, 30, ended=True))


def test_the_wait_for_the_lock_is_compared_with_the_rto() -> None:
    assert (recovery(VM).latest, recovery(VM).in_time) == (353, InTime.MAYBE)
    kept_off = recovery(replace(VM, lowest_id=""))
    assert (kept_off.latest, kept_off.in_time) == (235, InTime.YES)


@pytest.mark.parametrize(
    ("rejoins", "latest"),
    [
        ({"reboot": (281, "pve1"), "power-on": (191, "pve1")}, 235),
        ({"reboot": (280, "pve1"), "power-on": (300, "pve1")}, 353),
        ({"reboot": (300, "pve1"), "power-on": (190, "pve1")}, 353),
        ({"reboot": (300, "pve1")}, 353),
        ({"power-on": (300, "pve1")}, 353),
        ({"reboot": (300, "pve2"), "power-on": (300, "pve1")}, 353),
    ],
)
def test_only_a_node_that_was_seen_to_reboot_slower_than_a_fence_adds_no_wait(rejoins, latest) -> None:
    seen = {how: Timed(seconds, seconds + 2, nodes=[node]) for how, (seconds, node) in rejoins.items()}
    assert recovery(with_rejoin(VM, seen)).latest == latest


def test_a_slow_fence_gives_the_node_more_time_to_rejoin() -> None:
    slow_fence = {RecoveryTimes.MASTER: Timed(230, 235)}
    assert recovery(replace(VM, rejoins_after=200), failovers=slow_fence).latest == 383


@pytest.mark.parametrize(("home", "latest"), [("", 399), ("pve2", 399), ("pve1", 444)])
def test_a_container_that_fails_back_starts_twice(home, latest) -> None:
    assert recovery(replace(CONTAINER, fails_back_to=home), "ct:101").latest == latest
    kept_off = replace(CONTAINER, lowest_id="", fails_back_to="pve2")
    assert recovery(kept_off, "ct:101").latest == 394


@pytest.mark.parametrize(
    ("outlook", "advice"),
    [
        (replace(CONTAINER, rto=420, fails_back_to="pve1"), "ha-manager set ct:101 --failback 0"),
        (CONTAINER, "Keep the guest off pve1"),
        (replace(CONTAINER, hosts=NODES[:2]), "max_workers"),
        (replace(VM, rto=200), "Shorten the boot"),
    ],
)
def test_the_remedy_is_one_that_brings_the_guest_within_its_rto(outlook, advice) -> None:
    slow_start = replace(recovery(outlook, "ct:101"), failovers={RecoveryTimes.MASTER: Timed(170, 175)})
    (late,) = slow_start.findings()
    assert late.code == "may-miss-rto"
    assert advice in late.remedy


def test_the_row_keeps_what_the_time_rests_on() -> None:
    guest = recovery(replace(CONTAINER, rejoins_after=50, fails_back_to="pve1", settings={"cpu": "x"}), "ct:101")
    assert GuestRecovery.of(guest.row(), FAILOVERS) == guest
