"""The table "Would it come back?" in words, for the report and the record."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED, UNSEEN
from pytest_pveha.judge.stored_come_back import InTime
from pytest_pveha.logbook.kinds import MeasuredCrash, RecoveryTimes, Services, Timed
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.terms import words
from pytest_pveha.terms.come_back import may_lack_memory
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.durations import length, limit, span
from pytest_pveha.terms.lists import listed, named_ports
from pytest_pveha.terms.verdicts import Outcome

COLUMNS: Final = {"Guest": 20, "Result": 19, "RTO": 7, "Expected time": 19, "Recovery node": 9, "What was seen": 26}
"""Heading → percent of the width."""

_WORST_FIRST: Final = (
    Outcome.REJECTED,
    Outcome.WARNING,
    Outcome.NOT_SHOWN,
    Outcome.IN_PART,
    Outcome.NOT_APPLICABLE,
    Outcome.ACCEPTED,
)
_RESULTS: Final = (
    result_texts.FAILED,
    result_texts.UNCLEAR,
    result_texts.OPEN,
    State.UNPROVABLE,
    result_texts.EXCEPTED,
    result_texts.NO_RESULT,
    result_texts.PROVEN,
)
_MOST_PORTS: Final = 12
_LATE: Final = {InTime.NO: "Its RTO would be missed.", InTime.MAYBE: "Its RTO may be missed."}
_BOOTS: Final = {
    Timed.RESTART: "It booted in {time} (run {run}).",
    Timed.COPY: "Its restored copy booted within {high} (run {run}).",
}
_FIRST_RESPONSES: Final = {
    Timed.RESTART: "It first responded after {time} (run {run}).",
    Timed.COPY: "Its restored copy first responded within {high} (run {run}).",
    Timed.LIVE_COPY: "Its copy first responded within {high} during a live restore (run {run}).",
}
_UNFINISHED: Final = "Its boot hadn't ended after {high} (run {run})."
_INCOMPLETE: Final = "Not all its services started (run {run})."
_FAILOVERS: Final = {
    RecoveryTimes.OTHER: "A failover took {time} (run {run}).",
    RecoveryTimes.MASTER: "A failover of the CRM master took {time} (run {run}).",
}


class ComeBackRow(NamedTuple):
    """The cells of ``COLUMNS``. Further lines of a cell explain its first one."""

    guest: str
    result: str
    rto: str = ""
    expected: str = ""
    nodes: str = ""
    seen: str = ""

    @property
    def is_fine(self) -> bool:
        """Whether it is proven without any remark."""
        return self.result == result_texts.PROVEN


def rows(
    forecasts: Sequence[GuestRecovery], needs: Iterable[AcceptanceCriterion], limits: Mapping[str, float]
) -> list[ComeBackRow]:
    """Return a row for each guest, the worst first.

    Args:
        needs: what the acceptance needs. A guest's state there replaces its forecast's own result.
        limits: each guest's RTO.
    """
    needs_without_row = {need.id: need for need in needs if need.kind is Kind.GUEST}
    table = []
    for guest in sorted(forecasts, key=lambda guest: _WORST_FIRST.index(guest.outcome)):
        need = needs_without_row.pop(guest.sid, None)
        table.append(_row(guest, need.state if need else word(guest)))
    for need in needs_without_row.values():  # those that are left have no forecast
        table.append(ComeBackRow(need.id, f"{need.state}\n{need.why}".rstrip(), seen="nothing"))
    table = [row._replace(rto=limit(limits[row.guest])) if row.guest in limits else row for row in table]
    # the first line of a result is its word, such as "proven"
    return sorted(table, key=lambda row: _RESULTS.index(row.result.partition("\n")[0]))


def rtos(forecasts: Iterable[GuestRecovery]) -> dict[str, float]:
    """Return the RTOs that a run knew."""
    return {guest.sid: guest.outlook.rto for guest in forecasts if guest.outlook.rto is not None}


def names(guests: Iterable[GuestRecovery]) -> dict[str, str]:
    """Return the guests' names on the cluster. The inventory may not list them."""
    return {guest.sid: guest.outlook.name for guest in guests if guest.outlook.name != guest.sid}


def section(run: StoredRun, known: Mapping[str, str], needs: Iterable[AcceptanceCriterion]) -> dict[str, Any] | None:
    """Return the report's section; None if the run has no answers. ``known`` are the guests' names."""
    if run.verdict.come_back is None or not run.forecasts:
        return None
    every_name = {**names(run.forecasts), **known}
    failovers = [_filled(_FAILOVERS.get(lost, ""), timed) for lost, timed in run.verdict.come_back.failovers.items()]
    guests = rows(run.forecasts, needs, rtos(run.forecasts))
    return {
        "failovers": " ".join(failovers) or "No run has measured a failover, so HA's timers stand in for it.",
        "columns": COLUMNS,
        "rows": [row._replace(guest=words.named(row.guest, every_name)) for row in guests],
    }


