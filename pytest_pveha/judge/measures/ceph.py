"""Whether Ceph served its clients during a test, and whether it lost OSDs or data.

This goes by the states of placement groups, not by Ceph's health. Method: contributing/judging.md, "Ceph".

A *spell* is a time in which a value lasted; ``surely`` and ``possibly`` are its shortest and its longest span.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, Final, Protocol

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.intervals import Span, ValuePeriod, spells_among, spells_of
from pytest_pveha.judge.measured import Measured, between, counted
from pytest_pveha.judge.observed_during_fault import inside
from pytest_pveha.judge.records import SECOND, TestFacts, strings
from pytest_pveha.judge.registry import UNWATCHED, Definition, Measure
from pytest_pveha.judge.scene import begin_of_faults
from pytest_pveha.logbook.kinds import INACTIVE_GROUPS, NOT_LISTED, Samples, Seen
from pytest_pveha.terms.finding import Premise

BLIND: Final = 45 * SECOND
"""What Ceph did in a longer time (ns) without an answer was not seen. Mons take 15 s to elect a leader, and a question
that meets a dead node first takes as long again."""


class HasId(Protocol):
    """An OSD by its number."""

    @property
    def id(self) -> int: ...


def judge_unserved(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the longest time since the first fault in which Ceph called a placement group inactive.

    Writes wait much longer: groups stay active until Ceph notices a loss. ``judge.ceph_stalls`` has that time.
    While OSDs return one after another, different groups peer in turn, and each is timed by itself.

    Raises:
        Inconclusive: Ceph was not asked often enough to tell.
    """
    begin, until = _require_watched_period(test)
    spells = _inactive_spells(test, begin, until, before_repair=bool(params.get("before_repair")))
    # Ceph has named the inactive groups, so each can be timed by itself
    if any(seen.new != NOT_LISTED for seen in test.told(INACTIVE_GROUPS)):
        return _longest_of_one_group(test, spells, begin, until)
    if not spells:
        return between(0, 0)
    worst = max(spells, key=lambda spell: _length_since(begin, spell.possibly))
    least = max(0, _length_since(begin, worst.surely))
    return between(least, max(least, _length_since(begin, worst.possibly)))


def _inactive_spells(test: TestFacts, begin: int, until: int, *, before_repair: bool) -> list[ValuePeriod]:
    """Return the periods since ``begin`` in which Ceph had inactive placement groups.

    With ``before_repair``, only those count that had begun when the last fault was healed.
    """
    spells = [spell for spell in spells_of(test, "ceph/serving", value="no", until=until) if spell.end[1] >= begin]
    if not before_repair:
        return spells
    last_fault = max((fault for fault in test.faults if not fault.trial), key=lambda fault: fault.before or 0)
    repaired_at = last_fault.heal_at or until
    return [spell for spell in spells if spell.begin[1] <= repaired_at]


def _length_since(moment: int, span: Span) -> int:
    begin, end = span
    return end - max(moment, begin)


def _longest_of_one_group(test: TestFacts, outages: list[ValuePeriod], begin: int, until: int) -> Measured:
    """Return the longest time within the ``outages`` for which one and the same placement group was inactive.

    Each value of the observation ``INACTIVE_GROUPS`` lists the groups that were inactive then. While it is
    ``NOT_LISTED``, any group may have been, so those times can join a group's periods for the upper bound.
    """
    unlisted = spells_of(test, INACTIVE_GROUPS, NOT_LISTED, until)
    sure = list(unlisted)
    possible = list(unlisted)
    for lists in _lists_of_each_group(test):  # a group was inactive while one of its lists was current
        sure += spells_among(test, INACTIVE_GROUPS, lists, until)
        possible += spells_among(test, INACTIVE_GROUPS, lists | {NOT_LISTED}, until)
    return _longest_overlap(sure, possible, outages, begin)


def _lists_of_each_group(test: TestFacts) -> set[frozenset[str]]:
    """Return for each inactive placement group the observed lists that name it. Groups in the same lists share one."""
    lists_with_group: dict[str, set[str]] = defaultdict(set)
    for listed in {seen.new for seen in test.told(INACTIVE_GROUPS)} - {NOT_LISTED}:
        for group in listed.split():
            lists_with_group[group].add(listed)
    return {frozenset(lists) for lists in lists_with_group.values()}


