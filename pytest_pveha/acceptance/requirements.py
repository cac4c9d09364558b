"""Decides what is proven. ``evaluate`` is a pure function of the evidence and the signer's exceptions.

``what_counts.py`` decides which results count, and the files in ``proving/`` what they prove. This file puts their
requirements together, and gives the verdict. The numbers are those of contributing/record.md.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import date
from functools import partial
from typing import Final

from pytest_pveha.acceptance.exceptions import carried_over, excepted, given_today
from pytest_pveha.acceptance.model import Requirement, Status, StatusOf
from pytest_pveha.acceptance.proving import gaps
from pytest_pveha.acceptance.proving.classic_tests import classic_tests
from pytest_pveha.acceptance.proving.guest_needs import with_proven_needs
from pytest_pveha.acceptance.proving.guest_obstacles import with_obstacle
from pytest_pveha.acceptance.proving.guests import guests_of
from pytest_pveha.acceptance.proving.nodes import Nodes
from pytest_pveha.acceptance.proving.standby_guests import standby_guests
from pytest_pveha.acceptance.proving.unfit_backups import open_restores, with_classic_held, with_its_parts
from pytest_pveha.acceptance.proving.whole_site import other_tests, with_objections
from pytest_pveha.acceptance.stored_record import AcceptedGap, EarlierRecord
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.base.errors import UsageError
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.terms import verdicts, words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import Outcome

ACCEPT: Final = "--accept"
WITHDRAW: Final = "--withdraw"
ANYTHING: Final = "classic"
"""The id of the requirement that at least one other is proven."""


def evaluate(
    site: Evidence,
    accepted: Collection[str] = (),
    foreseen: Mapping[str, Finding] | None = None,
    testable: Collection[str] = (),
    *,
    earlier: EarlierRecord | None = None,
    withdrawn: Collection[str] = (),
) -> Status:
    """Return the state of each requirement. The site needs no run yet.

    With a plan's findings, what stays due is what the planned run, or a person, must see to.

    Args:
        accepted: the names of what the signer accepts without proof.
        foreseen: id of a requirement → why a plan has found that its tests can't prove it.
        testable: the nodes that a plan can test, whatever earlier runs found against that.
        earlier: the record whose exceptions carry over.
        withdrawn: the names of the requirements whose exceptions end now.

    Raises:
        UsageError: an accepted or withdrawn name is unknown or ambiguous.
    """
    foreseen = foreseen or {}
    nodes = Nodes(site, foreseen, cleared=testable)
    if site.inventory.model.standby is None:
        guests = [with_obstacle(guest.requirement(), guest, nodes) for guest in guests_of(site)]
        requirements = [*classic_tests(site, nodes), *nodes.requirements.values(), *guests]
        testable_nodes = nodes.testable
    else:
        requirements = list(standby_guests(site))
        testable_nodes = frozenset()
    requirements = [requirement.as_foreseen(foreseen) for requirement in requirements]
    requirements = with_objections(site, requirements)
    if site.inventory.model.standby is None:
        requirements = list(with_proven_needs(site, requirements))
    requirements += [*open_restores(site, requirements), *other_tests(site)]
    requirements = _with_guest_names(site, requirements)
    exceptions = _lasting_exceptions(site, earlier, requirements) if earlier else {}
    exceptions |= {new.id: new for new in given_today(site, _meant(accepted, requirements, ACCEPT))}
    for requirement in _meant(withdrawn, requirements, WITHDRAW):
        exceptions.pop(requirement.id, None)
    requirements = _with_exceptions(site, requirements, exceptions)
    verdict = _verdict(site, requirements)
    until = _last_day(site, requirements)
    status = StatusOf(site, tuple(requirements), verdict, until, testable_nodes, tuple(exceptions.values()))
    return replace(status, earlier=earlier, accepted_figures=earlier.accepted_figures) if earlier else status


# --- 7 and 8: the signer accepts only what no run can prove, and never everything


def _lasting_exceptions(
    site: Evidence, earlier: EarlierRecord, requirements: Sequence[Requirement]
) -> dict[str, AcceptedGap]:
    """Return by id the exceptions that carry over. A proof since that record ends one, even if it no longer counts."""
    lasting = {exception.id: exception for exception in carried_over(site, earlier, requirements)}
    for count, run in enumerate(site.runs, start=1):
        if lasting and run.folder > earlier.last_run and run.has_disturbed:
            then = replace(site, runs=site.runs[:count], present=PresentSite(), now=run.began)
            for requirement in evaluate(then).requirements:
                if requirement.is_proven_by([run]):
                    lasting.pop(requirement.id, None)
    return lasting


def _with_exceptions(
    site: Evidence, requirements: Sequence[Requirement], exceptions: Mapping[str, AcceptedGap]
) -> list[Requirement]:
    """Return the requirements, as excepted where an exception fits.

    If none is proven or due, this adds one for “At least one proof”.
    """
    decided = [excepted(site, requirement, exceptions.get(requirement.id)) for requirement in requirements]
    decided = with_classic_held(decided)
    if not any(requirement.state is State.PROVEN or requirement.is_due for requirement in decided):
        decided.append(_at_least_one_proof(decided))
    return decided


def _at_least_one_proof(unprovable: Sequence[Requirement]) -> Requirement:
    """Return the requirement that keeps an acceptance without any proof from being complete."""
    nodes_first = sorted(unprovable, key=lambda requirement: requirement.kind is not Kind.NODE)
    remedy = next((requirement.remedy for requirement in nodes_first if requirement.remedy), "")
    return Requirement(Kind.OTHER, ANYTHING, "At least one proof").lacking(gaps.NOTHING_PROVEN(remedy=remedy))


def _meant(names: Collection[str], requirements: Sequence[Requirement], option: str) -> list[Requirement]:
    """Return the requirements that the signer means by these names. Raises as ``by_name`` does."""
    meant = []
    for name in names:
        meant += with_its_parts(by_name(name, requirements, option), requirements)
    return meant


def by_name(name: str, requirements: Sequence[Requirement], option: str = ACCEPT) -> Requirement:
    """Return the requirement with that id, or else with that name. Raises UsageError unless there is exactly one."""
    matches = [requirement for requirement in requirements if requirement.id == name]
    matches = matches or [requirement for requirement in requirements if requirement.name == name]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise UsageError(f"{option} {name}: that name is ambiguous; write {' or '.join(match.id for match in matches)}")
    possible = ", ".join(requirement.id for requirement in requirements if requirement.state is State.UNPROVABLE)
    advice = f"leave {option} out"
    if possible and option == ACCEPT:
        advice = f"these can be accepted without proof: {possible}"
    raise UsageError(f"{option} {name}: the cluster has no such classic test, node or HA guest; {advice}")


def _verdict(site: Evidence, requirements: Sequence[Requirement]) -> str:
    """Return the verdict as acceptance.json stores it, such as "rejected" or "accepted (simulated)".

    The site is accepted only if each requirement is proven or excepted.
    """
    worst = verdicts.worst(result.outcome.value for result in site.fresh)
    if any(requirement.state is State.FAILED for requirement in requirements):
        return verdicts.worst([worst, "rejected"])
    if not all(requirement.is_settled for requirement in requirements):
        return verdicts.worst([worst, "not proven"])
    has_passed = worst == Outcome.ACCEPTED and _has_passed_its_tests(site, requirements)
    has_gaps = not has_passed or bool(site.stale or _never_ran(site))
    qualifiers = _qualifiers(site, has_gaps=has_gaps)
    return f"accepted ({', '.join(qualifiers)})" if qualifiers else "accepted"


def _never_ran(site: Evidence) -> set[str]:
    """Return the tests without a result, except those whose absence makes no run partial."""
    tests = set(site.tests.never)
    for run in site.runs:
        tests -= {test.id for test in run.not_asked}
    return tests


def _qualifiers(site: Evidence, *, has_gaps: bool) -> list[str]:
    """Return the words that limit an accepted verdict.

    ``has_gaps`` means that a test is stale, unpassed or never ran. The scope "covering" takes each node only once.
    """
    qualifiers = []
    if not has_gaps and any(result.targets and result.run.verdict.scope == "covering" for result in site.fresh):
        qualifiers.append("covering")
    if site.inventory.simulated:
        qualifiers.append("simulated")
    if not all(result.run.opened.proxmox for result in site.fresh):
        qualifiers.append("without Proxmox")
    return qualifiers


def _has_passed_its_tests(site: Evidence, requirements: Sequence[Requirement]) -> bool:
    """Return whether each classic test has passed, or each guest of a standby."""
    if site.inventory.model.standby is not None:
        return all(requirement.state is State.PROVEN for requirement in requirements)
    return {classic.outcome for classic in site.classics if not classic.outcome.is_left_out} == {Outcome.ACCEPTED}


def _last_day(site: Evidence, requirements: Sequence[Requirement]) -> date | None:
    """Return the last whole day before the first proof, waiver or exception expires."""
    days = [waiver.expires for waiver in site.waivers]
    for requirement in requirements:
        if requirement.exception is not None:
            days.append(requirement.exception.last_day)
        if requirement.since is not None:
            days.append(site.last_day(requirement.since))
    return min(days, default=None)


def _with_guest_names(site: Evidence, requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return the requirements with guests' names in place of their ids. The requirements' own names win."""
    names = {sid: answer.forecast.outlook.name for sid, answer in site.answers.items()}
    names |= {guest.id: guest.name for guest in site.inventory.model.guests if guest.name}
    names |= {guest.id: guest.name for guest in requirements if guest.kind is Kind.GUEST and guest.name != guest.id}
    named = partial(words.named, names=names, with_ids=False)
    return [replace(old, name=named(old.name), why=named(old.why), remedy=named(old.remedy)) for old in requirements]
