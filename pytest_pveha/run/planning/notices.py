"""The sentences with which a plan warns of side effects."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from math import ceil

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.fault import Effect
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.window import Window
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.observe.failover.mobility import would_stay_down
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import read_not_enabled
from pytest_pveha.results.history import History
from pytest_pveha.run.assignment import Plan
from pytest_pveha.run.backup_jobs import ComingBackup, coming_backups, due, moment
from pytest_pveha.run.first_loss import will_ask
from pytest_pveha.run.plan import PlanScene
from pytest_pveha.run.planning import watchdogs
from pytest_pveha.run.planning.decision import Decision, DecisionFacts
from pytest_pveha.run.planning.planned_tests import has_work
from pytest_pveha.run.planning.proposed_consent import ProposedConsent, families_asked
from pytest_pveha.run.selection.preset import Preset
from pytest_pveha.run.selection.suite_test import SuiteTest, event_of
from pytest_pveha.run.stop_requests import WINDOW_END
from pytest_pveha.scenario.footprint import Risk, loses_a_node
from pytest_pveha.scenario.roles import is_single
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding, some
from pytest_pveha.terms.found_guests import Found, guest_changes
from pytest_pveha.terms.left_out import (
    DESELECTED,
    IN_NO_NIGHT,
    LATER,
    NOT_CONTINUED,
    NOT_DRAWN,
    OUTSIDE_PRESET,
    TOO_LONG,
)
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.permissions import KEEP_RUNNING
from pytest_pveha.terms.production import never_crashes
from pytest_pveha.terms.purposes import NIGHT, OF_UPDATES
from pytest_pveha.terms.run_plan import RunPlan

DAY = timedelta(days=1)


def fencing_mails(document: RunPlan, injecting: Iterable[SuiteTest]) -> Iterator[str]:
    """Yield a line about the e-mails that Proxmox VE will send during these tests.

    HA sends one when it begins to fence a node with services, and one when that has succeeded (pve-ha-manager,
    HA/NodeStatus.pm, fence_node). By the default shutdown policy it also fences a node that was powered off cleanly.
    """
    targets = document.targets_by_test
    fences = 0
    for test in injecting:
        if not test.footprint.loses_a_node and Effect.POWER_OFF not in test.footprint.on_nodes:
            continue
        fenced_nodes = sum(any(guest.ha for guest in document.down[node]) for node in targets[test.id])
        if is_single(test.role):  # the targets are only candidates
            fenced_nodes = min(fenced_nodes, max(1, test.footprint.losses))
        fences += fenced_nodes
    if fences:
        yield f"expect up to {2 * fences} fencing e-mails: Proxmox VE sends two for each node that HA fences"


def replication_mails(observer: Observer, tests: Iterable[SuiteTest]) -> Iterator[str]:
    """Yield a line if replication jobs will fail while these tests take their target down.

    The scheduler reports each of a job's first three failures in a row (pve-manager 9.2, API2/Replication.pm). How many
    jobs are due during an outage depends on their schedules, and on where the guests run then.
    """
    if not any(test.footprint.may_boot for test in tests):
        return
    try:
        jobs = observer.site.replication.jobs().values()
    except SiteError:
        return  # the readiness checks say why
    if any(not job.disabled for job in jobs):
        yield "expect e-mails about failed replication: Proxmox VE sends one when a job is due while its target is down"


def port_search(inventory: InventoryFile, document: RunPlan, tests: Iterable[SuiteTest]) -> Iterator[str]:
    """Yield a line if the run may try all ports of a guest. Only the run finds out which guests run no programs."""
    restores = inventory.may_connect_copies and any(test.footprint.risk is Risk.RESTORE for test in tests)
    stops = document.price is not None and any(guest.crashes or guest.restarts for guest in document.price.guests)
    if inventory.model.standby is None and (restores or stops):
        yield "a guest without a usable agent gets a TCP port scan by its node, from 192.0.0.8"


def first_loss_notice(inventory: InventoryFile, history: History, tests: Sequence[SuiteTest]) -> str | None:
    """Return a warning if the run will ask whether to go on after the first node loss, and more tests follow.

    Args:
        tests: the tests that will run, in their order.
    """
    first_loss = None
    later_tests = 0
    for test in tests:
        if test.declared is None:
            continue
        if first_loss is None and test.footprint.loses_a_node:
            first_loss = event_of(test)
        if first_loss is not None and event_of(test) != first_loss:
            later_tests += 1
    if not later_tests or not will_ask(inventory, history):
        return None
    noun = "test" if later_tests == 1 else "tests"
    # the advice comes first, because a full screen keeps only one line
    return (
        "set `after_first_loss: continue` in the consent if nobody watches the run. It asks after this cluster's "
        f"first loss of a node whether to go on, and without a terminal it ends there, {later_tests} {noun} early"
    )


def known_losses(document: RunPlan, history: History) -> Iterator[str]:
    """Yield a warning for each guest that this run may stop, and that has lost services in an earlier restart."""
    for guest in document.price.guests if document.price else ():
        boot = history.times.boots.get(guest.id)
        if (guest.crashes or guest.restarts) and boot and boot.by == Timed.RESTART and boot.missing:
            yield (
                f"{guest.name or guest.id} came back from its last restart without {listed(boot.missing)}. Unless that "
                "starts at boot now, this run leaves it DOWN until you start it."
            )


def services_not_enabled(observer: Observer, document: RunPlan, scene: PlanScene) -> Iterator[str]:
    """Yield what to repair in each guest that a fault would stop, and that runs a service which isn't enabled."""
    stopped = {guest.id for guest in document.price.guests if guest.crashes or guest.restarts} if document.price else ()
    guests = {guest.id: guest for guest in scene.guests if guest.id in stopped}
    running = {sid: row.node for sid, row in observer.site.cluster.guests().items() if sid in guests}
    for sid, units in in_parallel(
        sorted(running), lambda sid: read_not_enabled(observer.site, sid, running[sid])
    ).items():
        if units:
            name = guests[sid].name or sid
            yield f"We will refuse each fault that would stop {name}, because {would_stay_down(units)}."


