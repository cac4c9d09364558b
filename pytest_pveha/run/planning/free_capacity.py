"""Ask whether the site has room for a run: for the guests of an emptied node, and for a restored copy."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.closed_network import ClosedNetwork
from pytest_pveha.faults.safety.dry_run import DryRun
from pytest_pveha.faults.safety.objections.backups import NEARFULL, NO_ROOM_FOR_A_COPY
from pytest_pveha.handles.backup.isolation import configured_memory, new_volumes
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.inventory.storage import Restore
from pytest_pveha.observe.failover.memory import free_memory
from pytest_pveha.observe.site_facts.backups import storage_for_copy
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.observe.site_facts.standby import Takeover
from pytest_pveha.run.evacuations import MOVES_UNKNOWN, NOT_GRANTED, Evacuations
from pytest_pveha.run.gate import Gate, site_terms
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.preflights import Preflights
from pytest_pveha.run.planning.prerequisites import granted_faults, refusing_some
from pytest_pveha.run.read_only import unrecorded_observer, visited
from pytest_pveha.run.selection.copy_groups import FIXTURE
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.copy_groups.group_capacity import needs_empty_node
from pytest_pveha.scenario.copy_groups.restore_speed import AT_ONCE
from pytest_pveha.scenario.footprint import Risk, loses_a_node
from pytest_pveha.scenario.takeover_steps import takeover_steps
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.staging.provision.ownership import LISTING
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.production import empties_nodes
from pytest_pveha.terms.purposes import UPDATE
from pytest_pveha.terms.sizes import gib

EMPTIED = "A node can be emptied for its tests"
COPIES = "Restored copies have a storage"


def ask_evacuations(inventory: InventoryFile, site: Site, own: Sequence[OwnGuest]) -> list[PreflightAnswer]:
    """Return each node's obstacle if none can be emptied; nothing if one can, which is enough for a run."""
    consent = inventory.model.consent
    if not empties_nodes(inventory.production) or not any(map(loses_a_node, granted_faults(inventory))):
        return []
    if consent is not None and consent.purpose == UPDATE:  # its guests take other routes, which its plan decides
        return []
    try:
        obstacles = _obstacles(inventory, site, own)
    except SiteError as error:
        return [PreflightAnswer("cant_tell", EMPTIED, str(error), refuses_some=True)]
    if unread := [why for why in obstacles if why.code == MOVES_UNKNOWN.name]:
        return [replace(answer, verdict="cant_tell") for answer in refusing_some(EMPTIED, unread[:1])]
    return refusing_some(EMPTIED, obstacles)


def _obstacles(inventory: InventoryFile, site: Site, own: Sequence[OwnGuest]) -> list[Finding]:
    """Return the first obstacle of each granted node; nothing as soon as one node can be emptied."""
    evacuations = Evacuations(inventory, site, own)
    obstacles = []
    for node in site.nodes.names:
        if not grants(inventory, target=node):
            continue
        refusals = list(evacuations.refusals(node))
        if inventory.model.consent is None:  # the plan will ask for what is needed
            refusals = [why for why in refusals if why.code not in NOT_GRANTED]
        if not refusals:
            return []
        obstacles.append(refusals[0])
    return obstacles


def ask_copies(inventory: InventoryFile, site: Site) -> Iterator[PreflightAnswer]:
    """Yield an answer if the inventory's storage for copies is inactive or nearly full on every node.

    Without one, the dry run of each restore asks about its guest's storage.
    """
    block = site.backups.block.restore if site.backups is not None else None
    if block is None or block.storage is None or GuestRestored not in granted_faults(inventory):
        return
    nodes = [block.node] if block.node else site.nodes.names
    shares = []
    for node in nodes:
        try:
            state = site.storages.found(node, site.clock.deadline(LISTING)).get(block.storage)
        except SiteError as error:
            yield PreflightAnswer("cant_tell", COPIES, str(error), refuses_some=True)
            return
        if state is None or not state.active or not state.total:
            continue
        if state.used < NEARFULL * state.total:
            return
        shares.append(state.used / state.total)
    if shares:
        saw = (
            f"{block.storage} is {min(shares):.0%} full, and no restore may fill it to {NEARFULL:.0%}. Make room there"
        )
    else:
        saw = f"our token sees no active storage {block.storage} on {', '.join(nodes)}. Check `pvesm status` there"
    yield PreflightAnswer("no", COPIES, f"{saw}, or correct backup.restore.storage", refuses_some=True)


def memory_beside(site: Site, own: Sequence[OwnGuest]) -> dict[str, int]:
    """Return the bytes that each node can give to a restored copy once these test guests run. Raises SiteError."""
    free = free_memory(site.memory())
    for guest in own:
        if guest.node in free:
            free[guest.node] = max(0, free[guest.node] - guest.memory)
    return free


def restores_without_room(
    inventory: InventoryFile, tests: Sequence[SuiteTest], own: Sequence[OwnGuest]
) -> dict[SuiteTest, Finding]:
    """Return the restores whose only obstacle is that their copy doesn't fit beside ``own``. Raises PvehaError."""
    lacking = {}
    with visited(inventory) as site, one_pass(site.clock):
        observer = unrecorded_observer(site)
        dry_run = DryRun(observer, site_terms(inventory, Gate()), memory_beside(site, own) if own else None)
        preflights = Preflights(observer, dry_run.objections)
        for test in tests:
            refusals = preflights.refusals(test, test.footprint.guest)
            if refusals and NO_ROOM_FOR_A_COPY.issuperset(why.code for why in refusals):
                lacking[test] = refusals[0]
    return lacking


