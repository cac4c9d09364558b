"""Test guests with production's kinds of hardware boot on one node after another, and migrate between them."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Self

from pytest_pveha.failover.mobility import unequal_processors
from pytest_pveha.handles.guest_devices import hardware
from pytest_pveha.provision.own_guest import OwnGuest
from pytest_pveha.record.kinds import Trial
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.production import GUEST_TRIALS
from pytest_pveha.trials import twins
from pytest_pveha.trials.bench import Bench
from pytest_pveha.trials.hardware_kinds import Kind, VmKind, fewest, never_copied
from pytest_pveha.trials.originals import Original, originals, with_replication
from pytest_pveha.trials.survey import Survey
from pytest_pveha.trials.trial import PlannedTrial
from pytest_pveha.trials.twins import Result, Twin

MOST_VMS: Final = 6
MOST_CONTAINERS: Final = 2
AROUND, PER_NODE = 20.0, 30.0
"""Seconds in which the guests are made and removed, and in which they migrate to a node and boot there."""
SELDOM: Final = "*/30"
"""The schedule of a test guest's replication. A migration replicates by itself, and a running job holds its lock."""


@dataclass(frozen=True, slots=True)
class Model:
    """One planned test guest."""

    kind: Kind
    guests: Mapping[str, Sequence[str]]
    """Each of its nodes → the production guests that it stands for there, alone or with others."""
    alike: frozenset[str]
    """The guests that have exactly its hardware."""

    def lines(self, what: str, node: str, result: Result, peer: str = "") -> Iterator[Trial]:
        """Yield the result. A failure says nothing about guests that share only some of the features."""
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
    title = "Test guests with production's kinds of hardware boot and migrate on the nodes that could recover them."
    consent = GUEST_TRIALS
    rank = 2

    models: tuple[Model, ...]
    remains: tuple[Trial, ...]
    """What no test guest shows."""

    @classmethod
    def plan(cls, survey: Survey) -> Self | None:
        """Containers count without HA too, because they restart whenever they move."""
        recovered = survey.facts.state.ha.rules.recovered()
        sids = [sid for sid in survey.production if sid in recovered or GuestId.of(sid).is_container]
        if not sids:
            return None
        found, unlike = originals(survey, sids)
        found = [with_replication(survey, one) for one in found]
        offers = _choose(found)
        covered = set[Hashable]().union(*offers.values())
        gaps = [(sid, "the hardware", why) for sid, why in unlike.items()]
        for one in found:
            parts = never_copied(survey.production[one.sid], one.kind)
            gaps += [(one.sid, part, "no test guest can have that") for part in parts]
            if not one.needs() <= covered:
                gaps.append((one.sid, f"the hardware ({one.kind})", "production has more kinds than one run tries"))
        return cls(_models(offers, found), _remains(gaps))

    @property
    def announcement(self) -> list[str]:
        tried = [f"trial on {', '.join(model.guests)}: {model.kind}" for model in self.models]
        return [*tried, *(f"no trial covers {one.subject}: {one.detail}" for one in self.remains)]

    def seconds(self, node: str | None = None) -> float:
        if node is None:
            return AROUND + PER_NODE * max((len(model.guests) for model in self.models), default=0)
        return AROUND + 2 * PER_NODE if any(node in model.guests for model in self.models) else 0.0

    def run(self, bench: Bench, node: str | None) -> Iterator[Trial]:
        if node is None:
            yield from self.remains
        tours = [_Tour.of(bench.survey, model, node) for model in self.models if node in (None, *model.guests)]
        while tours:
            group = _next_group(bench, tours)
            tours = tours[len(group) :]
            yield from (line for line in _travel(bench, group, ring=node is None) if node in (None, line.node))
            bench.clear()


def _choose(found: Sequence[Original]) -> dict[Kind, set[Hashable]]:
    """Return the kinds that get a test guest, each with the needs that it meets."""
    offers: dict[Kind, set[Hashable]] = {}
    for one in found:
        offers.setdefault(one.kind, set()).update(one.needs())
    useful = fewest(offers, set[Hashable]().union(*offers.values()))
    vms = [kind for kind in useful if isinstance(kind, VmKind)]
    containers = [kind for kind in useful if kind not in vms]
    return {kind: offers[kind] for kind in (*vms[:MOST_VMS], *containers[:MOST_CONTAINERS])}


