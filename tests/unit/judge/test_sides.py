"""The two sides of a cut: the truth lies within the bounds, and what was not watched is not measured."""

from collections.abc import Sequence
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import claims
from pytest_pveha.judge.deaths import death_of
from pytest_pveha.judge.lines_to_records import gather
from pytest_pveha.judge.measured import Measured, compare
from pytest_pveha.judge.measures import durations, process_overlaps, quorum, resets, takeovers
from pytest_pveha.judge.phases import phases
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.registry import MEASURES
from pytest_pveha.logbook.kinds import AuditLine, ClaimLine
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, fault, ns, samples, seen

NODES = {"nodes": ["pve1", "pve2"]}
SIDES = {"one": ["pve1"], "other": ["pve2"]}
HOMES = {"homes": {"vm:101": "pve1"}}


def facts(*entries: Entry, type: str = "Partition", cut: Sequence[str] = ("pve1",)) -> TestFacts:
    """A cut of pve1 from pve2, healed after 300 s, in which these things were seen."""
    opened = [entry for entry in accepted_run() if entry.kind in ("run.open", "test.open")]
    cut = [
        fault("plan", type=type, params={"cut_off": list(cut)}, undo={}),
        fault("inject", before=ns(0), after=ns(0.1)),
        fault("effect", answer="yes", saw="parted", low=ns(7), high=ns(8)),
    ]
    lines = chained([*opened, *cut, *entries, fault("heal")])
    test = gather(lines).tests[TEST]
    test.faults[0].heal_at = ns(300)
    return test


def asked(*nodes: str, until: float = 310) -> list[Entry]:
    """These nodes were asked all the time."""
    return [samples(f"inside:{node}", "good", -20, until, subject=f"node:{node}:inside") for node in nodes]


def died(at: float = 66, back: float = 110) -> list[Entry]:
    """pve1 was silent from then until then, and has a new boot id."""
    return [
        samples("node:pve1", "good", -20, at, subject="node:pve1"),
        samples("node:pve1", "bad", at + 1, back, subject="node:pve1"),
        samples("node:pve1", "good", back + 1, 310, subject="node:pve1"),
        seen("boot_id/pve1", "a", "b", at - 1, back + 2, "ssh"),
    ]


def cut_off(*nodes: str) -> list[Entry]:
    """Each of these nodes was missed and fenced, one ten seconds after the other, and its guest started on pve3."""
    found = []
    for late, node in enumerate(nodes):
        guest = f"vm:10{late + 1}"
        later = 10.0 * late
        found += [
            seen(f"membership/{node}", "online", "offline", 7, 8),
            seen(f"node_status/{node}", "online", "unknown", 16 + later, 17 + later),
            seen(f"node_status/{node}", "unknown", "fence", 70 + later, 71 + later),
            seen(f"service/{guest}", f"started@{node}", f"fence@{node}", 70 + later, 71 + later),
            seen(f"node_status/{node}", "fence", "unknown", 125 + later, 126 + later),
            seen(f"service/{guest}", f"fence@{node}", f"recovery@{node}", 125 + later, 126 + later),
            seen(f"service/{guest}", f"recovery@{node}", "started@pve3", 135 + later, 136 + later),
            seen(f"process_start/{guest}@pve3", None, "started", 136 + later, 137 + later),
            samples(f"tcp:{guest}", "good", -30, -0.1),
            samples(f"tcp:{guest}", "bad", 0.2, 154.4 + later),
            samples(f"tcp:{guest}", "good", 154.5 + later, 290),
        ]
    return found


def quorate(node: str, lost: float | None = None) -> list[Entry]:
    """The node said yes, and from a second before that moment on, no."""
    first = seen(f"quorate@{node}", None, "yes", -20, -19, "ssh")
    return [first] if lost is None else [first, seen(f"quorate@{node}", "yes", "no", lost - 1, lost, "ssh")]


