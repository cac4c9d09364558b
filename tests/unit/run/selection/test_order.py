"""The order of a run, and which power losses the scope ``covering`` needs."""

from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.hooks import session  # noqa: F401  (it defines the codes)
from pytest_pveha.judge.proofs import Cell, Proof
from pytest_pveha.results.history import History, HistoryEntry, PastRun
from pytest_pveha.run.planning.estimate import seconds_of
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.selection.cancellations import EarlierResult, restore_unproven, to_repeat
from pytest_pveha.run.selection.covering import repeated, surplus
from pytest_pveha.run.selection.order import in_order, nights
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.target_needs import Need, disks, disks_of_one_node
from pytest_pveha.terms.finding import CODES
from tests.unit.run.selection.stand_ins import stand_in


def breaking(name: str, *breaks: str, event: str | None = None, victim: str = "", **more: Any) -> SuiteTest:
    """A test with these faults."""
    declared = Declared(breaks=breaks, **more) if breaks else None
    params = {"victim": victim} if victim else {}
    fixtures = frozenset({event.partition("[")[0]} if event else ())
    return stand_in(declared, params, id=name, role=victim, event=event, fixtures=fixtures)


LADDER = [
    breaking("restore", "guest-restored"),
    breaking("kill", "guest-killed"),
    breaking("osd", "osd-killed"),
    breaking("reboot", "clean-reboot"),
    breaking("node", "power-cut", victim="other-1"),
    breaking("master", "power-cut", victim="crm-master"),
    breaking("two", "power-cut", victim="other-1", combined=True),
    breaking("switch", "switch-loss", site_reset=True),
    breaking("quorum", "partition", site_reset=True),
]


def on_storage(name: str, fault: str, need: Need, storage: str = "vault") -> SuiteTest:
    return stand_in(Declared(breaks=(fault,)), {"served": storage}, (need,), id=name)


def watchdog_test(role: str = "other-1") -> SuiteTest:
    params = {"victim": role, "daemon": "watchdog-mux"}
    return stand_in(Declared(breaks=("daemon-killed",)), params, id=f"watchdog[{role}]", role=role)


STORAGE_LADDER = [
    on_storage("path", "storage-path-loss", disks_of_one_node),
    on_storage("portal", "storage-path-loss", disks),
    on_storage("controller", "storage-failover", disks),
    on_storage("one node", "storage-cut", disks_of_one_node),
    on_storage("all nodes", "storage-cut", disks),
]


def test_a_storage_loses_one_path_before_all_even_if_that_was_proven_last() -> None:
    assert in_order(STORAGE_LADDER[::-1], {"path": "2026-03-02", "one node": "2026-03-01"}) == STORAGE_LADDER


def test_what_takes_the_least_away_comes_first() -> None:
    """From restores to the loss of quorum, whatever the names."""
    assert [one.footprint.risk for one in LADDER] == list(Risk)[1:]
    assert in_order(LADDER[::-1], {}) == LADDER


def test_a_short_cut_of_the_whole_cluster_follows_the_loss_of_nodes() -> None:
    """If it goes wrong, all nodes are reset. A cut of one node risks only that node."""
    assert breaking("all", "partition").footprint.risk is Risk.SITE
    assert breaking("one", "partition", victim="other-1").footprint.risk is Risk.NODE


def test_the_watchdog_is_tried_before_a_node_hangs_or_is_cut_off() -> None:
    hang, cut = (breaking(fault, fault, victim="other-1") for fault in ("daemons-frozen", "partition"))
    watchdog = watchdog_test()
    assert in_order([hang, cut, watchdog], {watchdog.id: "2026-03-02"}) == [watchdog, hang, cut]


def test_among_equals_the_oldest_proof_comes_first() -> None:
    """What was never proven comes before all; the tests of one event stay together."""
    tests = [
        breaking("a", "power-cut", event="power_loss[other-1]"),
        breaking("b", "kernel-crash"),
        breaking("c", "power-cut", event="power_loss[other-1]"),
        breaking("d", "daemon-killed"),
    ]
    accepted = {"a": "2026-03-02", "c": "2026-03-01", "b": "2026-02-01"}
    assert [one.id for one in in_order(tests, accepted)] == ["d", "b", "a", "c"]


def test_what_does_not_fit_is_left_for_the_next_night() -> None:
    """Two of three hours fit into a night; the next run begins with what this one left."""
    tests = [breaking(name, "power-cut") for name in "abc"]
    first, second = nights(tests, {}, lambda one: 3600, 2.5 * 3600)
    assert [[one.id for one in night] for night in (first, second)] == [["a", "b"], ["c"]]
    accepted = {one.id: "2026-03-01" for one in first}
    assert [one.id for one in nights(tests, accepted, lambda one: 3600, 3600)[0]] == ["c"]
    assert nights([], {}, lambda one: 1, 1) == []


def test_a_night_begins_with_the_test_that_disproved_what_others_rely_on() -> None:
    """Otherwise the second night would hang a node whose watchdog has failed in the first."""
    hang, cut = (breaking(fault, fault, victim="other-1") for fault in ("daemons-frozen", "power-cut"))
    tests = [LADDER[1], hang, cut, watchdog := watchdog_test()]

    def first_night(failed: SuiteTest, code: str, room: int) -> list[SuiteTest]:
        finding = next(one for one in CODES if one.name == code)()
        repeated = to_repeat(tests, History(failed={failed.id: (finding,)}))
        return nights(tests, {failed.id: "2026-03-01"}, lambda one: 1, room, repeated)[0]

    assert first_night(watchdog, "node-stays-up", 1) == [watchdog]
    assert first_night(cut, "not-fenced", 4) == [LADDER[1], watchdog, cut, hang]
    assert first_night(cut, "recovery_time", 3) == [LADDER[1], watchdog, hang]


