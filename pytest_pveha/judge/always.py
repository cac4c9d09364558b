"""The rules that every destructive test must meet, whatever it claims itself.

Each is one function with ``@rule``. Its results are reported like claims.

Method: docs/explanation/method.md, "Rules for every test".
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, pairwise
from typing import Final

from pytest_pveha.errors import Inconclusive
from pytest_pveha.judge import guest_history as history
from pytest_pveha.judge.claims import ClaimVerdict
from pytest_pveha.judge.guest_history import BY_PEOPLE, MIGRATING, SOON, silences, touches
from pytest_pveha.judge.intervals import Span, changes, spells_of
from pytest_pveha.judge.measured import counted, seconds_down, seconds_up
from pytest_pveha.judge.measures.slowness import FEW, judge_answer_slowdown
from pytest_pveha.judge.measures.writes import judge_double_runs, judge_write_slowdown, judge_write_stall, surely_lost
from pytest_pveha.judge.outages import timing_probes
from pytest_pveha.judge.records import NEVER, PROCESSES, SECOND, Fault, Seen, TestFacts, mapping, real, strings, text

SINCE: Final = 3
"""The first version of the rules for judging (``record.rules``) under which these hold."""

EVERYBODY: Final = "cluster"
"""The subject of a rule that nothing has broken, as of claims about no guest."""

STOPPED: Final = ("request_stop", "stopped")
"""States in which somebody asked HA to stop a service."""

TIMES_AWAY: Final = ("downtime", "recovery_time", "recovery_in_turn", "time_after_return")
"""Measures of how long a guest is away. A test that claims one has a time of its own for the guest."""

WHILE_ALIVE: Final = 20 * SECOND
"""If a process's end is known to within this time (ns), its node outlived it: no node boots as fast."""

REBOOTS: Final = 2
"""How often a VM may reboot from inside during one test: some updates take two reboots."""

UNREAD: Final = 120 * SECOND
"""Where a living node's guests ran was not seen if its processes were unread for a longer time (ns)."""


@dataclass(frozen=True, slots=True)
class Breach:
    """A guest, or a part of the site, that breaks a rule; how often it surely did; and what was seen."""

    subject: str
    count: int
    why: str


class NoSubject(Exception):
    """The test has nothing that the rule is about."""


Check = Callable[[TestFacts], Iterator[Breach]]
"""Yields what breaks the rule. Raises Inconclusive if the journal can't tell, and NoSubject."""


@dataclass(frozen=True, slots=True)
class Rule:
    """A check, and what reports say of a subject that breaks it. ``{count}`` in those words is the breach's."""

    check: Check
    broken: str


RULES: Final[dict[str, Rule]] = {}
"""Every rule by its function's name, which its results have in verdicts. They are counts."""


def rule(broken: str) -> Callable[[Check], Check]:
    """Register the function as a rule, with the words for a subject that breaks it."""

    def register(check: Check) -> Check:
        RULES[check.__name__] = Rule(check, broken)
        return check

    return register


def judged(test: TestFacts) -> list[ClaimVerdict]:
    """Judge the test by every rule; by none if it injected no fault, or only short trials."""
    if begin_of_faults(test) is None:
        return []
    return [verdict for name in RULES for verdict in _judged_by(name, test)]


def _judged_by(name: str, test: TestFacts) -> list[ClaimVerdict]:
    title = name.replace("_", " ")
    breaches: list[Breach] = []
    try:
        for breach in RULES[name].check(test):
            breaches.append(breach)
    except NoSubject:
        return []
    except Inconclusive as error:
        if not breaches:
            reason = f"{title} could not be measured: {error}"
            return [ClaimVerdict(name, EVERYBODY, None, "count", "none", 0, "inconclusive", reason)]
    if not breaches:
        return [ClaimVerdict(name, EVERYBODY, counted(0, 0), "count", "none", 0, "accepted", f"{title} is 0")]
    return [
        ClaimVerdict(
            measure=name,
            subject=breach.subject,
            measured=counted(breach.count, breach.count),
            unit="count",
            op="none",
            objective=0,
            verdict="rejected",
            reason=f"{title} of {breach.subject} is {breach.count}, objective none: {breach.why}",
        )
        for breach in breaches
    ]


