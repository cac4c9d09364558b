"""A guest is restored from its newest backup as a copy beside it, and the copy is removed.

The copy has an id of its own, and is alone on a closed bridge, or else has its links down. The restore counts as
complete when the copy offers the original's services. A VM without an agent answers on that bridge.
"""

from functools import partial

import pytest

from pytest_pveha.api import (
    application_checks,
    backup_age,
    backup_verified,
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


def restore_beside_itself(guest, faults, run, objectives):
    """Restore the guest, check its copy, and remove that."""
    run.check(backup_verified(guest))
    with faults.guest_restored(guest, connected=True) as copy:
        run.expect(copies.restored(copy))
        run.expect(copies.unlocked(copy))
        run.start(copy)
        run.expect(copies.runs(copy))
        run.expect(copies.answers_inside(copy))
        run.check(copy_isolated(copy))
        run.check(copy_finishes_boot(copy))
        run.check(copy_has_same_content(copy))
        run.check_each(application_checks(copy))
        run.check(original_untouched(copy))

    marks = [copies.restored(copy), copies.runs(copy), copies.answers_inside(copy)]
    run.claim(restore_time(guest, until=marks), at_most=objectives.restore_rto)
    run.claim(backup_age([guest]), at_most=objectives.restore_rpo)


@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(restore=True, target="sign-of-life")
def test_restored_beside_itself(protected, faults, run, objectives):
    """Restoring a guest's newest backup yields the same guest."""
    restore_beside_itself(protected, faults, run, objectives)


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


@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(whole_tiers=True)
def test_whole_tier_restored(whole_tier, faults, run, objectives):
    """All guests of a tier are restored in time, one after the other in their start order."""
    run.one_by_one(whole_tier.guests, partial(restore_beside_itself, faults=faults, run=run, objectives=objectives))

    run.claim(tier_restore_time(whole_tier), at_most=whole_tier.restore_rto)
