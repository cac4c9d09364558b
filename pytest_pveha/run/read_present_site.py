"""Reads the site as it is now: its readiness checks, nodes, versions, settings, HA guests, and runs made elsewhere."""

import os
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import CantTell, NotMet, PvehaError, SiteBusy, SiteError
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.handles.cluster.cluster_lease import lease_holder
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import RecoveryTimes, TakeoverTurn
from pytest_pveha.observe.condition import ask, wait_until
from pytest_pveha.observe.ha import nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import read_services
from pytest_pveha.observe.site_facts.backups import newest_backups
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.observe.site_facts.renewals import renewals
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.observe.state import configuration, settings, software
from pytest_pveha.observe.watchers.agents import lacks_agent
from pytest_pveha.readiness import organisation
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.results.history.present_site import CheckAnswer, HaGuest
from pytest_pveha.results.history.present_site import PresentSite as PresentSite
from pytest_pveha.run import run_list
from pytest_pveha.run.crash_notice import running_notice
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.found_guests import is_test_guest, keeps_running, with_found_guests
from pytest_pveha.run.read_only import one_connection, unrecorded_observer, visited
from pytest_pveha.run.ready_checks import ask_readiness
from pytest_pveha.run.repairs.obstacles import Obstacles
from pytest_pveha.scenario.takeover_steps import planned_turn, takeover_steps
from pytest_pveha.staging.healing.heal_all import may_live
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.guest_os import identities
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.verdicts import INTERLOCK

_ARRIVES: Final = 60.0
"""Seconds to wait for guests that HA is moving."""


def look(inventory: InventoryFile, *, reads_services: bool = True) -> PresentSite:
    """Read the site, as far as it responds. Read nothing during another run, whose faults aren't the site's."""
    try:
        return look_between_runs(inventory, reads_services=reads_services)
    except SiteBusy as busy:
        return unseen(inventory, str(busy))


def look_between_runs(inventory: InventoryFile, *, reads_services: bool = True) -> PresentSite:
    """Read the site, as far as it responds. Raises SiteBusy while another process tests or heals it."""
    try:
        if notice := running_notice(inventory):  # first, because the cluster may not respond during a fault
            raise SiteBusy(notice)
        with one_connection(inventory):
            inventory = with_found_guests(inventory)
            with visited(inventory) as site:
                _refuse_beside_another_run(site)
                return read_site(inventory, site, reads_services=reads_services)
    except SiteBusy:
        raise
    except PvehaError as error:
        return unseen(inventory, str(error))


def _refuse_beside_another_run(site: Site) -> None:
    """Raise SiteBusy if another run, also of another machine, holds the cluster and may be alive."""
    with suppress(SiteError):  # the readiness checks name the nodes that don't respond
        holder = lease_holder(site.lease_on, site.clock, site.lease_folder)
        if holder and (holder.host, holder.pid) != (socket.gethostname(), os.getpid()) and may_live(site, holder):
            raise SiteBusy(f"{holder} is testing this cluster right now")


def unseen(inventory: InventoryFile, why: str) -> PresentSite:
    """Return what is known without a connection."""
    sentence = f"Readiness, updates and other machines' runs weren't checked, because the cluster wasn't read ({why})."
    return PresentSite(runs=run_list.on_this_machine(inventory), unchecked=[sentence])


