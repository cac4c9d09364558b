"""The table of guests on page one: the unproven and the slowest, a line for the rest, and one for those without HA."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.acceptance.proving.gaps import ONLY_BY_A_RESTORE
from pytest_pveha.acceptance.record_tables import place_of
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.results.report import come_back, places
from pytest_pveha.results.report.guest_time import GuestTime
from pytest_pveha.results.report.lost_data import DataLoss
from pytest_pveha.terms import words
from pytest_pveha.terms.come_back import QUESTION
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.lists import listed

COLUMNS: Final = {"Guest": 20, "Back within": 23, "Allowed": 9, "Lost data": 14, "What we saw": 34}
"""Heading → percent of the width."""
WITHOUT_HA: Final = "Guests without HA"

_MOST_NAMED: Final = 4
_MOST_UNPROVEN: Final = 3
_WORST_FIRST: Final = (State.FAILED, State.MISSING, State.UNPROVABLE, State.EXCEPTED, State.PROVEN)


@dataclass(frozen=True, slots=True)
class GuestLine:
    """One guest, or several."""

    name: str
    place: str
    """Where the record says more."""
    within: str
    allowed: str = ""
    loss: DataLoss | None = None
    saw: str = ""
    state: State | None = None
    """None for guests without HA."""
    time: GuestTime | None = None
    """What its bar shows."""

    @property
    def lacks_proof(self) -> bool:
        return self.state not in (None, State.PROVEN)


@dataclass(frozen=True, slots=True)
class _Guest:
    needed: AcceptanceCriterion
    forecast: GuestRecovery | None
    time: GuestTime | None
    rto: float | None
    loss: DataLoss

    @property
    def seconds(self) -> float:
        return self.time.seconds if self.time else 0.0


def guest_lines(record: Record, names: Mapping[str, str]) -> list[GuestLine]:
    """Return the table's lines. After a failure the record promises no time, so it has only the failed guests."""
    answer = record.answer
    if answer is None:
        return []
    guests = sorted(_guests(record, names), key=lambda guest: (_WORST_FIRST.index(guest.needed.state), -guest.seconds))
    unproven = [guest for guest in guests if guest.needed.state is not State.PROVEN]
    if record.outcome.is_failure:
        return list(_unproven([guest for guest in unproven if guest.needed.state is State.FAILED], names))
    lines = list(_unproven(unproven, names))
    if answer.within is not None:
        named, rest = _first(guests[len(unproven) :], max(2, _MOST_NAMED - len(lines)))
        lines += map(_proven, named)
        lines += [_rest(rest)] if rest else []
    if without_ha := [names.get(guest.sid, guest.sid) for guest in record.forecasts if not guest.outlook.ha]:
        who = f"{counted(len(without_ha), 'guest')} without HA"
        saw = f"Nothing restarts {listed(without_ha, 3)} on another node."
        lines.append(GuestLine(who, place_of(WITHOUT_HA), "down with the node", saw=saw))
    return lines


def _guests(record: Record, names: Mapping[str, str]) -> Iterator[_Guest]:
    forecasts = {forecast.sid: forecast for forecast in record.forecasts}
    for needed in record.completeness.of(Kind.GUEST):
        forecast = forecasts.get(needed.id)
        rto = record.rtos.get(needed.id)
        time = GuestTime.of(forecast.row(), rto, names) if forecast else None
        loss = DataLoss(needed.name, forecast.outlook.loses if forecast else None, record.rpos.get(needed.id))
        yield _Guest(needed, forecast, time, rto, loss)


def _first(guests: Sequence[_Guest], most: int) -> tuple[Sequence[_Guest], Sequence[_Guest]]:
    """Return those that get their own line, and the others. A single further guest gets one too."""
    return (guests, ()) if len(guests) <= most + 1 else (guests[:most], guests[most:])


