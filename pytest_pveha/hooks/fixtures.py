"""The fixtures for tests of the suites."""

from collections.abc import Callable
from functools import partial

import pytest

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import PreflightRefused, SiteError, UnsafeTarget, UsageError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.layout import RoomConnections
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import Served
from pytest_pveha.handles.storage.storage_server import served as served_storage
from pytest_pveha.hooks.copy_groups import booted_copy
from pytest_pveha.hooks.event_decorator import happening
from pytest_pveha.hooks.selected_tests import suite_tests
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.readiness.check import Check
from pytest_pveha.run.current_run import open_run
from pytest_pveha.run.interlock_check import interlock_check
from pytest_pveha.run.planning.live_facts import before_a_test
from pytest_pveha.run.planning.planned_tests import judging_with, turns_for
from pytest_pveha.run.selection.preset import RESTORE_ALL
from pytest_pveha.run.selection.suite_test import SuiteTest, suite_test
from pytest_pveha.run.site_checks import SiteChecks
from pytest_pveha.scenario import restores, site_guests, site_nodes, standby
from pytest_pveha.scenario.claims import Claims
from pytest_pveha.scenario.drill import Drill
from pytest_pveha.scenario.guest_homes import Homes, homes_of
from pytest_pveha.scenario.manual_failover import Practice
from pytest_pveha.scenario.node_bmc import NodeBmc
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.operator import Operator, Procedure, Step
from pytest_pveha.scenario.policies import Policy, policy_of
from pytest_pveha.scenario.roles import LED, cast_side, is_single, leaders, place_of
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.scenario.site_ceph import SiteCeph
from pytest_pveha.scenario.site_guests import SiteGuests
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.site_ring import SiteRing
from pytest_pveha.scenario.target_needs import ha_guests
from pytest_pveha.scenario.unsuitable_site import skip_for
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import Finding, carrying, in_words
from pytest_pveha.terms.left_out import MASTER_NOT_MOVED
from pytest_pveha.terms.pytest_ids import without_target

_BUDGETS = pytest.StashKey[dict[str, restores.Budget]]()
"""On pytest's config: each restore test's function → its budget in this run."""

# --- the site -----------------------------------------------------------------------------------------------------


@pytest.fixture(scope="session")
def site(pytestconfig: pytest.Config) -> Site:
    """The whole site."""
    return open_run(pytestconfig).site


@pytest.fixture(scope="session")
def cluster(site: Site) -> Cluster:
    """The Proxmox VE API: ``cluster.get("/version")``, or proxmoxer's ``cluster.api.version.get()``."""
    return site.cluster


@pytest.fixture(scope="session")
def nodes(site: Site) -> SiteNodes:
    """Every node of the inventory."""
    return SiteNodes(site, site.nodes)


@pytest.fixture(scope="session")
def guests(site: Site) -> SiteGuests:
    """The test guests, and the inventory's HA guests that the run hasn't shut down."""
    return SiteGuests(site, site.guests)


@pytest.fixture(scope="session")
def ceph(pytestconfig: pytest.Config) -> SiteCeph:
    """Hyper-converged Ceph. A test that uses it does not apply if the inventory has no ceph block."""
    run = open_run(pytestconfig)
    return SiteCeph(run.observer, run.declared.model)


@pytest.fixture
def ring(site: Site, pytestconfig: pytest.Config) -> SiteRing:
    """The times of corosync's membership, which follow from the cluster's configuration."""
    device = open_run(pytestconfig).declared.model.quorum_device is not None
    return SiteRing.like(corosync.ring(site.cluster, device=device))


@pytest.fixture
def ways(site: Site) -> RoomConnections:
    """The network paths between the rooms (``between``), and to the quorum device's machine (``to_device``)."""
    return RoomConnections.of(site.layout)


@pytest.fixture
def homes(site: Site, request: pytest.FixtureRequest) -> Homes:
    """The nodes to which HA's rules bring each guest back."""
    return _once_per_event(request, "homes", lambda: homes_of(site))


# --- the targets of a test: it runs once for each that the scope takes ----------------------------------------------


@pytest.fixture
def node(site: Site, request: pytest.FixtureRequest) -> Node:
    """One node, with testinfra's ``node.host``. A readiness test runs for every node."""
    return site.nodes[request.param]


@pytest.fixture
def bmc(site: Site, node: Node) -> NodeBmc:
    """The BMC of ``node``: ``bmc.power_state()``. The test does not apply to a node without one."""
    if node.bmc is None:
        pytest.skip(f"not applicable: node {node.name} has no BMC in the inventory; add nodes.{node.name}.bmc")
    return NodeBmc(node.name, node.bmc, site.clock)


@pytest.fixture
def guest(guests: Guests, request: pytest.FixtureRequest) -> Guest:
    """One HA guest."""
    return guests[str(request.param)]


