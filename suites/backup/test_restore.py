"""A guest is restored from its newest backup as a copy beside it, and the copy is removed.

The copy has an id of its own, and is on a closed bridge, or else has its links down. In an acceptance, the copies of
one node's guests are started at once. The restore counts as complete when the copy offers the original's services.
"""

from functools import partial

import pytest

from pytest_pveha.api import (
    application_checks,
    backup_age,
    copies,
    copy_finishes_boot,
    copy_has_same_content,
    copy_isolated,
    original_untouched,
    restore_time,
    tier_restore_time,
)

BLAST = (
    "no guest goes down; writing a copy at full speed may slow the guests on its storage; "
    "backup jobs for all guests exclude the copy while it exists"
)


def restore_beside_itself(guest, copy_of, run, objectives):
    """Restore the guest, boot and check its copy, and remove that."""
    copy = copy_of(guest)

    marks = [copies.restored(copy), copies.runs(copy), copies.answers_inside(copy)]
    run.claim(restore_time(guest, until=marks), at_most=objectives.restore_rto)
    run.claim(backup_age([guest]), at_most=objectives.restore_rpo)


@pytest.mark.scenario("restore/guest")
@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(restore=True, target="sign-of-life")
def test_restored_beside_itself(protected, copy_of, run, objectives):
    """Restoring a guest's newest backup yields the same guest."""
    restore_beside_itself(protected, copy_of, run, objectives)


@pytest.mark.scenario("restore/live")
@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(live_restore=True, target=("vm", "agent"))
def test_live_restored_beside_itself(protected, guests, faults, run, objectives):
    """A live restore yields the same VM, running before its disk is complete, and then completes the disk."""
    vm = guests.restorable_live(protected)
    with faults.guest_restored(vm, live=True) as copy:
        run.expect(copies.runs(copy))
        run.expect(copies.answers_inside(copy))
        run.check(copy_isolated(copy))
        run.check(copy_finishes_boot(copy))
        run.expect(copies.restored(copy))
        run.expect(copies.unlocked(copy))
        run.check(copy_has_same_content(copy))
        run.check_each(application_checks(copy))
        run.check(original_untouched(copy))

    run.claim(restore_time(vm, until=[copies.runs(copy), copies.answers_inside(copy)]), at_most=objectives.restore_rto)
    run.claim(backup_age([vm]), at_most=objectives.restore_rpo)


@pytest.mark.scenario("restore/tier")
@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(whole_tiers=True)
def test_whole_tier_restored(whole_tier, copy_of, run, objectives):
    """All guests of a tier are restored in time, one after the other in their start order."""
    run.one_by_one(whole_tier.guests, partial(restore_beside_itself, copy_of=copy_of, run=run, objectives=objectives))

    run.claim(tier_restore_time(whole_tier), at_most=whole_tier.restore_rto)
