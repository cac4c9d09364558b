"""Read the journals from the nodes, which filter them. An inventory adds objectives, the forecast and the BMCs."""

from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from math import inf

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.bmc import SelEntry
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import logs
from pytest_pveha.handles.site import Site
from pytest_pveha.incident.boots import Boot, Bounds, NodeLogs, joined
from pytest_pveha.incident.losses import CLEAN, NodeLoss
from pytest_pveha.incident.outages import LONGEST_TASK, Incident, PastOutage, examine
from pytest_pveha.incident.patterns import KINDS, OF_GUESTS
from pytest_pveha.incident.text import moment
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.observe.logs.bad_log_lines import search_options
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast import timing
from pytest_pveha.terms.crashed_disks import mount_wait
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.ha_timers import FENCED, RESET, ROUND

_SEARCH = 120.0
"""Seconds for one search of a journal, or for a BMC's log."""
_BMC_CLOCK = 300.0
"""Seconds around an outage of which a BMC's entries are shown."""


def of_cluster(cluster: Cluster, nodes: Nodes, clock: Clock, since: float) -> Incident:
    """Return the outages in these nodes' journals. SiteError if none can be read."""
    now = clock.now().utc / SECOND
    with one_pass(clock):
        boots_by_node = nodes.tried(lambda node: _boots(node, clock, since - LONGEST_TASK))
    missing = {name: str(error) for name, error in boots_by_node.items() if isinstance(error, SiteError)}
    if len(missing) == len(boots_by_node):
        raise SiteError(f"no journal can be read: {'; '.join(missing.values())}")
    boots = joined(chain.from_iterable(own for own in boots_by_node.values() if isinstance(own, list)))
    journals = NodeLogs(boots, missing=missing, read_at=now)
    names = {}
    with suppress(SiteError):  # the journals suffice
        journals.ids = {str(number): node for node, number in cluster.node_ids().items()}
        names = {sid: row.name for sid, row in cluster.guests().items() if row.name != sid}
    result = examine(journals, since, now)
    result.simulated = clock.simulated
    for outage in result.outages:
        for guest in outage.guests:
            guest.name = names.get(guest.sid, "")
    return result


def _boots(node: Node, clock: Clock, since: float) -> list[Boot]:
    """Read the node's boots that reach past ``since``, each with the lines of known kinds and its last line."""
    listed = logs.boots(node, clock.deadline(2 * ROUND))
    starts = [first for _, first, _ in listed]
    since_option = f"@{max(0, int(since))}"
    boots = []
    for index, (boot_id, first, _) in enumerate(listed):
        ended = index + 1 < len(listed)
        if ended and starts[index + 1] < since:
            continue
        lines = []
        if ended and first < since:
            with suppress(SiteError):  # its guests may have run for months
                lines = logs.of_boot(
                    node, boot_id, clock.deadline(_SEARCH), "--until", since_option, *search_options(OF_GUESTS)
                )
        for options in (("--since", since_option, *search_options(KINDS.values())), ("-n", "1")):  # -n 1: its last line
            lines += logs.of_boot(node, boot_id, clock.deadline(_SEARCH), *options)
        if lines:
            boots.append(Boot(node.name, boot_id, fresh=False, first=first))
            for line in dict.fromkeys(lines):
                boots[-1].add(line.at, line.unit, line.text)
    if not boots:
        raise SiteError(f"node {node.name}: its journal is empty")
    return boots


def add_inventory(result: Incident, inventory: InventoryFile, site: Site, measured: timing.MeasuredTimes) -> None:
    """Add to the outages what only an inventory tells: the guests' RTOs, their forecasts, and the BMCs' logs."""
    model = inventory.model
    result.site, result.cluster, result.simulated = inventory.name, model.cluster.name, inventory.simulated
    rto = {guest.id: model.objectives.tier(guest.tier, "power_loss_of_one_node").rto for guest in model.ha_guests}
    for outage in result.outages:
        if not outage.planned:
            for guest in outage.guests:
                guest.rto = rto.get(guest.sid)
    try:
        with one_pass(site.clock):
            state = ClusterState(site)
            for outage in result.outages:
                _forecast(outage, state, measured)
    except SiteError as error:
        result.journals.notes.append(f"There is no forecast to compare with: {error}.")
    _ask_bmcs(site, result)