def restores_for_empty_node(
    inventory: InventoryFile, tests: Sequence[SuiteTest], node: str, on_recovery_node: Collection[str]
) -> list[SuiteTest]:
    """Return the last restores whose groups fit only on that node while it is empty. Raises PvehaError.

    Nobody knows how long a group takes, so there are none if a backup job of that node alone could miss its guests.
    """
    restore = inventory.model.backup.restore if inventory.model.backup else None
    groups = dict.fromkeys(test.group for test in tests if test.group and test.pin.all_at_home)
    if restore is None or restore.node or not (groups and inventory.may_connect_copies):
        return []
    found: list[SuiteTest] = []
    with visited(inventory) as site, one_pass(site.clock):
        observer = unrecorded_observer(site)
        for group in groups:
            if needs_empty_node(observer, [test.footprint.guest for test in group], on_recovery_node, node):
                found += group
        return [] if found and any(job.node == node for job in site.cluster.backup_jobs()) else found


def room_for_groups(inventory: InventoryFile, site: Site, tests: Sequence[SuiteTest], lent_node: str) -> list[str]:
    """Return what the approver must know about restored copies that run together."""
    groups = dict.fromkeys(test.group for test in tests if len(test.group) > 1)
    restore = site.backups.block.restore if site.backups is not None else None
    lines = []
    if lent_node:
        lines.append(
            f"The guests of {lent_node} return only after the first restores, whose copies need its memory. "
            "The copies give way if HA needs it."
        )
    if restore is not None and restore.storage is None:
        lines += _own_storages(site, restore, tests)
    if groups and restore is not None:
        onto = f"storage {restore.storage}" if restore.storage else "these storages"
        try:
            configs = [_configs(site, group) for group in groups]
        except SiteError as error:
            return [*lines, f"We can't tell how much memory and space the copies take: {error}."]
        memory = max(sum(map(configured_memory, group)) for group in configs)
        size = max(sum(sum(new_volumes(config, config)) for config in group) for group in configs)
        lines.append(
            f"Up to {max(map(len, groups))} restored copies boot at once, with {gib(memory)} of free memory and "
            f"{gib(size)} of {onto}. If they don't fit, they boot in turns, and some are restored "
            f"twice. Up to {AT_ONCE} restores run at a time, and may slow the guests on their storage and node."
        )
    restored = {test.footprint.guest for test in tests if FIXTURE in test.fixtures}
    if inventory.may_group_copies and any(sid not in inventory.own_ids for sid in restored):
        lines.append("We also restore the guests that a copy needs, and wait about 10 min for them.")
    return lines


def _own_storages(site: Site, restore: Restore, tests: Sequence[SuiteTest]) -> list[str]:
    """Return the sentence that announces the storages which the inventory doesn't name; none without a restore."""
    restores = [test for test in tests if test.footprint.risk is Risk.RESTORE]
    if not restores:
        return []
    storages = set()
    with suppress(SiteError):
        storages = {storage_for_copy(restore, config) for config in _configs(site, restores)} - {""}
    names = f" ({', '.join(sorted(storages))})" if storages else ""
    return [f"Each copy goes to its guest's boot storage{names}, unless it would fill that to {NEARFULL:.0%}."]


def _configs(site: Site, group: Sequence[SuiteTest]) -> list[Mapping[str, str]]:
    state = ClusterState.of_pass(site)
    return [hardware.config for test in group if (hardware := state.hardware(test.footprint.guest))]


def room_for_drill(inventory: InventoryFile, site: Site) -> list[str]:
    """Return what the approver must know about the memory and space that a standby's drill takes."""
    if site.standby is None:
        return []
    takeover = Takeover(site)
    try:
        steps = [step for step in takeover_steps(takeover, inventory.model.objectives) if step.hindrance is None]
    except SiteError as error:
        return [f"We can't tell how much memory and space the copies take: {error}."]
    lines = []
    if together := [step for step in steps if step.is_together]:
        memory = sum(step.memory for step in together)
        size = sum(step.size for step in together)
        lines.append(
            f"If the consent grants {ClosedNetwork.family}, {len(together)} of {len(site.standby.guests)} guests run "
            f"together on temporary bridges of {together[0].node}. They take up to {gib(memory)} of memory, and up to "
            f"{gib(size)} of storage {takeover.onto}. No restore fills that beyond {NEARFULL:.0%}, and the "
            "standby's own guests keep their memory."
        )
    may_connect = grants(inventory, fault=ClosedNetwork.family)
    if alone := [step for step in steps if not (step.is_together and may_connect)]:
        memory = max(step.memory for step in alone)
        size = max(step.size for step in alone)
        lines.append(
            f"These guests are restored one at a time, with up to {gib(memory)} of memory and {gib(size)} of space: "
            f"{', '.join(step.sid for step in alone)}."
        )
    return lines
