"""The measure ``downtime``: the total length of a guest's outages during a test. Method: contributing/judging.md."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.blind_spots import THROUGH_ITS_NODE
from pytest_pveha.judge.crashed_guests import until_services
from pytest_pveha.judge.guest_history import causes, failback_spans
from pytest_pveha.judge.guest_networks import unwatched_networks, watched_networks
from pytest_pveha.judge.intervals import Span, touches
from pytest_pveha.judge.measured import Measured, at_least, greatest, outage_between, seconds_down, seconds_up
from pytest_pveha.judge.measures.durations import gap_before_claim, usable_probes
from pytest_pveha.judge.outages import (
    LASTING,
    OBSERVES,
    Outage,
    asked_by,
    covered_time,
    downtime_probes,
    hidden,
    is_secondary,
    longest_gap,
    outages_of,
    readdressed,
)
from pytest_pveha.judge.records import SECOND, TestFacts, known
from pytest_pveha.judge.registry import Definition, HasSid, Measure
from pytest_pveha.logbook.kinds import NEVER, Samples
from pytest_pveha.terms.finding import Premise
from pytest_pveha.terms.placement import Placement
from pytest_pveha.terms.tasks import ASK_TO_MOVE, ChangeKind
from pytest_pveha.terms.who_changed import OTHERS

STOPS: Final = 90 * SECOND
"""Time (ns) in which HA stops a guest on request: two rounds, and a minute for its shutdown."""

_CHECK_CABLES: Final = "Check that each of the node's other cables and switch ports carries that VLAN, at its full MTU"


@dataclass(frozen=True, slots=True)
class _Period:
    """The part of a test in which outages count (mono ns). None leaves that end open."""

    begin: int | None
    end: int | None

    def overlaps(self, start: int | None, stop: int) -> bool:
        """Return whether the span from ``start`` to ``stop`` reaches into the period. None is an unknown start."""
        if self.begin is not None and stop < self.begin:
            return False
        return self.end is None or start is None or start < self.end


def judge_downtime(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the seconds in which one of the guest's probes had no good answer, from the fault to the last claim.

    Beside a ping, an agent adds only outages of five seconds or more. If HA's failback moves the guest home before the
    claim, only the longer of failover and failback counts. During an update every outage counts, because the whole
    update is people's work.

    A production guest that has crashed is down until its services are back.

    If a fault may have cut the guest's networks, their probes count too. Without one for each, there is no upper bound.

    Raises:
        Inconclusive: the guest wasn't watched, a probe has a gap of two periods at either end of an outage, or the
            guest was down and has also rebooted from inside.
    """
    measured = _failover_or_failback(test, subject)
    if cut := _cut_networks(test, subject):
        measured = replace(measured, about="; ".join(filter(None, [*cut, measured.about])), remedy=_CHECK_CABLES)
    if doubts := tuple(unwatched_networks(test, subject)):
        return replace(measured, value=None, high=None, doubts=doubts)
    return measured


def _cut_networks(test: TestFacts, subject: str) -> list[str]:
    """Return a clause for each of the guest's networks that was surely down for a while."""
    clauses = []
    for network in watched_networks(test, subject):
        if any(outage.low for outage in outages_of(test, network.probe)):
            what = f"pings of {network.size} bytes" if network.size else "connections"
            clauses.append(f"{what} didn't reach {network.network} on {network.node}")
    return clauses


def _failover_or_failback(test: TestFacts, subject: str) -> Measured:
    # ``moves``: this is no test, but the step that empties a node or brings its guests back
    counts_every_outage = test.update or test.moves
    failbacks = () if counts_every_outage else failback_spans(test, subject)
    if not failbacks:
        return _sum_outages(test, subject, include=lambda outage: True)

    def is_failback(outage: Outage) -> bool:
        return outage.start_low is not None and touches((outage.start_low, outage.start_high), failbacks)

    failback = _sum_outages(test, subject, include=is_failback)
    failover = _sum_outages(test, subject, include=lambda outage: not is_failback(outage))
    return _longer_of(failback, failover)


@Definition(
    judge_downtime,
    "s",
    above="{subject} was down for {value} (objective: {objective})",
    below="{subject} was down for only {value}, so the fault didn't reach it, or something undid it (expected: "
    "{objective})",
    without_proxmox=True,
    remedy="Find the outage in the test's timeline, and read the guest's tasks and its node's journal for that time",
    disproves=Premise.NOTHING,
)
def downtime(guests: Iterable[HasSid]) -> Measure:
    """Each guest's total downtime since the fault, in seconds."""
    chosen = tuple(guests)
    return Measure(guests=chosen, applies=bool(chosen))