def test_a_node_is_dead_when_the_first_lost_question_has_arrived() -> None:
    """Not only when it is given up, where questions wait for long."""
    before, silence, after, boot = died()
    lost = {"first_out": ns(67.001), "first_end": ns(67.9), "last_end": ns(110.9)}
    data = {"probe": "node:pve1", "subject": "node:pve1", "what": "tcp", "period_ms": 1000, "patience_ms": 900}
    test = facts(Entry("watch", data, TEST), before, replace(silence, data={**silence.data, **lost}), after, boot)
    assert death_of(test, "pve1") == (ns(66), ns(67.003))


@given(lost=st.floats(2, 250), other=st.floats(2, 250))
def test_both_are_quorate_until_the_first_is_not(lost: float, other: float) -> None:
    """The time both said yes ends within the bounds of the earlier loss."""
    test = facts(*asked("pve1", "pve2"), *quorate("pve1", lost), *quorate("pve2", other))
    measured = quorum.judge_both_quorate(test, "cluster", SIDES)
    first = min(lost, other)
    assert measured.high is not None
    assert measured.low <= first <= measured.high + 1e-6
    assert measured.high - measured.low <= 1.1


def test_a_side_that_never_loses_quorum_is_counted_to_the_heal() -> None:
    """Both sides quorate all the time: as long as the cut."""
    test = facts(*asked("pve1", "pve2"), *quorate("pve1"), *quorate("pve2"))
    assert quorum.judge_both_quorate(test, "cluster", SIDES).low == pytest.approx(300)


def test_a_node_that_boots_as_the_cut_ends_was_not_quorate_before() -> None:
    """It was dead and silent until just before: that it is quorate at the first look after the cut says nothing."""
    inside = "node:pve1:inside"
    told = [
        samples("inside:pve1", "good", -20, 66, subject=inside),
        samples("inside:pve1", "bad", 70, 296, subject=inside),
        samples("inside:pve1", "good", 301, 310, subject=inside),
        *quorate("pve1", 8),
        seen("quorate@pve1", "no", "yes", 65, 301, "ssh"),
    ]
    booting = facts(*asked("pve2"), *died(66, 298), *told, *quorate("pve2"))
    measured = quorum.judge_both_quorate(booting, "cluster", SIDES)
    assert (measured.low, measured.high) == (pytest.approx(7), pytest.approx(8))
    alive = facts(*asked("pve2"), *told, *quorate("pve2"))
    assert quorum.judge_both_quorate(alive, "cluster", SIDES).high > 200


def test_a_side_that_nobody_asked_is_inconclusive() -> None:
    """Silence is not a lost quorum."""
    with pytest.raises(Inconclusive, match="pve1 was not asked"):
        quorum.judge_both_quorate(facts(*asked("pve2"), *quorate("pve2")), "cluster", SIDES)


@given(at=st.floats(20, 100), silent=st.floats(10, 100))
def test_the_margin_lies_between_the_oldest_and_the_newest_renewal(at: float, silent: float) -> None:
    """120 s from a renewal up to ten seconds before the cut, less the death, as late and as early as seen."""
    test = facts(*asked("pve1", "pve2"), *died(at, at + 1 + silent))
    measured = takeovers.judge_fence_margin(test, "cluster", {"nodes": ["pve1"]})
    assert measured.low == pytest.approx(120 - 10 - (at + 1), abs=0.01)
    assert measured.high == pytest.approx(120 + 0.1 - at, abs=0.01)
    assert measured.about.startswith("pve1 ")


@pytest.mark.parametrize(("at", "verdict"), [(80, "accepted"), (95, "inconclusive"), (105, "rejected")])
def test_a_margin_across_its_objective_is_inconclusive(at: float, verdict: str) -> None:
    """Twenty seconds are to be left: surely, perhaps, or surely not."""
    test = facts(*asked("pve1", "pve2"), *died(at, at + 60))
    assert compare(takeovers.judge_fence_margin(test, "cluster", {"nodes": ["pve1"]}), "at_least", 20) == verdict


def warned(at: float, pid: str = "900", word: str = "starving") -> Entry:
    """The multiplexer of pve1 said so at that moment."""
    return seen(f"{word}/pve1", None, pid, at - 0.01, at + 0.01, "journal pve1")


