"""The plan tells the author of a test what it costs, what it needs, and which claim it can't decide."""

import json

import pytest

from tests.support import whole_run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

SHOP = """
site: {name: shop}
cluster: {name: shop}
nodes: {pve1: {}, pve2: {}, pve3: {}}
guests:
  - {id: "vm:101", name: shop-web, tier: gold, preferred_node: pve1}
  - {id: "vm:102", name: shop-db, tier: gold, preferred_node: pve2, probes: [{agent: true}]}
test_guests: {ids: [9100, 9139]}
production: spare
objectives: {tiers: {gold: {rto: 10 min}}}
simulator: {}
"""

MOVE = """
import pytest
from pytest_pveha.api import downtime

@pytest.mark.destructive(breaks=("guest-moved",))
def test_move(guests, faults, run):
    db = {guest}
    with faults.guest_moved(db, to=guests.other_node_for(db){more}):
        pass
    run.claim(downtime(db), at_most="{limit}")
"""

CUTS = """
import pytest
from pytest_pveha.api import ha, recovery_time

def test_cut(guests, faults, run):
    with faults.power_cut(guests["shop-web"].node):
        run.expect(ha.answering("shop-web"))
    run.claim(recovery_time("shop-web"), at_most="5 min")

@pytest.mark.roles("other")
def test_event(power_loss, run):
    run.claim(recovery_time("shop-web"), at_most="5 min")
"""


def planned(tests, *words):
    """Return the plan's output on one line, and each guest's restarts and migrations."""
    with whole_run.place() as here:
        (here.folder / "shop.yml").write_text(SHOP)
        (here.folder / "test_shop.py").write_text(tests)
        done = here.type("plan", "shop.yml", "test_shop.py", "--json", "plan.json", *words)
        assert done.returncode == 0, done.output
        price = json.loads((here.folder / "plan.json").read_text())["price"]
    return " ".join(done.output.split()), {row["id"]: (row["restarts"], row["migrations"]) for row in price["guests"]}


@pytest.mark.parametrize(
    ("guest", "more", "production", "web", "db"),
    [
        ('guests["shop-db"]', "", "spare", (0, 0), (0, 2)),
        ('guests["shop-db"]', "", "all", (0, 0), (0, 2)),
        ("guests[0]", "", "all", (0, 2), (0, 2)),
        ('guests["shop-db"]', ", alive=False", "all", (1, 1), (1, 1)),
    ],
)
def test_only_a_relocation_is_priced_as_a_restart(guest, more, production, web, db):
    output, costs = planned(MOVE.format(guest=guest, more=more, limit="10 s"), "--production", production)
    assert costs == {"vm:101": web, "vm:102": db}
    assert "may go wrong" not in output


@pytest.mark.parametrize(("name", "is_named"), [("shop-db", True), ("shop-web", False)])
def test_a_limit_below_the_period_of_the_probes_is_named(name, is_named):
    output, _ = planned(MOVE.format(guest=f'guests["{name}"]', more="", limit="2 s"))
    assert ("only every 4 s" in output) is is_named


def test_a_crash_of_a_spared_guest_says_what_it_needs():
    output, _ = planned(CUTS)
    assert "test_cut is left out: it would stop or freeze production guests, so it needs `--production all`" in output
    assert "never hits vm:101, so there is no recovery to time. That needs `--production all`" in output


HIDDEN = """
import pytest

def helper(request, guests, name, alive):
    guest = guests[name]
    with request.getfixturevalue("faults").guest_moved(guest, guests.other_node_for(guest), alive=alive):
        pass

@pytest.mark.destructive(breaks=("guest-moved",))
@pytest.mark.parametrize(("name", "alive"), [("shop-web", False), ("shop-db", True)])
def test_move(request, guests, faults, name, alive):
    helper(request, guests, name, alive)
    with faults.guest_moved(guests["shop-web"], guests.other_node_for(guests["shop-web"])):
        assert guests["shop-web"].is_running
"""


def test_the_run_refuses_the_moves_that_a_helper_hides_from_the_plan():
    with whole_run.place() as here:
        (here.folder / "shop.yml").write_text(SHOP)
        (here.folder / "test_shop.py").write_text(HIDDEN)
        done = here.type("run", "shop.yml", "test_shop.py")
        journal = (here.latest / "journal.jsonl").read_text()
    assert done.returncode == 6, done.output
    assert '"kind":"fault.plan"' not in journal
    assert ["would relocate vm:101" in journal, "would hit vm:102" in journal] == [True, True], done.output
