"""A site's own test may inject one fault after the other, and the plan says what it knows of the cost."""

import json

import pytest

from tests.support import whole_run
from tests.support.spared_site import crashes

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_process")]

TWO_CUTS = """
import pytest
from pytest_pveha.api import ha

@pytest.mark.destructive(breaks=("power-cut",){mark})
@pytest.mark.roles("other")
def test_second_home_fails(victim, residents, guests, faults, run):
    run.watch(residents)
    with faults.power_cut(victim):
        run.expect(ha.fenced(victim))
        run.expect(ha.answering(residents))
        second = guests.home_of(list(residents)[0])
    run.expect(ha.online(victim))
    with faults.power_cut(second):
        run.expect(ha.fenced(second))
        run.expect(ha.answering(residents))
    run.confirm("both cuts were survived", True)
"""
UNDECLARED = """
import pytest

@pytest.mark.destructive(breaks=("power-cut",))
def test_each_node(nodes, faults):
    pass

@pytest.mark.needs(losses=2)
@pytest.mark.destructive(breaks=("power-cut",))
def test_two_at_once(nodes, faults):
    pass
"""


@pytest.fixture
def here():
    with whole_run.place() as place:
        yield place


def suite(here, text):
    path = here.folder / "test_ours.py"
    path.write_text(text)
    return path


def test_declared_faults_in_a_row_are_priced_and_run(here):
    """The oracle compares each guest's crashes with the price."""
    outcome = whole_run.run(here.inventory(), here, suites=suite(here, TWO_CUTS.format(mark=", in_a_row=2")))
    price = json.loads((here.latest / "plan.json").read_bytes())["price"]
    crashed = crashes(outcome.truth)
    assert outcome.test("other-1")["verdict"] == "accepted"
    assert max(map(crashed.count, crashed)) == 2
    assert ({row["crashes"] for row in price["guests"]}, "without_limit" in price) == ({2}, False)


def test_an_undeclared_test_runs_without_a_limit(here):
    outcome = whole_run.run(here.inventory(), here, suites=suite(here, TWO_CUTS.format(mark="")))
    (unlimited,) = json.loads((here.latest / "plan.json").read_bytes())["price"]["without_limit"]
    assert outcome.test("other-1")["verdict"] == "accepted"
    assert unlimited.endswith("::test_second_home_fails")


def test_the_plan_counts_a_possible_loop_and_names_what_it_leaves_out(here):
    file = here.folder / "plan.json"
    done = here.type("plan", str(here.inventory()), str(suite(here, UNDECLARED)), "--json", str(file))
    assert {row["crashes"] for row in json.loads(file.read_bytes())["price"]["guests"]} == {3}
    said = " ".join(done.output.split())
    assert "test_each_node costs" in said
    assert "test_two_at_once is left out" in said
