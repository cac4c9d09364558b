"""Test guests with production's kinds of hardware boot on one node after another, and migrate between them."""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from math import ceil
from typing import Final, NamedTuple, Self

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.failover.mobility import unequal_processors
from pytest_pveha.staging.provision.layout import SPARE
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.trials import guest_steps
from pytest_pveha.staging.trials.baseline import passed_on
from pytest_pveha.staging.trials.guest_steps import StepResult, TrialGuest
from pytest_pveha.staging.trials.hardware_kinds import VM_MEMORY, Kind, VmKind, fewest, never_copied, other_storages
from pytest_pveha.staging.trials.originals import (
    ProductionGuest,
    has_storages,
    kinds_in_use,
    on_other_nodes,
    originals,
    with_replication,
)
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.staging.trials.trial_run import TrialRun
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import GUEST_TRIALS

SIDE_BY_SIDE: Final = 8
"""The most test guests at a time. Further ones take another turn."""
AROUND = 20.0
PER_NODE = 30.0
"""Seconds in which the guests are made and removed, and in which they migrate to a node and boot there."""
SELDOM: Final = "*/30"
"""The schedule of a test guest's replication. A migration replicates by itself, and a running job holds its lock."""


class _Gap(NamedTuple):
    """A part of a production guest that no test guest has."""

    sid: str
    part: str
    why: str


@dataclass(frozen=True, slots=True)
class Model:
    """One planned test guest."""

    kind: Kind
    guests: Mapping[str, Sequence[str]]
    """Each of its nodes → the production guests that it stands for there, alone or with others."""
    alike: frozenset[str]
    """The guests that have exactly its hardware."""
    migrates: bool
    """False if none of those can leave its node. Its live migration would then show nothing that they need."""
    bridge: str
    """For its disconnected NIC; empty if it needs none, or its nodes have none in common."""
    is_early: bool = False
    """Whether it tries an update on nodes that its guests never reach, before their own nodes get that update."""

    @classmethod
    def of(
        cls,
        survey: TrialSurvey,
        kind: Kind,
        guests: Mapping[str, Sequence[str]],
        alike: Iterable[str],
        *,
        migrates: bool,
    ) -> Model:
        """Return a planned test guest of that kind, with a bridge that all its nodes have if it needs one.

        Args:
            guests: each of its nodes → the production guests that it stands for there.
            alike: the guests that have exactly its hardware.
        """
        return cls(kind, guests, frozenset(alike), migrates, survey.common_bridge(guests) if kind.needs_bridge else "")

    def lines(self, what: str, node: str, result: StepResult, peer: str = "") -> Iterator[Trial]:
        """Yield the result for its guests on the node. A failure is "unknown" for those with only similar hardware."""
        line = Trial(what, str(self.kind), node, result.outcome, self.guests[node], result.detail, peer)
        if result.outcome != Trial.FAILED:
            yield line
            return
        yield replace(line, guests=sorted(self.alike))
        if others := [sid for sid in line.guests if sid not in self.alike]:
            why = f"{', '.join(others)} share only some features with the test guest that failed"
            yield replace(line, outcome=Trial.UNKNOWN, guests=others, detail=why)


