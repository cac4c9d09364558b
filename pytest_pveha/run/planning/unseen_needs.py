"""The networks, hardware and storages of HA guests that a run won't see work on their recovery nodes.

``judge/shown_on_nodes.py`` decides the same afterwards, from what the run has observed.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.failover.model import LostParts
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.assignment import Staging
from pytest_pveha.staging.trials.frames import NetworkTrial
from pytest_pveha.staging.trials.hardware import HardwareTrial
from pytest_pveha.terms.finding import Finding, define
from pytest_pveha.terms.production import never_crashes

NOT_TRIED = define(
    "no-trial-for-guest",
    "this run won't see its {need} work on {node}, where HA would start it",
    "Let test guests join that network. Or give the guest a probe under `guests`, which counts if it moves there",
    "unknown",
)
_FOR_HARDWARE = "Run `pveha plan -v` to see why no test guest can have that hardware"
_FOR_NO_TRIAL = "Give it a probe under `guests` that this machine reaches. Or add `test_guests`, and grant their trials"
_FOR_SEVERAL_NETWORKS = "Let test guests join that network. A probe can't show it, because the guest has several"
_FOR_PROTECTED = "No test guest may run there. Remove {node} from `consent.never_touch`"
_FOR_STORAGE = "Run an HA guest there that has an agent or a probe, and a disk on that storage"


@dataclass(frozen=True, slots=True)
class RecoveredGuest:
    """A production guest that HA would start on another node."""

    sid: str
    home: str
    recovery_nodes: Sequence[str]
    storages: Collection[str] = ()
    responds: bool = True
    """Whether we see more than its process."""
    has_network_probe: bool = False
    has_nic: bool = True
    has_several_networks: bool = False


def foreseen_needs(cluster: ClusterState, inventory: InventoryFile, staging: Staging) -> Iterator[Finding]:
    """Yield each network, hardware or storage that the run won't see work where HA would restart its guest.

    Raises SiteError.
    """
    if any(trial.guards_faults for trial in staging.passed_trials):  # earlier runs have seen all needs
        return
    guests = list(_recovered(cluster, inventory))
    if not any(isinstance(trial, NetworkTrial) for trial in staging.trials):
        yield from without_network_trial(guests)
    if not never_crashes(inventory.production):  # a failover shows the rest, on nodes that only HA knows beforehand
        return
    tried_storages = {guest.storage for guest in staging.guests}
    yield from unseen_needs(guests, staging.emptied, _untried(staging), tried_storages)
    yield from on_protected_nodes(guests, inventory.never_touch)


def tried_without_loss(cluster: ClusterState, inventory: InventoryFile, staging: Staging) -> frozenset[str]:
    """Return the nodes on which test guests boot, and whose own guests needn't move to show what they need.

    ``staging`` is that of a whole acceptance. Raises SiteError.
    """
    if any(trial.guards_faults for trial in staging.ungranted_trials):
        return frozenset()
    visited: set[str] = set()
    for trial in staging.trials:
        if isinstance(trial, HardwareTrial):
            visited.update(*(model.guests for model in trial.models))
    guests = list(_recovered(cluster, inventory))
    tried_storages = {guest.storage for guest in staging.guests}

    def unseen(emptied: Sequence[Evacuation]) -> set[tuple[str, str]]:
        findings = unseen_needs(guests, emptied, _untried(staging), tried_storages)
        return {(why.subject, why.fields["need"]) for why in findings}

    must_move = {sid for sid, _ in unseen(()) - unseen(staging.emptied)}
    return frozenset(visited - {guest.home for guest in guests if guest.sid in must_move})


def left_out_by_trials(staging: Staging, sids: frozenset[str]) -> frozenset[str]:
    """Return those of the guests that must show their hardware or network themselves, on their recovery nodes."""
    if any(isinstance(trial, NetworkTrial | HardwareTrial) for trial in staging.ungranted_trials):
        return sids
    return sids.intersection(sid for trial in _untried(staging) for sid in trial.guests)


def untried_hardware(staging: Staging) -> frozenset[str]:
    """Return the VMs with hardware that no test guest can have. Only their own boot shows it, or their copy's."""
    return frozenset(sid for trial in _untried(staging) if trial.what == "hardware" for sid in trial.guests)


def _untried(staging: Staging) -> Iterator[Trial]:
    for trial in staging.trials:
        if isinstance(trial, NetworkTrial | HardwareTrial):
            yield from trial.remains


def _recovered(cluster: ClusterState, inventory: InventoryFile) -> Iterator[RecoveredGuest]:
    """Yield each watched production guest that HA would restart if its node were lost."""
    watched = {guest.sid: guest for guest in cluster.site.guests if guest.sid not in inventory.own_ids}
    for node in cluster.online:
        for sid, outcome in cluster.failover(LostParts(frozenset({node}))).items():
            if outcome.fate != "restarts" or sid not in watched:
                continue
            guest = watched[sid]
            hardware = cluster.hardware(sid)
            storages = {drive.storage for drive in hardware.drives if not drive.medium} if hardware else set()
            has_network_probe = bool(guest.probes or guest.slow_ports or guest.hosts)
            responds = not guest.shows_only_its_process
            has_nic = hardware is None or bool(hardware.networks)
            several = hardware is not None and (len(hardware.links) > 1 or any(nic.trunks for nic in hardware.nics))
            yield RecoveredGuest(sid, node, outcome.nodes, storages, responds, has_network_probe, has_nic, several)