def starved(*more: Entry, at: float = 66) -> Measured:
    """For how long pve1 was not fed when it died."""
    return resets.judge_starved_for(facts(*died(at), *more), "cluster", {"nodes": ["pve1"]})


def test_the_time_without_a_feed_counts_from_fifty_seconds_before_the_warning() -> None:
    """By whole seconds: up to 52. Of two clients the first to starve counts, unless it was fed after all."""
    found = starved(warned(46))
    assert (found.low, found.high) == (pytest.approx(70, abs=0.02), pytest.approx(73, abs=0.02))
    assert starved(warned(46), warned(50, "901")).low == found.low
    assert starved(warned(30, "901"), warned(40, "901", "fed"), warned(46)).low == found.low


@pytest.mark.parametrize(("at", "verdict"), [(40, "rejected"), (66, "inconclusive")])
def test_a_death_without_a_warning_came_too_early_or_nobody_knows(at: float, verdict: str) -> None:
    """Less than 60 s after a feed ten seconds before the cut is too early; later it cannot be told."""
    assert compare(starved(at=at), "at_least", 60) == verdict


def test_without_a_warning_it_counts_from_sixty_seconds_before_the_expiry() -> None:
    """As on Proxmox VE 8. An expiry before the cut or after the death proves nothing."""
    found = starved(warned(57, "unnamed", "expired"))
    assert (found.low, found.high) == (pytest.approx(69, abs=0.02), pytest.approx(72, abs=0.02))
    assert starved(warned(-5, "unnamed", "expired"), warned(200, "unnamed", "expired")).low == 0


def test_of_unnamed_clients_the_first_warning_after_any_feed_counts() -> None:
    """As on Proxmox VE 9.0."""
    both = warned(46, "unnamed"), warned(53, "unnamed")
    assert starved(*both).low == pytest.approx(70, abs=0.02)
    assert starved(*both, warned(54, "unnamed", "fed")).low == 0


def test_a_warning_before_the_cut_is_another_matter() -> None:
    """It was about something else."""
    assert starved(warned(-5)).low == 0


def test_the_last_to_be_quorate_again_counts() -> None:
    """From the heal, or from the last death; a node that was not seen to be quorate again is inconclusive."""
    back = [seen(f"quorate@{node}", "no", "yes", low, low + 1, "ssh") for node, low in (("pve1", 305), ("pve2", 310))]
    found = quorum.judge_time_to_quorum(facts(*back), "cluster", NODES)
    assert (found.low, found.high) == (10, 11)
    reset = quorum.judge_time_to_quorum(facts(*died(66), *back), "cluster", NODES)
    assert (reset.low, reset.high) == (pytest.approx(243, abs=0.1), pytest.approx(245, abs=0.1))
    with pytest.raises(Inconclusive, match="pve2 was not seen"):
        quorum.judge_time_to_quorum(facts(back[0]), "cluster", NODES)
    lost = seen("quorate@pve2", "yes", "no", 320, 321, "ssh")
    with pytest.raises(Inconclusive, match="pve2 was not seen"):
        quorum.judge_time_to_quorum(facts(*back, lost), "cluster", NODES)


def test_who_is_quorate_before_the_last_one_died_stays_so() -> None:
    """Two that were reset early are a majority by themselves; that they were still asked afterwards must be seen."""
    early = [seen(f"quorate@{node}", "no", "yes", low, low + 1, "ssh") for node, low in (("pve1", 60), ("pve2", 310))]
    found = quorum.judge_time_to_quorum(facts(*died(66), *early, *asked("pve1")), "cluster", NODES)
    assert found.high == pytest.approx(245, abs=0.1)
    with pytest.raises(Inconclusive, match="pve1 was not asked"):
        quorum.judge_time_to_quorum(facts(*died(66), *early), "cluster", NODES)


def test_a_node_that_did_not_die_has_no_margin() -> None:
    """Only a new boot id proves a death, and the death can't be dated if nobody asked the node around it."""
    with pytest.raises(Inconclusive, match="no new boot id was read there"):
        takeovers.judge_fence_margin(facts(*asked("pve1")), "cluster", {"nodes": ["pve1"]})
    _, silence, after, boot = died(66)
    before = samples("node:pve1", "good", -20, 30, subject="node:pve1")
    with pytest.raises(Inconclusive, match=r"pve1 was not asked for 37\.0 s around its death"):
        takeovers.judge_fence_margin(facts(before, silence, after, boot), "cluster", {"nodes": ["pve1"]})