@dataclass(frozen=True)
class HardwareTrial(PlannedTrial):
    name = "hardware"
    title = "Test guests with production's kinds of hardware boot and migrate on the nodes that may run them."
    consent = GUEST_TRIALS
    rank = 2

    models: tuple[Model, ...]
    remains: tuple[Trial, ...]
    """What no test guest shows."""
    at_once: int = SIDE_BY_SIDE
    """For how many test guests the site had VMIDs and memory when it was planned."""

    @classmethod
    def plan(cls, survey: TrialSurvey) -> Self | None:
        """Plan the fewest test guests that cover production's hardware, and list what none of them covers.

        Guests without HA count too, because we move or restart them, and they boot on new software one day.
        """
        if not survey.production:
            return None
        production, not_imitated = originals(survey, survey.production)
        production = [with_replication(survey, original) for original in production]
        models = _models(survey, production)
        gaps = [_Gap(sid, "the hardware", why) for sid, why in not_imitated.items()]
        remains = _gap_results([*gaps, *_gaps(survey, production, models)])
        # any node may be updated first, so each must boot every kind that it can run
        if survey.updating:
            models += _early_models(survey, production, models)
        return cls(models, remains, _at_once(survey))

    @property
    def announcement(self) -> list[str]:
        tried = [f"trial on {', '.join(model.guests)}: {model.kind}" for model in self.models]
        return [*tried, *(f"no trial covers {gap.subject}: {gap.detail}" for gap in self.remains)]

    @property
    def risks(self) -> list[str]:
        sids = sorted({sid for gap in self.remains for sid in gap.guests})
        return [f"No test guest has all the hardware of {', '.join(sids)}."] if sids else []

    @property
    def vmids(self) -> int:
        return 1 if self.models else 0

    def seconds(self, node: str | None = None) -> float:
        """Estimate how long the trial takes: for the test guests of one node, or by default for all their tours.

        ``at_once`` guests share a turn. It costs ``AROUND``, and ``PER_NODE`` for each node of its longest tour.
        ``model.guests`` has a key for each node that the test guest visits.
        """
        if node is not None:
            count = len([model for model in self.models if node in model.guests])
            return ceil(count / self.at_once) * (AROUND + 2 * PER_NODE)
        node_counts = [len(model.guests) for model in self.models]
        turns = [node_counts[first : first + self.at_once] for first in range(0, len(node_counts), self.at_once)]
        return sum(AROUND + PER_NODE * max(turn) for turn in turns) or AROUND

    def is_shown_by(self, results: Sequence[Trial]) -> bool:
        """Return whether each planned test guest has booted on its nodes and migrated, and no step was left open."""
        gaps = {gap.subject for gap in self.remains}
        if not super().is_shown_by([result for result in results if result.subject not in gaps]):
            return False
        migrated = {result.subject for result in results if result.what == "migration"}
        for model in self.models:
            kind = str(model.kind)
            if any(kind not in passed_on(results, self.name, node) for node in model.guests):
                return False
            if model.migrates and isinstance(model.kind, VmKind) and len(model.guests) > 1 and kind not in migrated:
                return False
        return True

    def run(self, trial_run: TrialRun, node: str | None) -> Iterator[Trial]:
        """Take the test guests along their nodes, in groups that fit, and yield each boot's and migration's result.

        With a ``node``, yield only its results, and also repeat the kinds that have passed there before.
        """
        if node is None:
            yield from self.remains  # what no test guest covers
        models = [model for model in self.models if node in (None, *model.guests)]
        if node is not None:
            models += _passed_before(trial_run, node, models)
        tours = [_Tour.of(trial_run.survey, model, node) for model in models]
        while tours:
            group = _next_group(trial_run, tours[:SIDE_BY_SIDE])
            tours = tours[len(group) :]
            yield from (line for line in _travel(trial_run, group, ring=node is None) if node in (None, line.node))
            trial_run.clear()


def _choose(production: Sequence[ProductionGuest]) -> dict[Kind, set[Hashable]]:
    """Return as few kinds as cover every feature of these guests on each of their nodes, with what each covers."""
    offers: dict[Kind, set[Hashable]] = {}
    for original in production:
        offers.setdefault(original.kind, set()).update(original.needs())
    return {kind: offers[kind] for kind in fewest(offers, set[Hashable]().union(*offers.values()))}


def _models(survey: TrialSurvey, production: Sequence[ProductionGuest]) -> tuple[Model, ...]:
    """Return the test guests to make, each with the production guests that it stands for on each node."""
    offers = _choose(production)  # each chosen kind → the features and nodes that it covers
    guests: dict[Kind, dict[str, list[str]]] = {kind: {} for kind in offers}
    for original in production:
        for node in sorted(original.nodes):
            # a guest whose own kind wasn't chosen is covered by as few other kinds as have all its features
            stand_ins = [original.kind] if original.kind in offers else fewest(offers, original.needs([node]))
            for kind in stand_ins:
                guests[kind].setdefault(node, []).append(original.sid)
    models = []
    for kind in offers:
        alike = [original for original in production if original.kind == kind]
        migrates = any(original.moves for original in alike)
        models.append(Model.of(survey, kind, guests[kind], [original.sid for original in alike], migrates=migrates))
    return tuple(models)


def _early_models(
    survey: TrialSurvey, production: Sequence[ProductionGuest], planned: Sequence[Model]
) -> tuple[Model, ...]:
    """Return more test guests, so that each node boots every kind that it can run. Any node may be updated first."""
    # pairs of a hardware feature and a node on which it is tried
    covered: set[Hashable] = set()
    for model in planned:
        covered.update(product(model.kind.features, model.guests))
    untried = []
    for original in production:
        untried += [guest for guest in on_other_nodes(survey, original) if guest.needs() - covered]
    return tuple(replace(model, is_early=True) for model in _models(survey, untried))


