"""A standby takes over the guests of the first site, from the backups that were synced to it.

Nothing asks the first site. The drill takes the steps of the drafted runbook, with one clock for all tiers. The copies
run together in a closed network if the consent grants that, and otherwise one at a time with their links down.
"""

import pytest

from pytest_pveha.api import takeover_time, worst_loss

BLAST = (
    "no guest goes down at either site; writing copies at full speed may slow the standby's own guests; a sync that "
    "runs meanwhile fails for the guest that is being restored, and the next one catches up"
)


@pytest.mark.scenario("second-site/standby")
@pytest.mark.destructive(blast=BLAST, expected="3 min", breaks=("guest-restored",), may=("closed-network",))
@pytest.mark.needs(standby=True)
def test_tier_taken_over(standby_drill, nodes, operator, run, objectives):
    """The standby restores each guest within its RTO, in the runbook's order, from a backup no older than its RPO."""
    procedure = standby_drill.procedure
    standby_drill.check_backups()
    operator.follow(procedure.there, procedure.runbook, at=nodes)
    standby_drill.take_over()

    run.claim(takeover_time(standby_drill.back, after=procedure.names), at_most=objectives.rto)
    run.claim(worst_loss(standby_drill.saved), at_most=objectives.rpo)