def read_site(
    inventory: InventoryFile, site: Site, *, asks_agents: bool = True, reads_services: bool = True
) -> PresentSite:
    """Read a connected site. The inventory must have the guests that its rules select. Raises SiteError.

    Args:
        asks_agents: whether to find the VMs without a guest agent.
        reads_services: whether to ask the other guests for their services. That runs programs in each.
    """
    members = site.cluster.membership()
    observer = unrecorded_observer(site)
    if members.cluster != inventory.model.cluster.name:
        return unseen(inventory, f"the nodes respond as cluster {members.cluster}")
    online = [node for node, is_online in members.online.items() if is_online]
    runs = run_list.on_this_machine(inventory)
    unchecked = []
    try:
        runs += run_list.on_the_cluster(site)
    except SiteError as error:
        unchecked.append(f"Other machines' runs weren't checked, because the cluster's list wasn't read ({error}).")
    installed = software.read(observer)
    if silent := sorted(members.online.keys() - installed.keys()):
        unchecked.append(f"Updates weren't checked on {', '.join(silent)}, because the versions couldn't be read.")
    guests = None
    work_in_progress = ""
    try:
        if site.cluster.proxmox:
            work_in_progress = _work_in_progress(observer)
            # without a node, a forecast would describe that, and not the guests
            guests = _ha_guests(
                inventory, site, with_outlooks=len(online) == len(members.online), asks_agents=asks_agents
            )
            if asks_agents and reads_services:
                guests = _with_services(site, guests)
    except SiteError as error:
        unchecked.append(f"New HA guests weren't checked, because the guests couldn't be read ({error}).")
    if work_in_progress:
        unchecked.append(f"A part of the readiness wasn't checked, because {work_in_progress}.")
    takeovers: Sequence[TakeoverTurn] = ()
    try:
        takeovers = planned_takeovers(inventory, site)
    except SiteError as error:
        unchecked.append(f"The runbook's steps weren't compared with the drill's, because they are unknown ({error}).")
    with each_node_asked(observer):
        present = PresentSite(
            nodes=frozenset(members.online),
            pve=site.versions(),
            software=installed,
            runs=run_list.merged(runs),
            unchecked=unchecked,
            renewals=renewals(inventory, site),
            guests=guests,
            found=inventory.found,
            checks=list(_checks(inventory, observer, takeovers, is_at_rest=not work_in_progress)),
            settings=settings.of_the_cluster(observer),
            configuration=configuration.read(observer, [node for node in online if node in site.nodes.names]),
            takeovers=takeovers,
        )
        if guests is None or inventory.model.standby is not None or sorted(online) != sorted(site.nodes.names):
            return present
        return _with_obstacles(present, Obstacles(inventory, site), is_at_rest=not work_in_progress)


def _with_obstacles(present: PresentSite, obstacles: Obstacles, *, is_at_rest: bool) -> PresentSite:
    """Add the obstacles and their repairs. If they can't be read, those that runs have found go on counting."""
    with suppress(SiteError):
        present = replace(present, repairs=list(obstacles.repairs()))
        if is_at_rest:
            guests = {sid: obstacles.with_room_for_copy(guest) for sid, guest in (present.guests or {}).items()}
            present = replace(present, guests=guests, obstacles=obstacles.of_nodes())
    return present


def planned_takeovers(inventory: InventoryFile, site: Site) -> Sequence[TakeoverTurn]:
    """Return the steps of the runbook that a drill could take now; none unless the site is a standby."""
    if inventory.model.standby is None:
        return ()
    takeover = Takeover(site)
    with one_pass(site.clock):
        steps = takeover_steps(takeover, inventory.model.objectives)
    return tuple(planned_turn(takeover, step) for step in steps if step.hindrance is None)


def _work_in_progress(observer: Observer) -> str:
    """Return a clause if a node is in maintenance or a guest still migrates after a minute; else empty."""
    if nodes := sorted(observer.site.cluster.manager().maintenance):
        return f"a node is in maintenance ({', '.join(nodes)})"
    if ask(nobody_moves().ask, observer).verdict == "yes":  # a wait would make a plan read the whole site again
        return ""
    try:
        wait_until(nobody_moves(), _ARRIVES, observer)
    except NotMet, CantTell:
        if any(row.lock == "migrate" for row in observer.site.cluster.guests().values()):
            return "a guest is migrating"
    return ""