def is_cause(broken: ClaimVerdict) -> bool:
    """Return whether a reason should name this breach first: a double run or a relapse causes other findings."""
    return broken.verdict == "rejected" and broken.measure in (runs_on_two_nodes.__name__, relapses.__name__)


def without_echoes(broken: Sequence[ClaimVerdict]) -> list[ClaimVerdict]:
    """Return the breaches that a reason should name. A guest's second process also starts and ends, unasked."""
    twice = {claim.subject for claim in broken if claim.measure == runs_on_two_nodes.__name__ and is_cause(claim)}
    echoes = (relapses.__name__, harm_to_bystanders.__name__)
    return [claim for claim in broken if claim.subject not in twice or claim.measure not in echoes]


def unknown_causes(test: TestFacts) -> Iterator[tuple[str, str]]:
    """Yield each reboot from inside a bystander, as something that is not proven. A guest that crashes looks alike."""
    if begin_of_faults(test) is None or not strings(test.scene.get("nodes")):
        return
    for sid in _bystanders(test):
        if history.reboots(test, sid):
            why = f"it rebooted from inside during {test.id}; that counts as its owners' doing, so ask them or its log"
            yield f"why {sid} rebooted", why


def begin_of_faults(test: TestFacts) -> int | None:
    """Return when the first fault was injected (mono ns) that was no short trial; None if there was none."""
    return min((fault.before for fault in test.faults if fault.before is not None and not fault.trial), default=None)


@rule("ran on two nodes")
def runs_on_two_nodes(test: TestFacts) -> Iterator[Breach]:
    """A guest never runs on two nodes at the same time, except while HA or a task moves it between them.

    Nor does a canary write from two lives at the same time.
    """
    for sid in sorted({text(line.get("guest")) for line in test.ledger}):
        if lives := _lives_at_once(test, sid):
            yield Breach(sid, lives, "it lived twice at the same time, and both wrote")
    begin = min((fault.before for fault in test.faults if fault.before is not None), default=0)  # a trial, too
    seen_until = {node: _read_until(test, node, begin) for node in _nodes(test)}
    for sid, guest in sorted(mapping(test.scene.get("guests")).items()):
        stays = {
            node: spans for node, end in seen_until.items() if (spans := _surely_there(test, sid, node, begin, end))
        }
        managed = mapping(guest).get("ha") is True
        moves = history.moves(test, sid) + ([] if managed else history.tasks(test, sid, MIGRATING))
        if test.tasks is not None:
            yield from _unseen_twins(test, sid, stays, moves)
            for node, parties in history.outsiders(test, sid):
                yield Breach(sid, 1, f"{node} ran it while it migrated between {' and '.join(sorted(parties))}")
        for (here, spans), (there, others) in combinations(sorted(stays.items()), 2):
            both = [(max(one[0], other[0]), min(one[1], other[1])) for one in spans for other in others]
            total = sum(end - start for span in both for start, end in _without(span, moves))
            if total > 0 and not managed and test.tasks is None:
                raise Inconclusive(f"{here} and {there} both ran {sid}, and whether a task moved it was not asked")
            if total > 0:
                yield Breach(sid, 1, f"{here} and {there} both ran it for at least {seconds_down(total):.0f} s")


@rule("relapsed")
def relapses(test: TestFacts) -> Iterator[Breach]:
    """Each fault costs a guest one start or outage at most, and a node one reset. What was asked for does not count.

    HA may move a guest away and home again for each fault, and once more for each further node that returns.
    """
    nodes, faults = _nodes(test), [fault.before for fault in test.faults if fault.before is not None]
    bystanders, most = _bystanders(test), len(faults) + max(len(faults), len(_reset(test)))
    for node in nodes:
        aimed = [fault.before for fault in test.faults if fault.before is not None and node in fault.down] or faults
        if again := _beyond([(seen.low, seen.high) for seen in test.told(f"boots/{node}")], aimed, min(faults)):
            yield Breach(node, again, "it was reset again")
    for sid in _running(test):
        moved = history.departures(test, sid) - len(history.tasks(test, sid, "hamigrate"))
        if moved > most:
            yield Breach(sid, moved - most, f"HA moved it {moved} times, and the faults explain {most}")
        if moved > most or sid in bystanders:
            continue
        wanted, costly = history.asked_for(test, sid), _costly(test, sid)
        starts = [start for start in history.starts(test, sid) if not touches(start, wanted)]
        if again := _beyond(starts, costly, min(faults)):
            yield Breach(sid, again, "after its recovery it ended and had to be started again")
            continue
        if trouble := _unsteady(test, sid):
            yield Breach(sid, 1, trouble)
            continue
        for away in history.interruptions(test, sid):
            if again := _beyond([one.span for one in away], costly, min(faults)):
                why = "it rebooted inside its QEMU and" if test.told(f"reboots/{sid}") else "it"
                yield Breach(sid, again, f"after its recovery {why} fell silent once more, {away[-1].words}")
                break


