"""Nothing else may speak against the site: no readiness check, no refusal, and no other test (rules 5 to 7)."""

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from pytest_pveha.acceptance.counting.objections import Objection
from pytest_pveha.acceptance.model import READY, Requirement
from pytest_pveha.acceptance.proving import cables, gaps
from pytest_pveha.acceptance.sealed_runs import Result
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.display_names import with_target
from pytest_pveha.terms import left_out, verdicts, words
from pytest_pveha.terms.completeness import Kind, State
from pytest_pveha.terms.guest_id import is_guest
from pytest_pveha.terms.pytest_ids import target_of, without_file
from pytest_pveha.terms.verdicts import Outcome


class _Key(NamedTuple):
    """Identifies a requirement."""

    kind: Kind
    id: str


_WHOLE_SITE: Final = _Key(Kind.OTHER, READY)
_RESTORE_TEST: Final = _Key(Kind.TEST, "restore")


def with_objections(site: Evidence, requirements: Sequence[Requirement]) -> list[Requirement]:
    """Return the requirements with each objection applied to its guest, to the restore, or to the whole site."""
    requirement_by_key = {_Key(requirement.kind, requirement.id): requirement for requirement in requirements}
    objections_by_key: dict[_Key, list[Objection]] = {}
    for objection in site.objections:
        if key := _held_against(objection, requirement_by_key):
            objections_by_key.setdefault(key, []).append(objection)
    # while the cluster itself isn't ready for a failover, no guest is proven
    against_site = objections_by_key.get(_WHOLE_SITE, ())
    if any(objection.blocks and not is_guest(objection.finding.subject) for objection in against_site):
        for key, guest in requirement_by_key.items():
            if guest.kind is Kind.GUEST and guest.state is State.PROVEN:
                requirement_by_key[key] = guest.lacking(gaps.CLUSTER_UNREADY())
    for key, objections in objections_by_key.items():
        requirement = requirement_by_key.get(key, Requirement(key.kind, key.id, "Readiness of the cluster"))
        requirement_by_key[key] = _objected(requirement, objections)
    return list(requirement_by_key.values())


def _held_against(objection: Objection, requirements: Collection[_Key]) -> _Key | None:
    """Return the requirement that the objection speaks against; None if it concerns none.

    A refused restore counts against the classic restore test, a finding about a guest against that guest, and anything
    else against the whole site.
    """
    subject = objection.finding.subject
    if objection.restore and _RESTORE_TEST in requirements:
        return _RESTORE_TEST
    if _Key(Kind.GUEST, subject) in requirements:
        return _Key(Kind.GUEST, subject)
    if is_guest(subject) and objection.finding.level == "unsafe":
        return None  # a refusal about a guest that is no requirement
    return _WHOLE_SITE


def _objected(requirement: Requirement, objections: Sequence[Objection]) -> Requirement:
    """Return the requirement as failed if an objection is a failure, and else as missing, with up to three causes.

    Objections that only can't tell leave a failed or excepted requirement as it is.
    """
    failures = [objection for objection in objections if objection.is_failure]
    if not failures and requirement.state in (State.FAILED, State.EXCEPTED):
        return requirement
    by_code = {objection.finding.code: objection.finding for objection in failures or objections}
    findings = list(by_code.values())[:3]
    why = words.joined(*(words.as_sentence(words.first_sentences(finding.text, 240)) for finding in findings))
    remedy = words.joined(*dict.fromkeys(words.as_sentence(finding.remedy) for finding in findings))
    if failures:
        return requirement.lacking(gaps.CHECK_FAILS(why, remedy, causes=sorted(by_code)))
    if refused := objections[0].restore:  # only another restore can see that the cause is gone
        return requirement.lacking(gaps.RESTORE_REFUSED(why, remedy, refused, run=refused.run.id))
    return requirement.lacking(gaps.CHECK_UNCLEAR(why, remedy, causes=sorted(by_code)))


def other_tests(site: Evidence) -> Iterator[Requirement]:
    """Yield a requirement for each unaccepted result that counts, unless another requirement covers it."""
    of_classics = set[Result]().union(*(classic.sources for classic in site.classics))
    results = {result.id: result for result in site.fresh if not result.is_accepted and result not in of_classics}
    for result in results.values():
        if result.takeovers and not result.outcome.is_failure:  # each guest of a drill has its own result
            continue
        if cables.is_failure(result):  # its node's requirement tells it
            continue
        if result.id == verdicts.GATE and site.objections:  # the objections already tell its findings
            continue
        test = Requirement(Kind.OTHER, without_file(result.id), _name_of(result))
        why = words.joined(words.as_sentence(result.reason or ""), site.tests.remark(result))
        if result.outcome is Outcome.NOT_PROVEN:  # such a result counts only if the site lacks the redundancy for it
            yield test.lacking(gaps.NO_REDUNDANCY(why, words.as_sentence(left_out.UNPROVABLE.remedy)))
        elif result.outcome.is_failure:
            yield test.lacking(gaps.REJECTED(why, result=result))
        else:
            yield test.lacking(gaps.UNCLEAR(why, result=result))


def _name_of(result: Result) -> str:
    if "::" not in result.id and target_of(result.id):  # a step, such as evacuation[pve1]
        return words.capital(with_target(result.id))
    name = words.capital(words.scenario(result.id))
    return f"{name} ({', '.join(sorted(result.targets))})" if result.targets else name