def word(guest: GuestRecovery) -> str:
    return result_texts.word(guest.outcome)


def _row(guest: GuestRecovery, result_word: str) -> ComeBackRow:
    """Return a guest's row. ``result_word`` is its result, which may rest on earlier runs too."""
    if not guest.outlook.ha:
        why = "It isn't under HA, so it stays down with its node."
        return ComeBackRow(guest.sid, f"{result_texts.NO_RESULT}\n{why}", nodes="none")
    needs_earlier_runs = result_word == result_texts.PROVEN and word(guest) != result_texts.PROVEN
    reasons = ["Earlier runs have proven the rest."] if needs_earlier_runs else _reasons(guest)
    result = "\n".join([result_word, *dict.fromkeys(reasons)])
    nodes = " or ".join(guest.outlook.nodes) or "none"
    if not guest.outlook.restarts:
        return ComeBackRow(guest.sid, result, expected="stays down", nodes=nodes)
    times = span(guest.earliest, guest.latest)
    expected = times if guest.boot else f"{times}, plus its boot"
    if guest.crash:
        expected += f"\n{_measured(guest.crash)}"
    seen = "\n".join([*_shown(guest), *_boot(guest.boot), *_with_others(guest)])
    if guest.outlook.late_mounts:
        seen += f"\nAfter a crash, mounting its disks adds {length(mount_wait(guest.outlook.late_mounts))}."
    if guest.lock_wait:
        seen += f"\nA restart of {guest.outlook.lowest_id} before its fence adds {length(guest.lock_wait)}."
    if guest.outlook.fails_back_to:
        seen += (
            f"\nHA stops it again whenever {guest.outlook.fails_back_to} returns. Its time allows for a second boot."
        )
    return ComeBackRow(guest.sid, result, expected=expected, nodes=nodes, seen=seen)


def _measured(crash: MeasuredCrash) -> str:
    day, _, _ = crash.at.partition("T")
    return f"After a real crash on {day}, it was back within {length(crash.seconds)} (run {crash.run})."


def _reasons(guest: GuestRecovery) -> Iterator[str]:
    """Yield the sentences that explain why the guest isn't proven."""
    if not guest.outlook.restarts:
        yield f"It would stay down: {guest.outlook.why}."
        return
    if guest.outlook.why:
        yield f"It may stay down: {guest.outlook.why}."
    if guest.missing_memory:
        yield f"{words.capital(may_lack_memory(guest.sid, guest.outlook.nodes, guest.missing_memory).headline)}."
    # ``shown`` maps each thing that it needs on its recovery nodes to the outcome of its trial
    if FAILED in guest.shown.values():
        yield "A trial failed on its recovery node."
    if guest.boot and (guest.boot.missing or guest.lacked):
        yield _missing(guest, guest.boot)
    elif guest.in_time in _LATE:
        yield _LATE[guest.in_time]
    elif guest.doubt:
        yield f"A test failed: {guest.doubt}."
    elif guest.stale is not None:
        yield guest.stale
    elif guest.outlook.rto is None:
        yield "The inventory gives it no RTO."
    elif guest.boot is None:
        yield "Its boot was never measured."
    elif guest.in_time is InTime.UNKNOWN:
        yield _why_unknown(guest)
    elif UNSEEN in guest.shown.values():
        yield "Not all that it needs was tried on its recovery node."


def _why_unknown(guest: GuestRecovery) -> str:
    """Return why a guest isn't proven, although its boot is timed and lacked no service."""
    if guest.boot and not guest.boot.can_prove:
        return "We didn't see all that it offers come back."
    if guest.may_need_neighbours:
        return "We saw it boot only while the other guests of its node ran, and it may need one."
    if absent := guest.needs.absent_guests:
        return f"It needs {listed(absent)}, whose return isn't proven."
    if guest.may_give_up:
        return f"No HA rule keeps it apart from {listed(guest.not_kept_apart)}."
    if guest.may_wait_longer:
        return f"It may have to wait longer for {listed(guest.not_kept_apart)} than its copy did."
    if not guest.failovers:
        return "No failover was measured."
    if unproven := guest.unproven_needs:
        return f"It depends on {listed(unproven)}, whose return isn't proven."
    return "HA may start other guests with it than when it was timed, so it may miss its RTO."


