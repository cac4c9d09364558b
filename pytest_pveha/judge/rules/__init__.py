"""The rules that every destructive test must meet, whatever it claims itself. Their results are reported like claims.

A rule is one file here with one function that has the decorator ``rule``. They may import what ``judge`` may.

Method: contributing/judging.md, "Rules for every test".
"""

from collections.abc import Mapping, Sequence
from importlib import import_module
from pkgutil import iter_modules
from typing import Final

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.claims import EVERYBODY, UNMEASURED, ClaimVerdict
from pytest_pveha.judge.measured import counted
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.rules.rule import REGISTERED, NoSubject, Rule
from pytest_pveha.judge.scene import begin_of_faults
from pytest_pveha.terms.finding import Finding

for _file in iter_modules(__path__):
    import_module(f"{__name__}.{_file.name}")

RULES: Final[Mapping[str, Rule]] = {rule.name: rule for rule in sorted(REGISTERED, key=lambda rule: rule.rank)}
"""Every rule by its name, in the order of verdicts."""

SINCE: Final = min(rule.since for rule in RULES.values())
"""The first version of the rules for judging that has any."""

WATCHERS: Final = tuple(dict.fromkeys(name for rule in RULES.values() for name in rule.watchers))
"""The watchers that the rules need."""


def judged(test: TestFacts, version: int) -> list[ClaimVerdict]:
    """Judge the test by every rule of that version; by none if it injected no fault, or only short trials.

    An update is judged by the rules that need no fault.
    """
    if test.update is not None and test.update.ended:
        names = [rule.name for rule in RULES.values() if rule.in_updates]
    elif begin_of_faults(test) is not None:
        names = [rule.name for rule in RULES.values() if rule.since <= version]
    else:
        return []
    results = []
    for name in names:
        results += _judged_by(name, test)
    return results


def _judged_by(name: str, test: TestFacts) -> list[ClaimVerdict]:
    """Judge the test by one rule. Return a result for each breach, or one accepted result if there is none.

    If the rule can't tell, an inconclusive result follows the breaches so far. A rule without a subject gives none.
    A rule yields finished results, findings, or plain breaches. A breach becomes a finding of its own code, or of the
    rule's.
    """
    code = RULES[name].code
    results: list[ClaimVerdict] = []
    try:
        for breach in RULES[name].check(test):
            if isinstance(breach, ClaimVerdict):
                results.append(breach)
            elif isinstance(breach, Finding):
                results.append(_result(name, breach))
            else:
                found = (breach.code or code)(breach.subject, breach.why, count=breach.count)
                results.append(_result(name, found, breach.count))
    except NoSubject:
        return []
    except Inconclusive as error:
        unknown = code.unknown(f"we can't rule out {name.replace('_', ' ')}", EVERYBODY, str(error))
        results.append(_result(name, unknown.advising(UNMEASURED)))
    return results or [ClaimVerdict(name, EVERYBODY, counted(0, 0), "count", "none", 0, "accepted")]


def _result(name: str, found: Finding, count: int = 1) -> ClaimVerdict:
    """Return a rule's finding as the result of a claim that allows no breach. Only a rejection has a count."""
    if found.verdict == "rejected":
        return ClaimVerdict(name, found.subject, counted(count, count), "count", "none", 0, "rejected", (found,))
    return ClaimVerdict(name, found.subject, None, "count", "none", 0, "inconclusive", (found,))


def is_cause(broken: ClaimVerdict) -> bool:
    """Return whether a reason should name this breach first, because it causes other findings."""
    return broken.verdict == "rejected" and broken.measure in RULES and RULES[broken.measure].cause


def without_echoes(broken: Sequence[ClaimVerdict]) -> list[ClaimVerdict]:
    """Drop each breach that only follows from another rule's breach by the same guest.

    For example, a guest that runs twice also has an unexplained start.
    """
    rejected = {(claim.measure, claim.subject) for claim in broken if claim.verdict == "rejected"}
    cause_by_rule = {name: rule.echo_of for name, rule in RULES.items()}
    return [claim for claim in broken if (cause_by_rule.get(claim.measure), claim.subject) not in rejected]