def _longer_of(first: Measured, second: Measured) -> Measured:
    """Return the worse of two downtimes, with the greater lower bound and the greater upper bound of the two."""

    def severity(measured: Measured) -> tuple[bool, bool, float]:
        """Rank a downtime: one that never ended is worst, then one without an upper bound, then the longer one."""
        return measured.censored, measured.high is None, measured.low

    worse = max(first, second, key=severity)
    return replace(worse, low=max(first.low, second.low), high=greatest([first.high, second.high]))


def _sum_outages(test: TestFacts, subject: str, include: Callable[[Outage], bool]) -> Measured:
    """Return the total length of the guest's outages that ``include`` selects.

    There is no upper bound if the guest is still down, or if a probe stopped early. Raises Inconclusive if a probe
    missed either end of an outage, or if a reboot from inside the guest may have caused the outage.

    The lower bound is the longest certain downtime of any one probe. The upper bound covers every moment at which any
    probe may have been down.
    """
    period = _counted_period(test)
    probes = _probes_for_downtime(test, subject)
    outages_by_probe = downtime_probes(test, probes)
    of_networks = {network.probe: test.sampled(network.probe) for network in watched_networks(test, subject)}
    outages_by_probe |= {probe: outages_of(test, probe) for probe in of_networks}

    certainly_down = 0
    possibly_down: list[Span] = []
    worst_gap = 0
    why_unbounded = ""
    for probe, streaks in {**probes, **of_networks}.items():
        answers = known(streaks)
        if probe in probes:  # a network's probe begins before the fault that may cut it, which needn't be the first
            _require_baseline(test, probe, answers[0], period)
        counted = _counted_outages(test, subject, probe, outages_by_probe.get(probe, ()), period, include)
        if not counted and is_secondary(test, probe, probes):
            continue  # the gaps of a secondary probe without an outage don't widen the bounds

        probe_downtime = sum(outage.low for outage in counted)
        is_still_down = any(outage.end_high is None for outage in counted)
        if is_still_down:
            return at_least(probe_downtime)
        _require_observed_ends(probe, counted)

        max_gap = test.limit(probe)
        final_gap = gap_before_claim(test, answers[-1], max_gap)
        if final_gap:
            why_unbounded = f"probe {probe} was not asked for the last {seconds_up(final_gap):.1f} s before the claim"
        for since, (earliest, latest) in _waits_for_services(test, subject, counted):
            probe_downtime += earliest - since
            possibly_down.append((since, latest))
            if latest == NEVER:
                why_unbounded = "we didn't see all its services come back"
        certainly_down = max(certainly_down, probe_downtime)
        unobserved_spans = hidden(streaks, max_gap)
        possibly_down += _possibly_down(counted, unobserved_spans, period)
        worst_gap = max(worst_gap, longest_gap(streaks))

    if why_unbounded:
        return Measured(None, seconds_down(certainly_down), None, "s", about=why_unbounded)
    if not possibly_down:  # an outage shorter than the gap between two answers would not have been seen
        return Measured(0, 0, seconds_up(worst_gap), "s")
    return outage_between(certainly_down, covered_time(possibly_down))


def _waits_for_services(test: TestFacts, sid: str, outages: Sequence[Outage]) -> list[tuple[int, Span]]:
    """Return the last bad answer of each outage that the guest's services outlasted, and the bounds of their return."""
    probed = [outage.period for outage in outages]
    waits = []
    for outage, extended in zip(probed, until_services(test, sid, probed), strict=True):
        if extended != outage:
            waits.append((outage.end[0], extended.end))
    return waits


def _counted_outages(
    test: TestFacts, sid: str, probe: str, seen: Sequence[Outage], period: _Period, include: Callable[[Outage], bool]
) -> list[Outage]:
    """Return those of the probe's outages that count against the site, and that ``include`` selects.

    Raises Inconclusive if there are some, and the guest has also rebooted from inside, except during an update.
    """
    counted = [outage for outage in seen if _counts_against_site(test, sid, probe, outage, period) and include(outage)]
    if counted and test.told(f"reboots/{sid}") and not test.update:
        raise Inconclusive("the guest rebooted from inside meanwhile, so nobody knows which outage was its own")
    return counted


def _counted_period(test: TestFacts) -> _Period:
    """Return the period from the main fault, or its trial, to the last claim or the last heal, whichever is later.

    Later outages don't count, because the run then moves guests home, and a container is down during its move.
    """
    main_fault = test.fault()
    if main_fault is None:
        return _Period(None, None)
    begin = test.trial_began_at() or main_fault.before
    if begin is None or test.claimed_until is None or test.claimed_until < begin:
        return _Period(begin, None)

    end = test.claimed_until
    for fault in test.faults:
        if fault.healed_at:
            end = max(end, fault.healed_at)
    return _Period(begin, end)