@pytest.fixture
def home(site: Site, guest: Guest) -> Node:
    """The node on which ``guest`` runs when the test begins."""
    return SiteGuests(site, site.guests).home_of(guest)


@pytest.fixture
def protected(guest: Guest, site: Site, request: pytest.FixtureRequest) -> Guest:
    """``guest``, if it must be backed up, and the run's budget for restores isn't used up."""
    site_guests.protected(guest, site)
    whole_run = open_run(request.config)
    restore_settings = site.backups.block.restore if site.backups else None
    unlimited = whole_run.asked.scope == "all" or request.config.getoption(RESTORE_ALL)
    event = happening(request)
    is_restored = event is not None and event.begun  # in the group of an earlier test, which has paid for it
    if restore_settings is not None and restore_settings.budget is not None and not (unlimited or is_restored):
        budgets = request.config.stash.setdefault(_BUDGETS, {})
        test = without_target(request.node.nodeid)  # all guests of one test share a budget
        budget = budgets.setdefault(test, restores.Budget(whole_run.observer, restore_settings.budget))
        request.addfinalizer(budget.begin())  # noqa: PT021  only sites with a budget need one
    return guest


@pytest.fixture
def copy_of(
    run: Scenario | Claims, objectives: Objectives, request: pytest.FixtureRequest
) -> Callable[[Guest], RestoredCopy]:
    """A function that restores a guest as a copy, boots it, checks it and removes it: ``copy = copy_of(protected)``."""
    test = suite_test(request.node)
    whole_run = open_run(request.config)
    assert test is not None
    if test.group and test.event:
        whole_run.journal.name_event(test.event, test.footprint.guest)
    return partial(booted_copy, whole_run, test, run, objectives)


@pytest.fixture
def whole_tier(site: Site, request: pytest.FixtureRequest) -> restores.RestoredTier:
    """One tier of ``backup.restore.whole_tiers``, with its guests in start order."""
    assert site.backups is not None
    assert site.backups.block.restore is not None
    restore_rto = site.backups.block.restore.whole_tiers[request.param]
    tier = restores.whole_tier(open_run(request.config).observer, request.param, restore_rto)
    site_guests.protected(tier.guests[0], site)  # skips the test if the tier needs no backup
    return tier


@pytest.fixture
def standby_tier(site: Site, request: pytest.FixtureRequest) -> standby.StandbyTier:
    """One tier of ``standby.guests``, with its guests in start order, its checks, and the operator's steps."""
    return standby.standby_tier(site, open_run(request.config).declared.model, request.param)


@pytest.fixture
def standby_drill(run: Scenario, request: pytest.FixtureRequest) -> Drill:
    """The takeover of all ``standby.guests``, by the steps of the drafted runbook."""
    return Drill(run, open_run(request.config).declared)


@pytest.fixture
def link(request: pytest.FixtureRequest) -> int:
    """The number of one corosync link."""
    return int(request.param)


@pytest.fixture
def feed(request: pytest.FixtureRequest) -> str:
    """The name of a power feed that is the only one of some nodes, but not of all."""
    return str(request.param)


@pytest.fixture
def switch(request: pytest.FixtureRequest) -> str:
    """The name of a switch that is the only path of a corosync link, or to the quorum device."""
    return str(request.param)


@pytest.fixture
def served(site: Site, request: pytest.FixtureRequest) -> Served:
    """One shared storage of the inventory, as the nodes have it now."""
    return served_storage(site, str(request.param), lambda: site.clock.deadline(READ))


@pytest.fixture
def served_node(served: Served, nodes: SiteNodes, request: pytest.FixtureRequest) -> Node:
    """The node that was emptied for the test, or else the one with the most HA guests on ``served``."""
    test = suite_test(request.node)
    return nodes[test.pin.node] if test and test.pin.node else nodes.busiest_on(served)


# --- the nodes that play the role of a test: chosen when it begins, and on record -----------------------------------


@pytest.fixture
def victim(site: Site, pytestconfig: pytest.Config, request: pytest.FixtureRequest) -> Node:
    """The node that the test breaks."""
    (name,) = _nodes_for_role(site, pytestconfig, request)
    return site.nodes[name]


@pytest.fixture
def minority(site: Site, pytestconfig: pytest.Config, request: pytest.FixtureRequest) -> Nodes:
    """The nodes that the test cuts off. The others stay quorate."""
    return Nodes(site.nodes[name] for name in _nodes_for_role(site, pytestconfig, request))


@pytest.fixture
def room(site: Site, pytestconfig: pytest.Config, request: pytest.FixtureRequest) -> Nodes:
    """All nodes of one room: the CRM master's, or the other one."""
    return Nodes(site.nodes[name] for name in _nodes_for_role(site, pytestconfig, request))


