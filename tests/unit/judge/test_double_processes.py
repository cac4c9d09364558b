"""A second process of a guest that ends again is neither an outage nor a stop of that guest."""

from pytest_pveha.judge.guest_outages import without_doubles
from pytest_pveha.judge.intervals import ValuePeriod
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import NEVER
from tests.corpus import journals

RUNS_ON = (NEVER, NEVER)


def test_a_process_that_ends_beside_an_older_one_is_left_out():
    first = ("pve1", ValuePeriod((0, 1), RUNS_ON))
    double = ("pve2", ValuePeriod((10, 11), (20, 21)))
    assert without_doubles([first, double]) == [first]


def test_a_process_that_outlives_the_older_one_counts():
    first = ("pve1", ValuePeriod((0, 1), (15, 16)))
    for end in ((20, 21), RUNS_ON):
        stays = [first, ("pve2", ValuePeriod((10, 11), end))]
        assert without_doubles(stays) == stays


def test_a_third_node_that_runs_the_guest_during_its_migration_adds_no_migration():
    stops = judge(journals.journal("defects/third-node-during-a-migration")).to_json()["stops"]
    assert [row["migrations"] for row in stops if row["guest"] == "vm:101"] == [1]
