"""A test's faults cost the guests no more than its plan has announced."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import PreflightRefused, UsageError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import ServiceRestarted, ServiceStopped
from pytest_pveha.run.announced_targets import AnnouncedTargets, target_nodes
from pytest_pveha.run.selection.stopped_units import names_vital_unit
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.footprint import footprint_of
from tests.proof.safeguards.scenario_kit import scenario_of
from tests.proof.safeguards.test_around_a_fault import codes, planned
from tests.simulated.staging.moves.night_kit import HOME, Night
from tests.unit.faults.test_faults import SAMPLES

UNITS = ("cron", "pve-cluster.service")


def admitted(faults, *, targets=("n1",), in_a_row=1, guests=None, standing=(), **about_the_test):
    """Return how many of these faults one test may inject before the first is refused.

    ``guests`` has the production guests that each fault would hit. By default each node keeps a guest of its own.
    """
    footprint = footprint_of(Declared(breaks=(faults[0].kind,), in_a_row=in_a_row), **about_the_test)
    hit = iter(guests or ())

    def production_of(nodes, aimed_at):
        return next(hit) if guests else {*aimed_at, *(f"guest of {node}" for node in nodes)}

    announced = AnnouncedTargets(footprint, lambda: frozenset(targets), production_of)
    for count, fault in enumerate(faults):
        try:
            announced.admit(fault, standing)
        except PreflightRefused:
            return count
    return len(faults)


@pytest.mark.parametrize(
    ("nodes", "test", "count"),
    [
        ("n2", {}, 0),
        ("n1 n2", {"losses": 1}, 1),
        ("n1 n2 n3", {"losses": 2}, 2),
        ("n1 n2 n3", {"targets": ()}, 3),
        ("n1 n1", {}, 1),
        ("n1 n1", {"guests": [(), ()]}, 2),
        ("n1 n1", {"standing": [PowerCut("n1").reach]}, 2),
        ("n1 n2 n3", {"in_a_row": 2}, 2),
        ("n1 n1 n1", {"in_a_row": 2}, 2),
        ("n1 n2 n3", {"targets": (), "guests": [["vm:1"], ["vm:1", "vm:2"], ["vm:3"]]}, 1),
        ("n1 n2 n3", {"targets": (), "in_a_row": 2, "guests": [["vm:1"], ["vm:1"], ["vm:1"]]}, 2),
        ("n2 n2 n3", {"in_a_row": None}, 3),
    ],
)
def test_only_announced_power_cuts_are_admitted(nodes, test, count):
    assert admitted([PowerCut(node) for node in nodes.split()], **test) == count


@pytest.mark.parametrize("value", [0, -1, 101, True, "2", 1.5])
def test_the_number_of_faults_is_a_small_whole_number(value):
    with pytest.raises(UsageError, match="in_a_row"):
        Declared.of({"in_a_row": value})


@pytest.mark.parametrize(
    ("fault", "priced", "count"),
    [
        (ServiceStopped("n1", "corosync", 1), False, 0),
        (ServiceStopped("n1", "corosync", 1), True, 1),
        (ServiceStopped("n2", "pve-cluster", 1), True, 0),
        (ServiceStopped("n2", "pve-ha-crm", 1), False, 1),
        (ServiceRestarted("n2", "corosync", 1), False, 1),
    ],
)
def test_a_service_that_resets_its_node_must_be_priced(fault, priced, count):
    assert admitted([fault], stops_vital_unit=priced) == count


@pytest.mark.parametrize(
    "fault", [*SAMPLES, ServiceRestarted("n1", "corosync", 1), ServiceStopped("n1", "corosync", 1)]
)
def test_the_plan_empties_a_node_for_each_fault_that_reaches_its_guests(fault):
    """Otherwise the guard would refuse the fault. Runs that spare production skip faults that hit the whole site."""
    reach = fault.reach
    reaches_a_node = bool(reach.nodes | reach.guests.emptied) and not reach.site_wide
    footprint = footprint_of(
        Declared(breaks=(fault.kind,)),
        stops_vital_unit=reaches_a_node and isinstance(fault, ServiceStopped),
        restarts_vital_unit=reaches_a_node and isinstance(fault, ServiceRestarted),
    )
    assert footprint.hits_a_node or not reaches_a_node


def test_a_test_of_one_guest_kills_no_other():
    kill = next(fault for fault in SAMPLES if fault.kind == "guest-killed")
    assert [admitted([kill], params={"guest": guest}) for guest in (kill.sid, "vm:999")] == [1, 0]
    assert [admitted([kill] * 3, params={"guest": kill.sid}, in_a_row=times) for times in (1, 2)] == [1, 2]


@pytest.mark.parametrize(
    ("params", "role_nodes", "nodes"),
    [
        ({"victim": "other-1"}, ["n2"], {"n2"}),
        ({"node": "n1"}, [], {"n1"}),
        ({"guest": "vm:101"}, [], {"n2"}),
        ({"node": "a parameter of the test's own"}, [], set()),
    ],
)
def test_fixtures_name_the_target_nodes(params, role_nodes, nodes):
    site = SimpleNamespace(nodes=["n1", "n2"], guests={"vm:101": "running@n2"})
    assert target_nodes(footprint_of(Declared(), params), role_nodes, site) == nodes


def stop_all(stop):
    return [stop(unit) for unit in UNITS]


@pytest.mark.parametrize(
    ("value", "found"),
    [
        ("corosync", True),
        (lambda stop: stop("corosync"), True),
        (lambda stop: len(stop_all(stop)), True),
        (lambda stop: stop("corosync-qdevice"), False),
    ],
)
def test_the_unit_is_found_in_parameters_code_and_helpers(value, found):
    assert names_vital_unit(value) is found


def test_an_unannounced_fault_is_never_begun():
    night = Night()
    run = scenario_of(night, "clean-reboot")
    footprint = footprint_of(Declared(breaks=("clean-reboot",), in_a_row=1))
    run._injection._guard.begin_test(footprint, lambda: frozenset({"pve1"}))
    with pytest.raises(PreflightRefused) as caught, Faults(run).clean_reboot(night.site.nodes[HOME]):
        pass
    assert (codes(caught), planned(night)) == ({"test-incomplete"}, [])


@pytest.mark.parametrize(
    ("sid", "alive", "refusal"), [("vm:102", True, "would hit vm:102"), ("vm:101", False, "would relocate")]
)
def test_a_test_that_was_read_as_a_migration_gets_no_other_move(sid, alive, refusal):
    """It needs no ``in_a_row`` for that."""
    footprint = replace(footprint_of(Declared(breaks=(GuestMoved.kind,)), {"guest": "vm:101"}), only_migrates=True)
    announced = AnnouncedTargets(footprint, frozenset, lambda nodes, guests: guests)
    announced.admit(GuestMoved("vm:101", "n1", "n2", alive=True), ())
    with pytest.raises(PreflightRefused, match=refusal):
        announced.admit(GuestMoved(sid, "n1", "n2", alive), ())