def _with_others(guest: GuestRecovery) -> Iterator[str]:
    """Yield with how many guests it has booted, what it needs, and the conditions of its time."""
    boot = guest.boot
    needs = guest.needs
    together = guest.outlook.starts_together
    if boot and boot.group and boot.group.had_less_memory:
        yield "Its copy got only half its memory, because its node had too little free."
    if boot is None or boot.missing:
        return
    if guest.booted_with > 1:
        yield f"Its copy booted in a group of {guest.booted_with}."
    elif boot.by != Timed.RESTART:
        yield "Its copy booted alone."
    if together > guest.booted_with:
        yield f"HA may start {together} guests at once."
    if guest.stretch >= 1:
        yield f"So we count {length(boot.high + guest.stretch)} for its boot."
    if needs.guests and not (needs.gives_up or needs.resumes):
        yield f"It has asked for {listed(needs.guests)}, so it counts as back no sooner."
    elif needs.guests and not needs.gives_up:
        yield f"It waits for {listed(needs.guests)}, and is back {length(needs.resumes)} later."
    elif needs.guests and not guest.may_give_up:
        yield f"It needs {listed(needs.guests)}. Its time holds only while HA's rules keep them apart."
    elif needs.guests:
        yield f"It needs {listed(needs.guests)}, and may give up if it starts first."
    elif boot.group and boot.lacked_alone is not None and not (boot.lacked_alone or boot.group.unmet or needs.asked):
        yield "It needs no other machine."
    if awaited := [sid for sid in needs.asked if sid in guest.awaited]:
        yield f"It asks for {listed(awaited)}, so it counts as back no sooner."
    if others := [sid for sid in needs.asked if sid not in guest.awaited]:
        yield f"It asks for {listed(others)}, but its services run without that."
    if guest.rests_on_inventory:
        yield "Its time holds only if it needs no other guest, as the inventory says."
    if outside := guest.outlook.outside_needs:
        yield f"Its time holds only while it can reach {listed(outside)}, as the inventory says."


def _shown(guest: GuestRecovery) -> Iterator[str]:
    """Yield what was seen to work on the guest's recovery nodes, and what wasn't."""
    outcome_by_need = dict(guest.shown)
    # the guest itself has booted on every node on which HA would start it
    if guest.boot and {*guest.outlook.nodes} <= {*guest.boot.nodes}:
        outcome_by_need["its own boot"] = PASSED

    def having(outcome: str) -> str:
        return listed([need for need in outcome_by_need if outcome_by_need[need] == outcome])

    yield f"Worked there: {having(PASSED)}." if having(PASSED) else "Nothing was seen to work there."
    if having(FAILED):
        yield f"Failed: {having(FAILED)}."
    if having(UNSEEN):
        yield f"Not tried there: {having(UNSEEN)}."


def _boot(boot: Timed | None) -> Iterator[str]:
    """Yield a sentence that says how the guest's boot was timed, or that it didn't finish; none if it wasn't timed."""
    if boot and boot.unfinished:
        yield _filled(_UNFINISHED, boot)
    elif boot and boot.missing:
        yield _filled(_INCOMPLETE, boot)
    elif boot and boot.ended:
        yield _filled(_BOOTS.get(boot.by, ""), boot)
        yield _offered(boot)
        yield from _unseen(boot.services or Services())
    elif boot:
        yield _filled(_FIRST_RESPONSES.get(boot.by, ""), boot)


def _offered(boot: Timed) -> str:
    """Return the sentence about what the guest offered at the end of its boot. It claims no more than we saw."""
    services = boot.services
    if boot.is_by_probes:
        return "Its probes responded."
    if services is None or not services.compared:
        return "We couldn't compare its services with those that it had."
    ports = sorted(set(services.ports).difference(services.held))
    if not ports:
        return f"Its services ran after {length(boot.high)}."
    if services.from_network or services.declared:
        return f"It responds on {listed([str(port) for port in ports], _MOST_PORTS)} after {length(boot.high)}."
    return f"{words.capital(named_ports(ports, _MOST_PORTS))} accepted after {length(boot.high)}."


def _unseen(services: Services) -> Iterator[str]:
    """Yield a sentence for each reason for which the boot proves nothing, although it lacked no service."""
    if services.unanswered:
        yield f"Docker or systemd holds {named_ports(services.unanswered)}, and we didn't see the application respond."
    if services.not_in_backup:
        yield f"Its backup is older than {listed(services.not_in_backup)}."
    if services.empty_disks:
        yield f"Its copy lacked the data of {listed(services.empty_disks)}."
    if services.doubtful:
        yield f"We didn't see {listed(services.doubtful)} come back."


def _missing(guest: GuestRecovery, boot: Timed) -> str:
    if units := boot.not_enabled or (boot.services.not_enabled if boot.services else ()):
        return f"It comes up without {listed(units)}, because nobody has enabled that."
    if boot.by == Timed.RESTART and boot.missing:
        stop = "its crash" if boot.after_failover else "our restart"
        return f"It came back from {stop} without {listed(boot.missing)}."
    missing = guest.lacked or boot.missing
    if boot.group and boot.group.unmet:
        return f"Its restored copy came up without {listed(missing)}, and asked for {listed(boot.group.unmet)} in vain."
    return f"Its restored copy came up without {listed(missing)}, which may need another machine."


def _filled(template: str, timed: Timed) -> str:
    low = length(timed.low)
    high = length(timed.high)
    return template.format(time=high if low == high else f"{low} to {high}", high=high, run=timed.run)
