"""A worse figure stays worse until it is measured as usual, or accepted. Healthy updates raise almost no alarm."""

from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest

from pytest_pveha.results.comparison.yardstick import Yardstick, rows
from pytest_pveha.results.history import HistoryEntry, PastRun
from pytest_pveha.results.history.figures import BOOT, START_TASK, TEST_GUEST, Figure
from pytest_pveha.results.history.samples import FENCING, MASTER, MIGRATION, OTHER, START_BY_HA, Sample
from tests.unit.results.comparison.test_noise import figure


def run(number: int, *figures: Figure, verdict: str = "accepted", **more) -> HistoryEntry:
    return HistoryEntry(f"{number:02d}", past=PastRun(f"r{number}", verdict=verdict), figures=figures, **more)


def worse(*runs: HistoryEntry, accepted: tuple[str, ...] = ()) -> list[tuple[str, str]]:
    """Return for each worse figure its last usual run, and its newest worse one."""
    return [(found.before.run.past.run, found.now.run.past.run) for found in Yardstick.of(runs, accepted).worse]


SLOWED = (run(1, figure(74)), run(2, figure(99)))


def test_a_worse_figure_never_becomes_usual_by_itself() -> None:
    assert worse(*SLOWED, *(run(number, figure(99)) for number in range(3, 12))) == [("r1", "r11")]
    assert worse(*SLOWED, run(3, figure(20, subject="vm:102"))) == [("r1", "r2")]
    assert worse(*SLOWED, run(3, figure(75))) == []


@pytest.mark.parametrize(("version", "found"), [("2", [("r2", "r3")]), ("1", [])])
def test_what_an_update_has_made_faster_is_usual_from_then_on(version: str, found: list[tuple[str, str]]) -> None:
    first = run(1, figure(40), software={"qemu-server": "1"})
    assert worse(first, run(2, figure(12), software={"qemu-server": version}), run(3, figure(40))) == found


@pytest.mark.parametrize(("lost_next", "found"), [("pve1", []), ("pve2", [("r2", "r3")])])
def test_a_faster_fence_says_nothing_about_another_node(lost_next: str, found: list[tuple[str, str]]) -> None:
    def fenced(number: int, seconds: float, node: str) -> HistoryEntry:
        nodes = {"pve1": "not proven", "pve2": "not proven", node: "accepted"}
        return run(number, figure(seconds, FENCING, OTHER), nodes=nodes, software={"pve-manager": str(min(number, 2))})

    assert worse(fenced(1, 158, "pve2"), fenced(2, 127, lost_next), fenced(3, 157, "pve2")) == found


def test_later_runs_are_compared_with_accepted_figures() -> None:
    assert worse(*SLOWED, accepted=("02",)) == worse(*SLOWED, run(3, figure(101)), accepted=("02",)) == []
    assert worse(*SLOWED, run(3, figure(130)), accepted=("02",)) == [("r2", "r3")]
    assert worse(*SLOWED, accepted=("01",)) == [("r1", "r2")]


@pytest.mark.parametrize("other", [{"conditions": "copy"}, {"setup": "more services"}, {"subject": "vm:102"}])
def test_only_like_is_compared_with_like(other: dict[str, str]) -> None:
    (compared,) = Yardstick.of(SLOWED[:1]).add(run(2, figure(200, **other)))
    assert compared.state == "new"


def test_other_conditions_erase_no_regression() -> None:
    assert worse(*SLOWED, run(3, figure(74, conditions="restart"))) == [("r1", "r2")]
    assert worse(*SLOWED, run(3, figure(99, setup="more memory"))) == [("r1", "r3")]
    assert worse(*SLOWED, run(3, figure(74, setup="more memory"))) == []


@pytest.mark.parametrize(("identity", "count"), [("old", 1), ("", 1), ("new", 0)])
def test_a_guest_is_not_compared_with_a_former_one_of_its_number(identity: str, count: int) -> None:
    old, new = SLOWED
    runs = replace(old, identities={"vm:101": "old"}), replace(new, identities={"vm:101": identity})
    assert len(worse(*runs)) == count


