"""A guest has one time, which holds whenever its node returns. Each guest here boots in 30 s."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pytest_pveha.judge.recovery import GuestRecovery, with_needs
from pytest_pveha.judge.rejoin_times import with_rejoin
from pytest_pveha.judge.stored_come_back import InTime, TimeTerm
from pytest_pveha.logbook.kinds import GroupBoot, GuestOutlook, RecoveryTimes, Services, Timed

NODES = ["pve1", "pve2", "pve3"]
FAILOVERS = {RecoveryTimes.MASTER: Timed(175, 180)}
VM = GuestOutlook(ha=True, restarts=True, rto=300, hosts=NODES, lowest_id="pve1")
CONTAINER = replace(VM, waits=46, late_mounts=1)


def recovery(outlook: GuestOutlook, sid: str = "vm:101", failovers=FAILOVERS) -> GuestRecovery:
    return GuestRecovery(sid, outlook, failovers, Timed(25, 30, ended=True, services=Services([22], compared=True)))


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
        (CONTAINER, "Keep ct:101 off pve1"),
        (replace(CONTAINER, rto=380, hosts=NODES[:2]), "The boot of ct:101 takes 30 s"),
        (replace(CONTAINER, waits=176), "max_workers"),
        (replace(CONTAINER, waits=138, late_mounts=3), "fewer disks"),
        (replace(CONTAINER, hosts=NODES[:2]), "HA itself may need 6 min 9 s"),
        (replace(VM, rto=200), "HA itself may need 3 min 25 s"),
    ],
)
def test_the_remedy_names_the_largest_term_that_the_owner_can_change(outlook, advice) -> None:
    slow_start = replace(recovery(outlook, "ct:101"), failovers={RecoveryTimes.MASTER: Timed(170, 175)})
    (late,) = slow_start.findings()
    assert late.code == "may-miss-rto"
    assert advice in late.remedy


def test_the_row_keeps_what_the_time_rests_on() -> None:
    guest = recovery(replace(CONTAINER, rejoins_after=50, fails_back_to="pve1", settings={"cpu": "x"}), "ct:101")
    assert GuestRecovery.of(guest.row(), FAILOVERS) == guest


def test_the_terms_of_a_container_are_in_the_order_of_time() -> None:
    terms = recovery(replace(CONTAINER, waits=50, fails_back_to="pve1"), "ct:101").row().terms
    named = [(term.name, term.seconds, term.measured) for term in terms]
    expected = [("failover", 205, False), ("queue", 4, False), ("mount", 46, False), ("boot", 30, True)]
    assert named == [*expected, ("failback", 167, False)]


def test_only_a_failover_beyond_the_timers_counts_as_measured() -> None:
    first, *_ = recovery(VM, failovers={RecoveryTimes.MASTER: Timed(230, 235.2)}).terms
    assert first == TimeTerm("failover", 236, measured=True)


def test_the_remedy_names_the_guest_whose_boot_is_in_the_sum() -> None:
    shop = GuestRecovery("vm:1", VM, FAILOVERS, Timed(0, 10, group=GroupBoot(needs=["vm:2"], resumes=4)))
    late = with_needs([shop, GuestRecovery("vm:2", VM, FAILOVERS, Timed(0, 200))])["vm:1"]
    assert late.terms[1:] == (TimeTerm("lock", 118), TimeTerm("boot", 200, True, "vm:2"), TimeTerm("resume", 4, True))
    assert late.remedy(400).startswith("It is back no sooner than vm:2 (3 min 20 s of its time). The boot of vm:2 ")


SIDS = [f"ct:{number}" for number in range(101, 106)]
SECONDS = st.floats(0, 200)
OTHERS = st.lists(st.sampled_from(SIDS), max_size=3, unique=True)
OUTLOOKS = st.builds(
    GuestOutlook,
    ha=st.just(True),
    restarts=st.just(True),
    rto=st.just(600),
    waits=SECONDS,
    late_mounts=st.integers(0, 2),
    lowest_id=st.sampled_from(["", "pve1"]),
    fails_back_to=st.sampled_from(["", "pve1", "pve2"]),
    starts_together=st.integers(1, 4),
)
GROUPS = st.builds(GroupBoot, needs=OTHERS, also_asked=OTHERS, resumes=SECONDS)
BOOTS = st.builds(Timed, high=SECONDS, group=GROUPS, starts_together=st.integers(1, 4))


@settings(max_examples=40)
@given(st.lists(st.tuples(OUTLOOKS, BOOTS), min_size=len(SIDS), max_size=len(SIDS)), st.floats(120, 260))
def test_the_stored_terms_add_up_to_a_time_that_no_guest_of_the_sum_outlasts(facts, failover: float) -> None:
    failovers = {RecoveryTimes.OTHER: Timed(120, failover)}
    alone = {}
    for sid, (outlook, boot) in zip(SIDS, facts, strict=True):
        group = replace(boot.group, needs=[other for other in boot.group.needs if other != sid])
        alone[sid] = GuestRecovery(sid, outlook, failovers, replace(boot, group=group))
    for sid, guest in with_needs(alone.values()).items():
        row = guest.row().to_json()
        _, signed = row["expected"]
        assert sum(term["seconds"] for term in row["terms"]) == signed
        assert all(term["seconds"] >= 1 and term.get("guest") in (None, *guest.awaited) for term in row["terms"])
        assert signed >= max(alone[other].latest for other in (sid, *guest.awaited))
        for need in guest.needed.keys() & set(guest.needs.guests):
            assert signed > alone[need].latest + guest.needs.resumes - 1.1  # each is rounded up by itself
