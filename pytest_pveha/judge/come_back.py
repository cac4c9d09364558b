"""Answers for each production guest whether it would come back, and in time, if its node lost power.

Method: contributing/judging.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from pytest_pveha.judge import recovery_times
from pytest_pveha.judge.caveats import IN_PART, NOT_SHOWN
from pytest_pveha.judge.measures.durations import recovery_time
from pytest_pveha.judge.one_test import verdict_on
from pytest_pveha.judge.records import RunFacts
from pytest_pveha.judge.shown_on_nodes import FAILED, UNSEEN, ShownOnNodes
from pytest_pveha.judge.stored_come_back import ComeBack, GuestComeBack, InTime
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.logbook.kinds import GuestOutlook, RecoveryTimes, Timed
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.boot_settings import changed_settings
from pytest_pveha.terms.come_back import MAY_MISS_RTO, NOTHING_UNDER_HA, QUESTION, SHORTER_WAITS, WOULD_MISS_RTO
from pytest_pveha.terms.crashed_disks import LONGEST_MOUNT
from pytest_pveha.terms.fault_kinds import Takes, fault_kind
from pytest_pveha.terms.finding import Finding, in_words
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.updates import UNPROVEN
from pytest_pveha.terms.verdicts import COME_BACK

_ELECTION: Final = ha_timers.MASTER_FENCED[1] - ha_timers.FENCED[1]
"""Seconds that the loss of the CRM master adds."""
LONGEST_FAILOVER: Final = ha_timers.MASTER_FENCED[1] + ha_timers.STARTED[1]
"""Seconds that HA's timers allow for the loss of the CRM master. No guest is proven within a shorter RTO."""


def least_recovery(failovers: Mapping[str, Timed], boot: Timed | None) -> float:
    """Return the sum of the measured lower bounds. Any node may be CRM master, so the slower failover counts."""
    return (boot.low if boot else 0.0) + max((timed.low for timed in failovers.values()), default=0.0)


def mostly_waits(waits: float | None, boot: Timed | None) -> bool:
    """Return whether a guest waits longer for a free worker and for its mounts than its measured boot takes."""
    return waits is not None and boot is not None and not boot.unfinished and waits > boot.high


