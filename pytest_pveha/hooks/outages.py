"""The guests' outages in the present test, for the terminal. The judge measures those that are over."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from pytest_pveha.base.clock import SECOND
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.judge.guest_outages import probed_outages
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import Samples, WatchLine
from pytest_pveha.run.run import Run
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.pytest_ids import function_of


@dataclass(slots=True)
class LiveOutage:
    """A guest's present outage, or else its longest one, between two moments (mono ns).

    It counts from the guest's last response. A result's "back after" counts from the fault, which may be much earlier.
    """

    guest: str
    rto: float | None
    """None for a guest without HA."""
    since: int
    until: int
    state: Literal["down for", "was down for", "unknown after"] = "down for"

    @property
    def seconds(self) -> float:
        return max(0, self.until - self.since) / SECOND

    @property
    def share(self) -> float:
        """How much of its RTO it has used."""
        return self.seconds / self.rto if self.rto else 0.0

    @property
    def is_over(self) -> bool:
        return self.state == "was down for"


class Outages:
    """Follows the probes that the test has anyway. It asks the site nothing."""

    def __init__(self) -> None:
        self._test: str | None = None
        self._outages: dict[str, LiveOutage] = {}
        """A guest's id → its latest outage in the present test."""
        self._lines: list[Line] = []
        """What the present test has written about its probes."""
        self._last_good: dict[str, int] = {}
        """A guest's id → when it last responded (mono ns)."""
        self._updated_at = 0
        """When the outages were last updated (mono ns)."""
        self._read = 0
        """The number of journal lines that we have read."""

    def now(self, run: Run, now: int) -> list[LiveOutage]:
        """Update the outages from the journal and the probes, and return the present test's. ``now`` is mono ns."""
        if run.journal.test != self._test:
            self._test = run.journal.test
            self._outages = {}
            self._updated_at = now
            self._lines = []
            self._last_good = {}
        self._read_journal(run)
        for guest in (*run.site.guests, *run.site.without_ha):
            self._update_outage(run, guest, now)
        self._updated_at = now
        return list(self._outages.values())

    def _read_journal(self, run: Run) -> None:
        """Collect the present test's new lines about probes, and note when each guest last responded."""
        new_lines = run.journal.lines[self._read :]
        self._read += len(new_lines)
        probe_lines = [
            line for line in new_lines if line.test == self._test and line.kind in (Samples.KIND, WatchLine.KIND)
        ]
        self._lines += probe_lines
        self._last_good |= {row.subject: row.last for _, row in of_kind(probe_lines, Samples) if row.answer == "good"}

    def _update_outage(self, run: Run, guest: Guest, now: int) -> None:
        """Begin or extend the guest's outage if it doesn't respond, and end the outage if it responds again."""
        responses = run.observer.guest_answers
        outage = self._outages.get(guest.sid)
        silent = responses.silent(guest)
        if outage is None or outage.is_over:
            if silent:
                objectives = Objectives(run.declared, function_of(self._test or "").removeprefix("test_"))
                rto = objectives.rto.of(guest) if guest.sid in run.site.guests.sids else None
                since = self._last_good.get(guest.sid, self._updated_at)
                self._outages[guest.sid] = LiveOutage(_label(run, guest), rto, since, now)
        elif silent:
            outage.until = now
            outage.state = "down for"
        elif (back_at := responses.good_since(guest)) is not None:
            outage.until = back_at
            outage.state = "was down for"
            if (judged_length := longest_outage(self._lines, guest.sid)) is not None:
                outage.since = back_at - judged_length  # show the same length as the report will
        else:
            outage.state = "unknown after"


def longest_outage(lines: Sequence[Line], sid: str) -> int | None:
    """Return the judge's figure (ns) for the longest outage of a guest that responds again; None if it has none."""
    its_lines = [line for line in lines if line.data.get("subject") == sid]
    streaks = list(of_kind(its_lines, Samples))
    test = TestFacts(
        "", runs=[row for _, row in streaks], watched={row.probe: row for _, row in of_kind(its_lines, WatchLine)}
    )
    # The good streak that ends the outage isn't in the journal yet. Add it for each probe: it began when the line
    # of that probe's last streak was written.
    last_streak_by_probe = {row.probe: (line, row) for line, row in streaks}
    for line, last in last_streak_by_probe.values():
        moment = line.mono
        test.runs.append(replace(last, answer="good", first=moment, first_end=moment, last=moment, last_end=moment))
    lengths = [(outage.low + outage.high) // 2 for outage in probed_outages(test, sid) if outage.high is not None]
    return max(lengths, default=None)


def _label(run: Run, silent: Guest) -> str:
    sid = silent.sid
    if silent.test_guest:
        return f"test guest {sid}"
    return next((f"{guest.name} ({sid})" for guest in run.declared.model.guests if guest.id == sid and guest.name), sid)


def rows(outages: Sequence[LiveOutage], room: int) -> list[tuple[str, str]]:
    """Return at most ``room`` lines with their colours. Guests that are down and nearest to their RTO come first."""
    ordered = sorted(outages, key=lambda outage: (outage.is_over, -outage.share, outage.guest))
    shown = ordered if len(ordered) <= room else ordered[: max(0, room - 1)]
    width = max((len(outage.guest) for outage in shown), default=0)
    lines = []
    for outage in shown:
        limit = "no HA" if outage.rto is None else f"RTO {length(outage.rto)}"
        colour = "green" if outage.is_over else "yellow"
        if outage.share > 1:
            limit = f"{limit}, EXCEEDED"
            colour = "red"
        text = f"  {outage.guest:<{width}}  {f'{outage.state} {length(outage.seconds)}':<24}  {limit}"
        lines.append((text, colour))
    if (rest := ordered[len(shown) :]) and room > 0:
        lines.append((f"  and {len(rest)} more guests, of which {sum(outage.is_over for outage in rest)} are back", ""))
    return lines
