"""A mistake is found in a test's source, but only if it is certain to raise."""

import inspect
from contextlib import nullcontext
from importlib.util import module_from_spec, spec_from_file_location
from types import SimpleNamespace

import pytest

from pytest_pveha.api import ceph_state, ha, recovery_time
from pytest_pveha.hooks import fixtures, released_fixtures
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.scenario.mistakes.typos import typos_in

WEB = SimpleNamespace(id="vm:101", name="web")
SITE = SimpleNamespace(
    lacks_guests=False, tested=[WEB], own=[], model=SimpleNamespace(nodes={"pve1": None}, guests=[WEB])
)
OURS = {
    name: inspect.unwrap(fixture)
    for name, fixture in (vars(fixtures) | vars(released_fixtures)).items()
    if hasattr(fixture, "_fixture_function_marker")
}
SHOP = "vm:110"


def wrong_constant(guests, faults, victim):
    with faults.power_cut(victim):
        print(guests[SHOP])


def wrong_node(nodes):
    print(nodes["pv1"])


def wrong_limit(run):
    run.claim(recovery_time("web"), at_most="5 sekunden")


def wrong_hold(run):
    run.hold("5")


def asserts_a_condition(victim, site):
    if site.name == "annex":
        assert ha.fenced(victim)


def forgets_with(faults, victim):
    faults.power_cut(victim)


def many_mistakes(cluster, ceph, victim, residents, faults, run):
    guest = residents[0]
    with faults.network_cut(victim), faults.ceph_network_cut(victim), faults.osd_killed(victim):
        run.expect(ha.answering(["vm:1001"]), timeout=300)
        run.expect(ha.back(victim), within=30)
        run.expect(ceph.health() == "HEALTH_OK")
    assert all(node.is_online for node in cluster.nodes)
    assert len(cluster.guests) == 3
    assert guest.is_running()
    run.sleep(downtime)  # noqa: F821


def all_right(guests, nodes, run, faults):
    with faults.guest_killed(101), faults.osd_killed("osd.0"), faults.power_cut("pve1"):
        run.expect(ha.started([guests["vm:101"], "web", guests[101], guests[5]], nodes["pve1"]), within="5 min")
        run.expect(ceph_state.back(0))
    run.claim(recovery_time(guests), at_most=120)
    assert nodes["pve1"].bmc, guests["vm:300"]


def sets_its_own_attribute(victim):
    victim.rack = "A"
    print(victim.rack)


def may_be_caught(victim, expectation=nullcontext):
    with expectation():
        print(victim.colour)


def in_a_loop_that_may_be_empty(lost):
    for guest in lost:
        print(guest.colour)


def only_on_some_sites(guests, site):
    if site.name == "annex":
        print(guests["vm:300"])


def skipped_elsewhere(guests):
    if "vm:300" not in guests:
        pytest.skip("not here")
    print(guests["vm:300"])


def meant_to_raise(guests):
    with pytest.raises(LookupError):
        print(guests["vm:300"])


def not_our_guests(guests, cluster):
    guests = cluster.guests()
    print(guests["vm:300"])


@pytest.mark.parametrize(
    ("function", "named"),
    [
        (wrong_constant, "vm:110"),
        (wrong_node, "pv1"),
        (wrong_limit, "5 sekunden"),
        (wrong_hold, '"5"'),
        (forgets_with, "with faults.power_cut(victim):"),
        (asserts_a_condition, "run.expect(ha.fenced(victim))"),
    ],
)
def test_a_typo_is_named(function, named):
    (typo,) = typos_in(function, SITE, OURS)
    assert named in typo


def test_all_mistakes_are_named_at_once():
    corrections = [
        "faults.isolation(victim)", "'network'", "ceph.osds_of(victim)[0]", "it has vm:101", "within=None",
        "ha.online(node)", "30 has no unit", "ceph_state.clean()", "cluster.online_nodes()", "cluster.guests()",
        "no parentheses", "run.hold(duration)", "`downtime` isn't defined",
    ]  # fmt: skip
    typos = typos_in(many_mistakes, SITE, OURS)
    assert len(typos) == len(corrections), typos
    assert [typo for typo, correction in zip(typos, corrections, strict=True) if correction not in typo] == []


def test_the_line_is_that_of_the_file():
    assert typos_in(wrong_node, SITE, OURS)[0].startswith(f"line {wrong_node.__code__.co_firstlineno + 1}:")


@pytest.mark.parametrize(
    "function",
    [
        all_right, only_on_some_sites, skipped_elsewhere, meant_to_raise, not_our_guests, sets_its_own_attribute,
        may_be_caught, in_a_loop_that_may_be_empty,
    ],
)  # fmt: skip
def test_what_may_work_is_left_alone(function):
    assert typos_in(function, SITE, OURS) == []


def test_a_sites_own_fixture_with_one_of_our_names_is_left_alone():
    assert typos_in(wrong_node, SITE, OURS | {"nodes": lambda: {}}) == []


def test_no_copy_of_a_built_in_test_is_refused():
    for path in SUITES.glob("*/test_*.py"):
        spec = spec_from_file_location(path.stem, path)
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        ours = {name: fixture for name, fixture in OURS.items() if name not in vars(module)}
        for name, function in vars(module).items():
            if name.startswith("test_"):
                assert typos_in(function, SITE, ours) == [], name
