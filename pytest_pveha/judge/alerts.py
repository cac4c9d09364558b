"""Was anybody told? Compares each fault with the alerts that the run saw.

Method: docs/reference/alerts.md, "Which alerts count". The results belong to the run and not to the faults'
tests: a missing alert makes no later fault unsafe, and takes nothing from what a test has proven.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.judge.records import SECOND, AlertFacts, FaultRecord, RunFacts
from pytest_pveha.record.kinds import NEVER, AlertLine, AlertTarget
from pytest_pveha.terms.alerts import ONE_STORAGE, TOPICS, UPKEEP, WHOLE
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Code, Finding, define, some
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.verdicts import worst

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


@dataclass(frozen=True, slots=True)
class AlertResult:
    """What the monitoring said about one fault."""

    test: str
    """The test or event that injected it."""
    fault: str
    """Its kind."""
    subject: str
    verdict: str
    result: str
    """In a few words: ``alert after 1 min 34 s``."""
    alert: AlertLine | None = None
    after: tuple[float, float] | None = None
    """Between which seconds after the fault the alert appeared."""
    finding: Finding | None = None

    def to_json(self) -> dict[str, Any]:
        """Return its object in verdict.json."""
        low, high = self.after or (None, None)
        return {
            "test": self.test,
            "fault": self.fault,
            "subject": self.subject,
            "verdict": self.verdict,
            "result": self.result,
            "alert": self.alert and self.alert.name,
            "silenced": self.alert is not None and self.alert.muted == "silenced",
            "low": low,
            "high": high,
            "finding": self.finding and self.finding.to_json(),
        }


@dataclass(frozen=True, slots=True)
class Alerted:
    """The results of all faults of a run."""

    source: str
    within: float
    faults: tuple[AlertResult, ...]

    @property
    def findings(self) -> list[Finding]:
        """What changes the run's verdict, or warns."""
        return [one.finding for one in self.faults if one.finding and one.verdict != "not proven"]

    @property
    def unproven(self) -> list[tuple[str, Finding]]:
        """For each kind of fault, why an alert isn't proven. Like a measure that a site lacks, that decides nothing."""
        return list(
            {
                f"the alert for {one.fault.replace('-', ' ')}": one.finding
                for one in self.faults
                if one.finding and one.verdict == "not proven"
            }.items()
        )

    @property
    def answer(self) -> tuple[str, str]:
        """The verdict on ``QUESTION``, and its reason."""
        needed = [one for one in self.faults if one.verdict != "not applicable"]
        if not needed:
            return "not proven", "no fault of this run needed an alert"
        verdict = worst(one.verdict for one in needed if one.verdict != "warning")
        if verdict == "accepted" and self.findings:
            verdict = "warning"
        reasons = [one.finding.text for one in needed if one.finding and one.verdict == verdict]
        return verdict, some(reasons) or f"each fault raised an alert within {length(self.within)}"

    def to_json(self) -> dict[str, Any]:
        """Return the object in verdict.json."""
        return {"source": self.source, "within": self.within, "faults": [one.to_json() for one in self.faults]}


def alerted(facts: RunFacts, levels: Levels) -> Alerted | None:
    """Return a result for each fault that took effect; None if the run didn't listen for alerts."""
    heard = facts.alerts
    if heard.open is None:
        return None
    results = []
    for fault in facts.faults:
        if fault.alert is not None and fault.bounds is not None and not fault.trial:
            result = _Fault(facts, fault, fault.alert, fault.bounds, heard.open.within).result()
            if result.finding is not None:
                (finding,) = levels.of([result.finding])
                result = replace(result, finding=finding, verdict=finding.verdict if finding.counts else "warning")
            results.append(result)
    return Alerted(heard.open.source, heard.open.within, tuple(results))