def _passed_before(trial_run: TrialRun, node: str, planned: Sequence[Model]) -> list[Model]:
    """Return test guests for the kinds that have passed on the node earlier, and that the plan doesn't repeat."""
    survey = trial_run.survey
    models = []
    migrated_kinds = {result.subject for result in trial_run.earlier if result.what == "migration"}
    repeated_kinds = set()
    for model in planned:
        # a planned guest that won't migrate doesn't repeat an earlier trial in which its kind did
        if model.is_early or model.migrates or str(model.kind) not in migrated_kinds:
            repeated_kinds.add(str(model.kind))
    for subject in sorted(passed_on(trial_run.earlier, "hardware", node) - repeated_kinds):
        kind = kinds_in_use(survey).get(subject)
        if kind is None or not has_storages(survey, kind, node):
            continue
        visited = _visited(trial_run.earlier, subject)
        sids_by_node = {name: sids for name, sids in visited.items() if has_storages(survey, kind, name)}
        models.append(Model.of(survey, kind, sids_by_node, sids_by_node[node], migrates=subject in migrated_kinds))
    return models


def _visited(results: Iterable[Trial], subject: str) -> dict[str, Sequence[str]]:
    """Return each node on which that kind has booted or migrated, with the guests that it last stood for there."""
    visited = {}
    for result in results:
        if result.subject == subject and result.what != "backup":
            visited[result.peer] = visited[result.node] = result.guests
    return visited


def _gaps(survey: TrialSurvey, production: Sequence[ProductionGuest], models: Sequence[Model]) -> Iterator[_Gap]:
    """Yield each part of a production guest that none of the test guests has, with the reason."""
    tried_storages: set[str] = set()
    sids_without_bridge: set[str] = set()
    for model in models:
        tried_storages |= model.kind.storages
        if model.kind.needs_bridge and not model.bridge:
            sids_without_bridge.update(*model.guests.values())
    for original in production:
        config = survey.production[original.sid]
        for part in never_copied(config, original.kind):
            yield _Gap(original.sid, part, "no test guest can have that")
        for storage in sorted(other_storages(config, original.kind) - tried_storages):
            yield _Gap(original.sid, f"the disks on {storage}", "no test guest has a disk there")
        if original.kind.needs_bridge and original.sid in sids_without_bridge:
            yield _Gap(original.sid, "the bridged NIC", "the nodes have no bridge in common with the same MTU")


