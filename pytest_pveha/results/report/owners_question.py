"""The owner's question, with which page one begins: If a node fails, how long are my guests down?"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from pytest_pveha.judge import slow_phase
from pytest_pveha.judge.display_names import stayed_down
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_tests import Claim, JudgedTest
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.results.report import lost_data
from pytest_pveha.results.report.causes import GuestNames, causes, classic_first
from pytest_pveha.results.report.guest_time import GuestTime
from pytest_pveha.results.report.without_ha_guests import HandOver
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import AcceptanceCriterion, Kind, State
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.lists import listed

_MOST_NAMED: Final = 3
_MOST_LIMITED: Final = 8
"""How many proven guests a sentence names whose time has a condition."""
_LONGEST_DETAILS: Final = 240
_NO_PROMISE: Final = "Until that is corrected, we can't promise how soon your guests are back."
NOT_TIMED: Final = "It doesn't include a file system's or database's own recovery after a crash."
_SLOW_PHASES: Final = {
    slow_phase.FENCING: "HA took too long to fence the node.",
    slow_phase.START: "Its new node took too long to start it.",
    slow_phase.BOOT: "It took too long to boot.",
    slow_phase.NONE: "No phase was unusually slow, so HA's own timers need more time than you allow.",
}


@dataclass(frozen=True, slots=True)
class SlowGuest:
    name: str = ""
    seconds: int = 0
    """The upper bound of its forecast."""
    rto: float | None = None


@dataclass(frozen=True, slots=True)
class Answer:
    """Whole sentences. The names of the fields are its keys in acceptance.json."""

    lead: str = ""
    basis: str = ""
    """What was measured and what is calculated, or why a guest stayed down."""
    limits: str = ""
    """The guests and nodes for which the lead doesn't hold, or holds only in part."""
    within: float | None = None
    """The seconds that the lead promises; None if it promises nothing."""
    rto: float | None = None
    """The RTO of the guest that takes so long."""
    late_guest: str = ""
    at_least: float | None = None
    """These two are set if the lead calculates that a guest would miss its RTO."""
    slowest_proven: str = ""
    """The guest that takes as long as ``within``."""
    slowest_unproven: SlowGuest | None = None
    """A guest without a proof that may take longer than that."""
    lost_data: str = ""
    """How much data a failover loses, if the lead promises a time."""
    conditions: Sequence[str] = ()
    """Those of the limits that a table of the guests doesn't show."""

    @property
    def details(self) -> list[str]:
        """The basis and the limits as the items of a list."""
        others = self.limits.removesuffix(words.joined(*self.conditions)).strip()
        return list(filter(None, [self.basis, others, *self.conditions]))


@dataclass(frozen=True, slots=True)
class KnownSite:
    """What a run or a record knows about a site."""

    needs: Sequence[AcceptanceCriterion]
    forecasts: Sequence[GuestRecovery]
    rtos: Mapping[str, float]
    failovers: Mapping[str, Timed]
    failed_tests: Sequence[JudgedTest]
    names: GuestNames
    on_test_guests: bool
    hand_over: HandOver = HandOver()  # noqa: RUF009 (it is frozen)
    rpos: Mapping[str, float] = field(default_factory=dict)

    def of(self, kind: Kind) -> list[AcceptanceCriterion]:
        return [need for need in self.needs if need.kind is kind]


class _Proven(NamedTuple):
    """A guest whose return within its RTO is proven."""

    sid: str
    name: str
    seconds: int
    rto: float
    boot: Timed


class _Late(NamedTuple):
    test: JudgedTest
    claim: Claim