@rule("recovered too late")
def late_recoveries(test: TestFacts) -> Iterator[Breach]:
    """No outage of a guest under HA lasts longer than its RTO, unless the test claims another time for it.

    A claim doesn't cover outages that begin after it and after the last heal, such as on the way home.
    """
    _nodes(test)
    guests = {sid: mapping(row) for sid, row in mapping(test.scene.get("guests")).items()}
    limits = {sid: rto for sid, row in guests.items() if row.get("ha") is True and (rto := real(row.get("rto")))}
    if not limits:
        raise NoSubject
    begin, unsure = begin_of_faults(test) or 0, ""
    claimed = _claimed(test, *TIMES_AWAY)
    later = max([test.claimed_at or NEVER, *(fault.healed_at or 0 for fault in test.faults)])
    for sid, rto in sorted(limits.items()):
        stopped = [
            (seen.low, seen.high) for seen in test.told(f"service/{sid}") if seen.new.partition("@")[0] in STOPPED
        ]
        away = [outage for probe in timing_probes(test, sid) for outage in silences(test, probe)]
        away = [outage for outage in away if outage.end[1] > begin]
        away = [outage for outage in away if outage.begin[0] and not touches(outage.possibly, stopped)]
        away = [outage for outage in away if sid not in claimed or outage.begin[0] > later]
        if not away:
            continue
        begun, ended = max((outage.surely for outage in away), key=lambda span: span[1] - span[0])
        least = seconds_down(ended - begun)
        most = seconds_up(max(end - start for start, end in (outage.possibly for outage in away)))
        if least > rto and not touches((begun, ended), history.tasks(test, sid, BY_PEOPLE)):
            yield Breach(sid, 1, f"it did not answer for at least {least:.0f} s, and its RTO is {rto:g} s")
        elif most > rto:
            unsure = unsure or f"{sid} did not answer for {least:.0f} s or more, and its RTO is {rto:g} s"
    if unsure:
        raise Inconclusive(unsure)


@rule("returned too late")
def late_returns(test: TestFacts) -> Iterator[Breach]:
    """Each node is back in the cluster in the time that the site may take to settle, counted from the last heal."""
    settle = real(test.scene.get("settle"))
    nodes, guests = _nodes(test), mapping(test.scene.get("guests"))
    if settle is None or not any(mapping(row).get("ha") for row in guests.values()):
        raise NoSubject  # without HA there may be no Proxmox VE that tells who is in the cluster
    begin, unsure = begin_of_faults(test) or 0, ""
    last = max((seen.high for seen in test.seen), default=0)
    for node in nodes:
        for away in spells_of(test, f"membership/{node}", "offline", NEVER):
            heals = [
                fault.heal_at for fault in test.faults if fault.heal_at is not None and fault.heal_at < away.end[1]
            ]
            since = max([begin, away.begin[1], *heals])
            least, most = seconds_down(min(away.end[0], last) - since), seconds_up(away.end[1] - since)
            if least > settle:
                yield Breach(node, 1, f"it was missing for at least {least:.0f} s, and the site may take {settle:g} s")
            elif most > settle:
                unsure = unsure or f"when {node} was back was not seen, and the site may take {settle:g} s"
    if unsure:
        raise Inconclusive(unsure)


