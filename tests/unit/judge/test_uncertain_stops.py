"""What the run couldn't see of a guest's end or pause is left open, and isn't reported as harmless."""

import pytest

from pytest_pveha.judge import guest_outages, guest_stops
from pytest_pveha.judge.lines_to_records import gather
from tests.corpus import journals
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, runs, samples, seen

SID = "vm:101"


def facts(*entries):
    kept = [entry for entry in accepted_run() if entry.kind not in ("samples", "seen", "watch")]
    return gather(chained([*kept, *entries])).tests[TEST]


@pytest.mark.parametrize(
    ("seen_there", "lost", "may_have_died"),
    [((), 135, True), ((131, 133), 135, False), ((), 100, False), ((300,), 135, True)],
    ids=["never seen there", "seen there", "lost before the move", "only after the node's boot"],
)
def test_a_guest_may_have_crashed_on_a_node_that_was_lost_at_its_arrival(seen_there, lost, may_have_died):
    test = facts(
        seen(f"service/{SID}", "migrate@pve1", "started@pve2", 128, 130),
        seen("membership/pve2", "online", "offline", lost, lost + 5),
        *runs(SID, "pve2", *seen_there),
    )
    assert guest_stops._may_have_died_on_arrival(test, SID, guest_outages.stays_of(test, SID)) is may_have_died


def test_only_a_guests_own_task_proves_a_clean_restart_if_the_watchdog_cut_the_shutdown_short():
    gathered = gather(journals.journal("defects/reboot-trips-watchdog"))

    def counts():
        return next((row.restarts, row.complete) for row in guest_stops.guest_stops(gathered) if row.guest == SID)

    assert counts() == (1, True)
    for test in guest_outages.broken_tests(gathered).values():
        test.tasks = [task for task in test.tasks if task.type != "qmshutdown"]
    assert counts() == (0, False)


@pytest.mark.parametrize(("kind", "is_bounded"), [("process", False), ("agent", True), ("tcp", True)])
def test_a_probe_of_the_process_gives_no_bound_for_the_pause_of_a_migration(kind, is_bounded):
    probe = f"{kind}:{SID}"
    watch = Entry("watch", {"probe": probe, "subject": SID, "what": kind, "period_ms": 1000}, TEST)
    test = facts(watch, samples(probe, "good", -30, 900))
    assert (guest_outages._longest_unseen(test, SID, (0, 1)) is not None) is is_bounded


@pytest.mark.parametrize(("is_trial", "incomplete"), [(True, []), (False, [SID])])
def test_a_cable_trial_is_no_test_that_should_have_watched_production(is_trial, incomplete):
    entries = [entry for entry in accepted_run() if entry.kind not in ("scene", "samples", "seen", "watch")]
    for entry in entries:
        if entry.kind == "fault.plan":
            entry.data["trial"] = is_trial
    gathered = gather(chained(entries))
    gathered.found = {"guests": {SID: "running@pve1"}}
    assert [row.guest for row in guest_stops.guest_stops(gathered) if not row.complete] == incomplete
