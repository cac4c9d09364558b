"""Was anybody told? Compares each fault with the alerts that the run saw.

Method: contributing/judging.md, "Which alerts count". The results belong to the run and not to the faults'
tests: a missing alert makes no later fault unsafe, and takes nothing from what a test has proven.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from pytest_pveha.judge import standstills
from pytest_pveha.judge.records import SECOND, AlertFacts, FaultRecord, RunFacts
from pytest_pveha.judge.stored_verdict import AlertedFault, Alerts
from pytest_pveha.logbook.kinds import NEVER, AlertLine, AlertTarget
from pytest_pveha.terms.alerts import ONE_STORAGE, TOPICS, UPKEEP, WHOLE
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Code, Finding, define, some
from pytest_pveha.terms.levels import Levels

QUESTION: Final = "Each failure raises an alert in time"

NO_ALERT: Final = define(
    "no-alert",
    "{fault} on {subject} raised no alert within {within:duration}",
    "Add an alert rule for this failure, whose alert names what failed. If it needs none, say so in `alerts.expect`",
)
LATE: Final = define(
    "alert-late",
    "the alert for {fault} on {subject} came later than {within:duration}",
    "Shorten the rule's delay or the interval of its check, or raise `objectives.alert_within`",
)
UNREAD: Final = define(
    "alerts-unread",
    "the alerts couldn't be read throughout {fault} on {subject}",
    "Run “pveha check”. If the monitoring is a guest of this cluster, it fails with the cluster: watch it from outside",
    "unknown",
)
UNCLEAR: Final = define(
    "alert-unclear",
    "an alert appeared after {fault} on {subject}, but we can't tell whether it counts",
    "Name this fault's alerts in `alerts.expect`, and what your monitoring calls its target in `alerts.names`",
    "unknown",
)
TOO_SHORT: Final = define(
    "fault-shorter-than-alert",
    "{fault} on {subject} ended before an alert was due, which is after {within:duration}",
    "No fault is made longer for an alert. Try this rule by hand, or shorten it and `objectives.alert_within`",
    "unknown",
    verdict="not proven",
)
STILL_OPEN: Final = define(
    "alert-still-open",
    "an alert from an earlier fault was still open when {fault} on {subject} began",
    "Run this test by itself",
    "unknown",
    verdict="not proven",
)


def alert_findings(alerts: Alerts) -> list[Finding]:
    """Return the findings that change the run's verdict or warn."""
    return [result.finding for result in alerts.faults if result.finding and result.verdict != "not proven"]


def unproven_alerts(alerts: Alerts) -> list[tuple[str, Finding]]:
    """Return why each kind of fault has no proven alert. Like a measure that a site lacks, that decides nothing."""
    reasons = {}
    for result in alerts.faults:
        if result.finding and result.verdict == "not proven":
            reasons[f"the alert for {result.fault.replace('-', ' ')}"] = result.finding
    return list(reasons.items())


def alerted(facts: RunFacts, levels: Levels) -> Alerts | None:
    """Return a result for each fault that took effect; None if the run didn't listen for alerts."""
    monitoring = facts.alerts.open
    if monitoring is None:
        return None
    results = []
    for fault in facts.faults:
        if fault.alert is None or fault.bounds is None or fault.trial:
            continue
        result = _AlertsOfFault(facts, fault, fault.alert, fault.bounds, monitoring.within).result()
        if result.finding is not None:
            # the site may have lowered the finding to a warning
            (finding,) = levels.of([result.finding])
            result = replace(result, finding=finding, verdict=finding.verdict if finding.counts else "warning")
        results.append(result)
    return Alerts(monitoring.source, monitoring.within, tuple(results))


