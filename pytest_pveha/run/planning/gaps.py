"""The classic tests, nodes and guests that a planned acceptance won't reach. Only the plan knows these gaps."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_pveha.base.passes import in_parallel
from pytest_pveha.faults.safety.objections.backups import NO_ROOM_FOR_A_COPY
from pytest_pveha.handles.guests.guest_devices import boot_settings
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.judge.classic import CLASSICS, classic_of
from pytest_pveha.observe.failover.placement import may_fail_back
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import read_offer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.run.assignment import Plan, Staging
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.unseen_needs import foreseen_needs
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.takeover_steps import takeover_steps
from pytest_pveha.scenario.target_needs import ha_guests
from pytest_pveha.staging.moves.first_arp import shows_its_boot
from pytest_pveha.staging.moves.liveness import learn
from pytest_pveha.terms import left_out
from pytest_pveha.terms.boot_settings import BOOT_STORAGE, boot_storage, changed_settings, several_storages
from pytest_pveha.terms.come_back import PROCESS_ONLY, how_to_vouch
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.repairs import Repair
from pytest_pveha.terms.run_plan import Gap, RunPlan

NOT_LOST = define(
    "no-test-for-node",
    "no test of this run can take it down",
    "Add -v to the plan to see why its test is refused or left out",
    "unknown",
)
NOT_RESTORED = define(
    "no-restore-planned",
    "this run doesn't restore it, so its boot isn't timed",
    "Back it up, name it in consent.targets, and raise or remove backup.restore.budget",
    "unknown",
)
BACKUP_OUTDATED = define(
    "backup-has-other-hardware",
    "its newest backup can't time its boot, because it lacks a change of its {settings}",
    "Apply or revert what `qm pending {vmid}` lists as pending, and back the VM up before the run",
    "unknown",
)
COPY_ELSEWHERE = define(
    "copy-on-other-storage",
    "its copy can't time its boot, because it is restored to {onto}, and the guest boots from {storage}",
    "Remove backup.restore.storage if {storage} takes new disks, so that its copy goes there. Or let it restart once",
    "unknown",
)
SEVERAL_STORAGES = define(
    "disks-on-several-storages",
    "its copy can't time its boot, because a copy has all disks on one storage, and the guest uses {storages}",
    "Let it restart once: `pveha plan --preset acceptance --consent` offers that if it is safe",
    "unknown",
)
BOOT_UNSEEN = define(
    "boot-not-observable",
    "this run doesn't restore this container, nothing reaches it over the network, and it runs none of our programs, "
    "so its boot can't be timed",
    "Give it a probe that reaches it, under `guests` in the inventory",
    "unknown",
)
NOT_RESTARTED = define(
    "not-restarted",
    "it may restart so that its boot is timed, but it won't, because {why}",
    "Remove that cause. Or remove the VM from consent.restart_once, so that a restore times its boot",
    "unknown",
)
ONLY_RESTARTED = define(
    "only-restarted",
    "this run only restarts it, which doesn't show whether it needs another guest of its node",
    "Back it up, so that a restored copy shows that",
    "unknown",
)
NO_FAILBACK = define(
    "no-guest-moves-back",
    "no guest will move back, because no HA rule makes a guest prefer its tested node",
    "Add `test_guests` to the inventory, or give a guest an HA rule that prefers its node",
    "unknown",
)


class RecordOutlook(NamedTuple):
    gaps: Sequence[Gap]
    """All that the record will lack."""
    is_begun: bool
    """Whether earlier runs have proven a part, and another run can add to it."""
    will_reject: bool
    """Whether a gap is a known failure, which no run ends and which nobody can accept."""
    proven: Mapping[str, str]
    """Id → name of each classic test, node and guest that will rest on a proof, of this run or an earlier one."""
    repairs: Sequence[Repair]


def foreseen_gaps(
    observer: Observer,
    known: DecisionFacts,
    asked: Plan,
    tests: Sequence[SuiteTest],
    decisions: Mapping[str, Decision],
    document: RunPlan,
) -> dict[str, Finding]:
    """Predict what the run will leave unproven. Raises SiteError.

    Returns the reason by the id of each classic test, node or guest. The classic tests are the six basic ones of the
    preset ``quick``.
    """
    obstacles = _obstacles(asked, decisions)
    if known.inventory.model.standby is not None:
        return dict(_not_taken_over(observer, known.inventory, tests, obstacles))
    gaps = dict(_classic_tests(asked, tests, obstacles))
    gaps.update(_nodes(known, asked.staging, tests, obstacles))
    cluster = ClusterState.of_pass(observer.site)
    if not asked.staging.guests:  # test guests have such a rule
        gaps = dict(_without_failback(asked, cluster, document, obstacles)) | gaps
    untimed_vms = dict(_vms(cluster, known, tests, obstacles))
    gaps.update((why.subject, why) for why in foreseen_needs(cluster, known.inventory, asked.staging))
    # only a restore or a restart times a VM's boot, unless a test crashes the VM
    if never_crashes(known.inventory.production):
        gaps = dict(_only_restarted(cluster, known.inventory, tests, obstacles)) | gaps
        gaps.update(untimed_vms)
    else:
        gaps.update(_after_crashes(observer, asked, document, obstacles, untimed_vms))
    gaps.update(_containers(observer, known.inventory, asked.staging, tests, obstacles))
    gaps.update(_not_restarted(observer, asked.staging))
    return gaps


def _not_taken_over(
    observer: Observer, inventory: InventoryFile, tests: Sequence[SuiteTest], obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield the guests that a standby's drill won't restore."""
    refused = [obstacles[test.id] for test in tests if "standby_drill" in test.params and test.id in obstacles]
    for step in takeover_steps(Takeover(observer.site), inventory.model.objectives):
        if why := step.hindrance or next(iter(refused), None):
            yield step.sid, why