def answer(site: KnownSite) -> Answer | None:
    """Return the answer; None if nothing is known about guests under HA. After any failure, it promises nothing."""
    if late := _late_guests(site.failed_tests):
        return _after_late_recovery(late, site.names)
    has_ha_guests = site.of(Kind.GUEST) and site.of(Kind.NODE)  # a standby needs guests, and loses no node
    has_failed = site.failed_tests or any(need.state is State.FAILED for need in site.needs)
    if not site.forecasts and not has_ha_guests and (has_failed or not _has_proven_failover(site)):
        return None
    if has_failed:
        return _failure(site)
    if not site.of(Kind.GUEST):
        return _without_ha_guests(site)
    proven = _proven_guests(site)
    unproven = _slowest_unproven(site, proven)
    if not proven:
        lead = "We can't say yet how soon your guests are back if a node fails."
        limits = words.joined(_may_take(unproven), *_without_ha(site))
        return Answer(lead, _measured_so_far(site), limits, slowest_unproven=unproven)
    slowest = max(proven, key=lambda guest: (guest.seconds, -guest.rto))
    promise = f"If a node fails, {_who(site, proven)} back within {length(slowest.seconds)}."
    conditions = (*_conditions(site, proven), *_untested_nodes(site), *_booted_with_fewer(site, proven))
    return Answer(
        lead=words.joined(promise, _allowed(slowest, proven)),
        basis=_basis(site, slowest, has_slower=unproven is not None),
        limits=words.joined(*_left_out(site, proven, unproven), *conditions),
        within=slowest.seconds,
        rto=slowest.rto,
        slowest_proven=slowest.name,
        slowest_unproven=unproven,
        lost_data=_lost_data(site),
        conditions=conditions,
    )


def _without_ha_guests(site: KnownSite) -> Answer:
    """Return what later guests can count on, if the cluster is empty or none of its guests is under HA."""
    stay_down = "If a node fails, its guests stay down, because none is under HA."
    found = site.hand_over
    if not _has_proven_failover(site):
        return Answer(stay_down)
    limits = words.joined(*_untested_nodes(site), *found.limits())
    if site.forecasts:
        times = found.times(site.failovers, "Under HA, a guest would restart")
        return Answer(stay_down, words.joined(times, found.room), limits)
    times = found.times(site.failovers, "If a node fails, HA restarts a guest")
    return Answer(f"The cluster was empty. {times}", found.room, limits)


def _has_proven_failover(site: KnownSite) -> bool:
    return bool(site.failovers) and any(node.state is State.PROVEN for node in site.of(Kind.NODE))


def _untested_nodes(site: KnownSite) -> Iterator[str]:
    if untested := [node.name for node in site.of(Kind.NODE) if node.state is not State.PROVEN]:
        yield f"The loss of {listed(untested, _MOST_NAMED)} isn't proven by a test."


# --- the guests are back in time


def _proven_guests(site: KnownSite) -> list[_Proven]:
    """Return the proven guests whose forecast has a timed boot, and is within their present RTO."""
    forecasts = {forecast.sid: forecast for forecast in site.forecasts}
    proven = []
    for guest in site.of(Kind.GUEST):
        forecast = forecasts.get(guest.id)
        rto = site.rtos.get(guest.id)
        if guest.state is not State.PROVEN or forecast is None or rto is None:
            continue
        if forecast.boot is None or not forecast.outlook.restarts or forecast.latest > rto:
            continue
        proven.append(_Proven(guest.id, guest.name, forecast.latest, rto, forecast.boot))
    return proven


def _slowest_unproven(site: KnownSite, proven: Sequence[_Proven]) -> SlowGuest | None:
    """Return the HA guest with the latest forecast, if that is later than those of all proven guests."""
    promised = max((guest.seconds for guest in proven), default=0)
    names = {guest.id: guest.name for guest in site.of(Kind.GUEST)}
    slower = []
    for guest in site.forecasts:
        if guest.sid in names and guest.boot and guest.outlook.restarts and guest.latest > promised:
            slower.append(SlowGuest(names[guest.sid], guest.latest, site.rtos.get(guest.sid)))
    return max(slower, key=lambda guest: guest.seconds, default=None)


def _may_take(guest: SlowGuest | None) -> str:
    """Return a sentence if the guest may miss its RTO. A shorter time without a proof would read like a promise."""
    if guest is None or guest.rto is None or guest.seconds <= guest.rto:
        return ""
    return f"{guest.name} may take {length(guest.seconds)}."


def _who(site: KnownSite, proven: Sequence[_Proven]) -> str:
    """Return the subject and verb of the lead, such as "2 of your 3 HA guests are"."""
    under_ha = len(site.of(Kind.GUEST))
    if len(proven) == 1:
        return f"{proven[0].name} is"
    if len(proven) < under_ha:
        return f"{len(proven)} of your {under_ha} HA guests are"
    if any(not forecast.outlook.ha for forecast in site.forecasts):
        return f"your {under_ha} HA guests are"
    return "your guests are"