def guest_remarks(inventory: InventoryFile, guests_before: Found | None) -> Iterator[str]:
    """Yield a line if the guests are unknown, and one if they have changed since they were last tested."""
    if inventory.lacks_guests:
        yield "the guests that rules select aren't known without a connection or an earlier run"
    if changes := guest_changes(guests_before, inventory.found):
        yield f"changed guests: {some(changes, most=8)}"


def short_window(
    preset: Preset, inventory: InventoryFile, seconds: float, proposed: ProposedConsent | None = None
) -> str | None:
    """Return a warning if tests of so many seconds don't fit into the window of the proposed or present consent."""
    consent = inventory.model.consent
    if proposed is not None:
        window = proposed.opening
    elif consent is not None and not inventory.simulated:
        begin, end = consent.opening(LiveClock().utc())
        window = (end - begin).total_seconds()
    else:
        return None
    usable = max(0.0, window - WINDOW_END)
    if window <= 0 or seconds <= usable:
        return None
    needed = length(60 * ceil((seconds + WINDOW_END) / 60))
    if usable < 60:
        remedy = "ask for a longer window"
    elif inventory.updating:
        remedy = "the update then ends between two nodes, and --continue goes on in the next window"
    elif preset.follows_record:
        return (
            f"the run may need {needed}, which is up to {ceil(seconds / usable)} nights with a window of "
            f"{length(window)}. Start it with --if-due in each of them; it ends between two steps"
        )
    else:
        remedy = f'--pveha-within "{usable // 60:.0f} min" distributes them over several runs'
    return (
        f"the window has {length(window)}, and the run may need {needed}, of which the last {length(WINDOW_END)} are "
        f"kept for healing, so the last tests may be refused; {remedy}"
    )


def next_backup(inventory: InventoryFile, standing: Window | None, observer: Observer) -> Iterator[str]:
    """Yield the lines on the first backup job in the window of the next run. ``standing`` is a proposed one."""
    now = LiveClock().utc()
    begin, end = _next_window(inventory, standing, now)
    try:
        job = due(observer, (end - now).total_seconds(), not_before=(begin - now).total_seconds())
    except SiteError as error:
        yield f"when backup jobs begin isn't known: {error}"
        return
    if job is not None:
        is_allowed_for = inventory.asks_for_consent and standing is None
        effect = "and the proposed window allows for that" if is_allowed_for else "so a node may lose its turn"
        yield f"backup job {job.id} begins at {moment(job.begins)}; tests wait for it, {effect}"
        if job.node:
            yield f"that job runs only on {job.node}, whose guests go home for it; its VMs may then migrate once more"


def backups_to_wait_for(inventory: InventoryFile, observer: Observer) -> list[ComingBackup]:
    """Return the backup jobs on the day of a proposed window. ``next_backup`` tells if they are unknown."""
    now = LiveClock().utc()
    begin, _ = _next_window(inventory, None, now)
    with suppress(SiteError):
        return coming_backups(observer, (begin - now).total_seconds(), (begin + DAY - now).total_seconds())
    return []


def _next_window(inventory: InventoryFile, standing: Window | None, now: datetime) -> tuple[datetime, datetime]:
    """Return when the next run may begin, and must end. A window that is still to be proposed counts as a day."""
    consent = inventory.model.consent
    if inventory.simulated:
        return now, now + DAY
    if standing is not None:
        return standing.opening(max(now, consent.not_before) if consent else now)
    begin, end = consent.opening(now) if consent else (now, now)
    if inventory.asks_for_consent or end <= begin:
        return begin, begin + DAY
    return begin, end