class _Fault:
    """One fault among the alerts. Moments are mono ns."""

    def __init__(
        self, facts: RunFacts, fault: FaultRecord, target: AlertTarget, bounds: tuple[int, int], within: float
    ) -> None:
        self._heard: AlertFacts = facts.alerts
        self._fault, self._target, self._bounds, self._within = fault, target, bounds, within
        self._begin = bounds[0] if fault.before is None else fault.before
        allowed = round(within * SECOND)
        self._due = bounds[1] + allowed
        self._end = max(bounds[1], min(self._ends(facts)))
        starts = [other.before for other in facts.faults if other.before is not None]
        healed = self._end if fault.heal_at is None else fault.heal_at
        self._first_fault = min(starts, default=self._begin)
        self._closed = min([healed + allowed, *(start for start in starts if start > max(healed, self._begin))])
        """From when on an alert belongs to something else."""

    def _ends(self, facts: RunFacts) -> Iterator[int]:
        """Yield moments after which the fault may have been over. A node that has reset itself is back unasked."""
        fault = self._fault
        yield self._begin if fault.heal_at is None else fault.heal_at
        if self._target.lasts is not None:
            yield self._begin + round(self._target.lasts * SECOND)
        yield from (fired.low or self._begin for fired in fault.fired)
        test = facts.tests.get(fault.test or "") or facts.events.get(fault.test or "")
        for node in fault.down:
            for seen in test.told(f"membership/{node}") if test else ():
                if (seen.old, seen.new) == ("offline", "online") and seen.high > self._begin:
                    yield seen.low

    def result(self) -> AlertResult:
        new = [one for one in self._heard.alerts.values() if one.high > self._begin and (one.low or 0) < self._closed]
        first = next((one for one in new if self._concerns(one) and not self._doubt(one)), None)
        after = None if first is None else self._seconds(first)
        came = "" if after is None else f"alert after {length(sum(after) / 2)}"
        made = AlertResult(self._fault.test or "", self._fault.proves, self._subject, "accepted", came, first, after)
        if not self._target.needed:
            return replace(made, verdict="not applicable", result=f"{came}, none needed" if came else "needs no alert")
        if after is not None and after[1] <= self._within:
            return made
        words, finding = self._missed(new, first, came)
        return replace(made, result=words, finding=finding)

    def _missed(self, new: Sequence[AlertLine], first: AlertLine | None, came: str) -> tuple[str, Finding]:
        """Return why no alert is known to have come in time: in a few words, and as a finding."""
        if why := self._unread(min(self._due, self._end)):
            return "can't tell", self._found(UNREAD, why)
        in_time = [one for one in new if (one.low or 0) < self._due]
        doubts = [
            f"{one.name} {why}" for one in in_time if self._concerns(one) is not False and (why := self._doubt(one))
        ]
        if self._end < self._due:
            lasted = "seconds" if self._target.lasts == 0 else length((self._end - self._bounds[1]) / SECOND)
            saw = came or ("no alert that counts" if doubts else "no alert")
            return f"not proven ({saw}; it lasted {lasted})", self._found(TOO_SHORT, some(doubts))
        old = [one for one in self._heard.alerts.values() if self._was_open(one) and self._concerns(one)]
        if ours := [one.name for one in old if one.high > self._first_fault]:
            return "not proven (an alert was still open)", self._found(STILL_OPEN, some(ours))
        if first in in_time:
            return f"can't tell ({came})", self._found(UNCLEAR, f"{came}, too close to the objective").advising(
                "Lower `alerts.every`, or shorten the rule's delay"
            )
        if doubts:
            return "can't tell", self._found(UNCLEAR, some(doubts))
        if first is not None:
            return f"{came}, too late", self._found(LATE, f"{first.name}, {came.removeprefix('alert ')}")
        others = [f"{one.name} was open before the fault" for one in old]
        others += [f"{one.name} is about {', '.join(one.subjects[:3])}" for one in in_time if one.subjects]
        return "no alert", self._found(NO_ALERT, some(others))

    def _concerns(self, alert: AlertLine) -> bool | None:
        """Return whether the alert is about the fault's target; None if its words don't settle that."""
        target = self._target
        if target.alerts and alert.name not in target.alerts:
            return False
        named, topics = set(alert.subjects), set(alert.topics)
        on_node, on_target = bool(named.intersection(target.nodes)), bool(named.intersection(target.subjects))
        if self._aside(alert):
            return None if on_node or on_target or not named else False
        if on_target or (on_node and target.topic in topics):
            return True
        # a neighbour may report what it misses: a link, a vote, an OSD
        reported = not topics.isdisjoint({*TOPICS, WHOLE})
        if target.alerts and (on_node or not named or WHOLE in topics):
            return True
        return None if on_node or not named or reported else False

    def _aside(self, alert: AlertLine) -> str:
        """Return what else the alert seems to be about, even if it names the target's node; empty if nothing."""
        target, named = self._target, set(alert.subjects)
        if UPKEEP in alert.topics and not target.alerts:
            return "space, load or chores"
        another = ONE_STORAGE in alert.topics or (named.intersection(target.nodes) and named.difference(target.nodes))
        return "another storage" if target.topic == "storage" and another and named.isdisjoint(target.subjects) else ""

    def _doubt(self, alert: AlertLine) -> str:
        """Return why a new alert may not count; empty if it does."""
        if aside := self._aside(alert):
            return f"seems to be about {aside}"
        if not self._concerns(alert):
            on_node = set(alert.subjects).intersection(self._target.nodes)
            return f"names the node, but not its {self._target.topic}" if on_node else "doesn't name the target"
        if alert.muted == "inhibited":
            return "is inhibited by another alert"
        if alert.low is None:
            return "may be older than the fault, since the alerts couldn't be read before"
        if alert.started < self._begin:
            return "began before the fault by its own time; check the monitoring's clock"
        return "may belong to a later fault" if alert.high > self._closed else ""

    def _was_open(self, alert: AlertLine) -> bool:
        return alert.high <= self._begin < self._heard.ended.get(alert.number, NEVER)

    def _unread(self, until: int) -> str:
        """Return why an alert may have been missed from the fault until then; empty if none can."""
        readings = self._heard.readings.values()
        if self._heard.damaged:
            return "a line about alerts in the journal is damaged"
        if any(not one.trouble and one.first <= self._begin and one.last >= until for one in readings):
            return ""
        failed = [one.trouble for one in readings if one.trouble and one.last >= self._begin]
        return next(iter(failed), "the run was held up or cut off")

    def _seconds(self, alert: AlertLine) -> tuple[float, float]:
        first, last = self._bounds
        return round(max(0, (alert.low or 0) - last) / SECOND, 3), round(max(0, alert.high - first) / SECOND, 3)

    @property
    def _subject(self) -> str:
        return ", ".join(self._fault.of)

    def _found(self, code: Code, details: str = "") -> Finding:
        kind = self._fault.proves
        shown = {"fault": f"the fault “{kind.replace('-', ' ')}”"}
        return code.shown_as(shown, self._subject, details, {"fault": kind, "within": self._within})
