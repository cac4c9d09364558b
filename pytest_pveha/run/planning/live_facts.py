"""Ask the live site for the facts that decide whether a test may run. Plan and run ask in the same way."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache
from itertools import islice

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.faults.safety.dry_run import DryRun
from pytest_pveha.faults.safety.objections.survey import Terms
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import GuestOutlook, RecoveryTimes
from pytest_pveha.observe.ceph_facts.ceph_clients import guests_on_ceph, has_one_network
from pytest_pveha.observe.ceph_facts.ceph_map import read_osd_map
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.results.history import History
from pytest_pveha.run.forecast.outlook import longest_starts
from pytest_pveha.run.forecast.outlook import outlook as guests_outlook
from pytest_pveha.run.gate import Gate, site_terms
from pytest_pveha.run.plan import PlanScene, found_scene, live_scene, plan
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.estimate import Estimate, estimate
from pytest_pveha.run.planning.future_test_guests import lacked, remaining, scene_with
from pytest_pveha.run.planning.pace import Pace
from pytest_pveha.run.planning.planned_tests import decide_all, running_tests, subjects_of
from pytest_pveha.run.planning.preflights import Preflights
from pytest_pveha.run.planning.targets import sharing_a_storage
from pytest_pveha.run.read_only import unrecorded_observer, visited
from pytest_pveha.run.ready_checks import ask_readiness
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.ceph import osds_on, outlook
from pytest_pveha.scenario.target_needs import TargetSurvey
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.terms.guest_id import GuestId


def with_storage_facts(scene: PlanScene, observer: Observer, tests: Iterable[SuiteTest]) -> PlanScene:
    """Return the scene with what delays guests' starts, Ceph's guests and networks, and whether it spares two hosts."""
    site = observer.site
    destructive = [test for test in tests if test.declared is not None]
    if not destructive:
        return scene
    homes = {guest.id: guest.node for guest in scene.guests if guest.node}
    with one_pass(site.clock), suppress(SiteError):  # the readiness checks say why Ceph doesn't respond
        containers = [sid for sid in homes if GuestId.of(sid).is_container]
        scene = replace(scene, outlooks=in_parallel(containers, lambda sid: _after_crash(site, sid, homes[sid])))
        if homes and site.cluster.proxmox:
            scene = _with_start_tasks(scene, ClusterState.of_pass(site), destructive)
        if not site.has_ceph:
            return scene
        scene = replace(scene, on_ceph=guests_on_ceph(site, homes))
        scene = replace(scene, one_ceph_network=has_one_network(read_osd_map(observer)))
        if any(test.footprint.losses > 1 for test in destructive):
            any_two_nodes = islice(site.nodes, 2)
            prediction = outlook(observer, *any_two_nodes).told
            scene = replace(scene, spares_two=prediction.serves is not False)
    return scene


def _with_start_tasks(scene: PlanScene, state: ClusterState, tests: Iterable[SuiteTest]) -> PlanScene:
    """Return the scene with the guests' slowest starts, and their wait for a worker if a test may crash them."""
    outlooks = dict(scene.outlooks)
    if any(test.footprint.loses_a_node and not test.pin.emptied for test in tests):
        forecast = guests_outlook(state, rtos={}, test_guests={}, earlier=RecoveryTimes())
        outlooks |= {sid: guest for sid, guest in forecast.guests.items() if guest.restarts}
    return replace(scene, start_seconds=longest_starts(state), outlooks=outlooks)


def _after_crash(site: Site, container: str, node: str) -> GuestOutlook:
    try:
        return GuestOutlook(late_mounts=site.cluster.hardware(container, node).late_mounts)
    except SiteError:  # most containers have one such disk
        return GuestOutlook(late_mounts=1)


def live_facts(
    inventory: InventoryFile,
    history: History,
    observer: Observer,
    scene: PlanScene,
    gate: Gate,
    terms: Terms | None = None,
    coming_guests: Sequence[OwnGuest] = (),
) -> DecisionFacts:
    """Return the facts that decide whether tests may run, as functions that ask the live site on demand.

    ``terms`` are the interlock's settings; by default they follow from inventory and gate. ``coming_guests`` are test
    guests that don't exist yet. The answers assume that they already run.
    """
    objections = DryRun(observer, terms or site_terms(inventory, gate)).objections
    survey = TargetSurvey(inventory.model, observer)
    preflights = Preflights(observer, objections)
    return DecisionFacts(
        inventory,
        history,
        scene,
        gate,
        objections,
        osds_on=cache(lambda node: _osds(observer, node)),
        predicts=cache(lambda prediction: prediction.findings(inventory, observer)),
        lacks=cache(lambda need, target: lacked(survey, coming_guests, need, target)),
        preflights=lambda test, target: remaining(preflights.refusals(test, target), scene, coming_guests, target),
        sharing=cache(lambda guest: sharing_a_storage(observer.site, guest)),
        hardware_in_backup=preflights.hardware_in_backup,
    )


def _osds(observer: Observer, node: str) -> list[int]:
    """Return the node's OSDs that are up and in; none if Ceph is absent or doesn't respond."""
    try:
        if not observer.site.has_ceph:
            return []
        return [osd.id for osd in osds_on(observer, observer.site.nodes[node])]
    except SiteError:  # the interlock objects to a Ceph that doesn't respond
        return []


@contextmanager
def studied(
    inventory: InventoryFile, history: History, test_guests: Sequence[OwnGuest]
) -> Iterator[tuple[Site, DecisionFacts]]:
    """Connect read-only, and yield the site with its facts as they will be once the test guests exist."""
    with visited(inventory) as site:
        observer = unrecorded_observer(site)
        scene = scene_with(live_scene(site), test_guests)
        with each_node_asked(observer):
            gate = ask_readiness(inventory, observer, only_blocking=True).gate
            yield site, live_facts(inventory, history, observer, scene, gate, coming_guests=test_guests)


def _side_observer(run: Run) -> Observer:
    """Return an observer that writes no journal, and doesn't wait again for a Ceph that the run has seen settle."""
    observer = unrecorded_observer(run.site)
    observer.ceph_memory = run.observer.ceph_memory
    return observer


def before_a_test(run: Run) -> DecisionFacts:
    """Return the facts that decide about the run's next test. They predict no failures: the test will show those."""
    observer = _side_observer(run)
    scene = found_scene(run.declared, run.found_by_test)
    facts = live_facts(run.declared, run.asked.history, observer, scene, run.guard.gate, run.guard.terms)
    return replace(facts, predicts=lambda prediction: (), running=True)


def foresee(
    run: Run, tests: Sequence[SuiteTest], pace: Pace, *, keep_going: bool
) -> tuple[dict[str, Decision], Estimate]:
    """Return a decision for each test and their estimated time, as a plan would now. The run's gate must have run.

    Raises:
        SiteError: the site doesn't respond.
    """
    history = run.asked.history
    observer = _side_observer(run)
    # a node that an earlier update has left in maintenance gets its test guests only after its reboot
    coming_guests = [guest for guest in run.asked.staging.guests if guest.node == run.site.kept_out]
    scene = scene_with(live_scene(run.site), coming_guests)
    scene = with_storage_facts(scene, observer, tests)
    facts = live_facts(run.declared, history, observer, scene, run.guard.gate, coming_guests=coming_guests)
    facts = replace(facts, keep_going=keep_going)
    with run.deciding.open():
        document = plan(run.declared, scene, run.asked.scope, subjects_of(tests, facts))
        decisions = decide_all(facts, document, tests)
    return decisions, estimate(running_tests(tests, decisions), history.seconds, pace, scene, document)