def also_granted(
    inventory: InventoryFile, asked: Plan, document: RunPlan, decisions: Mapping[str, Decision], *, hands_over: bool
) -> Iterator[str]:
    """Yield a warning for each way in which the proposed consent allows more harm than this plan shows.

    Args:
        hands_over: whether the consent lets a run make another node CRM master.
    """
    if asked.purpose == NIGHT and _is_narrowed(asked):  # a consent for any tests, but a plan for only some
        yield "The consent below also grants other tests with these faults. consent.approval binds it to one plan."
        families = families_asked(document, hands_over=hands_over)
        crashing = {fault.family for fault in by_kind().values() if loses_a_node(fault)}
        if families & crashing and not never_crashes(inventory.production):
            yield "Those tests can CRASH all guests of a node."
    if asked.purpose in OF_UPDATES:
        updated = {evacuation.node for evacuation in asked.staging.emptied}
        others = sorted(inventory.model.nodes.keys() - updated - inventory.never_touch)
        if others:
            yield f"With the consent below, a later update may also empty and reboot {', '.join(others)}."
    if any(decision.refused for decision in decisions.values()):
        yield "These figures lack the tests that can't run now, which the consent below grants too."


def newly_stopped(inventory: InventoryFile, proposed: ProposedConsent | None) -> Iterator[str]:
    """Yield a line if the proposed consent lets us stop guests that the present one doesn't."""
    if proposed is None or not proposed.new_stops:
        return
    line = f"The consent below newly lets us stop {', '.join(proposed.new_stops)}."
    if not inventory.updating:  # `pveha update` lacks that option
        line += f" To leave them out, plan with {KEEP_RUNNING} {','.join(proposed.new_stops)}"
    yield line


def _is_narrowed(asked: Plan) -> bool:
    """Return whether the plan leaves out tests that a run with other options could select."""
    codes = {row["finding"]["code"] for row in asked.not_selected}
    reasons = (DESELECTED, NOT_CONTINUED, NOT_DRAWN, OUTSIDE_PRESET, LATER, TOO_LONG, IN_NO_NIGHT)
    return any(reason.name in codes for reason in reasons)


def also_approved(
    document: RunPlan, tests: Sequence[SuiteTest], decisions: Mapping[str, Decision], history: History
) -> Iterator[str]:
    """Yield what a second signature allows beyond the plan's figures. It covers any selection of the plan's tests."""
    refused = [test for test in tests if decisions.get(test.id, Decision()).refused]
    if refused:
        yield "These figures lack the tests that couldn't run when the plan was made. The approval covers them too."
    if any(test.footprint.crashes_a_node and not test.pin.emptied for test in refused):
        yield "Those tests can CRASH all guests of a node."
    if _roles_reach_further(document, tests):
        yield "The approval covers roles, so a run may hit other nodes within consent.targets, and their guests."
    # A run could deselect the watchdog's test, and then rely on a watchdog that nobody has seen work.
    others = [test for test in tests if not test.footprint.tries_watchdog]
    if len(others) < len(tests) and any(watchdogs.untried(document, others, history)):
        yield "The approval also covers a run without the watchdog's test, in which HA guests can run twice."


def _roles_reach_further(document: RunPlan, tests: Sequence[SuiteTest]) -> bool:
    """Return whether tests choose their node by role, and the cluster has nodes beyond their present targets."""
    with_role = {test.id for test in tests if test.role and test.footprint.hits_a_node}
    targets = [names for test_id, names in document.targets_by_test.items() if test_id in with_role]
    return bool(with_role and set(document.nodes).difference(*targets))


def avoided_nodes(facts: DecisionFacts, document: RunPlan, tests: Sequence[SuiteTest]) -> Iterator[str]:
    """Yield reason and remedy for each unsafe node that tests avoid in favour of a safe node."""
    targets = document.targets_by_test
    unpinned = [test for test in tests if is_single(test.role) and not test.pin.node and has_work(test, facts.scene)]

    for node in facts.inventory.model.nodes:
        elsewhere = [test for test in unpinned if node not in targets[test.id]]
        safe = [test for test in elsewhere if not any(facts.unsafe(test, target) for target in targets[test.id])]
        reasons: list[Finding] = []
        for test in safe:
            reasons += facts.unsafe(test, node)
        for reason in dict.fromkeys(reasons):  # each reason once
            yield f"tests take other nodes than {node}: {reason.text}"
            yield f"  what to do: {reason.remedy}"


def left_stopped_by_a_boot(site: Site) -> Iterator[str]:
    """Yield a remark if guests without HA run that their node's boot wouldn't start."""
    cluster = site.cluster
    if not cluster.proxmox:
        return
    try:
        wanted = cluster.wanted()
        rows = {}
        for sid, row in sorted(cluster.guests().items()):
            if wanted.get(sid, "ignored") == "ignored" and row.status == "running":
                rows[sid] = row
        onboot = in_parallel(rows, lambda sid: cluster.starts_at_boot(sid, rows[sid].node))
    except SiteError as error:
        yield f"we can't tell which guests without HA start with their node: {error}"
        return
    if by_hand := ", ".join(f"{sid} on {row.node}" for sid, row in rows.items() if not onboot[sid]):
        yield f"running without HA and without onboot, so the run starts them after their node's boot: {by_hand}"
