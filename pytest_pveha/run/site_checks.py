"""The fixture ``checks``: readiness checks that need the inventory or earlier runs, for ``run.check``.

Asking for a check that doesn't apply to the site skips the test as not applicable, with the reason.
"""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.readiness import organisation, outage_autostart
from pytest_pveha.readiness.bmcs import bmcs_respond
from pytest_pveha.readiness.ceph import failure_domain, networks
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.watchdog_history import quiet
from pytest_pveha.run.run import Run


class SiteChecks:
    """Makes these checks for the open run."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def of_nodes(self, check: Check) -> Check:
        """Return this check of the nodes, unless it is about BMCs and they have none."""
        without = check is bmcs_respond and not any(node.bmc for node in self._run.site.nodes)
        return _check_or_skip("no node has a BMC" if without else check)

    def fence_network(self) -> Check:
        """Return the check that production uses no switch of the BMCs."""
        return _check_or_skip(organisation.fence_network(self._run.declared))

    def runbook(self) -> Check:
        """Return the check that the runbook exists and was acknowledged in time."""
        return organisation.runbook(self._run.declared)

    def repetition(self) -> Check:
        """Return the check that everything was proven again in time, and after each update."""
        asked = self._run.asked
        agenda = asked.history.agenda
        # the agenda has what the acceptance record lacks; a whole run that comes in time is itself the repetition
        state = organisation.Repetition(
            agenda.lacking, agenda.why_lacking, agenda.unchecked, is_under_way=asked.whole and not agenda.is_late
        )
        return _check_or_skip(organisation.repeated(self._run.declared, state if agenda.is_begun else None))

    def after_outage(self) -> Check:
        """Return the check that every node switches on by itself when its power returns."""
        return outage_autostart.after_outage(self._run.site.nodes)

    def watchdogs_quiet(self) -> Check:
        """Return the check that no watchdog fired, or nearly, between the last run and this one."""
        return quiet(self._run.asked.history.ended, self._run.began.utc / SECOND)

    def ceph_failure_domain(self) -> Check:
        """Return the check that Ceph survives the loss that the inventory promises."""
        return failure_domain(self._run.declared)

    def ceph_networks(self) -> Check:
        """Return the check that Ceph's networks and the guests' share no network and no declared switch."""
        return networks(self._run.declared)


def _check_or_skip(check: Check | str) -> Check:
    if isinstance(check, str):
        pytest.skip(f"not applicable: {check}")
    return check