@Definition(
    judge_unserved,
    "s",
    title="time with inactive placement groups",
    above="Ceph served no data from some placement groups for {value}, so disks hung (objective: {objective})",
    remedy="Check size and min_size of the pools, their failure domain, and osd_heartbeat_grace",
    disproves=Premise.CEPH,
)
def unserved(*, before_repair: bool = False) -> Measure:
    """The longest time in which Ceph called a placement group inactive, in seconds. Writes wait longer than that.

    Args:
        before_repair: count only the times that began before the repair of the test's last fault.
    """
    if before_repair:
        return Measure(params={"before_repair": True}, subject="Ceph during the fault")
    return Measure(subject="Ceph")


def judge_silent_health(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the longest time in which Ceph had OSDs down or inactive groups, but its health had no new warning.

    Muted warnings (in brackets) don't count, nor do warnings from before the fault. It is the longest single time, not
    a sum: health and OSDs may both change unseen whenever the mons elect a leader.

    Raises:
        Inconclusive: Ceph was not asked often enough to tell.
    """
    begin, until = _require_watched_period(test)
    health = _since(test, "ceph/health", begin)
    if not health or health[0].high > begin:
        raise Inconclusive("what Ceph's health said before the fault was not seen")
    warnings_before = _complaints(health[0].new)
    unremarkable_healths = {seen.new for seen in test.told("ceph/health") if _complaints(seen.new) <= warnings_before}
    without_new_warning = spells_among(test, "ceph/health", unremarkable_healths, until)
    outages = spells_of(test, "ceph/hurt", value="yes", until=until)
    return _longest_overlap(sure=without_new_warning, possible=without_new_warning, outages=outages, begin=begin)


@Definition(
    judge_silent_health,
    "s",
    above="Ceph's health status didn't show the outage for {value} (objective: {objective})",
    remedy="Look for muted warnings with “ceph health detail”, and check that a manager runs",
    disproves=Premise.NOTHING,
)
def silent_health() -> Measure:
    """Seconds in which Ceph's health didn't change, although OSDs were down or placement groups inactive."""
    return Measure(subject="Ceph")


def _complaints(health: str) -> set[str]:
    """Return the unmuted warnings of a health such as ``HEALTH_WARN OSD_DOWN (PG_DEGRADED)``, and HEALTH_ERR."""
    return {word for word in health.split() if not word.startswith("(") and word not in ("HEALTH_OK", "HEALTH_WARN")}


def _longest_overlap(
    sure: list[ValuePeriod], possible: list[ValuePeriod], outages: list[ValuePeriod], begin: int
) -> Measured:
    """Return the longest time since ``begin`` that a spell shares with an outage.

    The ``sure`` spells give the lower bound, and the ``possible`` ones the upper bound.
    """
    least = most = 0
    for outage in outages:
        for spell in sure:
            least = max(least, overlap(spell.surely, outage.surely, begin))
        for spell in possible:
            most = max(most, overlap(spell.possibly, outage.possibly, begin))
    return between(least, max(least, most))


def overlap(first: Span, second: Span, begin: int) -> int:
    """Return for how long (ns) both spans last at the same time after ``begin``."""
    return max(0, min(first[1], second[1]) - max(first[0], second[0], begin))


def judge_unreadable_data(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return the greatest number of placement groups that were seen at once in a state in which data is lost."""
    begin, _ = _require_watched_period(test)
    most = max(_group_counts(_since(test, "ceph/lost", begin)))
    return counted(most, most)


@Definition(
    judge_unreadable_data,
    "count",
    above="{value} of Ceph's placement groups had data that could not be read, or not be relied on",
    remedy="Find the placement groups with “ceph health detail”, and repair them before anything else",
)
def unreadable_data() -> Measure:
    """How many of Ceph's placement groups had lost or unreliable data."""
    return Measure(subject="Ceph")


def judge_full_ratios(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many of Ceph's fill limits that block writes or a rebuild were exceeded since the fault."""
    begin, _ = _require_watched_period(test)
    ratios = set()
    for change in _since(test, "ceph/full", begin):
        if change.new != "no":
            ratios.update(change.new.split())
    return counted(len(ratios), len(ratios))


@Definition(
    judge_full_ratios,
    "count",
    above="{subject} became so full that it takes no more writes, or stops its rebuild",
    remedy="Add OSDs or remove data, until Ceph has room to lose its largest host",
)
def full_ratios() -> Measure:
    """How many of Ceph's fill limits that block writes or a rebuild were exceeded."""
    return Measure(subject="Ceph")


def judge_flaps(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how often OSDs went down since the fault, apart from one loss of each OSD that the fault was aimed at."""
    begin, _ = _require_watched_period(test)
    aimed_at = set(strings(params.get("osds")))
    osd_changes = [seen for seen in test.seen if seen.what.startswith("osd/")]
    if not osd_changes:
        raise Inconclusive("the OSD map was not seen")
    losses: Counter[str] = Counter()
    for seen in osd_changes:
        was_up = seen.old is not None and seen.old.startswith("up since")
        if was_up and seen.high >= begin:
            losses[seen.what.removeprefix("osd/")] += 1
    count = losses.total() - len(aimed_at & losses.keys())  # the fault explains one loss of each OSD that it took
    return counted(count, count)


@Definition(
    judge_flaps,
    "count",
    above="{subject} lost OSDs that should have stayed up, and their placement groups stalled each time",
    remedy="Read the OSD's log, and check its disk and Ceph's networks",
)
def flaps(meant: Iterable[HasId] = ()) -> Measure:
    """How often an OSD outside ``meant`` went down, or any OSD went down again after its return."""
    return Measure(params={"osds": sorted(str(osd.id) for osd in meant)}, subject="Ceph")


def judge_rebuilt(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many placement groups were not active+clean when they were last seen.

    Raises:
        Inconclusive: some lacked copies, but the test has waited since that reading.
    """
    _, last_answer = _require_watched_period(test)
    last = _group_counts(sorted(test.told("ceph/unclean"), key=lambda seen: seen.high))[-1]
    if last and any(last_answer < (wait.high or 0) for wait in test.expects):
        raise Inconclusive("Ceph gave no answer after the test's last wait")
    return counted(last, last)


@Definition(
    judge_rebuilt,
    "count",
    above="{value} of Ceph's placement groups still lack copies",
    remedy="Check with “ceph status” what holds the recovery up: flags, full OSDs or too few hosts",
)
def rebuilt(why_not: str) -> Measure:
    """How many placement groups lack copies at the end. If the test doesn't wait for that, ``why_not`` says why."""
    return Measure(params={UNWATCHED: why_not} if why_not else {}, subject="Ceph")


def _group_counts(changes: Iterable[Seen]) -> list[int]:
    """Return the numbers of placement groups that these changes report. Raises Inconclusive if none is a number."""
    counts = [int(seen.new) for seen in changes if seen.new.isdigit() and len(seen.new) < 10]
    if not counts:
        raise Inconclusive("Ceph gave no answer about its placement groups")
    return counts


def _since(test: TestFacts, what: str, begin: int) -> list[Seen]:
    """Return the last change of ``what`` before the fault, and all later ones."""
    changes = sorted(test.told(what), key=lambda seen: seen.high)
    before = [seen for seen in changes if seen.high < begin]
    return [*before[-1:], *(seen for seen in changes if seen.high >= begin)]


def _require_watched_period(test: TestFacts) -> tuple[int, int]:
    """Return when the first fault was injected and when Ceph gave its last answer (mono ns).

    Raises:
        Inconclusive: Ceph gave no answer before the fault, or for longer than ``BLIND``.
    """
    begin = begin_of_faults(test)
    if begin is None:
        raise Inconclusive("nothing was broken")
    good = sorted(
        (streak for streak in inside(test, "ceph") if streak.answer == "good"), key=lambda streak: streak.first
    )
    if not good or good[0].first > begin:
        raise Inconclusive("Ceph was not asked before the fault")
    _check_gaps(good, begin, test.claimed_at or good[-1].last_end)
    return begin, good[-1].last_end


def _check_gaps(good: list[Samples], begin: int, until: int) -> None:
    """Raise Inconclusive if Ceph's good answers have a gap longer than ``BLIND`` between those moments.

    ``good`` has its series of good answers in order, each from ``first`` to ``last``, with its ``worst_gap`` inside.
    """
    answered_until = begin
    for streak in good:
        if streak.last < begin:
            continue
        gap = max(streak.first - answered_until, streak.worst_gap)
        if gap > BLIND:
            raise Inconclusive(f"Ceph was not heard for {gap / SECOND:.0f} s")
        answered_until = max(answered_until, streak.last)
    if until - answered_until > BLIND:
        raise Inconclusive(f"Ceph was not heard for the last {(until - answered_until) / SECOND:.0f} s")