class _AlertsOfFault:
    """Finds out whether one fault raised an alert in time. Moments are mono ns.

    Args:
        effect: between which moments the fault took effect.
        within: the objective, in seconds.
    """

    def __init__(
        self, facts: RunFacts, fault: FaultRecord, target: AlertTarget, effect: tuple[int, int], within: float
    ) -> None:
        """Work out how long the fault lasted, when its alert was due, and until when an alert can belong to it."""
        self._monitoring: AlertFacts = facts.alerts
        self._fault = fault
        self._target = target
        self._within = within
        self._effect_low, self._effect_high = effect
        self._begin = self._effect_low if fault.before is None else fault.before
        # the earliest moment at which the fault may have been over
        self._end = max(self._effect_high, min(self._possible_ends(facts)))
        allowed = round(within * SECOND)
        self._due = self._effect_high + allowed
        self._seconds_lost = standstills.lost_within(facts, (self._begin, min(self._due, self._end))) / SECOND

        injections = [other.before for other in facts.faults if other.before is not None]
        self._first_fault = min(injections, default=self._begin)
        healed = self._end if fault.heal_at is None else fault.heal_at
        later_faults = [injection for injection in injections if injection > max(healed, self._begin)]
        self._attributed_until = min([healed + allowed, *later_faults])
        """From when on an alert belongs to something else."""

    def _possible_ends(self, facts: RunFacts) -> Iterator[int]:
        """Yield each moment at which the fault may have ended: by our heal, an undo timer, or the site itself."""
        fault = self._fault
        yield self._begin if fault.heal_at is None else fault.heal_at
        if self._target.lasts is not None:
            yield self._begin + round(self._target.lasts * SECOND)
        for undo_timer in fault.fired:
            yield undo_timer.low or self._begin
        test = facts.tests.get(fault.test or "") or facts.events.get(fault.test or "")
        if test is None:
            return
        # a node that has reset itself rejoins without our heal
        for node in fault.down:
            for seen in test.told(f"membership/{node}"):
                if (seen.old, seen.new) == ("offline", "online") and seen.high > self._begin:
                    yield seen.low

    def result(self) -> AlertedFault:
        """Return whether an alert came in time. The first new alert counts that certainly is about the target."""
        new = [alert for alert in self._monitoring.alerts.values() if self._is_new(alert)]
        first_alert = next((alert for alert in new if self._is_about_target(alert) and not self._doubt(alert)), None)
        earliest = None
        latest = None
        when_in_words = ""
        was_in_time = False
        if first_alert is not None:
            earliest, latest = self._seconds_after_fault(first_alert)
            when_in_words = f"alert after {length((earliest + latest) / 2)}"
            was_in_time = latest <= self._within

        result = AlertedFault(
            test=self._fault.test or "",
            fault=self._fault.proves,
            subject=self._subject,
            verdict="accepted",
            result=when_in_words,
            alert=first_alert.name if first_alert else None,
            silenced=first_alert is not None and first_alert.muted == "silenced",
            low=earliest,
            high=latest,
        )
        if self._seconds_lost and self._target.needed:
            stood_still = standstills.finding(self._seconds_lost)
            return replace(result, result="can't tell", low=None, high=None, finding=stood_still)
        if not self._target.needed:
            words = f"{when_in_words}, none needed" if when_in_words else "needs no alert"
            return replace(result, verdict="not applicable", result=words)
        if was_in_time:
            return result
        words, finding = self._why_not_in_time(new, first_alert, when_in_words)
        return replace(result, result=words, finding=finding)

    def _why_not_in_time(
        self, new: Sequence[AlertLine], first: AlertLine | None, when_in_words: str
    ) -> tuple[str, Finding]:
        """Return why no alert came in time, in a few words and as a finding. Each doubt outranks a failure.

        Args:
            first: the first of the ``new`` alerts that counts; ``when_in_words`` says in words when it appeared.
        """
        if why := self._why_unread(min(self._due, self._end)):
            return "can't tell", self._finding(UNREAD, why)
        maybe_in_time = [alert for alert in new if (alert.low or 0) < self._due]
        doubts = self._doubts(maybe_in_time)
        # the fault ended before its alert was due, so a missing alert proves nothing
        if self._end < self._due:
            return self._too_short(when_in_words, doubts)

        already_open = [alert for alert in self._monitoring.alerts.values() if self._was_open_for_target(alert)]
        # an alert that an earlier fault of this run has left open can't appear anew
        of_earlier_faults = [alert.name for alert in already_open if alert.high > self._first_fault]
        if of_earlier_faults:
            return "not proven (an alert was still open)", self._finding(STILL_OPEN, some(of_earlier_faults))
        if first in maybe_in_time:  # its bounds lie on both sides of the deadline
            too_close = self._finding(UNCLEAR, f"{when_in_words}, too close to the objective")
            remedy = "Lower `alerts.every`, or shorten the rule's delay"
            return f"can't tell ({when_in_words})", too_close.advising(remedy)
        if doubts:
            return "can't tell", self._finding(UNCLEAR, some(doubts))
        if first is not None:
            late = self._finding(LATE, f"{first.name}, {when_in_words.removeprefix('alert ')}")
            return f"{when_in_words}, too late", late
        return "no alert", self._no_alert(already_open, maybe_in_time)

    def _no_alert(self, already_open: Sequence[AlertLine], about_others: Sequence[AlertLine]) -> Finding:
        """Return the finding that the fault raised no alert. Its details say why these alerts don't count."""
        reasons = [f"{alert.name} was open before the fault" for alert in already_open]
        for alert in about_others:
            if alert.subjects:
                reasons.append(f"{alert.name} is about {', '.join(alert.subjects[:3])}")
        return self._finding(NO_ALERT, some(reasons))

    def _too_short(self, came: str, doubts: Sequence[str]) -> tuple[str, Finding]:
        """Return the words and the finding for a fault that ended before its alert was due."""
        lasted = "seconds" if self._target.lasts == 0 else length((self._end - self._effect_high) / SECOND)
        saw = came
        if not saw:
            saw = "no alert that counts" if doubts else "no alert"
        return f"not proven ({saw}; it lasted {lasted})", self._finding(TOO_SHORT, some(doubts))

    def _is_about_target(self, alert: AlertLine) -> bool | None:
        """Return whether the alert is about the fault's target; None if its words don't settle that.

        A topic is a kind of trouble, such as a link or a storage. ``WHOLE`` marks an alert about the whole cluster.
        """
        target = self._target
        if target.alerts and alert.name not in target.alerts:  # the inventory lists the alerts of this fault
            return False
        names_nothing = not alert.subjects
        names_node = not set(alert.subjects).isdisjoint(target.nodes)
        names_target = not set(alert.subjects).isdisjoint(target.subjects)
        if self._other_topic(alert):  # it seems to be about something else, such as free space
            may_mean_target = names_node or names_target or names_nothing
            return None if may_mean_target else False
        if names_target or (names_node and target.topic in alert.topics):
            return True

        may_mean_node = names_node or names_nothing
        # the inventory lists this alert for the fault, so it needn't name the target
        if target.alerts and (may_mean_node or WHOLE in alert.topics):
            return True
        # a neighbour may report what it misses: a link, a vote, an OSD
        may_be_by_neighbour = not {*TOPICS, WHOLE}.isdisjoint(alert.topics)
        return None if may_mean_node or may_be_by_neighbour else False

    def _other_topic(self, alert: AlertLine) -> str:
        """Return what the alert seems to be about instead of the fault, such as "another storage"; else empty.

        An alert about upkeep is for the fault only if the inventory lists the fault's alerts. One that names the
        fault's node and something else, but not its storage, is taken to be about another storage.
        """
        target = self._target
        named = set(alert.subjects)
        if UPKEEP in alert.topics and not target.alerts:
            return "space, load or chores"
        if target.topic != "storage" or not named.isdisjoint(target.subjects):
            return ""
        names_node_and_more = named.intersection(target.nodes) and named.difference(target.nodes)
        return "another storage" if ONE_STORAGE in alert.topics or names_node_and_more else ""

    def _doubts(self, alerts: Sequence[AlertLine]) -> list[str]:
        """Return a sentence for each of the alerts that may be about the target, but may not count."""
        doubts = []
        for alert in alerts:
            if self._is_about_target(alert) is False:
                continue
            if why := self._doubt(alert):
                doubts.append(f"{alert.name} {why}")
        return doubts

    def _doubt(self, alert: AlertLine) -> str:
        """Return why a new alert may not be the one for this fault; empty if it certainly is."""
        if topic := self._other_topic(alert):
            return f"seems to be about {topic}"
        if not self._is_about_target(alert):
            names_node = set(alert.subjects).intersection(self._target.nodes)
            return f"names the node, but not its {self._target.topic}" if names_node else "doesn't name the target"
        if alert.muted == "inhibited":
            return "is inhibited by another alert"
        if alert.low is None:
            return "may be older than the fault, since the alerts couldn't be read before"
        if alert.started < self._begin:
            return "began before the fault by its own time; check the monitoring's clock"
        return "may belong to a later fault" if alert.high > self._attributed_until else ""

    def _is_new(self, alert: AlertLine) -> bool:
        """Return whether the alert may have appeared in the time that belongs to this fault."""
        return alert.high > self._begin and (alert.low or 0) < self._attributed_until

    def _was_open_for_target(self, alert: AlertLine) -> bool:
        """Return whether the alert is about the target, and was already open when the fault began."""
        ended = self._monitoring.ended.get(alert.number, NEVER)
        return alert.high <= self._begin < ended and bool(self._is_about_target(alert))

    def _why_unread(self, until: int) -> str:
        """Return why an alert may have been missed from the fault until then; empty if none can."""
        if self._monitoring.damaged:
            return "a line about alerts in the journal is damaged"
        readings = self._monitoring.readings.values()  # each is a period in which we polled the monitoring
        for reading in readings:
            if not reading.trouble and reading.first <= self._begin and reading.last >= until:
                return ""
        for reading in readings:
            if reading.trouble and reading.last >= self._begin:
                return reading.trouble
        return "the run was held up or cut off"

    def _seconds_after_fault(self, alert: AlertLine) -> tuple[float, float]:
        """Return the least and the greatest time from the fault's effect to the alert."""
        least = max(0, (alert.low or 0) - self._effect_high)
        most = max(0, alert.high - self._effect_low)
        return round(least / SECOND, 3), round(most / SECOND, 3)

    @property
    def _subject(self) -> str:
        return ", ".join(self._fault.of)

    def _finding(self, code: Code, details: str = "") -> Finding:
        kind = self._fault.proves
        shown = {"fault": f"the fault “{kind.replace('-', ' ')}”"}
        return code.shown_as(shown, self._subject, details, {"fault": kind, "within": self._within})