@rule("was harmed, say these audits")
def harm_found_by_audits(test: TestFacts) -> Iterator[Breach]:
    """Every audit was made, and none found harm, such as the reset of a node that no fault was aimed at."""
    answers = [(text(row.get("audit")), row.get("answer")) for row in test.audits]
    if harm := sorted({name for name, answer in answers if answer == "no"}):
        yield Breach(EVERYBODY, len(harm), ", ".join(harm))
    if not answers:
        raise Inconclusive("no audit was made, so nobody looked for harm that no claim is about")
    if left_out := set(strings(test.scene.get("audits"))) - {name for name, _ in answers}:
        raise Inconclusive(f"these audits were not made: {', '.join(sorted(left_out))}")
    if unknown := sorted({name for name, answer in answers if answer not in ("yes", "no")}):
        raise Inconclusive(f"these audits could not tell: {', '.join(unknown)}")


@rule("was harmed as a bystander")
def harm_to_bystanders(test: TestFacts) -> Iterator[Breach]:
    """No guest outside the faults' reach is restarted, silent, slower or stalled, until the test ends.

    A guest without a probe is judged by its process alone.
    """
    if not _reach_is_known(test):
        raise NoSubject
    hung = {name for fault in test.faults if not fault.trial for name in fault.hung}
    for sid, home in _bystanders(test).items():
        why = _restarted(test, sid)
        if hung.isdisjoint({sid, home}):
            why = why or _unsteady(test, sid) or _silent(test, sid) or _slower(test, sid)
            why = why or _stalled(test, sid) or _crawls(test, sid)
        elif sid not in hung:  # a node that is cut off from the others still has its disks
            why = why or _stalled(test, sid)
        if why and test.tasks is None:
            raise Inconclusive(f"{sid}: {why}, and whether a task did that was not asked")
        if why:
            yield Breach(sid, 1, f"{why}, though no fault was aimed at it")


@rule("lost {count} of its writes")
def forgotten_writes(test: TestFacts) -> Iterator[Breach]:
    """No canary loses a write that was read back as durable, unless the test judges its writes itself."""
    _nodes(test)
    canaries = mapping(test.scene.get("canaries"))
    if not canaries:
        raise NoSubject
    for sid in sorted(canaries.keys() - _claimed(test, "lost_writes", "data_loss")):
        if lost := surely_lost(test, sid):
            yield Breach(sid, lost, "writes that its disk had acknowledged are gone")


def _claimed(test: TestFacts, *measures: str) -> set[str]:
    """Return the subjects of the test's claims of these measures."""
    return {text(claim.get("subject")) for claim in test.claims if text(claim.get("measure")) in measures}


def _lives_at_once(test: TestFacts, sid: str) -> int:
    """Return how many pairs of the canary's lives surely wrote at the same time.

    Raises:
        Inconclusive: two of them may have. Not for a container that HA moved: each move begins a new life, which may
            be too short to be read, so only its processes tell.
    """
    try:
        twice = judge_double_runs(test, sid, {})
    except Inconclusive:
        return 0  # nobody read its writes; where it went is known from the processes
    moved = sid.startswith("ct:") and history.moves(test, sid)
    if not twice.low and twice.high and not moved:
        raise Inconclusive(f"two lives of {sid} may have written at the same time")
    return int(twice.low)


def _unseen_twins(test: TestFacts, sid: str, stays: Mapping[str, list[Span]], moves: list[Span]) -> Iterator[Breach]:
    """Yield a breach for each second process of the guest that only a node's journal shows, outside any move."""
    for end in history.unseen_ends(test, sid):
        here = history.node_of(end)
        others = [node for node, spans in stays.items() if any(a <= end.low and end.high <= b for a, b in spans)]
        if others and not touches((end.low - SOON, end.high), moves):
            yield Breach(sid, 1, f"{here} and {others[0]} both ran it: by its journal, it ended on {here}")


def _nodes(test: TestFacts) -> list[str]:
    """Return the site's nodes. Raises Inconclusive if the journal doesn't describe the site before the fault."""
    if nodes := strings(test.scene.get("nodes")):
        return nodes
    raise Inconclusive("where the guests ran before the fault is not on record")


def _running(test: TestFacts) -> dict[str, str]:
    """Return the guests that ran before the first fault, with their nodes."""
    places = {sid: text(mapping(row).get("was")) for sid, row in sorted(mapping(test.scene.get("guests")).items())}
    return {sid: was.partition("@")[2] for sid, was in places.items() if was.startswith("running@")}