def _checks(
    inventory: InventoryFile, observer: Observer, takeovers: Sequence[TakeoverTurn], *, is_at_rest: bool
) -> Iterator[CheckAnswer]:
    """Yield the answer of each readiness check. The interlock's counts only if no maintenance or move is under way."""
    is_standby = inventory.model.standby is not None
    # the record answers these two questions even if the inventory says nothing about them
    questions = (organisation.fence_network(inventory), organisation.runbook(inventory))
    more = [check for check in questions if not isinstance(check, str)]
    restorable = [turn.guest for turn in takeovers]
    interlock = CheckAnswer(INTERLOCK)  # a standby has no objections
    for result in ask_readiness(inventory, observer, restorable=restorable, more=more).results:
        if result.check.name == INTERLOCK:
            interlock = _answer_of_interlock(result)
        elif is_standby and not result.check.blocks and result.check.name not in {check.name for check in more}:
            yield replace(CheckAnswer.of(result.row), blocks=True)
        else:
            yield CheckAnswer.of(result.row) if is_at_rest else answer_during_work(result)
    yield interlock if is_at_rest else CheckAnswer(INTERLOCK, is_answered=False)


def _answer_of_interlock(result: CheckResult) -> CheckAnswer:
    """Return the lasting objections to a node's loss. A refusal that isn't about the site itself can't tell."""
    objections = tuple(finding for finding in result.objections if cause_of(finding) is ObjectionKind.SITE)
    is_waived = any(finding.code == WAIVED.name for finding in result.findings)
    is_answered = bool(objections) or is_waived or result.answer.verdict != "cant_tell"
    return CheckAnswer(INTERLOCK, objections, is_answered)


def answer_during_work(result: CheckResult) -> CheckAnswer:
    """Return the answer of a check that was asked while a node was in maintenance, or a guest migrated."""
    answer = CheckAnswer.of(result.row)
    check = result.check
    if not check.needs_every_node:
        return answer
    doubt = check.code.unknown(f"the check “{check.title}” doesn't pass during the present work", "", answer.saw)
    return replace(answer, doubt_during_work=doubt)


def _ha_guests(inventory: InventoryFile, site: Site, *, with_outlooks: bool, asks_agents: bool) -> dict[str, HaGuest]:
    """Return the production guests that HA keeps running, by id."""
    with one_pass(site.clock):
        rows = site.cluster.guests()
        test_guests = {sid for sid, row in rows.items() if is_test_guest(inventory.written, row)}
        sids = [sid for sid, state in site.cluster.wanted().items() if keeps_running(state) and sid not in test_guests]
        identity_of = identities(guest_systems(site, sids))
        cluster = ClusterState(site, needs=True, after_maintenance=True)
        start_tasks_by_vmid = cluster.past_starts
        backed_up = _backup_times(site, sids)
        outlooks = outlook(cluster, rtos={}, test_guests={}, earlier=RecoveryTimes()).guests if with_outlooks else {}

        def read(sid: str) -> HaGuest:
            """Describe the guest, with the other nodes on which its last start failed."""
            if (row := rows.get(sid)) is None:  # HA also names the guests that our token may not see
                return HaGuest("", "")
            has_agent = not (asks_agents and lacks_agent(site, sid, row.node))
            its_outlook = None if row.lock == "migrate" else outlooks.get(sid)  # its node is about to change
            last_starts = {task.node: task for task in start_tasks_by_vmid.get(GuestId.of(sid).number, ())}
            failed = {node: task.began for node, task in last_starts.items() if task.error and node != row.node}
            identity = identity_of.get(sid, "")
            return HaGuest(row.name, row.node, has_agent, identity, its_outlook, failed, backed_up.get(sid, 0))

        return in_parallel(sids, read)


def _with_services(site: Site, guests: dict[str, HaGuest]) -> dict[str, HaGuest]:
    """Return the guests, each with the services that run in it."""

    def read(sid: str) -> HaGuest:
        guest = guests[sid]
        if not guest.has_agent or guest.outlook is None or guest.node not in site.nodes:
            return guest
        services = read_services(site, sid, guest.node)
        return replace(guest, not_enabled=tuple(sorted(services.not_enabled)), enabled=tuple(sorted(services.enabled)))

    return in_parallel(list(guests), read)


def _backup_times(site: Site, sids: Sequence[str]) -> dict[str, int]:
    """Return when each guest was last backed up. The readiness checks tell if the backups can't be listed."""
    if site.backups is not None and site.backups.block.restore is not None:
        with suppress(SiteError):
            return {sid: backup.taken for sid, backup in newest_backups(site, sids).newest.items()}
    return {}