def test_without_a_watched_silence_the_boot_ids_bound_the_death() -> None:
    """The node lived when its old boot id was read last, and had died when the new one was read first."""
    assert death_of(facts(seen("boot_id/pve1", "a", "b", 60, 110)), "pve1") == (ns(60), ns(110))


@pytest.mark.parametrize(("start", "good"), [(130.0, True), (60.0, False)])
def test_a_start_is_held_against_the_death_of_its_node(start: float, good: bool) -> None:
    """Later than the death: positive; earlier: negative."""
    born = seen("process_start/vm:101@pve2", None, "started", start, start + 1, "process age")
    measured = takeovers.judge_start_after_death(facts(*died(66), born), "vm:101", HOMES)
    assert measured.high is not None
    assert (measured.low > 0) is good
    assert (measured.high < 0) is not good


def runs(node: str, first: float, last: float | None = None, *, old: str | None = "absent") -> list[Entry]:
    """The guest's process was seen on that node between these moments."""
    what = f"process/vm:101@{node}"
    begin = seen(what, old, "running", first - 1, first, "ssh")
    return [begin] if last is None else [begin, seen(what, "running", "absent", last, last + 1, "ssh")]


def test_a_guest_on_both_sides_is_counted() -> None:
    """Its process was on both nodes at once; after its first node has died it was not, whenever that was seen."""
    both = facts(*asked("pve1", "pve2"), *runs("pve1", -20, 200, old=None), *runs("pve2", 130))
    assert (measured := process_overlaps.judge_overlaps(both, "vm:101", NODES)).low == measured.high == 1
    moved = facts(*asked("pve1", "pve2"), *died(66, 140), *runs("pve1", -20, 65, old=None), *runs("pve2", 130))
    assert process_overlaps.judge_overlaps(moved, "vm:101", NODES).high == 0


def test_an_overlap_that_cannot_be_excluded_is_no_zero() -> None:
    """When the old process ended was seen within a minute only, and the new one began in it: zero or one."""
    blurred = seen("process/vm:101@pve1", "running", "absent", 100, 160, "ssh")
    test = facts(*asked("pve1", "pve2"), runs("pve1", -20, old=None)[0], blurred, *runs("pve2", 130))
    measured = process_overlaps.judge_overlaps(test, "vm:101", NODES)
    assert (measured.low, measured.high) == (0, 1)


def test_a_node_that_lived_unseen_may_have_run_the_guest() -> None:
    """Nobody saw its processes in the cut. One that was dead meanwhile ran nothing, and a pair that was seen counts."""
    back = samples("inside:pve2", "good", 305, 310, subject="node:pve2:inside")
    gone = seen("process/vm:101@pve2", None, "absent", -20, -19, "ssh")
    blind = [*asked("pve1"), *asked("pve2", until=1), back, *runs("pve1", -20, old=None)]
    with pytest.raises(Inconclusive, match=r"looked at the processes of pve2 for 299\.0 s of the cut"):
        process_overlaps.judge_overlaps(facts(*blind, gone), "vm:101", NODES)
    assert process_overlaps.judge_overlaps(facts(*blind, *runs("pve2", 0.5)), "vm:101", NODES).low == 1
    dead = [
        *asked("pve2"),
        *asked("pve1", until=65),
        samples("inside:pve1", "bad", 67, 300, subject="node:pve1:inside"),
    ]
    moved = facts(*dead, *died(66, 300), *runs("pve1", -20, 65, old=None), *runs("pve2", 130))
    assert process_overlaps.judge_overlaps(moved, "vm:101", NODES).high == 0


