"""Answers for each production guest whether it would come back, and in time, if its node lost power.

Method: contributing/judging.md.
"""

from collections.abc import Collection, Iterator, Sequence

from pytest_pveha.judge import recovery_times, trials
from pytest_pveha.judge.measures.durations import recovery_time
from pytest_pveha.judge.one_test import verdict_on
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.recovery import GuestRecovery, with_needs, with_neighbours
from pytest_pveha.judge.rejoin_times import with_rejoin
from pytest_pveha.judge.shown_on_nodes import ShownOnNodes
from pytest_pveha.judge.stored_come_back import ComeBack
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.come_back import NOTHING_UNDER_HA, QUESTION
from pytest_pveha.terms.fault_kinds import Takes, fault_kind
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.updates import UNPROVEN
from pytest_pveha.terms.verdicts import COME_BACK


def _doubts(facts: RunFacts, tests: Sequence[JudgedTest], guests: Collection[str]) -> dict[str, str]:
    """Return guest → the headline of a failure in this run that casts doubt on the guest's recovery.

    That is its own failure, its restored copy's, or that of any failover. Of a test's failures the first counts,
    because causes come first.
    """
    doubts: dict[str, str] = {}
    for update in facts.updated_nodes.values():
        if update.state == UNPROVEN:  # the forecast is from before that node was emptied
            doubts |= dict.fromkeys(guests, f"{update.node} isn't proven, and HA may recover guests to it")
    for test in tests:
        faults = facts.tests[test.id].faults if test.id in facts.tests else []
        restored_guest = faults[-1].restores if faults else ""
        is_failover = any(fault_kind(fault.proves).takes is Takes.NODE for fault in faults)
        for finding in reversed(test.findings):
            if finding.level != "fail":
                continue
            if finding.subject in guests:
                doubts[finding.subject] = finding.headline
            elif restored_guest:
                doubts[restored_guest] = finding.headline
            elif is_failover:
                doubts |= dict.fromkeys(guests, finding.headline)
    return doubts


def _recovered_on(tests: Sequence[JudgedTest]) -> dict[str, set[str]]:
    """Return guest → the nodes on which it responded after HA had recovered it."""
    nodes: dict[str, set[str]] = {}
    for test in tests:
        for forecast in test.forecasts:
            for guest in forecast.guests:
                # a response has an upper bound only if it was seen
                if guest.result == "held" and guest.responded and guest.responded[1] is not None:
                    nodes.setdefault(guest.guest, set()).add(guest.node)
    return nodes


class ComingBack:
    """The answers of one run. A journal without the line ``outlook`` has none."""

    def __init__(self, facts: RunFacts, tests: Sequence[JudgedTest]) -> None:
        """Combine the times that this run and earlier ones measured into an answer for each production guest."""
        self._tests = tuple(tests)
        self._answers: list[GuestRecovery] = []
        self._outlook = facts.outlook
        self._networks = trials.worst_of_networks(facts.trials)
        if facts.outlook is None:
            return
        self._measured_now = recovery_times.measured(facts)
        # the newest failover and boot times, whether of this run or of an earlier one
        self._times = times = recovery_times.updated(facts.outlook.earlier, self._measured_now)
        evidence = ShownOnNodes(facts, facts.outlook, self._measured_now.boots)
        doubts = _doubts(facts, tests, facts.outlook.guests)
        recovered_on = _recovered_on(tests)
        for sid, guest in facts.outlook.guests.items():
            boot = times.boots.get(sid)
            doubt = doubts.get(sid, "")
            if boot is not None and changed_settings(boot.settings, guest.settings):
                boot = None  # it was measured with other hardware
            came_back = recovered_on.get(sid, set()).issuperset(guest.nodes)
            seen_to_work = evidence.of(sid, guest)
            outlook = with_rejoin(guest, times.rejoins or {})
            self._answers.append(GuestRecovery(sid, outlook, times.failovers, boot, seen_to_work, doubt, came_back))
        self._answers = list(with_needs(with_neighbours(self._answers)).values())

    def entries(self, levels: Levels) -> list[JudgedTest]:
        """Return the entry among the run's tests, if there is something to add to them."""
        findings = levels.of(self._findings())
        if not findings:
            return []
        return [verdict_on(COME_BACK, QUESTION, findings, f"with a warning: {in_words(findings)}")]

    def _findings(self) -> Iterator[Finding]:
        """Yield a finding for each guest that may be late by what this run measured, and one if HA has no guest."""
        if self._answers and not any(answer.outlook.ha for answer in self._answers):
            yield NOTHING_UNDER_HA()
        for test in self._tests:
            for claim in test.claims:
                if claim.measure == recovery_time.__name__ and claim.verdict in ("rejected", "warning"):
                    return  # a measured recovery says it better than a sum
        for answer in self._answers:
            if self._measured_now.failovers or answer.sid in self._measured_now.boots:
                yield from answer.findings()

    def answers(self) -> ComeBack | None:
        """Return the object ``come_back`` of verdict.json; None if the run knows nothing of guests."""
        rows = [answer.row() for answer in self._answers]
        if (outlook := self._outlook) and outlook.guest_memory is not None:
            networks = self._networks or None
            memory = outlook.guest_memory
            on_each_node = outlook.memory_on_each_node
            return ComeBack(self._times.failovers, rows, memory, outlook.shortest_rto, networks, on_each_node)
        return ComeBack(self._times.failovers, rows) if rows else None
