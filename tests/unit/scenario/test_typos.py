"""A mistake is found in a test's source, but only if it is certain to raise."""

import inspect
import time
from contextlib import nullcontext
from importlib.util import module_from_spec, spec_from_file_location
from types import SimpleNamespace

import pytest

from pytest_pveha.api import ceph_state, ha, lost_writes, recovery_time
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.hooks import fixtures, host_fixture
from pytest_pveha.run.selection.suite_files import SUITES
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.mistakes.typos import mistakes_in
from pytest_pveha.scenario.mistakes.unlisted_faults import kinds_of

WEB = SimpleNamespace(id="vm:101", name="web")
SITE = SimpleNamespace(
    lacks_guests=False, tested=[WEB], own=[], model=SimpleNamespace(nodes={"pve1": None}, guests=[WEB], ceph=None)
)
OURS = {
    name: inspect.unwrap(fixture)
    for name, fixture in vars(fixtures).items()
    if hasattr(fixture, "_fixture_function_marker")
}
SHOP = "vm:110"


def typos_in(function, site, fixtures):
    return list(mistakes_in(function, site, fixtures).certain)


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


@pytest.mark.slow
def test_no_copy_of_a_built_in_test_is_refused():
    for path in SUITES.glob("*/test_*.py"):
        spec = spec_from_file_location(path.stem, path)
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        ours = {name: fixture for name, fixture in OURS.items() if name not in vars(module)}
        for name, function in vars(module).items():
            if name.startswith("test_"):
                marks = [mark for mark in getattr(function, "pytestmark", ()) if mark.name == "destructive"]
                marked = Declared.of(marks[0].kwargs) if marks else None
                assert mistakes_in(function, SITE, ours, marked) == ([], []), name


@pytest.fixture(autouse=True)
def with_bmcs(monkeypatch):
    monkeypatch.setattr("pytest_pveha.faults.power_methods.controls", lambda inventory: {"pve1": None})
    monkeypatch.setattr("pytest_pveha.faults.power_methods.means_of", lambda node: "bmc")


def mistakes_of(tmp_path, body, *breaks):
    """Return the mistakes of a test with that body, whose lines are separated by semicolons."""
    path = tmp_path / "draft.py"
    arguments = "cluster, ceph, guest, guests, victim, residents, objectives, faults, run"
    path.write_text(f"def draft({arguments}):\n" + "".join(f"    {line}\n" for line in body.split(";")))
    spec = spec_from_file_location("draft", path)
    module = module_from_spec(spec)
    vars(module).update(ha=ha, ceph_state=ceph_state, recovery_time=recovery_time, lost_writes=lost_writes, time=time)
    spec.loader.exec_module(module)
    return mistakes_in(module.draft, SITE, OURS, Declared(breaks=breaks))


CUT = "with faults.power_cut(victim):; "
MOVE = "with faults.guest_moved(guest, victim):; "
CLAIM = ";run.claim(lost_writes(guests), none=True)"


@pytest.mark.parametrize(
    ("body", "correction"),
    [
        ('with faults.link_loss(victim, "corosync0"): pass', "`link` takes a whole number"),
        ('with faults.slow_node(victim, loss="5%"): pass', "`loss` takes a number"),
        ("with faults.slow_node(victim, delay=100): pass", "100 has no unit"),
        ('with faults.service_stopped(victim, ["corosync"]): pass', "`unit` takes a text"),
        ('with faults.storage_cut("vault"): pass', "the fixture `served`"),
        ('with faults.osd_lost(0, out="no"): pass', "True or False"),
        ('with faults.blip(victim, lasting="5 s"): pass', "without `with`"),
        ("with faults.guest_restored(guest) as copy: assert copy.is_running", "copies.runs(copy)"),
        ('run.expect(ceph_state.mons_in_quorum("pve1"))', "a list of names"),
        ("guest.migrate(victim)", "guest_state.runs_on(guest, node)"),
        ("assert recovery_time(residents) < 120", "run.claim(recovery_time(residents), at_most="),
        ("assert lost_writes(guest) == 0", "run.claim(lost_writes(guest), at_most="),
        ("run.expect(ha.not_fenced(victim))", "run.claim(fences(), none=True)"),
        ("assert not ha.fenced(victim)", "run.expect(ha.fenced(victim))"),
        ("run.expect(ha.fenced(victim) and ha.answering(guests))", "run.expect(ha.fenced(victim))"),
        ("assert run.expect(ha.fenced(victim))", "Remove the `assert`"),
        ("run.claim(recovery_time(guests))", "needs a limit"),
        ('run.claim(lost_writes(guests), at_most="0 s")', "no duration"),
        ("print(objectives.RTO)", "objectives.rto"),
        ("run.expect(ha.answering(cluster.guests))", "Use the fixture `guests`"),
        ("run.expect(ha.answering(cluster.guests()))", "Use the fixture `guests`"),
        ('print(cluster.vm("db"))', 'cluster.guest("NAME")'),
        ('print(cluster.guest("db").service("sshd"))', "guest.host.service"),
        ('print(cluster.node("pv1"))', "pve1"),
    ],
)
def test_a_first_guess_is_refused_with_its_correction(tmp_path, body, correction):
    (mistake,) = mistakes_of(tmp_path, body).certain
    assert correction in mistake


