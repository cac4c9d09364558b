"""The table "Would it come back?" in words, for the report and the record."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.shown_on_nodes import FAILED, PASSED, UNSEEN
from pytest_pveha.judge.stored_come_back import GuestComeBack, InTime
from pytest_pveha.logbook.kinds import MeasuredCrash, RecoveryTimes, Services, Timed
from pytest_pveha.results.report import result_texts
from pytest_pveha.results.report.causes import names_on_cluster
from pytest_pveha.results.report.guest_time import GuestTime
from pytest_pveha.results.report.lost_data import DataLoss
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.terms import words
from pytest_pveha.terms.come_back import Term, may_lack_memory
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.lists import listed, named_ports

TIME: Final = "Its time, and the parts of that"
COLUMNS: Final = {"Guest": 11, "Result": 11, "RTO": 7, TIME: 25, "Recovery node": 9, "What was seen": 37}
"""Heading → percent of the width."""
HOW: Final = (
    "Each time is the longest way on which the loss of the guest's node can end. HA's wait is the longest that its "
    "timers allow when that node is the CRM master, or a measured one if that was longer."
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
_NOTHING: Final[Mapping[str, Any]] = MappingProxyType({})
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
    """The cells of ``COLUMNS``, and the figures behind them. Further lines of a cell explain its first one."""

    guest: str
    result: str
    rto: str = ""
    expected: str = ""
    nodes: str = ""
    seen: str = ""
    time: GuestTime | None = None
    loss: DataLoss | None = None
    """None without HA."""

    @property
    def cells(self) -> list[str]:
        seen = f"{self.seen}\n{self.loss.explained}" if self.loss and self.time else self.seen
        return [self.guest, self.result, self.rto, self.expected, self.nodes, seen]

    def named(self, names: Mapping[str, str]) -> ComeBackRow:
        """Return the row with the guests' names."""
        return self._replace(
            guest=words.named(self.guest, names),
            result=words.named(self.result, names, with_ids=False),
            seen=words.named(self.seen, names, with_ids=False),
        )

    @property
    def is_fine(self) -> bool:
        """Whether it is proven without any remark."""
        return self.result == result_texts.PROVEN


class Section(NamedTuple):
    note: str
    rows: Mapping[str, ComeBackRow]
    """By the guests' ids."""


def rows(
    forecasts: Sequence[GuestRecovery],
    needs: Iterable[AcceptanceCriterion],
    limits: Mapping[str, float],
    *,
    known: Mapping[str, str] = _NOTHING,
    rpos: Mapping[str, float] = _NOTHING,
    stored: Mapping[str, GuestComeBack] = _NOTHING,
) -> list[ComeBackRow]:
    """Return a row for each guest: the worst first, and then the slowest.

    Args:
        needs: what the acceptance needs. A guest's state there replaces its forecast's own result.
        limits: each guest's RTO.
        known: the guests' names.
        stored: the rows of a verdict, whose terms are shown as they are.
    """
    needs_without_row = {need.id: need for need in needs if need.kind is Kind.GUEST}
    table = []
    for guest in forecasts:
        need = needs_without_row.pop(guest.sid, None)
        time = GuestTime.of(stored.get(guest.sid) or guest.row(), limits.get(guest.sid), known)
        loss = DataLoss(guest.sid, guest.outlook.loses, rpos.get(guest.sid)) if guest.outlook.ha else None
        table.append(_row(guest, need.state if need else word(guest), time)._replace(loss=loss))
    for need in needs_without_row.values():  # those that are left have no forecast
        table.append(ComeBackRow(need.id, f"{need.state}\n{need.why}".rstrip(), seen="nothing"))
    table = [row._replace(rto=limit(limits[row.guest])) if row.guest in limits else row for row in table]
    table.sort(key=lambda row: -row.time.seconds if row.time else 0)
    # the first line of a result is its word, such as "proven"
    return sorted(table, key=lambda row: _RESULTS.index(row.result.partition("\n")[0]))


def rtos(forecasts: Iterable[GuestRecovery]) -> dict[str, float]:
    """Return the RTOs that a run knew."""
    return {guest.sid: guest.outlook.rto for guest in forecasts if guest.outlook.rto is not None}


def section(run: StoredRun, known: Mapping[str, str], needs: Iterable[AcceptanceCriterion]) -> Section | None:
    """Return the report's section; None if the run has no answers. ``known`` are the guests' names."""
    come_back = run.verdict.come_back
    if come_back is None or not run.forecasts:
        return None
    every_name = {**names_on_cluster(run.forecasts), **known}
    stored = {row.guest: row for row in come_back.guests if row.terms}
    guests = rows(run.forecasts, needs, rtos(run.forecasts), known=every_name, stored=stored)
    return Section(how(come_back.failovers), {row.guest: row.named(every_name) for row in guests})


