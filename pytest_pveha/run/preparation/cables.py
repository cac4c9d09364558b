"""Make the cable trial on an empty node before a test takes that node down, with the safeguards of a fault."""

from collections.abc import Collection
from contextlib import suppress
from itertools import count
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, DeadManFired, NoEffect, NotMet
from pytest_pveha.faults.bond_member_alone import BondMemberAlone
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.sentinel import harm_seen
from pytest_pveha.faults.safety.session import FaultSession, Register
from pytest_pveha.handles.network.bonds import Bond
from pytest_pveha.observe import ceph
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.ha import guarding, quorum_whole
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.guard import Guard
from pytest_pveha.run.permission import Permission
from pytest_pveha.run.preparation.stage import Stage
from pytest_pveha.scenario.injection import REJOIN
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.trials.cables import CableTrial
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.refusals import PRODUCTION_THERE, refusal

_RESULT_WITHIN: Final = 120.0
"""Seconds for which we may wait for the node's report. The fault itself is over long before."""

NOT_WHOLE: Final = define(
    "cable-trial-did-harm",
    "the cluster didn't recover after {member} of {subject} had carried its bond alone",
    "Check the switch port of {member}, and run “pvecm status” and “ha-manager status”",
    ends_test=True,
)


def run_fault(fault: BondMemberAlone, name: str, observer: Observer, register: Register, dead_men: DeadMen) -> None:
    """Run the fault, and heal it. Raises as ``FaultSession.injected`` does."""
    session = FaultSession(observer, register, dead_men)
    try:
        # a timer that fires while a link comes back does no harm, and the fault's own report shows an earlier one
        with (
            suppress(DeadManFired),
            session.injected(fault, name, at_most=_RESULT_WITHIN, trial=True, undone_by=fault.undone_by),
        ):
            pass
    finally:
        session.close()


class Cables:
    """The cable trials of one run. Each node gets one attempt."""

    def __init__(
        self,
        staging: Staging,
        stage: Stage,
        changes: OpenChanges,
        guard: Guard,
        permission: Permission,
        register: Register,
    ) -> None:
        self._trial = next((trial for trial in staging.trials if isinstance(trial, CableTrial)), None)
        self._stage = stage
        self._changes = changes
        self._observer = changes.observer
        self._guard = guard
        self._permission = permission
        self._register = register
        self._tried: set[str] = set()
        self._numbers = count(1)

    def seconds(self, nodes: Collection[str]) -> float:
        """Return how long ``try_on`` will take."""
        return sum(self._trial.seconds(node) for node in nodes if self._trial and node not in self._tried)

    def try_on(self, nodes: Collection[str]) -> None:
        """Try the cables of these empty nodes, unless that is done. Raises StopAsked, HarmSeen and HealFailed."""
        for node in nodes:
            if self._trial and node not in self._tried:
                self._tried.add(node)
                self._stage.run_on_empty_node(self._trial, node, self.carry_alone)

    def carry_alone(self, node: str, bond: Bond, member: str, seconds: float, *, is_shared: bool) -> None:
        name = f"{BondMemberAlone.kind}-{next(self._numbers)}"
        dead_men = self._changes.dead_men
        fault = BondMemberAlone.of(dead_men.tag(name), node, bond, member, seconds, is_shared=is_shared)
        self._permission.allow_trial(fault, node)
        self._guard.interlock(fault.reach, ())
        self._require_empty(node)
        lrms = self._observer.site.cluster.manager().lrms
        armed = [its_node for its_node, lrm in lrms.items() if lrm.guarded]
        try:
            run_fault(fault, name, self._observer, self._register, dead_men)
        except NoEffect:
            self._await_cluster(fault, armed)
            raise
        self._await_cluster(fault, armed)

    def _require_empty(self, node: str) -> None:
        ours = {created.sid for created in self._changes.of(Created)}
        if production := self._observer.processes(self._observer.site.nodes[node]).ages.keys() - ours:
            raise refusal(PRODUCTION_THERE, f"{node} isn't empty: it runs {', '.join(sorted(production))}")

    def _await_cluster(self, fault: BondMemberAlone, armed: list[str]) -> None:
        """Wait for quorum and Ceph, and until the armed watchdogs are fed, or they would count through two cuts."""
        if not fault.is_shared:
            return
        observer = self._observer
        try:
            wait_until(quorum_whole(), REJOIN, observer)
            wait_until(guarding(armed, observer.site.clock.now().utc / SECOND), REJOIN, observer)
            if observer.site.has_ceph:
                wait_until(ceph.clean(), STALLED, observer)
        except (NotMet, CantTell) as error:
            raise harm_seen(NOT_WHOLE(fault.node, error.last_seen, member=fault.member)) from error