def _reset(test: TestFacts) -> set[str]:
    """Return the nodes that have a new boot id."""
    return {node for node in _nodes(test) if test.told(f"boots/{node}") or _boots(test, node)}


def _reach_is_known(test: TestFacts) -> bool:
    """Return whether each fault names the nodes and guests that it takes down. Older plans may name a switch."""
    known = {*_nodes(test), *mapping(test.scene.get("guests"))}
    return all(known.issuperset(fault.down) for fault in test.faults)


def _bystanders(test: TestFacts) -> dict[str, str]:
    """Return the running guests that no fault was meant to take down and no reset took down, with their nodes."""
    if not _reach_is_known(test):
        return {}
    reset = _reset(test)
    # in an even split nobody knows beforehand which half goes on
    down = reset.union(*(fault.down for fault in test.faults if not (fault.params.get("halves") is True and reset)))
    return {
        sid: home
        for sid, home in _running(test).items()
        if down.isdisjoint({sid, home, *map(history.node_of, history.ends(test, sid))})
    }


def _costly(test: TestFacts, sid: str) -> list[int]:
    """Return when the faults began that may cost the guest a start or an outage. Trials and mere moves may not.

    Nor may a node's shutdown that stopped or moved the guest by a task: that task explains the outage and the start.
    Nor may the loss of nodes on which it never was, or the death of another guest.
    """
    moves, nodes = history.moves(test, sid), set(_nodes(test))
    also_reset = _reset(test).difference(*(fault.down for fault in test.faults))

    def costs(fault: Fault, begin: int) -> bool:
        end = fault.heal_at or NEVER
        if nodes.intersection(fault.down):
            places = {_running(test)[sid], *history.places(test, sid, until=end)}
            return not places.isdisjoint({*fault.down, *also_reset})
        return sid in fault.down if fault.proves == "guest-killed" else not touches((begin, end), moves)

    return [
        fault.before
        for fault in test.faults
        if fault.before is not None
        and not fault.trial
        and not _left_on_request(test, sid, fault.before, fault.down)
        and costs(fault, fault.before)
    ]


def _left_on_request(test: TestFacts, sid: str, since: int, nodes: Sequence[str]) -> bool:
    """Return whether the guest was stopped or moved in good order, before its node among these went down."""
    end = min((end for end in history.ends(test, sid) if end.high >= since), key=lambda end: end.low, default=None)
    if end is None or history.node_of(end) not in nodes or end.high - end.low > WHILE_ALIVE:
        return False
    return touches((end.low, end.high), history.tasks(test, sid, history.STOPPING))


def _restarted(test: TestFacts, sid: str) -> str:
    wanted = history.asked_for(test, sid)
    ends = [seen for seen in history.ends(test, sid) if not touches((seen.low, seen.high), wanted)]
    own = history.reboots(test, sid) if sid.startswith("ct:") else 0
    return f"its process ended on {history.node_of(ends[-1])}" if len(ends) > own else ""


def _unsteady(test: TestFacts, sid: str) -> str:
    """Return how a VM failed inside a QEMU that ran on: it was halted, or rebooted more often than people would."""
    wanted = history.asked_for(test, sid)
    halts = [seen for seen in test.told(f"halts/{sid}") if not touches((seen.low, seen.high), wanted)]
    if halts and not any(fault.hung for fault in test.faults):
        return f"its QEMU stood still, in state {halts[0].new}"
    reboots = [seen for seen in test.told(f"reboots/{sid}") if not touches((seen.low, seen.high), wanted)]
    return f"it rebooted {len(reboots)} times inside its QEMU" if len(reboots) > REBOOTS else ""


def _silent(test: TestFacts, sid: str) -> str:
    for away in history.interruptions(test, sid):
        if len(away) > history.reboots(test, sid):
            return f"it did not answer {away[-1].words}{_meanwhile(test, away[-1].span[0])}"
    return ""


def _meanwhile(test: TestFacts, moment: int) -> str:
    """Return which of a test's several faults was in force at that moment, by its effect; empty if none was."""
    faults = [fault for fault in test.faults if fault.before is not None and not fault.trial]
    saw = [fault.effect_saw for fault in faults if (fault.before or 0) <= moment <= (fault.heal_at or NEVER)]
    return f" ({saw[-1]})" if len(faults) > 1 and saw and saw[-1] else ""