def how(failovers: Mapping[str, Timed]) -> str:
    """Return how the times are calculated, with the failovers that were measured."""
    rounded = {lost: replace(timed, high=math.ceil(timed.high)) for lost, timed in failovers.items()}
    measured = [_filled(_FAILOVERS.get(lost, ""), timed) for lost, timed in rounded.items()]
    return words.joined(HOW, *measured, "" if measured else "No run has measured a failover.")


def boot_seconds(guest: GuestRecovery) -> float:
    """Return the guest's boot in whole seconds, as its sum has it if it is a part of that."""
    own = (term.seconds for term in guest.terms if term.name == Term.BOOT and not term.guest)
    return next(own, math.ceil(guest.boot.high) if guest.boot else 0)


def word(guest: GuestRecovery) -> str:
    return result_texts.word(guest.outcome)


def _row(guest: GuestRecovery, result_word: str, time: GuestTime | None) -> ComeBackRow:
    """Return a guest's row. ``result_word`` is its result, which may rest on earlier runs too."""
    if not guest.outlook.ha:
        why = "It isn't under HA, so it stays down with its node."
        return ComeBackRow(guest.sid, f"{result_texts.NO_RESULT}\n{why}", nodes="none")
    needs_earlier_runs = result_word == result_texts.PROVEN and word(guest) != result_texts.PROVEN
    reasons = ["Earlier runs have proven the rest."] if needs_earlier_runs else _reasons(guest)
    result = "\n".join([result_word, *dict.fromkeys(reasons)])
    nodes = " or ".join(guest.outlook.nodes) or "none"
    if time is None:
        return ComeBackRow(guest.sid, result, expected="stays down", nodes=nodes)
    total = f"within {time.total}" if result_word == result_texts.PROVEN else f"may take {time.total}"
    parts = [f"{part.time}: {part.name} ({part.source})" for part in time.parts]
    expected = "\n".join([total if guest.boot else f"{total}, plus its boot", *parts])
    return ComeBackRow(guest.sid, result, expected=expected, nodes=nodes, seen="\n".join(_seen(guest)), time=time)


def _seen(guest: GuestRecovery) -> Iterator[str]:
    yield from _shown(guest)
    if guest.crash:
        yield _measured(guest.crash)
    yield from _boot(guest.boot and replace(guest.boot, high=boot_seconds(guest)))
    yield from _with_others(guest)
    if guest.lock_wait:
        yield f"Its time allows for a restart of {guest.outlook.lowest_id} before its fence."
    if guest.outlook.fails_back_to:
        yield f"HA stops it again whenever {guest.outlook.fails_back_to} returns. Its time allows for a second boot."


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
    if guest.leased_by:
        return f"It gets its address by DHCP from {listed(guest.leased_by)}, which may fail together with it."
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
    if needs.guests and not (needs.gives_up or needs.resumes):
        yield f"It has asked for {listed(needs.guests)}, so it counts as back no sooner."
    elif needs.guests and not needs.gives_up:
        yield f"It waits for {listed(needs.guests)}, and then reconnects."
    elif needs.guests and not guest.may_give_up:
        yield f"It needs {listed(needs.guests)}. Its time holds only while HA's rules keep them apart."
    elif needs.guests:
        yield f"It needs {listed(needs.guests)}, and may give up if it starts first."
    elif _needs_nothing(boot):
        yield "It needs no other machine."
    if awaited := [sid for sid in needs.asked if sid in guest.awaited]:
        yield f"It asks for {listed(awaited)}, so it counts as back no sooner."
    if others := [sid for sid in needs.asked if sid not in guest.awaited]:
        yield f"It asks for {listed(others)}, but its services run without that."
    if guest.rests_on_inventory:
        yield "Its time holds only if it needs no other guest, as the inventory says."
    if outside := guest.outlook.outside_needs:
        yield f"Its time holds only while it can reach {listed(outside)}, as the inventory says."


def _needs_nothing(boot: Timed) -> bool:
    group = boot.group
    if group is None or boot.lacked_alone is None:
        return False
    return not (boot.lacked_alone or group.unmet or group.also_asked or group.leased_by)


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
        return f"It responds on {ports_of(boot)} after {length(boot.high)}."
    return f"{words.capital(named_ports(ports, _MOST_PORTS))} accepted after {length(boot.high)}."


def ports_of(boot: Timed) -> str:
    """Return the ports on which the guest has responded, such as "22 and 443"; empty if we know none."""
    ports = sorted(set(boot.services.ports).difference(boot.services.held)) if boot.services else []
    return listed([str(port) for port in ports], _MOST_PORTS) if ports else ""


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
    low = length(min(timed.low, timed.high))
    high = length(timed.high)
    return template.format(time=high if low == high else f"{low} to {high}", high=high, run=timed.run)