def test_nothing_happened_counts_only_where_somebody_looked() -> None:
    """No fence, no change, no loss: with a witness zero, without one inconclusive."""
    quiet = facts(*asked("api", "pve1", "pve2"), *quorate("pve1"), *quorate("pve2"))
    unread = takeovers.judge_fences(quiet, "cluster", NODES)
    assert (unread.low, unread.high) == (0, None), "a fence may have passed between two looks"
    quiet.audits.append(AuditLine("bad_news", "yes"))
    with pytest.raises(Inconclusive, match="was not asked for"):
        takeovers.judge_fences(facts(*asked("api", until=100)), "cluster", {})
    assert takeovers.judge_fences(quiet, "cluster", NODES).high == 0
    for measure in (quorum.judge_membership_changes, quorum.judge_quorum_losses, quorum.judge_rejoins):
        assert measure(quiet, "cluster", NODES).high == 0
        with pytest.raises(Inconclusive, match="was not asked"):
            measure(facts(), "cluster", NODES)
        with pytest.raises(Inconclusive, match="was not asked for"):
            measure(facts(*asked("api", "pve1", "pve2", until=100)), "cluster", NODES)


def test_who_was_not_asked_after_the_heal_was_asked_enough() -> None:
    """After a heal the cluster's API may hang, and who waits for it asks nobody: only the fault's own time counts."""
    late = samples("inside:pve1", "good", 335, 400, subject="node:pve1:inside")
    test = facts(*asked("pve2"), *asked("pve1", until=299), late, *quorate("pve1", 8))
    assert quorum.judge_quorum_losses(test, "cluster", NODES).low == 1
    late = samples("inside:pve1", "good", 299, 400, subject="node:pve1:inside")
    with pytest.raises(Inconclusive, match="was not asked for"):
        quorum.judge_quorum_losses(facts(*asked("pve2"), *asked("pve1", until=260), late), "cluster", NODES)


def test_what_happened_is_counted() -> None:
    """A fenced node, a changed membership, a lost quorum, a second return, resets on both sides."""
    watched = asked("api", "pve1", "pve2")
    assert (
        takeovers.judge_fences(facts(*watched, seen("node_status/pve1", "unknown", "fence", 66, 67)), "cluster", {}).low
        == 1
    )
    changed = facts(*watched, seen("members@pve2", "3", "2", 7, 8), seen("membership/pve1", "online", "offline", 7, 8))
    assert quorum.judge_membership_changes(changed, "cluster", NODES).low == 2
    assert quorum.judge_quorum_losses(facts(*watched, *quorate("pve1", 8)), "cluster", NODES).low == 1
    flaps = [seen("quorate@pve1", *pair, at, at + 1) for pair, at in ((("no", "yes"), 20), (("no", "yes"), 60))]
    assert quorum.judge_rejoins(facts(*watched, *flaps), "cluster", NODES).low == 2
    both = [seen(f"boot_id/{node}", "a", "b", 60, 120) for node in ("pve1", "pve2")]
    assert resets.judge_sides_reset(facts(*watched, *both), "cluster", SIDES).low == 2
    reset = resets.judge_last_reset(facts(*watched, *died(66)), "cluster", {"nodes": ["pve1"]})
    assert reset.low <= 66.5 <= (reset.high or 0)


APART = {**SIDES, "mons": ["pve1", "pve2"]}


def mon(node: str, lost: float | None = None, back: float | None = None, value: str = "in quorum") -> list[Entry]:
    """The mon there was asked all the time: it was that, then from that moment on not, and then again."""
    told = [
        samples(f"inside:mon:{node}", "good", -20, 310, subject=f"node:mon:{node}:inside"),
        seen(f"mon@{node}", None, value, -20, -19, "ssh"),
    ]
    if lost is not None:
        told.append(seen(f"mon@{node}", value, "out", lost - 1, lost, "ssh"))
    if back is not None:
        told.append(seen(f"mon@{node}", "out", value, back - 1, back, "ssh"))
    return told


