"""A mistyped id or duration is found in a test's source, but only if it is certain to raise."""

from types import SimpleNamespace

import pytest

from pytest_pveha.run.selection.typos import typo_in

SITE = SimpleNamespace(
    lacks_guests=False, tested=[SimpleNamespace(id="vm:101")], model=SimpleNamespace(nodes={"pve1": None})
)
OURS = {"guests", "nodes", "run"}
SHOP = "vm:110"


def wrong_constant(guests, faults, victim):
    with faults.power_cut(victim):
        print(guests[SHOP])


def wrong_node(nodes):
    print(nodes["pv1"])


def wrong_limit(run):
    run.claim(None, at_most="5 sekunden")


def wrong_hold(run):
    run.hold("5")


def all_right(guests, nodes, run):
    run.expect(guests["vm:101"], nodes["pve1"], within="5 min")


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
    [(wrong_constant, "vm:110"), (wrong_node, "pv1"), (wrong_limit, "5 sekunden"), (wrong_hold, '"5"')],
)
def test_a_typo_is_named(function, named):
    assert named in typo_in(function, SITE, OURS)


def test_the_line_is_that_of_the_file():
    assert typo_in(wrong_node, SITE, OURS).startswith(f"line {wrong_node.__code__.co_firstlineno + 1}:")


@pytest.mark.parametrize("function", [all_right, only_on_some_sites, skipped_elsewhere, meant_to_raise, not_our_guests])
def test_what_may_work_is_left_alone(function):
    assert typo_in(function, SITE, OURS) is None


def test_a_sites_own_fixture_with_one_of_our_names_is_left_alone():
    assert typo_in(wrong_node, SITE, OURS - {"nodes"}) is None