def _allowed(slowest: _Proven, proven: Sequence[_Proven]) -> str:
    if all(guest.rto == slowest.rto for guest in proven):
        return f"You allow {limit(slowest.rto)}."
    return f"You allow {limit(slowest.rto)} for the slowest. The others meet their own limits."


def _basis(site: KnownSite, slowest: _Proven, *, has_slower: bool) -> str:
    """Return the terms of the promised time, each with whether it was measured."""
    forecast = next(guest for guest in site.forecasts if guest.sid == slowest.sid)
    time = GuestTime.of(forecast.row(), slowest.rto, site.names.guests)
    assert time is not None
    who = "The slowest proven guest" if has_slower else "The slowest"
    return f"{who} is {slowest.name}: {time.in_words}. {NOT_TIMED}"


def _lost_data(site: KnownSite) -> str:
    """Return the sentences about all HA guests, proven or not."""
    names = {guest.id: guest.name for guest in site.of(Kind.GUEST)}
    loses = {guest.sid: guest.outlook.loses for guest in site.forecasts}
    return lost_data.sentences([lost_data.DataLoss(names[sid], loses.get(sid), site.rpos.get(sid)) for sid in names])


def _failover(site: KnownSite) -> str:
    failover = "the time until HA restarted " + ("a test guest" if site.on_test_guests else "a guest")
    if not site.failovers:
        return failover
    return f"{failover} (up to {length(math.ceil(max(timed.high for timed in site.failovers.values())))})"


def _measured_so_far(site: KnownSite) -> str:
    if not site.failovers:
        return ""
    return f"We measured {_failover(site)}. Each guest's own boot comes on top, and no guest's return is proven yet."


def _left_out(site: KnownSite, proven: Sequence[_Proven], slower: SlowGuest | None) -> Iterator[str]:
    """Yield the sentences about the guests that the answer doesn't cover."""
    covered = {guest.sid for guest in proven}
    if others := [guest.name for guest in site.of(Kind.GUEST) if guest.id not in covered]:
        yield f"That isn't proven for {listed(others, _MOST_NAMED)}."
    yield _may_take(slower)
    yield from _without_ha(site)


def _booted_with_fewer(site: KnownSite, proven: Sequence[_Proven]) -> Iterator[str]:
    with_fewer = {guest.sid for guest in site.forecasts if guest.booted_with_fewer}
    if names := [guest.name for guest in proven if guest.sid in with_fewer and not guest.boot.had_its_neighbours]:
        yield f"{listed(names, _MOST_NAMED)} booted with fewer guests than HA may start at once, and may be slower."


def _conditions(site: KnownSite, proven: Sequence[_Proven]) -> Iterator[str]:
    """Yield a sentence for the guests whose time rests on the inventory's word, or on HA's rules."""
    names = {guest.sid: guest.name for guest in proven}
    forecasts = [guest for guest in site.forecasts if guest.sid in names]
    if needing := [guest for guest in forecasts if guest.outlook.outside_needs]:
        machines = sorted(set[str]().union(*(guest.outlook.outside_needs for guest in needing)))
        who = listed([names[guest.sid] for guest in needing], _MOST_LIMITED)
        needed = listed(machines, _MOST_LIMITED)
        yield f"For {who}, the time holds only while {needed} can be reached and nothing else is needed."
    if vouched := [names[guest.sid] for guest in forecasts if guest.rests_on_inventory]:
        yield f"For {listed(vouched, _MOST_LIMITED)}, the time holds only if no other guest is needed."
    if apart := [names[guest.sid] for guest in forecasts if guest.needs.guests and guest.needs.gives_up]:
        yield f"For {listed(apart, _MOST_LIMITED)}, the time holds only while HA keeps needed guests on other nodes."


def _without_ha(site: KnownSite) -> Iterator[str]:
    names = [site.names.guests.get(guest.sid, guest.outlook.name) for guest in site.forecasts if not guest.outlook.ha]
    if len(names) == 1:
        yield f"{names[0]} isn't under HA, and stays down with its node."
    elif names:
        yield f"{len(names)} guests aren't under HA, and stay down with their node: {listed(names, _MOST_NAMED)}."