@given(lost=st.floats(2, 60), away=st.floats(2, 200))
def test_the_time_without_a_mon_of_the_side_that_goes_on(lost: float, away: float) -> None:
    """pve2 goes on, and its mon is in no quorum for so long: Ceph went on elsewhere."""
    known = [*asked("pve1", "pve2"), *quorate("pve1", 9), *quorate("pve2"), *mon("pve1")]
    measured = quorum.judge_arbiters_apart(facts(*known, *mon("pve2", lost, lost + away)), "cluster", APART)
    assert measured.low <= away <= (measured.high or 0) + 1e-6
    assert quorum.judge_arbiters_apart(facts(*known, *mon("pve2")), "cluster", APART).high == pytest.approx(0)


def test_a_mon_that_never_was_in_quorum_is_the_whole_cut() -> None:
    """What never was so is no spell."""
    known = [*asked("pve1", "pve2"), *quorate("pve1", 9), *quorate("pve2"), *mon("pve1"), *mon("pve2", value="out")]
    assert quorum.judge_arbiters_apart(facts(*known), "cluster", APART).low == pytest.approx(300)


@pytest.mark.parametrize(
    ("told", "mons", "why"),
    [
        ([*quorate("pve1", 9), *quorate("pve2")], ["pve1", "pve2"], "mon:pve2 was not asked"),
        ([*quorate("pve1", 9), *quorate("pve2"), *mon("pve1")], ["pve1"], "no mon stands on the side that went on"),
        ([*quorate("pve1"), *quorate("pve2"), *mon("pve2")], ["pve2"], "both sides were seen to go on"),
        ([*quorate("pve1", 9), *quorate("pve2", 9), *mon("pve2")], ["pve2"], "neither side was seen to go on"),
    ],
)
def test_whom_ceph_chose_is_not_guessed(told: list[Entry], mons: list[str], why: str) -> None:
    """A mon that nobody asked, or that is not there, says nothing."""
    with pytest.raises(Inconclusive, match=why):
        quorum.judge_arbiters_apart(facts(*asked("pve1", "pve2"), *told), "cluster", {**SIDES, "mons": mons})


@pytest.mark.parametrize(
    ("op", "objective", "cause"),
    [
        ("at_least", 2, MEASURES["quorum_losses"].below.format(value=1, objective="at least 2")),
        ("none", None, MEASURES["quorum_losses"].above.format(value=1)),
    ],
)
def test_a_missed_claim_says_on_which_side_it_missed(op: str, objective: int | None, cause: str) -> None:
    """One of two nodes lost quorum: too few where both were to, too many where none was."""
    test = facts(*asked("pve1", "pve2"), *quorate("pve1", 8))
    claim = {"measure": "quorum_losses", "subject": "cluster", "op": op, "objective": objective, "params": NODES}
    verdict = claims.evaluate(test, ClaimLine.from_json(claim))
    assert verdict.verdict == "rejected"
    assert verdict.findings[0].headline == cause


def test_recovery_from_a_cut_counts_from_the_cut() -> None:
    """Guests are away from the cut on, not from the moment at which corosync has noticed it."""
    recovery = durations.judge_recovery_time(facts(*cut_off("pve1")), "vm:101", {})
    assert recovery.low <= 154.4 <= (recovery.high or 0)
    assert (recovery.high or 0) - recovery.low < 0.5


def test_a_lost_answer_before_the_node_resets_itself_is_no_recovery() -> None:
    """A guest may answer on the node that was cut off until that resets itself; only then it is away."""
    answers = [entry for entry in cut_off("pve1") if entry.kind != "samples"]
    spans = [("good", -30, 20), ("bad", 20.1, 20.3), ("good", 20.4, 66), ("bad", 66.1, 154.4), ("good", 154.5, 290)]
    answers += [samples("tcp:vm:101", *span) for span in spans]
    assert durations.judge_recovery_time(facts(*answers), "vm:101", {}).low >= 154


def test_a_cut_of_several_nodes_has_every_phase() -> None:
    """Each phase is that of the last node or guest, counted from the cut."""
    test = facts(*cut_off("pve1", "pve2"), type="RoomCut", cut=["pve1", "pve2"])
    found = {phase.name: round(phase.high) for phase in phases(test)}
    assert found == {
        **{"fault": 0, "membership lost": 8, "node unknown": 27, "fence": 81, "acknowledged": 136},
        **{"recovery": 136, "start": 146, "running": 147, "application": 164},
    }
