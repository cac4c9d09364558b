"""Ask what the faults and trials of a run declare that they need, so that none is refused for it in the run."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice, product

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile, grants
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run.planning.answer import PreflightAnswer
from pytest_pveha.run.planning.equipment import Equipment
from pytest_pveha.staging.provision import disk_image
from pytest_pveha.staging.provision.layout import OwnGuest
from pytest_pveha.staging.provision.ownership import free_numbers
from pytest_pveha.staging.trials.trial import PlannedTrial
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.packages import Program
from pytest_pveha.terms.refusals import (
    NO_IDS,
    NO_TOOL,
    NOT_AMD64,
    OUT_OF_REACH,
    PROGRAM_MISSING,
    SITE_UNREADABLE,
    program_missing,
)

PROGRAMS = "The nodes have the programs that faults need"
WAYS = "The nodes can switch each other's power"
RESTORES = "A VMID is free for restored copies"
TEST_GUESTS = "The test guests can be created"
TRIALS = "The trials can create their guests"


def granted_faults(inventory: InventoryFile) -> list[type[Fault]]:
    """Return the kinds of fault that the consent names; all as long as there is no consent."""
    return [fault for fault in by_kind().values() if grants(inventory, fault=fault.family)]


def ask_faults(inventory: InventoryFile, observer: Observer, unusable: Collection[str]) -> Iterator[PreflightAnswer]:
    """Yield an answer for each prerequisite that a granted fault lacks on a granted node, or say that none does.

    Args:
        unusable: the nodes whose BMCs don't respond to us, or refuse our login.
    """
    site = observer.site
    equipment = Equipment(observer.site)
    declared = [fault.prerequisites for fault in granted_faults(inventory)]
    victims = site.nodes.named(name for name in site.nodes.names if grants(inventory, target=name))
    findings: list[Finding] = []
    for needs in dict.fromkeys(declared):  # one at a time, so that no BMC is asked by two nodes at once
        findings += chain(*victims.each(partial(equipment.lacks, needs, unusable=unusable)).values())
    findings = _by_program(findings)
    about_programs = [why for why in findings if why.code == PROGRAM_MISSING.name]
    about_power = [why for why in findings if why.code != PROGRAM_MISSING.name]
    yield from _answers(PROGRAMS, about_programs, "all are installed")
    switched = sorted(_switched_nodes(site, declared, victims).difference(unusable))
    all_were_asked = not about_programs and not site.without_dead_men
    if about_power or (switched and all_were_asked):
        yield from _answers(WAYS, _by_way(about_power), f"enough nodes reach the BMC or PDU of {', '.join(switched)}")
    yield from _vmids_for_restores(declared, observer)


def _switched_nodes(site: Site, declared: Iterable[Prerequisites], victims: Iterable[Node]) -> set[str]:
    """Return the nodes whose power these faults may switch, if they hit any of the victims."""
    names: set[str] = set()
    for needs, victim in product(declared, victims):
        names.update(needs.switched(site, victim))
    return names


def _vmids_for_restores(declared: Iterable[Prerequisites], observer: Observer) -> list[PreflightAnswer]:
    try:
        findings = [needs.free_vmid(observer) for needs in declared]
    except SiteError as error:
        return [PreflightAnswer("cant_tell", RESTORES, str(error), refuses_some=True)]
    return refusing_some(RESTORES, filter(None, findings))


def _by_program(findings: Sequence[Finding]) -> list[Finding]:
    """Return each finding once, and only one for all nodes that lack the same program."""
    nodes: dict[Program, set[str]] = {}
    others = []
    for finding in findings:
        if "program" in finding.fields:
            program = Program(finding.fields["program"], finding.fields["package"])
            nodes.setdefault(program, set()).update(finding.fields["nodes"])
        else:
            others.append(finding)
    return [*(program_missing(program, sorted(nodes[program])) for program in sorted(nodes)), *dict.fromkeys(others)]


def _by_way(findings: Sequence[Finding]) -> list[Finding]:
    """Merge the findings about the same BMC or PDU and error into one that names all nodes that don't reach it."""
    by_device_and_error = grouped(
        findings, lambda why: (why.fields.get("device", why.headline), why.subject, why.details)
    )
    merged = []
    for (device, victim, details), group in by_device_and_error.items():
        if len(group) == 1:
            merged += group
            continue
        nodes = set(chain(*(finding.fields.get("nodes", ()) for finding in group)))
        merged.append(OUT_OF_REACH(victim, details, device=device, nodes=sorted(nodes)))
    return merged