def _obstacles(asked: Plan, decisions: Mapping[str, Decision]) -> dict[str, Finding]:
    """Return for each test that won't run its first reason, by the test's id."""
    obstacles = {}
    for name, decision in decisions.items():
        if not decision.runs:
            obstacles[name] = (decision.skipped or decision.refused)[0]
    for row in (*asked.unprovable, *asked.not_granted):
        obstacles[row["id"]] = Finding.from_json(row["finding"])
    return obstacles


def _scenario(asked: Plan, test: str) -> str:
    return asked.scenarios.get(without_target(test), "")


def _classic_tests(
    asked: Plan, tests: Sequence[SuiteTest], obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield each classic test that applies to the site and that no running test shows, with its first obstacle.

    ``obstacles`` says by test id why a test won't run.
    """
    for classic in CLASSICS:
        runs = any(classic.is_shown_by(test.scenario) and test.id not in obstacles for test in tests)
        reasons = [why for name, why in obstacles.items() if classic.is_shown_by(_scenario(asked, name))]
        reasons = [why for why in reasons if why.verdict != left_out.NOT_APPLICABLE.verdict]
        if reasons and not runs:
            yield classic.id, reasons[0]


def _without_failback(
    asked: Plan, cluster: ClusterState, document: RunPlan, obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield the classic test of the failback if HA would bring no guest back to any of its nodes."""
    nodes: set[str] = set()
    for test in document.tests:
        classic = classic_of(_scenario(asked, test.id))
        if classic is not None and classic.id == "failback" and test.id not in obstacles:
            nodes.update(test.target_names)
    if nodes and not any(may_fail_back(cluster.ha, node) for node in nodes):
        yield "failback", NO_FAILBACK()


def _nodes(
    known: DecisionFacts, staging: Staging, tests: Sequence[SuiteTest], obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield each node whose power loss this run won't test, with the reason.

    ``obstacles`` says by test id why a test won't run. A test that is pinned to no node may take any.
    """
    power_losses = [test for test in tests if EVENT in test.fixtures]
    not_emptied = {why.subject: why for why in staging.without_turn}
    unfit = {why.subject: why for why in unfit_nodes(known, tests)}
    # what a readiness check has found comes first, because no consent removes it
    of_the_gate = {why.code for why in known.gate.narrow}
    not_ready = {node: why for node, why in unfit.items() if why.code in of_the_gate}
    no_test_guests = next((why for why in obstacles.values() if why.code == left_out.NO_TEST_GUESTS.name), None)
    for node in known.inventory.model.nodes:
        tests_for_node = [test for test in power_losses if test.pin.node in ("", node)]
        if not grants(known.inventory, target=node):
            yield node, left_out.NODE_NOT_GRANTED(node=node)
        elif why := not_ready.get(node) or not_emptied.get(node) or unfit.get(node):
            yield node, why
        elif not tests_for_node:
            yield node, no_test_guests or NOT_LOST(node)
        elif all(test.id in obstacles for test in tests_for_node):
            yield node, obstacles[tests_for_node[0].id]


def unfit_nodes(known: DecisionFacts, tests: Sequence[SuiteTest]) -> Iterator[Finding]:
    """Yield why a power loss can't be tested on a granted node, even if that is emptied. Runs record this too."""
    losses = [test for test in tests if EVENT in test.fixtures]
    for node in known.inventory.model.nodes:
        if not losses or not grants(known.inventory, target=node):
            continue
        loss = next((test for test in losses if test.pin.node == node), losses[0])
        if why := known.lacks(ha_guests, node) or next(iter(known.unsafe(loss, node)), None):
            yield replace(why, subject=node)


def _vms(
    cluster: ClusterState, known: DecisionFacts, tests: Sequence[SuiteTest], obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield the VMs whose boot no restore of this run will time, and that have no permission to restart."""
    restores = {test.footprint.guest: test for test in tests if test.footprint.risk is Risk.RESTORE}
    restarting = known.inventory.may_restart
    for guest in known.inventory.model.ha_guests:
        if not GuestId.of(guest.id).is_vm or guest.id in restarting:
            continue
        if why := _why_not_restored(guest.id, restores, obstacles):
            yield guest.id, why
        elif hardware := cluster.hardware(guest.id):
            in_backup = known.hardware_in_backup(restores[guest.id])
            present = boot_settings(hardware.config)
            changed_since_backup = changed_settings(in_backup, present)
            if storages := several_storages(present):
                yield guest.id, SEVERAL_STORAGES(guest.id, storages=listed(storages))
            elif BOOT_STORAGE in changed_since_backup:
                yield guest.id, COPY_ELSEWHERE(guest.id, onto=boot_storage(in_backup), storage=boot_storage(present))
            elif changed_since_backup:
                vmid = GuestId.of(guest.id).number
                yield guest.id, BACKUP_OUTDATED(guest.id, settings=listed(changed_since_backup), vmid=vmid)


def _only_restarted(
    cluster: ClusterState, inventory: InventoryFile, tests: Sequence[SuiteTest], obstacles: Mapping[str, Finding]
) -> Iterator[tuple[str, Finding]]:
    """Yield the guests that restart beside the other guests of their node, and have no copy to show what they need."""
    restores = {test.footprint.guest: test for test in tests if test.footprint.risk is Risk.RESTORE}
    guests_on = Counter(cluster.running.values())
    for guest in inventory.model.ha_guests:
        restarts = GuestId.of(guest.id).is_container or guest.id in inventory.may_restart
        has_neighbours = guests_on[cluster.running.get(guest.id, "")] > 1
        if restarts and has_neighbours and not guest.starts_alone and _why_not_restored(guest.id, restores, obstacles):
            why = ONLY_RESTARTED(guest.id)
            yield guest.id, why.advising(f"{why.remedy}. {how_to_vouch(guest.id)}")


def _why_not_restored(sid: str, restores: Mapping[str, SuiteTest], obstacles: Mapping[str, Finding]) -> Finding | None:
    """Return why this run won't restore the guest; None if it will. ``restores`` has each guest's test."""
    if sid in restores:
        return obstacles.get(restores[sid].id)
    for why in obstacles.values():
        if why.subject == sid and why.code in NO_ROOM_FOR_A_COPY:
            return why
    return NOT_RESTORED(sid)


def _after_crashes(
    observer: Observer,
    asked: Plan,
    document: RunPlan,
    obstacles: Mapping[str, Finding],
    unrestored: Mapping[str, Finding],
) -> Iterator[tuple[str, Finding]]:
    """Yield the classic tests and VMs whose times this run won't measure, although it crashes production guests.

    Args:
        obstacles: test id → why it won't run.
        unrestored: VM → why no restore or restart times its boot. A crash of that VM times it instead.
    """
    # a recovery counts only if we see the guest respond
    process_only = {guest.sid for guest in observer.site.guests if guest.shows_only_its_process}
    crashed: set[str] = set()
    for test in document.tests:
        classic = classic_of(_scenario(asked, test.id))
        if classic is None or "recovery_time" not in classic.measures or test.id in obstacles:
            continue
        for target in test.targets:
            lost = {guest.id for guest in document.guests_down(test, target)}
            crashed |= lost
            if lost & process_only:
                yield classic.id, PROCESS_ONLY(min(lost & process_only))
    for sid, why in unrestored.items():
        if sid in process_only:
            yield sid, replace(PROCESS_ONLY(sid), headline="only its process is observed, so its boot can't be timed")
        elif sid not in crashed:
            yield sid, why


def _not_restarted(observer: Observer, staging: Staging) -> Iterator[tuple[str, Finding]]:
    """Yield the VMs that may restart to time their boot, but won't, each with the reason."""
    routes: dict[str, tuple[str, str]] = {}  # guest → its node and its target
    for evacuation in staging.emptied:
        routes |= {sid: (evacuation.node, evacuation.moves[sid]) for sid in evacuation.restarts}
        for sid, why in evacuation.not_restarted.items():
            yield sid, NOT_RESTARTED(sid, why=why)
    # ``learn`` tries which probes each guest responds to now
    for sid, probes in in_parallel(sorted(routes), lambda sid: learn(observer, sid, *routes[sid])).items():
        if not shows_its_boot(observer, sid, routes[sid][0], probes):
            yield sid, NOT_RESTARTED(sid, why="no probe, address or agent of it responds")


def _containers(
    observer: Observer,
    inventory: InventoryFile,
    staging: Staging,
    tests: Sequence[SuiteTest],
    obstacles: Mapping[str, Finding],
) -> Iterator[tuple[str, Finding]]:
    """Yield the containers whose boot neither a restore nor a restart of this run will time."""
    restores = {test.footprint.guest: test for test in tests if test.footprint.risk is Risk.RESTORE}
    containers = [guest.id for guest in inventory.model.ha_guests if GuestId.of(guest.id).is_container]
    unrestored = {sid: why for sid in containers if (why := _why_not_restored(sid, restores, obstacles))}
    # a container that an evacuation stops gets its boot timed, if a network probe reaches it or we can look into it
    routes = {}  # container → (its node, its target); the target is empty if it doesn't move
    for evacuation in staging.emptied:
        for sid in evacuation.stops:
            if sid in unrestored and sid in observer.site.guests.sids:
                routes[sid] = evacuation.node, evacuation.moves.get(sid, "")
    for sid, probes in in_parallel(sorted(routes), lambda sid: learn(observer, sid, *routes[sid])).items():
        if not probes.by_network and not read_offer(observer, sid, routes[sid][0]).is_from_inside:
            yield sid, BOOT_UNSEEN(sid)
    # otherwise a failover may still time their boot
    if never_crashes(inventory.production):
        for sid in sorted(unrestored.keys() - routes.keys()):
            yield sid, unrestored[sid]
