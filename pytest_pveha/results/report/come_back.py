"""The table "Would it come back?" in words, for the report and the record."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED, UNSEEN
from pytest_pveha.record.kinds import RecoveryTimes, Timed
from pytest_pveha.results.report import results, words
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.values import Forecast, InTime, Outcome
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind
from pytest_pveha.terms.durations import length, limit, span

COLUMNS: Final = {"Guest": 17, "Result": 24, "Restarts on": 11, "Proven there": 20, "Expected recovery": 28}
"""Heading → percent of the width."""

_WORST_FIRST: Final = (
    Outcome.REJECTED,
    Outcome.WARNING,
    Outcome.NOT_SHOWN,
    Outcome.IN_PART,
    Outcome.NOT_APPLICABLE,
    Outcome.ACCEPTED,
)
_LATE: Final = {InTime.NO: "Its RTO would be missed.", InTime.MAYBE: "Its RTO may be missed."}
_BOOTS: Final = {
    Timed.RESTART: "It booted in {time} (run {run}).",
    Timed.COPY: "Its restored copy's agent responded within {high} (run {run}).",
    Timed.LIVE_COPY: "Its copy's agent responded within {high} during a live restore (run {run}).",
}
_BOOTED_COPY: Final = "Its restored copy booted within {high} (run {run})."
ONLY_AGENT: Final = "Its boot was timed only until its guest agent or its address responded. It may need longer."
_FAILOVERS: Final = {
    RecoveryTimes.OTHER: "A failover took {time} (run {run}).",
    RecoveryTimes.MASTER: "A failover of the CRM master took {time} (run {run}).",
}


class ComeBackRow(NamedTuple):
    """The cells of ``COLUMNS``. Further lines of a cell explain its first one."""

    guest: str
    result: str
    nodes: str
    shown: str
    expected: str

    @property
    def is_fine(self) -> bool:
        """Whether it is proven without any remark."""
        return self.result == results.PROVEN


def rows(forecasts: Iterable[Forecast], known: Mapping[str, str] | None = None) -> list[ComeBackRow]:
    """Return a row for each guest, the worst first. ``known`` words replace its own."""
    guests = sorted(forecasts, key=lambda guest: _WORST_FIRST.index(guest.outcome))
    return [_row(guest, (known or {}).get(guest.sid) or word(guest)) for guest in guests]


def names(guests: Iterable[Forecast]) -> dict[str, str]:
    """Return the guests' names on the cluster. The inventory may not list them."""
    return {guest.sid: guest.name for guest in guests if guest.name != guest.sid}


def words_of(needs: Iterable[AcceptanceCriterion]) -> dict[str, str]:
    """Return the word for each guest among these requirements, which page one counts."""
    return {need.id: results.word(need.state) for need in needs if need.kind is Kind.GUEST}


def section(run: StoredRun, known: Mapping[str, str], needs: Iterable[AcceptanceCriterion]) -> dict[str, Any] | None:
    """Return the report's section; None if the run has no answers. ``known`` are the guests' names."""
    if run.verdict.come_back is None:
        return None
    every_name = {**names(run.forecasts), **known}
    failovers = [_told(_FAILOVERS.get(lost, ""), timed) for lost, timed in run.verdict.come_back.failovers.items()]
    guests = rows(run.forecasts, words_of(needs))
    return {
        "failovers": " ".join(failovers) or "No run has measured a failover, so HA's timers stand in for it.",
        "columns": COLUMNS,
        "rows": [row._replace(guest=words.named(row.guest, every_name)) for row in guests],
    }


def word(guest: Forecast) -> str:
    """Return the guest's result. One that was timed only up to its agent is proven, and its row names that limit."""
    only_agent = guest.outcome is Outcome.IN_PART and UNSEEN not in guest.shown.values()
    return results.PROVEN if only_agent else results.word(guest.outcome)


def _row(guest: Forecast, said: str) -> ComeBackRow:
    if not guest.ha:
        return ComeBackRow(
            guest.sid, f"{results.NO_RESULT}\nIt isn't under HA, so it stays down with its node.", "none", "", ""
        )
    by_earlier_runs = said == results.PROVEN != word(guest)
    result = "\n".join([said, *(["Earlier runs have proven the rest."] if by_earlier_runs else _reasons(guest))])
    nodes = " or ".join(guest.nodes) or "none"
    if not guest.expected:
        return ComeBackRow(guest.sid, result, nodes, "", "")
    return ComeBackRow(guest.sid, result, nodes, "\n".join(_shown(guest)), "\n".join(_expected(guest)))


def _reasons(guest: Forecast) -> Iterator[str]:
    if not guest.expected:
        yield f"It would stay down: {guest.why}."
        return
    if guest.why:
        yield f"It may stay down: {guest.why}."
    if FAILED in guest.shown.values():
        yield "A trial failed on its recovery node."
    if guest.in_time in _LATE:
        yield _LATE[guest.in_time]
    elif guest.in_time is InTime.ONLY_AGENT:
        yield ONLY_AGENT
    elif guest.doubt:
        yield f"A test failed: {guest.doubt}."
    elif guest.stale is not None:
        yield guest.stale
    elif guest.rto is None:
        yield "The inventory gives it no RTO."
    elif guest.boot is None:
        yield "Its boot was never measured."
    elif guest.in_time is InTime.UNKNOWN:
        yield "No failover was measured."
    elif UNSEEN in guest.shown.values():
        yield "Not all that it needs was tried on its recovery node."


def _shown(guest: Forecast) -> Iterator[str]:
    booted_there = guest.boot and {*guest.nodes} <= {*guest.boot.nodes}
    shown = {**guest.shown, "its own boot": PASSED if booted_there else UNSEEN}

    def having(outcome: str) -> str:
        return ", ".join(need for need in shown if shown[need] == outcome)

    yield having(PASSED) or "nothing"
    if having(FAILED):
        yield f"Failed: {having(FAILED)}."
    if having(UNSEEN):
        yield f"Not proven yet: {having(UNSEEN)}."


def _expected(guest: Forecast) -> Iterator[str]:
    assert guest.expected is not None
    boot, time = guest.boot, span(*guest.expected)
    yield time if boot else f"{time}, plus its boot"
    if guest.rto is not None:
        yield f"Its RTO is {limit(guest.rto)}."
    if boot and boot.ended and boot.by == Timed.COPY:
        yield _told(_BOOTED_COPY, boot)
    elif boot:
        yield _told(_BOOTS.get(boot.by, ""), boot)


def _told(template: str, timed: Timed) -> str:
    low, high = length(timed.low), length(timed.high)
    return template.format(time=high if low == high else f"{low} to {high}", high=high, run=timed.run)