@pytest.fixture
def pair(nodes: SiteNodes, pytestconfig: pytest.Config) -> tuple[Node, Node]:
    """Two neighbours in corosync's ring, for a long cut.

    A cut at the node with the lowest id resets the whole site. The scope ``covering`` does that only once, in the loss
    of quorum, so it avoids this node.
    """
    return nodes.last_neighbours() if open_run(pytestconfig).asked.scope == "covering" else nodes.neighbours()


def _nodes_for_role(site: Site, config: pytest.Config, request: pytest.FixtureRequest) -> tuple[str, ...]:
    """Return the nodes that play the test's role, and journal them. Skip the test if they don't suit it."""
    test = suite_test(request.node)
    assert test is not None
    chosen_nodes, skip_reasons = _once_per_event(request, "cast", lambda: _choose(site, test, request))
    run = open_run(config)
    run.cast.of_test[test.id] = chosen_nodes
    run.begin(test.id, test.title, run.expected, {str(request.param): ", ".join(chosen_nodes)})
    if why := skip_reasons.get(test.id):
        raise skip_for(why)
    return chosen_nodes


def _choose(
    site: Site, test: SuiteTest, request: pytest.FixtureRequest
) -> tuple[tuple[str, ...], dict[str, Finding | None]]:
    """Choose the nodes for the test's role. This may first hand the CRM master over to a better suited node.

    Returns the nodes, and for each test that judges the same fault why it must be skipped on them, or None.
    """
    # a pinned test has only one candidate, whatever the number of its role
    role: str = "other-1" if test.pin.node and place_of(request.param) else request.param
    run = open_run(request.config)
    manager = site.cluster.leading()
    facts = before_a_test(run)
    tests = suite_tests(request.session.items)
    sharing_tests = judging_with(test, tests)
    turns = turns_for(tests, facts)
    node_names = site.nodes.names
    rooms = site.layout.rooms
    master = manager.master
    fit_of_node = facts.fits(sharing_tests)
    ha_guests_by_node = manager.having(site.guests.sids)

    # Roles are defined by the CRM master, so another master can give this role to a better suited node.
    replicated_by_node = None
    if "procedure" in request.fixturenames and (replication := run.declared.model.replication):
        replicated_by_node = manager.having(replication.guests)  # the runbook is about the loss of their room
    with run.deciding.open():
        new_masters = leaders(role, node_names, master, replicated_by_node or {}, rooms, fit_of_node, turns)
    why_not_moved = None
    if new_masters:
        if why := test.planned_refusal:  # the plan has announced no fault for this test, so no CRM may stop for it
            raise carrying(PreflightRefused(in_words(why, len(why))), *why)
        why_not_moved = _make_master(site.nodes.only(*(site.nodes[name] for name in new_masters)), request)
        master = site.cluster.leading().master

    # Choose the nodes, and prefer those that earlier tests haven't hit.
    footprint = test.footprint
    earlier_choices = run.cast.hits(
        test.of_all_roles, footprint.families, turns, waits_for_watchdog=footprint.waits_for_watchdog
    )
    with run.deciding.open():
        cast = cast_side(role, node_names, master, ha_guests_by_node, rooms, earlier_choices, fit_of_node)
        if why_not_moved:  # then the test goes on only if another node can play its role
            needs_exact_node = test.pin.node or role not in LED  # LED has crm-master and other-1
            if needs_exact_node or (ha_guests in test.needs and cast and facts.lacks(ha_guests, cast[0])):
                raise skip_for(MASTER_NOT_MOVED(master, why_not_moved, role=role, why=why_not_moved))
        if cast is None:
            raise SiteError(f"no node of the inventory plays {role}; the CRM master is {master or '(none)'}")
        run.cast.note(test.of_all_roles, footprint.families, cast, tries_watchdog=footprint.tries_watchdog)
        return cast, {judge.id: facts.skips(judge, cast[0]) for judge in sharing_tests if is_single(role)}


def _once_per_event[Value](request: pytest.FixtureRequest, name: str, compute: Callable[[], Value]) -> Value:
    """Return ``compute()``. The tests that judge one event share its first result, from before the fault."""
    event = happening(request)
    return compute() if event is None else event.once(name, compute)


def _make_master(to: Nodes, request: pytest.FixtureRequest) -> str | None:
    """Make one of these nodes CRM master. Return why that was refused or failed; None if it worked."""
    whole_run = open_run(request.config)
    in_event = happening(request) is not None
    # the fixture run of a test that judges an event can only claim, and the event needs its victim first
    run: Scenario = whole_run.run(request.getfixturevalue("objectives")) if in_event else request.getfixturevalue("run")
    refused = None
    try:
        run.hand_over(to)
    except (UnsafeTarget, PreflightRefused, SiteError) as error:
        refused = str(error)
    # end the scenario that was made only for this hand-over
    if in_event:
        whole_run.finish()
    return refused