def _answers(what: str, findings: Sequence[Finding], otherwise: str) -> list[PreflightAnswer]:
    return refusing_some(what, findings) or [PreflightAnswer("yes", what, otherwise)]


def refusing_some(what: str, findings: Iterable[Finding]) -> list[PreflightAnswer]:
    """Return an answer for each finding, which blocks only some tests. Only the first names a shared remedy."""
    answers = []
    seen_remedies = set()
    for finding in findings:
        answer = PreflightAnswer.of(what, finding.advising("") if finding.remedy in seen_remedies else finding)
        answers.append(replace(answer, refuses_some=True))
        seen_remedies.add(finding.remedy)
    return answers


def not_laid_out(error: PreflightRefused | SiteError, site: Site) -> Iterator[PreflightAnswer]:
    """Yield why there is no layout of test guests. No destructive run begins without one."""
    findings = carried_by(error)
    if not findings or findings[0].code == SITE_UNREADABLE.name:
        yield PreflightAnswer("cant_tell", TEST_GUESTS, str(error))
        return
    if findings[0].code == NO_TOOL.name:  # the error names only the first node
        findings = tuple(_without_builder(site, site.nodes.names)) or findings
    for finding in findings:
        yield PreflightAnswer.of(TEST_GUESTS, finding)


def ask_trials(
    inventory: InventoryFile, site: Site, own: Sequence[OwnGuest], trials: Sequence[PlannedTrial]
) -> Iterator[PreflightAnswer]:
    """Yield why these trials couldn't create their guests beside the run's other test guests, or say that they can."""
    if not trials:
        return
    nodes = [name for name in site.nodes.names if name not in inventory.never_touch]
    try:
        findings = [*_without_builder(site, nodes), *_too_few_vmids(site, own, trials)]
    except SiteError as error:
        yield PreflightAnswer("cant_tell", TRIALS, str(error), blocks=False)
        return
    for finding in findings:
        yield PreflightAnswer.of(TRIALS, finding, blocks=False)
    if not findings:
        yield PreflightAnswer("yes", TRIALS, ", ".join(trial.name for trial in trials))


def _without_builder(site: Site, nodes: Collection[str]) -> list[Finding]:
    """Return what these nodes lack to build a test guest's disk. Those that don't answer are left out."""
    findings = []
    for name, means in site.nodes.named(nodes).answering(disk_image.means).items():
        findings += [program_missing(program, [name]) for program in means.programs]
        if means.other_architecture:
            findings.append(NOT_AMD64(name, f"{name} is {means.other_architecture}"))
        if len(means.programs) < len(means.lacks):  # it lacks more than the programs named above
            findings.append(NO_TOOL(name, f"{name} lacks {', '.join(means.lacks)}"))
    return _by_program(findings)


def _too_few_vmids(site: Site, own: Sequence[OwnGuest], trials: Sequence[PlannedTrial]) -> Iterator[Finding]:
    """Yield a finding for each trial that lacks free VMIDs beside the run's test guests."""
    assert site.test_guests is not None
    first, last = site.test_guests.ids
    needed = {trial.name: len(own) + trial.vmids for trial in trials}
    numbers = free_numbers(site, range(first, last + 1), {guest.storage for guest in own})
    free = len(list(islice(numbers, max(needed.values()))))
    for name, count in needed.items():
        if count > free:
            headline = f"the {name} trial and the test guests need {count} free VMIDs, and {first} to {last} has {free}"
            yield replace(NO_IDS(), headline=headline)