def _unproven(guests: Sequence[_Guest], names: Mapping[str, str]) -> Iterator[GuestLine]:
    """Yield lines without a time, because one below the RTO would read like a promise."""
    named, rest = _first(guests, _MOST_UNPROVEN)
    for guest in named:
        needed = guest.needed
        why = words.named(words.first_sentences(needed.why, 0), names, with_ids=False) or "No run has proven it yet."
        late = guest.time if guest.time and guest.time.is_late else None
        is_untimed = guest.forecast is not None and guest.forecast.boot is None and not guest.forecast.outlook.why
        if is_untimed and guest.time and not late and needed.state is not State.FAILED:
            _, _, obstacle = needed.why.partition(ONLY_BY_A_RESTORE)
            why = words.joined("We haven't timed its boot.", words.first_sentences(obstacle.strip(), 0))
        place = places.of_guest(needed.id)
        yield GuestLine(needed.name, place, needed.state, _allowed([guest]), guest.loss, why, needed.state, late)
    if rest:
        who = f"{len(rest)} more guests"
        saw = f"We have no proof for {listed([guest.needed.name for guest in rest], 3)}."
        yield GuestLine(who, place_of(QUESTION), "not proven", _allowed(rest), _loss(rest), saw, rest[0].needed.state)


def _proven(guest: _Guest) -> GuestLine:
    waits = f"It waits for {listed(guest.time.waits_for, 2)}." if guest.time and guest.time.waits_for else ""
    return GuestLine(
        guest.needed.name,
        places.of_guest(guest.needed.id),
        length(guest.seconds),
        _allowed([guest]),
        guest.loss,
        words.joined(_saw(guest.forecast), waits),
        State.PROVEN,
        guest.time,
    )


def _saw(guest: GuestRecovery | None) -> str:
    if guest is None or guest.boot is None:
        return ""
    if guest.crash:
        return f"After a real crash, it was back within {length(guest.crash.seconds)}."
    time = length(come_back.boot_seconds(guest))
    is_restart = guest.boot.by == Timed.RESTART
    if not _was_seen_inside(guest.boot):
        ports = come_back.ports_of(guest.boot) or "its probes' ports"
        if is_restart:
            return f"After a restart, it responded on {ports} in {time}."
        return f"Its restored backup responded on {ports} in {time}."
    if is_restart:
        return f"After a restart, its services were back in {time}."
    return f"Its restored backup started its services in {time}."


def _was_seen_inside(boot: Timed) -> bool:
    return boot.services is not None and not (boot.services.from_network or boot.services.declared)


def _rest(guests: Sequence[_Guest]) -> GuestLine:
    """Return the line for the other proven guests, which are given slowest first."""
    boots = [guest.forecast.boot for guest in guests if guest.forecast and guest.forecast.boot]
    restarts = sum(boot.by == Timed.RESTART for boot in boots)
    saw = "Each started its services, after a restart or from its restored backup."
    if not all(map(_was_seen_inside, boots)):
        saw = "Each started its services or responded on its ports again."
    elif restarts == 0:
        saw = "Each one's restored backup started its services."
    elif restarts == len(boots):
        saw = "Each started its services after a restart."
    has_one_rto = len({guest.rto for guest in guests}) == 1
    return GuestLine(
        f"The other {len(guests)} guests",
        place_of(QUESTION),
        length(guests[0].seconds),
        _allowed(guests),
        _loss(guests),
        words.joined(saw, "" if has_one_rto else "Each meets its own limit."),
        State.PROVEN,
        guests[0].time if has_one_rto else None,
    )


def _allowed(guests: Sequence[_Guest]) -> str:
    rtos = sorted({guest.rto for guest in guests if guest.rto is not None})
    return " to ".join(map(limit, dict.fromkeys([*rtos[:1], *rtos[-1:]])))


def _loss(guests: Sequence[_Guest]) -> DataLoss:
    """Return the bound that holds for all these guests. There is none if one of them has none."""
    losses = [guest.loss for guest in guests]
    unknown = [loss for loss in losses if loss.seconds is None]
    if unknown:
        return unknown[0]
    greatest = max(losses, key=lambda loss: loss.seconds or 0.0)
    has_one_rpo = all(loss.rpo == greatest.rpo for loss in losses if loss.seconds)
    return greatest if has_one_rpo else greatest._replace(rpo=None)
