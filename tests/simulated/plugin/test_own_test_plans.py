"""The plan tells the author of a test what it costs, what it needs, and which claim it can't decide."""

import json

import pytest

from tests.proof.generated.first_nights import signed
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
    reason = "it would stop or freeze production guests, so it needs `--production all` (now production: spare)"
    assert (output.count(reason), f"{reason}: test_cut what to do: Add" in output) == (1, True), output
    assert "never hits vm:101, so there is no recovery to time. That needs `--production once`" in output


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


RESTART = """
import pytest
from pytest_pveha.api import fences, ha, restarts

@pytest.mark.destructive(breaks=("service-restarted",), in_a_row=1)
@pytest.mark.roles("other")
def test_restart(victim, residents, nodes, faults, run):
    run.watch(residents)
    with faults.service_restarted(victim, {unit}):
        run.expect(ha.quorum_whole())
        run.hold("90 s")
    assert victim.service("{asked}").is_running
    run.claim(fences(), none=True)
    run.claim(restarts(residents, nodes), none=True)
"""

ON_EACH_NODE = SHOP.replace("test_guests:", '  - {id: "vm:103", tier: gold, preferred_node: pve3}\ntest_guests:')


def ran(tests, site=ON_EACH_NODE):
    """Return the run's exit code, and its output on one line."""
    with whole_run.place() as here:
        (here.folder / "shop.yml").write_text(site)
        (here.folder / "test_shop.py").write_text(tests)
        done = here.type("run", "shop.yml", "test_shop.py")
    return done.returncode, " ".join(done.output.split())


@pytest.mark.parametrize(("unit", "is_emptied"), [("corosync", True), ("pve-cluster", True), ("pve-ha-lrm", False)])
def test_production_leaves_a_node_only_for_the_restart_of_a_vital_unit(unit, is_emptied):
    code, output = ran(RESTART.format(unit=repr(unit), asked="corosync"))
    assert (code, "emptying pve" in output) == (0, is_emptied), output


def test_a_restart_that_the_plan_cannot_read_blames_no_migration():
    code, output = ran(RESTART.format(unit='"COROSYNC".lower()', asked="chrony"))
    assert (code, "write the name of a service into the test" in output) == (6, True), output


KILL = """
import pytest
from pytest_pveha.api import ha, restarts

@pytest.mark.destructive(breaks=("guest-killed",), in_a_row=1)
@pytest.mark.roles("other")
def test_kill(victim, residents, nodes, faults, run):
    guest = next(guest for guest in residents if guest.test_guest)
    run.watch(guest)
    with faults.guest_killed(guest):
        run.expect(ha.answering(guest))
    run.claim(restarts(guest, nodes), at_most={most})
"""


@pytest.mark.parametrize(("most", "code"), [(1, 0), (0, 1)])
def test_restarts_are_counted_without_a_witness(most, code):
    assert ran(KILL.format(most=most))[0] == code


STOPS = """
import pytest

@pytest.mark.destructive(breaks=("{kind}",), in_a_row=1)
def test_stop(guests, nodes, faults):
    with faults.{call}:
        assert nodes
"""


@pytest.mark.parametrize(
    ("kind", "call"),
    [
        ("guest-killed", 'guest_killed(guests["shop-db"])'),
        ("bridge-down", 'bridge_down("shop-db")'),
        ("guest-moved", 'guest_moved(guests["shop-db"], nodes["pve1"], alive=False)'),
    ],
)
def test_the_plan_names_a_guest_that_the_run_would_refuse_to_stop(kind, call):
    output, _ = planned(STOPS.format(kind=kind, call=call))
    assert "the run refuses to stop vm:102" in output


PANIC = """
import pytest
from pytest_pveha.api import ha, life, recovery_time

@pytest.mark.destructive(breaks=("kernel-crash",), in_a_row=1)
@pytest.mark.roles("crm-master")
def test_panic(victim, residents, faults, run, objectives):
    run.watch(residents)
    with faults.kernel_crash(victim):
        run.expect({condition})
        run.expect(ha.answering(residents))
    run.expect(ha.online(victim))
    run.claim(recovery_time(residents), at_most=objectives.rto)
"""

QUICK_BOOT = SHOP.replace("simulator: {}", "simulator: {boot_seconds: 60, watchdog: iTCO_wdt}")


def test_a_node_that_is_back_before_its_fence_rejects_no_site():
    code, output = ran(PANIC.format(condition="ha.fenced(victim)"), QUICK_BOOT)
    assert code == 6, output
    warning, _, verdict = output.partition("verdict:")
    assert "may go wrong: line 10: HA doesn't fence a node that restarts quickly" in warning
    assert "before HA had to fence it" in verdict
    assert "life.recovered(residents, victim)" in verdict


def test_the_advised_condition_holds_for_that_node():
    code, output = ran(PANIC.format(condition="life.recovered(residents, victim)"), QUICK_BOOT)
    assert code == 0, output


def test_the_plan_names_a_test_without_consent_once_and_says_how_to_ask_for_it():
    with whole_run.place() as here:
        (here.folder / "shop.yml").write_text(SHOP)
        consent = signed(here.type("plan", "shop.yml", "--preset", "acceptance", "--consent").output)
        (here.folder / "shop.yml").write_text(f"{SHOP}\n{consent}\n")
        (here.folder / "test_shop.py").write_text(PANIC.format(condition="life.recovered(residents, victim)"))
        output = here.type("plan", "shop.yml").output
    assert output.count("test_panic") == 1, output
    assert "pveha plan INVENTORY --preset acceptance --consent" in output
    assert "molecule" not in output
