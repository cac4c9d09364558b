"""The production guests that a test guest can resemble, and the nodes on which they may have to boot."""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.observe.failover.obstacles import missing_disks
from pytest_pveha.staging.trials.hardware_kinds import Kind, VmKind, as_replicated, kind_of
from pytest_pveha.staging.trials.survey import TrialSurvey


@dataclass(frozen=True, slots=True)
class ProductionGuest:
    """A production guest."""

    sid: str
    kind: Kind
    nodes: frozenset[str]

    def needs(self, nodes: Iterable[str] | None = None) -> set[Hashable]:
        """Return what test guests must prove: each (feature, node), and the same after a move if the guest moves."""
        boots: set[Hashable] = {(feature, node) for node in nodes or self.nodes for feature in self.kind.features}
        return boots | {(need, "moves") for need in boots if self.moves}

    @property
    def moves(self) -> bool:
        return len(self.nodes) > 1


def originals(survey: TrialSurvey, sids: Iterable[str]) -> tuple[list[ProductionGuest], dict[str, str]]:
    """Return those of the guests that a test guest can resemble, and why it can't for each of the others."""
    nodes_by_guest = survey.facts.state.ha.rules.candidates()
    if other_architectures := {means.other_architecture for means in survey.means.values()} - {""}:
        return [], dict.fromkeys(sids, f"test guests need amd64, but the cluster has {min(other_architectures)} nodes")
    resembled = []
    reasons = {}
    for sid in sids:
        kind = _kind_of(survey, survey.production[sid])
        emulated = survey.production[sid].get("kvm") == "0"
        missing_parts = survey.without - {"kvm"} if emulated else survey.without
        if kind is None:
            reasons[sid] = "it has no disk, or another architecture"
        elif isinstance(kind, VmKind) and (why := kind.beyond_our_disk(missing_parts)):
            reasons[sid] = why
        elif _lacks_cpu_features(survey, sid):
            reasons[sid] = "its args name a CPU type that Proxmox VE wouldn't start on its node"
        elif nodes := _hosts(survey, sid, kind, nodes_by_guest.get(sid, survey.nodes)):
            resembled.append(ProductionGuest(sid, kind, frozenset(nodes)))
        else:
            reasons[sid] = "none of its nodes can have a test guest on its storage"
    return resembled, reasons


def _kind_of(survey: TrialSurvey, config: Mapping[str, str]) -> Kind | None:
    """Return the guest's kind. A bare LUN has no room for a test guest, so we use another shared storage."""
    kind = kind_of(config)
    defined = survey.defined
    if not isinstance(kind, VmKind) or kind.storage not in defined or defined[kind.storage].allocates:
        return kind
    for name, storage in sorted(defined.items()):
        takes_vm_disks = storage.allocates and "images" in storage.content
        if takes_vm_disks and storage.shared and all(storage.on(node) for node in survey.nodes):
            return kind.all_on(name)
    return kind


def with_replication(survey: TrialSurvey, original: ProductionGuest) -> ProductionGuest:
    """Return the guest with what its replication adds to its kind. Only migrations depend on that."""
    state = survey.facts.state
    if not state.replicas(original.sid) or survey.site.storages.defined()[original.kind.storage].shared:
        return original
    return replace(original, kind=as_replicated(survey.production[original.sid], original.kind))


def on_other_nodes(survey: TrialSurvey, original: ProductionGuest) -> Iterator[ProductionGuest]:
    """Yield the guest once for each node that can run its hardware, although the guest itself never gets there."""
    for node in survey.nodes:
        if node in original.nodes:
            continue
        kind = _only_to_boot(survey, original.kind, node)
        if has_storages(survey, kind, node) and _has_cpu_and_machine(survey, original.sid, node):
            yield ProductionGuest(original.sid, kind, frozenset({node}))


def _only_to_boot(survey: TrialSurvey, kind: Kind, node: str) -> Kind:
    """Return the kind without replication. If the node lacks its storage, use one of the same type, or else any."""
    defined = survey.defined
    if isinstance(kind, VmKind):
        kind = replace(kind, replicated_disks=False)
    allocating = [name for name, storage in defined.items() if storage.on(node) and storage.allocates]
    usable = sorted(name for name in allocating if _content(kind) in defined[name].content)
    if not usable or kind.storage not in defined or kind.storages.issubset(usable):
        return kind
    storage = next((name for name in usable if defined[name].type == defined[kind.storage].type), usable[0])
    if isinstance(kind, VmKind):
        return kind.all_on(storage)
    return replace(kind, storage=storage, in_folder=False)


def _content(kind: Kind) -> str:
    return "images" if isinstance(kind, VmKind) else "rootdir"


def kinds_in_use(survey: TrialSurvey) -> dict[str, Kind]:
    """Return each kind that a trial could derive from any guest, running or not, by its name in the results."""
    kinds: list[Kind] = [VmKind(name) for name in survey.defined]
    for config in survey.configured.values():
        if kind := _kind_of(survey, config):
            kinds += [kind, as_replicated(config, kind), kind.for_backup]
            kinds += [_only_to_boot(survey, kind, node) for node in survey.nodes]
    return {str(kind): kind for kind in kinds}


def has_storages(survey: TrialSurvey, kind: Kind, node: str) -> bool:
    """Return whether a test guest of that kind can have its drives on the node."""
    if node not in survey.nodes:
        return False
    return kind.storages <= {storage.name for storage in survey.storages(node, _content(kind))}


def _lacks_cpu_features(survey: TrialSurvey, sid: str) -> bool:
    """Return whether the VM runs only because its ``args`` replace Proxmox's ``-cpu``, which has ``enforce``."""
    config = survey.production[sid]
    row = survey.facts.state.guests.get(sid)
    needed = hardware({"args": config.get("args", "")}).features
    return bool(needed and row and needed - survey.facts.features(row.node))


def _hosts(survey: TrialSurvey, sid: str, kind: Kind, allowed: Iterable[str]) -> list[str]:
    """Return the guest's node, and all to which HA or we may move it."""
    if (row := survey.facts.state.guests.get(sid)) is None:
        return []
    return [node for node in sorted({row.node, *allowed}) if _can_host(survey, sid, kind, node)]


def _can_host(survey: TrialSurvey, sid: str, kind: Kind, node: str) -> bool:
    """Whether nothing is known against the guest there. What is known, the readiness checks report."""
    state = survey.facts.state
    needs = survey.hardware[sid]
    if not has_storages(survey, kind, node) or not _has_cpu_and_machine(survey, sid, node):
        return False
    home = state.guests[sid].node
    return not any(missing_disks(needs, home, node, state.storages(), lambda: state.replicas(sid)))


def _has_cpu_and_machine(survey: TrialSurvey, sid: str, node: str) -> bool:
    facts = survey.facts
    needs = survey.hardware[sid]
    home = facts.state.guests[sid].node
    if needs.features and needs.features & facts.features(home) - facts.features(node):
        return False
    return not (needs.machine and needs.machine in facts.machines(home) - facts.machines(node))