def test_what_did_not_apply_does_not_fill_the_next_night() -> None:
    """It is never accepted, so it always comes first; but it took no time."""
    tests = [breaking(name, "power-cut", expected=1200) for name in ("skipped", "left")]
    first, *_ = nights(tests, {}, lambda one: seconds_of(one, {"skipped": 0.0}, Pace()), 1800)
    assert [one.id for one in first] == ["skipped", "left"]


@pytest.mark.parametrize(
    ("verdicts", "earlier", "stops"),
    [
        (["accepted", "not applicable"], False, False),
        (["accepted", "rejected"], True, True),
        (["not proven"], True, True),
        (["not applicable"], False, True),
        ([], False, True),
        ([], True, False),
    ],
)
def test_a_site_may_require_a_proven_restore(verdicts: list[str], earlier: bool, stops: bool) -> None:
    """This run's restores decide; without any, an earlier run's. Tests that lose no node never wait for it."""
    history = History(proofs=(Proof(Cell("guest-restored", "", "vm:101"), "2026-03-01", "a"),) * earlier)
    judged = [EarlierResult(LADDER[0], verdict) for verdict in verdicts]
    assert (restore_unproven(LADDER[4], judged, history) is not None) is stops
    assert restore_unproven(LADDER[3], judged, history) is None


@pytest.mark.parametrize(("runs", "stops"), [(["+", "-"], True), (["+-", ""], True), (["+-", "+", ""], False)])
def test_a_failed_restore_outweighs_older_proofs(runs: list[str], stops: bool) -> None:
    """In each run, ``+`` is an accepted restore and ``-`` a rejected one."""
    proof = Proof(Cell("guest-restored", "", "vm:101"), "2026-03-01", "a", "restore")
    failure = {"restore[vm:102]": (next(one for one in CODES if one.name == "restore-failed")(),)}
    blank = HistoryEntry("", "unit", "orcl", True, PastRun("", "", "", {}))
    entries = tuple(
        replace(blank, folder=str(number), proofs=(proof,) * ("+" in run), failed=failure if "-" in run else {})
        for number, run in enumerate(runs)
    )
    history = History(proofs=(proof,), entries=entries)
    assert (restore_unproven(LADDER[4], [], history) is not None) is stops
    assert restore_unproven(LADDER[4], [EarlierResult(LADDER[0], "accepted")], history) is None


def test_a_night_repeats_a_failed_restore_if_the_loss_of_a_node_waits_for_it() -> None:
    restore = LADDER[0]
    reboot = LADDER[3]
    loss = LADDER[4]
    history = History(failed={restore.id: (next(one for one in CODES if one.name == "restore-failed")(),)})
    assert to_repeat([restore, loss], history, requires_restore=True) == [restore]
    assert to_repeat([restore, reboot], history, requires_restore=True) == to_repeat([restore, loss], history) == []


def test_each_node_loses_power_once() -> None:
    """Of eight nodes one is master and two lose power in other tests: five are left for the event."""
    losses = [
        breaking(f"loss-{number}", "power-cut", event="power_loss[x]", victim=f"other-{number}")
        for number in range(1, 8)
    ]
    others = [breaking("peer", "power-cut-by-peer", victim="other-1"), breaking("two", "power-cut", victim="other-1")]
    assert [one.id for one in surplus([*losses, *others], 8, lambda: 8)] == ["loss-6", "loss-7"]
    assert [one.id for one in surplus([*losses[:2], *others], 3, pytest.fail)] == ["loss-2"]
    after_the_master = breaking("later", "power-cut", victim="other-1", combined=True)
    assert surplus([*losses[:4], after_the_master], 5, lambda: 5) == []


@pytest.mark.parametrize(("busy", "kept"), [(1, 1), (2, 1), (3, 2), (5, 4)])
def test_no_power_loss_depends_on_who_is_master(busy: int, kept: int) -> None:
    """The master may be one of the nodes with HA guests, and then none would be left for the last role."""
    roles = [f"other-{number}" for number in range(1, 5)]
    losses = [breaking(role, "power-cut", event="power_loss[x]", victim=role) for role in roles]
    assert [one.id for one in surplus(losses, 5, lambda: busy)] == roles[kept:]


def test_a_repetition_is_left_out_only_if_all_that_it_repeats_is_selected() -> None:
    def named(name: str, *breaks: str, repeats: tuple[str, ...] = ()) -> SuiteTest:
        test = breaking(f"suites/some.py::{name}", *breaks)
        test.repeats = frozenset(repeats)
        return test

    rolling = named("rolling", "maintenance", "clean-reboot", repeats=("reboot", "drain"))
    reboot = named("reboot", "clean-reboot")
    drain = named("drain", "maintenance")
    assert repeated([rolling, reboot, drain]) == [rolling]
    assert repeated([rolling, reboot]) == []
    physical = named("physical", "mains-cut", "cord-pulled", repeats=("loss",))
    assert repeated([physical, named("loss", "mains-cut")]) == [physical]
    assert repeated([physical, named("loss", "mains-cut", "power-cut")]) == []