def without_network_trial(guests: Iterable[RecoveredGuest]) -> Iterator[Finding]:
    """Yield a finding for each guest whose network only a trial could show, because no probe uses it."""
    for guest in guests:
        if guest.has_nic and not guest.has_network_probe:
            yield NOT_TRIED(guest.sid, need="network", node=guest.recovery_nodes[0]).advising(_FOR_NO_TRIAL)


def on_protected_nodes(guests: Iterable[RecoveredGuest], never_touch: Collection[str]) -> Iterator[Finding]:
    """Yield a finding for each guest that HA may start on a node that neither trials nor moves may use."""
    for guest in guests:
        protected = [node for node in guest.recovery_nodes if node in never_touch]
        if guest.has_nic and protected:
            remedy = _FOR_PROTECTED.format(node=protected[0])
            yield NOT_TRIED(guest.sid, need="network", node=protected[0]).advising(remedy)


def unseen_needs(
    guests: Sequence[RecoveredGuest],
    emptied: Sequence[Evacuation],
    untried: Iterable[Trial],
    tried_storages: Collection[str],
) -> Iterator[Finding]:
    """Yield a finding for each need that neither a test guest nor production itself shows on a recovery node.

    Args:
        untried: the networks and the hardware that the trials leave out.
        tried_storages: the storages that get a test guest.
    """
    move_targets: dict[str, str] = {}
    restarts: set[str] = set()
    for evacuation in emptied:
        move_targets |= evacuation.moves
        restarts.update(evacuation.restarts)

    by_sid = {guest.sid: guest for guest in guests}
    untried = list(untried)
    # the VLANs that a guest tags itself may be missing from its configuration
    networks = Counter(sid for trial in untried if trial.what == "network" for sid in trial.guests)
    for guest in guests:
        if networks[guest.sid] > 1:
            by_sid[guest.sid] = replace(guest, has_several_networks=True)
    for trial in untried:
        for sid in trial.guests:
            if sid not in by_sid:
                continue
            if trial.what == "network":
                yield from _unseen_network(by_sid[sid], trial, move_targets.get(sid))
            else:
                yield from _unseen_hardware(by_sid[sid], trial, move_targets.get(sid), restarts=sid in restarts)
    yield from _unseen_storages(guests, move_targets, tried_storages)


def _unseen_network(guest: RecoveredGuest, trial: Trial, moves_to: str | None) -> Iterator[Finding]:
    """Yield a finding unless the guest's own probe shows its only network on its only recovery node."""
    if trial.node:  # the gap is only there
        guest = replace(guest, recovery_nodes=[node for node in guest.recovery_nodes if node == trial.node])
    seen_on = moves_to if guest.has_network_probe and not guest.has_several_networks else None
    if node := _other_than(guest, seen_on):
        finding = NOT_TRIED(guest.sid, trial.detail, need=f"network {trial.subject}", node=node)
        yield finding.advising(_FOR_SEVERAL_NETWORKS) if guest.has_several_networks else finding


def _unseen_hardware(guest: RecoveredGuest, trial: Trial, moves_to: str | None, *, restarts: bool) -> Iterator[Finding]:
    """Yield a finding unless the guest or its restored copy boots on its only recovery node."""
    boots_on = moves_to if restarts else guest.recovery_nodes[0]  # a restored copy boots on the first one
    if node := _other_than(guest, boots_on):
        yield NOT_TRIED(guest.sid, trial.detail, need="hardware", node=node).advising(_FOR_HARDWARE)


def _unseen_storages(
    guests: Sequence[RecoveredGuest], targets: Mapping[str, str], tried_storages: Collection[str]
) -> Iterator[Finding]:
    """Yield a finding for each storage of a guest that no responding guest uses on one of its recovery nodes."""
    used_on: dict[str, set[str]] = {}
    for guest in guests:
        if guest.responds:
            for storage in guest.storages:
                used_on.setdefault(storage, set()).update((guest.home, targets.get(guest.sid, guest.home)))
    for guest in guests:
        for storage in sorted(set(guest.storages).difference(tried_storages)):
            if unseen_on := set(guest.recovery_nodes) - used_on.get(storage, set()):
                yield NOT_TRIED(guest.sid, need=f"storage {storage}", node=min(unseen_on)).advising(_FOR_STORAGE)


def _other_than(guest: RecoveredGuest, seen_on: str | None) -> str | None:
    """Return a recovery node of the guest that isn't that one."""
    return next((node for node in guest.recovery_nodes if node != seen_on), None)