# --- something has failed


def _late_guests(tests: Sequence[JudgedTest]) -> list[_Late]:
    """Return the recoveries that missed their RTO: production before test guests, and the longest first."""
    late = []
    for test in tests:
        late += [_Late(test, claim) for claim in test.claims_of("recovery_time") if claim.verdict == "rejected"]
    late.sort(key=lambda recovery: classic_first(recovery.test.id))  # several tests may judge one recovery
    return sorted(late, key=lambda recovery: (recovery.claim.test_guest, -recovery.claim.at_worst))


def _after_late_recovery(late: Sequence[_Late], names: GuestNames) -> Answer:
    """Return the answer about the first late guest. If its test has found the cause, that comes first."""
    test, claim = late[0]
    effect = names.sentence(stayed_down(claim.subject, claim, test.id))
    others = {recovery.claim.subject for recovery in late} - {claim.subject}
    also = f"{counted(len(others), 'other guest')} missed the limit too." if others else ""
    limits = words.joined(also, _NO_PROMISE)
    cause = test.cause
    if cause is None:
        return Answer(effect, limits=limits)
    if phase := cause.fields.get(slow_phase.FIELD):
        return Answer(effect, _SLOW_PHASES.get(phase, ""), limits)
    if cause.code == "recovery_time":
        return Answer(effect, "The test didn't see why.", limits)
    details = names.sentence(words.first_sentences(cause.details, _LONGEST_DETAILS))
    return Answer(words.joined(names.sentence(cause.headline), effect), details, limits)


def _too_slow(site: KnownSite, failed: Sequence[AcceptanceCriterion]) -> Answer | None:
    """Return the answer about the slowest of these guests; None unless each is calculated to miss its RTO."""
    forecasts = {forecast.sid: forecast for forecast in site.forecasts}
    earliest_return = {}
    for guest in failed:
        forecast = forecasts.get(guest.id)
        rto = site.rtos.get(guest.id)
        if forecast is None or forecast.boot is None or not forecast.outlook.restarts:
            return None
        if rto is None or forecast.earliest <= rto:
            return None
        earliest_return[guest.id] = math.floor(forecast.earliest)
    slowest = max(failed, key=lambda guest: earliest_return[guest.id])
    at_least = earliest_return[slowest.id]
    rto = site.rtos[slowest.id]
    others = [guest.name for guest in failed if guest is not slowest]
    return Answer(
        lead=f"If a node fails, {slowest.name} would be down for at least {length(at_least)}. You allow {limit(rto)}.",
        basis="That is calculated from the time that HA needs to restart it, and from its measured boot.",
        limits=f"{listed(others, _MOST_NAMED)} would be late too." if others else "",
        rto=rto,
        late_guest=slowest.name,
        at_least=at_least,
    )


def _failure(site: KnownSite) -> Answer:
    """Return the answer after a failure other than a measured late recovery: of a guest, a test or a requirement."""
    if guests := [guest for guest in site.of(Kind.GUEST) if guest.state is State.FAILED]:
        if too_slow := _too_slow(site, guests):
            return too_slow
        first = guests[0]
        names = listed([guest.name for guest in guests], _MOST_NAMED)
        lead = f"If a node fails, {names} would not come back as promised."
        why = first.why if len(guests) == 1 else f"{first.name}: {first.why}"
        return Answer(lead, words.first_sentences(why, 2 * _LONGEST_DETAILS) if first.why else "")
    if reasons := causes(site.failed_tests, site.names):
        return Answer(reasons[0].sentence, limits=_NO_PROMISE)
    failed = next(need for need in site.needs if need.state is State.FAILED)
    why = words.first_sentences(failed.why, 2 * _LONGEST_DETAILS)
    if failed.kind is Kind.OTHER and failed.id.startswith("test"):  # steps and checks have other ids
        lead = f"The test {failed.label} failed in an earlier run, and that still counts against the acceptance."
        return Answer(lead, why, "If that test was wrong, correct and repeat it, or waive it in the inventory.")
    return Answer(f"{failed.label} has failed.", why, _NO_PROMISE)