def _ask_bmcs(site: Site, result: Incident) -> None:
    """Add the BMC's log to each loss that the journals don't explain."""
    unclear = [loss for loss in result.losses if loss.kind in _UNCLEAR]
    for node in site.nodes:
        if node.bmc and (own := [loss for loss in unclear if loss.node == node.name]):
            try:
                entries = node.bmc.sel(site.clock.deadline(_SEARCH))
            except SiteError as error:
                result.journals.notes.append(f"The log of the BMC of {node.name} couldn't be read: {error}.")
                continue
            for loss in own:
                add_bmc_log(loss, entries)


_UNCLEAR = ("no-trace", "unknown", "stopped-without-quorum", "unfinished-shutdown")


def add_bmc_log(loss: NodeLoss, entries: Sequence[SelEntry]) -> None:
    """Add the BMC's entries around the loss to it, and refine its kind if one shows a watchdog or a power-off.

    Only an entry at the very moment of the loss counts for that, because people switch a hung node off later.
    """
    low, high = loss.began
    end = min(loss.booted, loss.back, high + _BMC_CLOCK)
    begin = (low if low > -inf else high) - _BMC_CLOCK
    near = [(entry.at, entry) for entry in entries if entry.at is not None and begin <= entry.at <= end]
    loss.bmc = [f"Its BMC logged at {moment(at)}, by its own clock: {entry.text}" for at, entry in near[-20:]]
    loss.bmc = loss.bmc or ["Its BMC logged nothing then, or its clock is wrong."]
    if loss.kind in ("no-trace", "unknown") and high - low < RESET:  # only if we know its time closely enough
        events = {entry.event for at, entry in near if low - ROUND / 2 <= at <= high + ROUND}
        if any(event.startswith("watchdog") for event in events):
            loss.kind = "watchdog"
        elif "power off" in events:
            loss.kind, loss.stopped = "power-off", Bounds(low, high + ROUND)


def _forecast(outage: PastOutage, state: ClusterState, measured: timing.MeasuredTimes) -> None:
    """Set each recovered guest's ``forecast`` of its start, if HA fenced all lost nodes and none shut down cleanly.

    The forecast bounds the seconds from the failure to that start. An outage with ``death`` lost only a guest.
    """
    kinds = {loss.kind for loss in outage.losses}
    if outage.death or kinds.intersection(CLEAN) or not all(loss.fenced for loss in outage.losses):
        return
    # after these failures, the node may stay a member until its watchdog resets it
    lived_until_reset = kinds & {"ha-daemon", "watchdog", "kernel-crash"}
    fence = timing.fenced(
        master=any(step.line.kind == "master" for step in outage.chain),
        noticed=state.ring.settles,
        lives_on=RESET if lived_until_reset else 0,
    )
    node_ids = state.site.cluster.node_ids()
    for loss in outage.losses:
        is_lowest_id = node_ids.get(loss.node) == min(node_ids.values(), default=0)
        if is_lowest_id and loss.fenced and loss.back < loss.fenced.at:  # it has counted the lock's time anew
            earliest, latest = fence
            fence = earliest, latest + FENCED[1]
    queues: dict[str | None, list[float]] = {}  # for each target node, the seconds of its start tasks so far
    for guest in sorted(outage.guests, key=lambda guest: guest.sid):
        if any(line.kind == "recovered" for line in guest.lines):
            task = timing.start_task(GuestId.of(guest.sid).number, state.start_tasks)
            if hardware := state.hardware(guest.sid):
                task += mount_wait(hardware.late_mounts)
            queued_before = queues.setdefault(guest.target, [])
            tasks = task + timing.queued(queued_before, state.workers)
            guest.forecast = Bounds(*timing.started(fence, idle=True, tasks=tasks, measured=measured))
            queued_before.append(task)
