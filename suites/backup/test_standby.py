"""A standby takes over the guests of the first site, from the backups that were synced to it.

Nothing asks the first site. Each copy is isolated, and is removed before the next one is made. The checks calculate
whether all would fit at once.
"""

from functools import partial

import pytest

from pytest_pveha.judge import backup_age, takeover_time
from pytest_pveha.observe.copies import comes_up, restored, runs, still_up, unlocked
from pytest_pveha.readiness.copies import apart
from pytest_pveha.readiness.inside_copies import application

BLAST = (
    "no guest goes down at either site; writing copies at full speed may slow the standby's own guests; a sync that "
    "runs meanwhile fails for the guest that is being restored"
)


def take_over(guest, steps, faults, run, objectives):
    """Restore the guest, check its copy, and remove that."""
    with faults.guest_restored(guest) as copy:
        run.expect(restored(copy))
        run.expect(unlocked(copy))
        run.start(copy)
        run.expect(runs(copy))
        run.expect(comes_up(copy))
        run.check(apart(copy))
        run.check_each(application(copy))
        run.expect(still_up(copy))

    back = takeover_time(guest, until=still_up(copy), after=steps, delay=(runs(copy), copy.delay))
    run.claim(back, at_most=objectives.rto)
    run.claim(backup_age([guest]), at_most=objectives.rpo)


@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",))
@pytest.mark.needs(standby=True)
def test_tier_taken_over(standby_tier, nodes, operator, faults, run, objectives):
    """The standby has room for a tier of the first site's guests, and restores them within their RTO and RPO."""
    procedure = standby_tier.procedure
    run.check_each(standby_tier.checks)
    operator.follow(procedure.there, procedure.runbook, at=nodes)
    run.one_by_one(
        standby_tier.guests, partial(take_over, steps=procedure.names, faults=faults, run=run, objectives=objectives)
    )
