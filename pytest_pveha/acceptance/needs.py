"""A requirement of the acceptance with the run that would prove it, and what keeps a site from proving it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pytest_pveha.acceptance.results import same_id
from pytest_pveha.acceptance.sources import SourceRun
from pytest_pveha.judge.records import dicts, mapping, text
from pytest_pveha.results.report import words
from pytest_pveha.terms import left_out, refusals
from pytest_pveha.terms.completeness import AcceptanceCriterion
from pytest_pveha.terms.finding import Finding

_LASTING: Final = frozenset(
    code.name
    for code in (
        *(left_out.UNPROVABLE, left_out.SPARES_PRODUCTION, left_out.NOT_APPLICABLE, left_out.RULED_OUT),
        *(refusals.NO_BACKUP, refusals.RESTORE_DENIED, refusals.COPY_NOT_ISOLATED),
    )
)
"""Why a test can't run until somebody changes the site. So can't one that lacks a need of its target."""


@dataclass(frozen=True, slots=True)
class ProvingRun:
    """The run that would prove a requirement. By default that is the quick preset, on the node whose turn it is."""

    node: str = ""
    restore: str = ""
    """A guest: the run only restores it."""
    test: str = ""
    """A test's name with its target: the run has only that test."""
    scope: str = ""
    production: str = ""
    only_reads: bool = False
    """The run has the readiness checks, and needs no consent."""


QUICK: Final = ProvingRun()
READINESS: Final = ProvingRun(only_reads=True)


@dataclass(frozen=True, slots=True)
class NeededProof:
    """A requirement with what leads to it."""

    requirement: AcceptanceCriterion
    way: ProvingRun | None = None
    """None if it is settled, or if no run can prove it."""
    since: SourceRun | None = None
    """The oldest run that its proof rests on."""
    limit: str = ""
    """A limit of its proof that the signer must see."""
    lacks_consent: bool = False
    """Whether it can't be proven only because the consent doesn't allow what that costs."""


def obstacle(runs: Sequence[SourceRun], is_meant: Callable[[str], bool]) -> Finding | None:
    """Return why the site rules out a test, if the newest of these runs that set out to do it says so."""
    for run in reversed(runs):
        tests = [test for test in dicts(run.verdict.get("tests")) if is_meant(same_id(test["id"]))]
        asked = [test for test in tests if test["id"] in run.tried or test["verdict"] != "not applicable"]
        causes = [words.cause({"findings": [], **test}) for test in asked]
        refused = [row for row in dicts(run.opened.get("not_asked")) if is_meant(same_id(text(row.get("id"))))]
        causes += [cause for row in refused if _is_lasting(cause := mapping(row.get("finding")))]
        if causes:
            lasts = all(cause is not None and _is_lasting(cause) for cause in causes)
            return Finding.from_json(causes[0] or {}) if lasts else None
    return None


def _is_lasting(cause: Mapping[str, Any]) -> bool:
    code = text(cause.get("code"))
    return code in _LASTING or code.startswith("needs-")


def explained(finding: Finding) -> str:
    """Return the finding and its remedy as sentences."""
    return words.joined(*(words.sentence(words.capital(part)) for part in (finding.text, finding.remedy) if part))