@pytest.mark.parametrize(
    ("body", "correction"),
    [
        ("for pool in ceph.pools(): assert pool.size >= 3", "for pool in ceph.pools().values()"),
        ("assert [row.name for row in cluster.guests()]", "for row in cluster.guests().values()"),
        (CUT + "time.sleep(90)", "run.hold("),
        (CUT + "run.expect(ha.online(victim))" + CLAIM, "after that"),
        (MOVE + "assert guest.node == victim", "guest_state.runs_on(guest, victim)"),
        (MOVE + "run.expect(ha.answering(guest));assert guest.node == victim", "back home"),
        (CUT + "assert victim.name not in cluster.online_nodes()", "ha.membership_lost(victim)"),
        (CUT + 'assert victim.run("uptime").rc', "is off here"),
        (CUT + "run.expect(ha.fenced(victim))", "claims nothing"),
        (CUT + "pass;run.expect(ha.fenced(victim))" + CLAIM, "into its block"),
        (CUT + "run.expect(ceph_state.all_down([0]))" + CLAIM, "ceph.osds_of(victim)"),
        (CUT + "pass;assert ceph.is_clean", "ceph_state.clean()"),
        ("with faults.isolation(victim): run.expect(ha.answering(residents))" + CLAIM, "ha.fenced(victim)"),
        ("with faults.clean_reboot(victim): run.expect(ha.fenced(victim))" + CLAIM, "ha.shut_down(victim)"),
    ],
)
def test_what_may_be_meant_only_warns(tmp_path, body, correction):
    certain, (likely,) = mistakes_of(tmp_path, body)
    assert (certain, correction in likely) == ([], True)


def test_a_loop_over_the_keys_of_a_dict_is_left_alone(tmp_path):
    body = 'for name in ceph.pools(): assert not name.startswith("test") and ceph.pools()[name].size'
    assert mistakes_of(tmp_path, body) == ([], [])


def test_a_fault_that_the_mark_lacks_is_refused_only_if_it_certainly_runs(tmp_path):
    mark = 'breaks=("osd-killed", "osd-lost")'
    (refused,), _ = mistakes_of(tmp_path, "with faults.osd_lost(1): pass" + CLAIM, "osd-killed")
    assert mark in refused
    certain, (warned,) = mistakes_of(tmp_path, "if guests:; with faults.osd_lost(1): pass" + CLAIM, "osd-killed")
    assert (certain, mark in warned) == ([], True)


@pytest.mark.parametrize(("verb", "kind"), [("hang", "daemons-frozen"), ("mains_cut", "cord-pulled")])
def test_a_mark_may_list_any_fault_that_the_verb_may_inject(tmp_path, verb, kind):
    assert mistakes_of(tmp_path, f"with faults.{verb}(victim): pass" + CLAIM, kind) == ([], [])


def test_the_faults_of_each_verb_are_known():
    ours = [
        verb for name, verb in vars(Faults).items() if name[0] != "_" and verb.__module__.startswith("pytest_pveha")
    ]
    assert [verb for verb in ours if not kinds_of(verb)] == []


def test_a_condition_that_is_thrown_away_only_warns(tmp_path):
    """Released versions ran such a test."""
    mistakes = mistakes_of(tmp_path, "ha.fenced(victim)")
    assert not mistakes.certain
    assert "run.expect(ha.fenced(victim))" in mistakes.likely[0]


def test_host_is_not_taken_for_that_of_a_guest_or_victim():
    def of_guest(guest, host): ...
    def of_victim(victim, host): ...
    def of_node(guest, node, host): ...

    with_host = OURS | {"host": inspect.unwrap(host_fixture.host)}
    assert "`guest.host`" in typos_in(of_guest, SITE, with_host)[0]
    assert "`victim.host`" in typos_in(of_victim, SITE, with_host)[0]
    assert typos_in(of_node, SITE, with_host) == typos_in(of_guest, SITE, OURS | {"host": lambda: None}) == []