def _probes_for_downtime(test: TestFacts, subject: str) -> dict[str, list[Samples]]:
    """Return the probes that time the guest's downtime, each with its streaks.

    An application may wait while a fault holds up the guest's disks. So if such a guest has a port probe, the
    application's probes are left out.
    """
    probes = usable_probes(test, subject)
    may_hang = any(subject in fault.hung for fault in test.faults)
    if not may_hang:
        return probes

    has_port_probe = False
    without_application = {}
    for probe, streaks in probes.items():
        layer = OBSERVES.get(asked_by(test, probe))
        if layer == "port":
            has_port_probe = True
        if layer != "application":
            without_application[probe] = streaks
    return without_application if has_port_probe else probes


def _require_baseline(test: TestFacts, probe: str, first_streak: Samples, period: _Period) -> None:
    """Raise Inconclusive if the probe started only after the fault, or was already failing before an update."""
    if period.begin is not None and first_streak.first >= period.begin:
        raise Inconclusive(f"probe {probe} was not asked before the fault")
    if test.update and first_streak.answer == "bad":
        raise Inconclusive(f"probe {probe} did not respond before the update already ({first_streak.saw})")


def _require_observed_ends(probe: str, outages: Iterable[Outage]) -> None:
    """Raise Inconclusive if the probe has a gap at the start or the end of an outage."""
    for outage in outages:
        if outage.covered_start and outage.covered_end:
            continue
        edge = "end" if outage.covered_start else "start"
        raise Inconclusive(f"probe {probe} was not asked for more than two periods at the {edge} of an outage")


def _possibly_down(outages: Iterable[Outage], gaps: Iterable[Span], period: _Period) -> list[Span]:
    """Return the spans in which the guest may have been down: each outage at its widest, and the period's gaps."""
    spans = []
    for outage in outages:
        if outage.start_low is not None and outage.end_high:
            spans.append((outage.start_low, outage.end_high))
    for start, stop in gaps:
        if period.overlaps(start, stop):
            spans.append((start, stop))
    return spans


def _counts_against_site(test: TestFacts, sid: str, probe: str, outage: Outage, period: _Period) -> bool:
    """Return whether the outage is in the period, and is explained neither by people nor by a new address."""
    if not period.overlaps(outage.start_low, outage.end_low):
        return False
    is_planned_work = test.update or test.moves
    if not is_planned_work and _by_people(test, sid, outage):
        return False
    if asked_by(test, probe) in THROUGH_ITS_NODE:  # such a probe doesn't use the guest's address
        return True
    return not readdressed(test, sid, outage.surely)


def _by_people(test: TestFacts, sid: str, outage: Outage) -> bool:
    """Return whether other people's stop request or task explains the outage.

    An outage that began within ten seconds of a fault's injection is never theirs.
    """
    if outage.start_low is None:  # the guest was already down at the first probe
        return False
    for fault in test.faults:
        injected_at = fault.before
        if injected_at is not None and abs(injected_at - outage.start_high) < LASTING:
            return False
    return _stopped_on_request(test, sid, outage) or _explained_by_task(test, sid, outage, outage.start_low)


def _stopped_on_request(test: TestFacts, sid: str, outage: Outage) -> bool:
    """Return whether the guest went down for good soon after HA was asked to stop the guest.

    The audit ``configuration`` finds out who changed the HA state.
    """
    if test.tasks is None or outage.end_high is not None:
        return False
    for change in test.told(f"service/{sid}"):
        is_stop_request = Placement.of(change.new).state == "request_stop"
        # ``STOPS`` is the time that HA needs for such a stop
        if is_stop_request and change.low <= outage.start_high <= change.high + STOPS:
            return True
    return False


def _explained_by_task(test: TestFacts, sid: str, outage: Outage, earliest_start: int) -> bool:
    """Return whether somebody else's task for the guest began before the outage, and accounts for the outage."""
    rto = test.scene.guest(sid).rto or 0
    ended_within_rto = outage.end_high is not None and outage.end_high - earliest_start <= rto * SECOND
    for cause, task in causes(test, sid, ChangeKind.INTERRUPTED):
        if cause.by not in OTHERS or outage.start_high < task.begin:
            continue
        if not task.id:  # a backup job for a whole node may run for hours, and explains nothing
            continue
        if cause.asked_ha:  # HA acts after the task, and a container that people move must return within its RTO
            is_slow_move = task.type == ASK_TO_MOVE and not ended_within_rto
            explained = earliest_start <= task.end + STOPS and not is_slow_move
        elif cause.by == "guest":  # the guest itself is the cause, so the outage need only begin during the task
            explained = earliest_start <= task.end
        else:  # the whole outage must lie within the task
            explained = outage.end_high is not None and outage.end_low <= task.end
        if explained:
            return True
    return False