def _slower(test: TestFacts, sid: str) -> str:
    objective, wanted = real(test.scene.get("slowdown")), history.asked_for(test, sid)
    healed = max(fault.healed_at or 0 for fault in test.faults)
    for during, span, takes in ((False, (healed, NEVER), "it takes"), (True, (0, healed), "during the fault it took")):
        try:
            times = judge_answer_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it has no probe, or was asked too seldom
        if objective is not None and times.low > objective and not touches(span, wanted):
            return f"{takes} {times} as long to answer ({times.about}; allowed slowdown: {objective:g})"
    return ""


def _stalled(test: TestFacts, sid: str) -> str:
    objective = real(mapping(mapping(test.scene.get("canaries")).get(sid)).get("stall"))
    if objective is None or sid in _claimed(test, "write_stall") or history.tasks(test, sid, BY_PEOPLE):
        return ""
    try:
        stall = judge_write_stall(test, sid, {}).low
    except Inconclusive:
        return ""  # the audit canaries_write says why
    return f"its writes stalled for at least {stall:.0f} s (objective: {objective:g} s)" if stall > objective else ""


def _crawls(test: TestFacts, sid: str) -> str:
    """Return how much slower a canary writes since the fault. People's tasks explain that.

    So does Ceph's recovery, unless the canary's disks are known to lie elsewhere.
    """
    objective = real(test.scene.get("slowdown"))
    has_ceph = mapping(mapping(test.scene.get("guests")).get(sid)).get("stall") is not None
    on_ceph = mapping(mapping(test.scene.get("canaries")).get(sid)).get("ceph", has_ceph)
    if objective is None or on_ceph or any(re.fullmatch(BY_PEOPLE, task.type) for task in test.tasks or ()):
        return ""
    for during, take in ((False, "its writes take"), (True, "during the fault its writes took")):
        try:
            times = judge_write_slowdown(test, sid, {"during": during, "enough": FEW})
        except Inconclusive:
            continue  # it is no canary, or wrote too seldom
        if times.low > objective:
            return f"{take} {times} as long ({times.about}; allowed slowdown: {objective:g})"
    return ""


def _beyond(events: Sequence[Span], faults: Sequence[int], first: int) -> int:
    """Return how many events since ``first`` the faults before them don't account for, at one for each fault."""
    late = sorted(event for event in events if event[1] >= first)
    return max([0, *(number - sum(fault <= high for fault in faults) for number, (_, high) in enumerate(late, 1))])


def _read_until(test: TestFacts, node: str, begin: int) -> int:
    """Return when the node's processes were read last (mono ns).

    Raises:
        Inconclusive: they were not read since the fault, or for too long while the node lived.
    """
    answers = sorted(
        (streak.first, streak.last_end, streak.last)
        for streak in test.sampled(f"{PROCESSES}{node}")
        if streak.answer == "good"
    )
    if not answers or answers[-1][1] < begin:
        raise Inconclusive(f"the processes of {node} were not read after the fault")
    boots = _boots(test, node)
    for (_, last, _), (first, _, _) in pairwise(answers):
        if first - last > UNREAD and not any(boot.low <= first and boot.high >= last for boot in boots):
            raise Inconclusive(f"the processes of {node} were not read for {seconds_up(first - last):.0f} s")
    return answers[-1][2]


def _boots(test: TestFacts, node: str) -> list[Seen]:
    """Return the changes of the node's boot id."""
    return [seen for seen in changes(test, f"boot_id/{node}") if seen.old not in (None, seen.new)]


def _surely_there(test: TestFacts, sid: str, node: str, begin: int, end: int) -> list[Span]:
    """Return from when to when the guest's process was surely on that node since the fault."""
    spells = spells_of(test, f"runs/{sid}@{node}", "running", end)
    spans = [(max(begin, spell.begin[1]), spell.end[0]) for spell in spells]
    return [span for span in spans if span[0] < span[1]]


def _without(span: Span, others: Sequence[Span]) -> list[Span]:
    """Return what is left of the span without the others."""
    left = [span]
    for begin, end in others:
        left = [part for start, stop in left for part in ((start, min(stop, begin)), (max(start, end), stop))]
    return [(start, stop) for start, stop in left if start < stop]