# --- what the victim must have: a plan reads these fixtures, too ----------------------------------------------------


@pytest.fixture
def lost(site: Site, guests: Guests, victim: Node, request: pytest.FixtureRequest) -> Guests:
    """The HA guests that run on ``victim`` before it is broken. There may be none."""
    return _once_per_event(request, "lost", lambda: SiteGuests(site, guests).placed_on(victim))


@pytest.fixture
def residents(site: Site, guests: Guests, lost: Guests, victim: Node) -> Guests:
    """The HA guests that run on ``victim`` before it is broken. The test is skipped if there are none."""
    return lost or SiteGuests(site, guests).residents_of(victim)


@pytest.fixture
def max_workers(site: Site, nodes: Nodes, victim: Node, residents: Guests) -> int:
    """How many guests a node starts at a time. The test applies only if some of ``residents`` must wait for others."""
    workers = site.cluster.max_workers()
    at_once = workers * (len(nodes) - 1)
    if len(residents) <= at_once:
        running = counted(len(residents), "HA guest", "HA guests")
        pytest.skip(
            f"not applicable: {victim.name}, the fullest node, runs {running} of the inventory, and "
            f"the others start {at_once} at once (max_workers {workers})"
        )
    return workers


@pytest.fixture
def idle(site: Site, minority: Nodes) -> Nodes:
    """``minority``, if its nodes run no HA guest. Otherwise the test does not apply."""
    return site_nodes.idle(site, minority)


# --- promises and people --------------------------------------------------------------------------------------------


@pytest.fixture
def objectives(pytestconfig: pytest.Config, request: pytest.FixtureRequest) -> Objectives:
    """What the inventory promises in this scenario."""
    return Objectives(open_run(pytestconfig).declared, request.node.originalname.removeprefix("test_"))


@pytest.fixture
def policy(site: Site, residents: Guests, victim: Node, objectives: Objectives, pytestconfig: pytest.Config) -> Policy:
    """The site's shutdown policy, and what it promises the guests of ``victim``."""
    required = open_run(pytestconfig).declared.model.objectives.migrate_before_reboot
    return policy_of(site, residents, victim, objectives, must_migrate=required)


@pytest.fixture
def checks(pytestconfig: pytest.Config) -> SiteChecks:
    """Readiness checks that need the inventory or earlier runs, for ``run.check``."""
    return SiteChecks(open_run(pytestconfig))


@pytest.fixture
def interlock(pytestconfig: pytest.Config) -> Check:
    """The readiness check that runs the safety checks for the loss of each node, for ``run.check``."""
    return interlock_check(open_run(pytestconfig).declared)


@pytest.fixture
def operator(pytestconfig: pytest.Config) -> Operator:
    """A person, who is asked to do what no machine can do."""
    return Operator(open_run(pytestconfig).observer)


@pytest.fixture
def procedure(pytestconfig: pytest.Config) -> Procedure:
    """The runbook's steps for a failover by hand. The test is skipped if the inventory has no steps or no runbook."""
    model = open_run(pytestconfig).declared.model
    steps = model.replication.steps if model.replication is not None else ()
    failover = tuple(Step(step.name, step.text, step.within) for step in steps if not step.back)
    way_back = tuple(Step(step.name, step.text, step.within) for step in steps if step.back)
    if not failover or model.organisation is None:
        pytest.skip("not proven: the inventory has no replication.steps, or no organisation.runbook that they are of")
    return Procedure(model.organisation.runbook.name, failover, way_back)


@pytest.fixture
def practice(pytestconfig: pytest.Config, victim: Node, lost: Guests) -> Practice:
    """The replicated test guests of ``victim``, and the steps by which people start them elsewhere."""
    run = open_run(pytestconfig)
    return Practice(run.observer, run.declared, victim, lost)


# --- the scenario ---------------------------------------------------------------------------------------------------


@pytest.fixture
def run(pytestconfig: pytest.Config, objectives: Objectives, request: pytest.FixtureRequest) -> Scenario | Claims:
    """The scenario: watch, expect, claim. When the test ends, the cluster is healed and compared with how it was.

    A test that judges an event can only claim.
    """
    run = open_run(pytestconfig)
    if happening(request) is not None:
        return Claims(run.observer)
    return run.run(objectives)


@pytest.fixture
def faults(run: Scenario | Claims) -> Faults:
    """Ways to break things. Each is healed when its ``with`` block ends."""
    if isinstance(run, Claims):
        raise UsageError("the test judges an event, so it may break nothing else; break it in a test of its own")
    return Faults(run)