def _models(offers: Mapping[Kind, set[Hashable]], found: Sequence[Original]) -> tuple[Model, ...]:
    guests: dict[Kind, dict[str, list[str]]] = {kind: {} for kind in offers}
    for one in found:
        for node in sorted(one.nodes):
            for kind in [one.kind] if one.kind in offers else fewest(offers, one.needs([node])):
                guests[kind].setdefault(node, []).append(one.sid)
    return tuple(Model(kind, guests[kind], frozenset(one.sid for one in found if one.kind == kind)) for kind in offers)


def _remains(gaps: Sequence[tuple[str, str, str]]) -> tuple[Trial, ...]:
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
    def of(cls, survey: Survey, model: Model, only: str | None) -> _Tour:
        """For one node, a VM begins on another one from which it can migrate there."""
        nodes = sorted(model.guests, key=survey.versions.__getitem__)
        if only is None:
            return cls(model, nodes)
        sources = [node for node in nodes if _migrates(survey, model.kind, node, only)]
        return cls(model, [*sources[:1], only])

    def guest(self, plain: OwnGuest) -> OwnGuest:
        """Return that test guest as it makes this tour."""
        kind = self.model.kind
        if isinstance(kind, VmKind) and kind.replicated_disks:
            plain = replace(plain, replicas=tuple(self.nodes[1:]), schedule=SELDOM)
        return kind.twin(plain)


def _migrates(survey: Survey, kind: Kind, source: str, target: str) -> bool:
    """Whether Proxmox supports that live migration: not to older software, nor between CPUs that the VM tells apart."""
    if source == target or not isinstance(kind, VmKind):
        return False
    if any(here > there for here, there in zip(survey.versions[source], survey.versions[target], strict=True)):
        return False
    cpu = hardware({"cpu": kind.cpu})
    if not cpu.inherited:
        return True
    return not any(unequal_processors(cpu, {node: survey.facts.features(node) for node in (source, target)}))


def _next_group(bench: Bench, tours: Sequence[_Tour]) -> dict[Twin, _Tour]:
    """Return the guests of the first tours: as many as fit on their nodes together, and at least one."""
    homes, storages = [tour.nodes[0] for tour in tours], [tour.model.kind.storage for tour in tours]
    group: dict[Twin, _Tour] = {}
    visits = []
    for tour, plain in zip(tours, bench.survey.plain_guests(homes, storages), strict=True):
        guest = tour.guest(plain)
        visits += [replace(guest, node=node) for node in tour.nodes]
        if group and bench.without_room(visits):
            break
        group[Twin(guest, guest.node)] = tour
    return group


def _travel(bench: Bench, group: Mapping[Twin, _Tour], *, ring: bool) -> Iterator[Trial]:
    """Take the guests along their nodes. In a ring, they finally migrate to their first node."""
    absent = bench.create([twin.guest for twin in group])
    for twin, tour in group.items():
        if why := absent.get(twin.guest.sid):
            for node in tour.nodes:
                yield from tour.model.lines("hardware", node, Result(Trial.UNKNOWN, why))
    tours = {twin: tour for twin, tour in group.items() if twin.guest.sid not in absent}
    for turn in range(max((len(tour.nodes) for tour in tours.values()), default=0)):
        targets = {twin: tour.nodes[turn] for twin, tour in tours.items() if turn < len(tour.nodes)}
        yield from _migrations(bench, tours, targets)
        for twin, result in twins.boot(bench, targets).items():
            yield from tours[twin].model.lines("hardware", targets[twin], result)
    if ring:
        yield from _migrations(bench, tours, {twin: tour.nodes[0] for twin, tour in tours.items()})


def _migrations(bench: Bench, tours: Mapping[Twin, _Tour], targets: Mapping[Twin, str]) -> Iterator[Trial]:
    able = [twin for twin in targets if _migrates(bench.survey, tours[twin].model.kind, twin.node, targets[twin])]
    sources = {twin: twin.node for twin in able}
    results = {twin: Result(Trial.UNKNOWN, f"it had not booted on {twin.node}, so it didn't migrate") for twin in able}
    results |= twins.migrate(bench, {twin: targets[twin] for twin in able if twin.works})
    for twin, result in results.items():
        yield from tours[twin].model.lines("migration", targets[twin], result, sources[twin])