def test_a_rejected_run_can_show_a_regression_but_not_what_is_usual() -> None:
    assert worse(SLOWED[0], run(2, figure(99), verdict="rejected")) == [("r1", "r2")]
    assert worse(run(1, figure(600), verdict="rejected"), run(2, figure(74)), run(3, figure(99))) == [("r2", "r3")]


@pytest.mark.parametrize(
    ("sample", "now", "states"),
    [
        (Sample("lost_writes", "vm:101", "", "", 0, 0, 0, "count"), 3, ["watch"]),
        (Sample("fence_margin", "pve1", "", "", 90, 90, 90, more_is_better=True), 20, ["watch"]),
        (Sample("fence_margin", "pve1", "", "", 20, 20, 20, more_is_better=True), 90, ["better"]),
        (Sample(MIGRATION, "vm:101", "", "", 10, 10, 10), 90, ["watch"]),
        (Sample("backup_age", "vm:101", "", "", 10, 10, 10), 10, []),
    ],
)
def test_other_measures_are_no_regression(sample: Sample, now: float, states: list[str]) -> None:
    later = sample._replace(value=now, low=now, high=now)
    compared = Yardstick.of([run(1, samples=(sample,))]).add(run(2, samples=(later,)))
    assert [row.state for row in rows(compared)] == states


# --- the two rates, for figures that scatter as the journals in tests/real_runs and the simulator's do

UPDATES = 12
GUESTS = 4


def site(seed: int) -> Callable[[int, str], HistoryEntry]:
    """Return a function that measures a renewal in which that figure is slower by 30 % and at least 20 s."""
    chance = Random(seed)
    boots = [chance.uniform(5, 240) for _ in range(GUESTS)]
    migration = chance.uniform(6, 25)
    late = chance.choice([0, 0, 15])  # long timeouts of corosync

    def renewal(number: int, slower: str = "") -> HistoryEntry:
        def measured(of: str, subject: str, seconds: float, within: float = 0.5) -> Figure:
            return figure(max(seconds * 1.3, seconds + 20) if of == slower else seconds, of, subject, within=within)

        booted = range(GUESTS) if not number else chance.sample(range(GUESTS), 2)
        return run(
            number,
            measured(FENCING, MASTER, late + chance.uniform(170, 190)),
            measured(FENCING, OTHER, late + chance.uniform(120, 140)),
            measured(START_BY_HA, MASTER, chance.uniform(0, 15)),
            measured(START_TASK, TEST_GUEST, chance.randint(0, 4), within=1),
            measured(MIGRATION, TEST_GUEST, migration + chance.uniform(-3, 3), within=1),
            *(
                measured(BOOT, f"vm:{guest}", boots[guest] * chance.gauss(1, 0.05) + chance.uniform(0, 4))
                for guest in booted
            ),
        )

    return renewal


def test_at_most_one_in_fifty_healthy_updates_raises_an_alarm() -> None:
    alarms = 0
    for seed in range(100):
        renewal = site(seed)
        yardstick = Yardstick.of([renewal(0)])
        for number in range(1, UPDATES + 1):
            alarms += any(compared.state == "worse" for compared in yardstick.add(renewal(number)))
    print(f"{alarms} alarms in {100 * UPDATES} updates")
    assert alarms <= 100 * UPDATES / 50


@pytest.mark.parametrize("slower", [FENCING, START_TASK, BOOT, MIGRATION])
def test_nineteen_of_twenty_slowdowns_are_named_first(slower: str) -> None:
    named = 0
    for seed in range(200):
        renewal = site(seed)
        healthy = seed % 6
        yardstick = Yardstick.of(renewal(number) for number in range(healthy + 1))
        first, *_ = rows(yardstick.add(renewal(healthy + 1, slower)))
        named += (first.of, first.state) == (slower, "worse")
    print(f"{slower}: {named} of 200")
    assert named >= 190