@dataclass(frozen=True, slots=True)
class GuestRecovery:
    """The answer for one guest. Times are seconds since the loss of its node."""

    sid: str
    guest: GuestOutlook
    failovers: Mapping[str, Timed]
    boot: Timed | None
    shown: Mapping[str, str]
    """What it needs on its recovery nodes → whether that was seen to work."""
    doubt: str
    """A failure of this run that concerns the guest, so that no sum can show its RTO."""
    came_back: bool = False
    """Whether it responded on each of its recovery nodes after a failover of this run."""

    @property
    def _least_boot(self) -> float:
        return self.boot.low if self.boot else 0.0

    @property
    def _was_still_booting(self) -> bool:
        return self.boot is not None and self.boot.unfinished

    @property
    def _waits(self) -> float:
        """The seconds that start tasks and mounts add: by the nodes' lists, or by its copy if that was slower."""
        as_its_copy = self.boot.slow_start if self.boot else 0.0
        return max(self.guest.waits, as_its_copy + self.guest.late_mounts * LONGEST_MOUNT)

    @property
    def _at_least(self) -> float:
        return least_recovery(self.failovers, self.boot)

    @property
    def earliest(self) -> float:
        """The shortest expected recovery: the lost node isn't CRM master, and the boot is the fastest measured."""
        other = self.failovers.get(RecoveryTimes.OTHER)
        return self._least_boot + (other.low if other else ha_timers.FENCED[0])

    @property
    def latest(self) -> float:
        """The longest expected recovery: the lost node is CRM master. A boot that was never measured adds nothing."""
        failovers = [LONGEST_FAILOVER]
        for role, timed in self.failovers.items():
            failovers.append(timed.high if role == RecoveryTimes.MASTER else timed.high + _ELECTION)
        return max(failovers) + self._waits + (self.boot.high if self.boot else 0.0)

    @property
    def in_time(self) -> InTime:
        """Whether the guest would be back within its RTO. Only measured times can say "yes" or "no"."""
        rto = self.guest.rto
        if rto is None or not self.guest.restarts:
            return InTime.UNKNOWN
        if self._at_least > rto:
            return InTime.NO
        if self.latest > rto or self._was_still_booting:
            return InTime.MAYBE
        if self.boot is None or self.boot.missing or self.boot.lacked_alone or not self.failovers or self.doubt:
            return InTime.UNKNOWN
        return InTime.YES if self.boot.ended else InTime.ONLY_AGENT

    @property
    def result(self) -> str:
        """The verdict on the guest, by its times and by what was seen to work on its recovery nodes.

        ``shown`` has the outcome for each of its needs there: hardware, network and storage. ``IN_PART`` means that
        it would be in time, but something else is unproven.
        """
        if not self.guest.ha:
            return "not applicable"
        if self.in_time is InTime.NO or FAILED in self.shown.values():
            return "rejected"
        # ``guest.why`` says why it may not restart
        if self.in_time is InTime.MAYBE or self.guest.why or not self.guest.restarts:
            return "warning"
        if self.in_time is InTime.UNKNOWN:
            return NOT_SHOWN
        if self.guest.lacks_memory and not self.came_back:  # no failover showed that it fits all the same
            return IN_PART
        # its boot's end, or one of its needs, wasn't seen
        if self.in_time is InTime.ONLY_AGENT or UNSEEN in self.shown.values():
            return IN_PART
        return "accepted"

    def findings(self) -> Iterator[Finding]:
        """Yield a failure if the guest would surely miss its RTO, and a warning if it may."""
        if self.in_time is InTime.NO:
            yield WOULD_MISS_RTO(self.sid, rto=self.guest.rto, least=round(self._at_least, 1))
        elif self.in_time is InTime.MAYBE:
            late = MAY_MISS_RTO(self.sid, rto=self.guest.rto, latest=ceil(round(self.latest, 1)))  # as from its row
            if mostly_waits(self._waits, self.boot):
                late = late.advising(SHORTER_WAITS)
            if self._was_still_booting:
                yield late.noting("or longer, because it was still booting when we stopped waiting")
            else:
                yield late if self.boot else late.noting("plus its boot")

    def row(self) -> GuestComeBack:
        """Return the guest's row in verdict.json."""
        guest = self.guest
        return GuestComeBack(
            guest=self.sid,
            name=guest.name,
            ha=guest.ha,
            result=self.result,
            in_time=self.in_time.value,
            nodes=guest.nodes,
            why=guest.why,
            doubt=self.doubt,
            shown=dict(self.shown),
            boot=self.boot,
            expected=(round(self.earliest, 1), round(self.latest, 1)) if guest.restarts else None,
            rto=guest.rto,
            uses=guest.uses,
            hosts=guest.hosts,
            settings=guest.settings or None,
            waits=self._waits if guest.settings else None,
            late_mounts=guest.late_mounts,
            start_unseen=guest.start_unseen,
            lacks_memory=0 if self.came_back else guest.lacks_memory,
            came_back_lacking=guest.lacks_memory if self.came_back else 0,
        )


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
        if facts.outlook is None:
            return
        self._measured_now = recovery_times.measured(facts)
        # the newest failover and boot times, whether of this run or of an earlier one
        self._times = times = recovery_times.updated(facts.outlook.earlier, self._measured_now)
        evidence = ShownOnNodes(facts, facts.outlook, self._measured_now.boots)
        doubts = _doubts(facts, tests, facts.outlook.guests)
        recovered_on = _recovered_on(tests)
        for sid, guest in facts.outlook.guests.items():
            boot, doubt = times.boots.get(sid), doubts.get(sid, "")
            if boot is not None and changed_settings(boot.settings, guest.settings):
                boot = None  # it was measured with other hardware
            came_back = recovered_on.get(sid, set()).issuperset(guest.nodes)
            seen_to_work = evidence.of(sid, guest)
            self._answers.append(GuestRecovery(sid, guest, times.failovers, boot, seen_to_work, doubt, came_back))

    def entries(self, levels: Levels) -> list[JudgedTest]:
        """Return the entry among the run's tests, if there is something to add to them."""
        findings = levels.of(self._findings())
        if not findings:
            return []
        return [verdict_on(COME_BACK, QUESTION, findings, f"with a warning: {in_words(findings)}")]

    def _findings(self) -> Iterator[Finding]:
        """Yield a finding for each guest that may be late by what this run measured, and one if HA has no guest."""
        if self._answers and not any(answer.guest.ha for answer in self._answers):
            yield NOTHING_UNDER_HA()
        for test in self._tests:
            for claim in test.claims:
                if claim.measure == recovery_time.__name__ and claim.verdict in ("rejected", "warning"):
                    return  # a measured recovery says it better than a sum
        for answer in self._answers:
            if self._measured_now.failovers or answer.sid in self._measured_now.boots:
                yield from answer.findings()

    def answers(self) -> ComeBack | None:
        """Return the object ``come_back`` of verdict.json; None without production guests."""
        if not self._answers:
            return None
        return ComeBack(self._times.failovers, [answer.row() for answer in self._answers])