def _at_once(survey: TrialSurvey) -> int:
    """Estimate how many test guests fit side by side, if the run's other test guests take one VMID on each node."""
    assert survey.site.test_guests is not None
    first, last = survey.site.test_guests.ids
    state = survey.facts.state
    taken = [sid for sid in state.guests if first <= int(GuestId.of(sid).number) <= last]
    free_vmids = last - first + 1 - len(taken) - len(survey.nodes)
    free_bytes = [total - used for node, (total, used) in state.memory.items() if node in survey.nodes]
    return max(1, min(SIDE_BY_SIDE, free_vmids, *((size - SPARE) // VM_MEMORY for size in free_bytes)))


def _gap_results(gaps: Sequence[_Gap]) -> tuple[Trial, ...]:
    """Return one result of "unknown" for each part and reason, with all the guests that share that gap."""
    guests: dict[tuple[str, str], list[str]] = {}
    for sid, part, why in gaps:
        guests.setdefault((part, why), []).append(sid)
    return tuple(
        Trial("hardware", f"{part} of {', '.join(sids)}", "", Trial.UNKNOWN, sids, why)
        for (part, why), sids in guests.items()
    )


@dataclass(frozen=True, slots=True)
class _Tour:
    model: Model
    nodes: Sequence[str]
    """Where it boots, from the oldest software to the newest."""

    @classmethod
    def of(cls, survey: TrialSurvey, model: Model, only: str | None) -> _Tour:
        """Return the model's tour. To try ``only`` one node, a VM begins on another from which it can migrate there."""
        nodes = sorted(model.guests, key=survey.versions.__getitem__)
        if only is None:
            return cls(model, nodes)
        sources = [node for node in nodes if _migrates(survey, model, node, only, any_kernel=True)]
        return cls(model, [*sources[:1], only])

    def guest(self, plain: OwnGuest) -> OwnGuest:
        """Return that test guest as it makes this tour."""
        kind = self.model.kind
        if isinstance(kind, VmKind) and kind.replicated_disks:
            plain = replace(plain, replicas=tuple(self.nodes[1:]), schedule=SELDOM)
        return kind.applied_to(plain, self.model.bridge)


def _migrates(survey: TrialSurvey, model: Model, source: str, target: str, *, any_kernel: bool) -> bool:
    """Whether Proxmox supports that live migration: not to older software, nor between CPUs that the VM tells apart.

    Args:
        any_kernel: whether the target may run an older kernel. Production returns to an updated node that does.
    """
    kind = model.kind
    if source == target or not (isinstance(kind, VmKind) and model.migrates):
        return False
    pairs = zip(survey.versions[source], survey.versions[target], strict=True)
    # the kernel's version is the last
    *older_packages, older_kernel = (on_target < on_source for on_source, on_target in pairs)
    if any(older_packages) or (older_kernel and not any_kernel):
        return False
    # only a CPU type such as ``host`` inherits features from its node
    cpu = hardware({"cpu": kind.cpu})
    if not cpu.inherited:
        return True
    return not any(unequal_processors(cpu, {node: survey.facts.features(node) for node in (source, target)}))


def _next_group(trial_run: TrialRun, tours: Sequence[_Tour]) -> dict[TrialGuest, _Tour]:
    """Return the guests of the first tours: as many as have VMIDs and fit on their nodes, and at least one."""
    homes = [tour.nodes[0] for tour in tours]
    storages = [tour.model.kind.storage for tour in tours]
    group: dict[TrialGuest, _Tour] = {}
    visits = []
    for tour, plain in zip(tours, trial_run.survey.plain_guests(homes, storages, least=1), strict=False):
        guest = tour.guest(plain)
        visits += [replace(guest, node=node) for node in tour.nodes]
        if group and trial_run.without_room(visits):
            break
        group[TrialGuest(guest, guest.node)] = tour
    return group


def _travel(trial_run: TrialRun, group: Mapping[TrialGuest, _Tour], *, ring: bool) -> Iterator[Trial]:
    """Create the guests, then migrate each to its next node and boot it there, and yield all results.

    With ``ring``, they finally migrate back to their first node.
    """
    not_created = trial_run.create([tested.guest for tested in group])
    for tested, tour in group.items():
        if why := not_created.get(tested.guest.sid):
            for node in tour.nodes:
                yield from tour.model.lines("hardware", node, StepResult(Trial.UNKNOWN, why))
    tours = {tested: tour for tested, tour in group.items() if tested.guest.sid not in not_created}
    for turn in range(max((len(tour.nodes) for tour in tours.values()), default=0)):
        targets = {tested: tour.nodes[turn] for tested, tour in tours.items() if turn < len(tour.nodes)}
        # without ``ring`` we try one updated node, to which production returns even if its kernel is older
        yield from _migrations(trial_run, tours, targets, any_kernel=not ring)
        for tested, result in guest_steps.boot(trial_run, targets).items():
            model = tours[tested].model
            node = targets[tested]
            yield from model.lines("hardware", node, _as_it_counts(trial_run, model, node, result))
    if ring:
        yield from _migrations(trial_run, tours, {tested: tour.nodes[0] for tested, tour in tours.items()})


def _as_it_counts(trial_run: TrialRun, model: Model, node: str, result: StepResult) -> StepResult:
    """Return the result, but unknown if an early model fails where it has never booted: no guest needs it there."""
    has_booted = str(model.kind) in passed_on(trial_run.earlier, "hardware", node)
    if model.is_early and result.outcome == Trial.FAILED and not has_booted:
        return StepResult(Trial.UNKNOWN, result.detail)
    return result


def _migrations(
    trial_run: TrialRun,
    tours: Mapping[TrialGuest, _Tour],
    targets: Mapping[TrialGuest, str],
    *,
    any_kernel: bool = False,
) -> Iterator[Trial]:
    """Migrate the guests live that can reach their targets that way, and yield the results."""
    sources = {}
    results = {}
    for tested, target in targets.items():
        if _migrates(trial_run.survey, tours[tested].model, tested.node, target, any_kernel=any_kernel):
            sources[tested] = tested.node
            results[tested] = StepResult(Trial.UNKNOWN, f"it had not booted on {tested.node}, so it didn't migrate")
    results |= guest_steps.migrate(trial_run, {tested: targets[tested] for tested in sources if tested.works})
    for tested, result in results.items():
        yield from tours[tested].model.lines("migration", targets[tested], result, sources[tested])
