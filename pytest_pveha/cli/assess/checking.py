"""Ask the readiness checks with the access that an assessment has, and note what that leaves unknown."""

import math
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from pytest_pveha.base.errors import AuthRefused, SiteError
from pytest_pveha.cli.assess.assessed_site import AssessedSite, observer_of
from pytest_pveha.cli.assess.interlock_rules import interlock_rules
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.handles.cluster.migration import known_by_file, refusals
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import not_there, unless
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness import backups, ceph, migration, organisation, outage_autostart, storage
from pytest_pveha.readiness.bmcs import bmcs_respond
from pytest_pveha.readiness.check import NO_RIGHT, UNDECLARED, Check, CheckResult
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.run.ready_checks import ask_check, ask_readiness
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.finding_order import rank
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.verdicts import INTERLOCK

Need = Literal["ssh", "inventory", "bmc"]

OF_DECLARATIONS = frozenset(
    {"nodes-named", "answering", "homes", "power-control", "bmcs", "redundant-server", "replica-rpo"}
)
"""Checks that compare the site with what only an inventory can say."""

OF_THE_MANAGER = frozenset({"master", "lrms", "armed"})
"""Checks that don't apply to a cluster without HA resources, whose manager rightly sleeps."""


@dataclass(slots=True)
class Checked:
    """What the checks say."""

    findings: list[Finding] = field(default_factory=list)
    """Failures, objections of the interlock and warnings, worst first."""
    passed: list[str] = field(default_factory=list)
    """The checks' short names, as in the next two."""
    needs: dict[Need, list[str]] = field(default_factory=dict)
    untold: dict[str, list[str]] = field(default_factory=dict)
    """Why the site didn't answer what this access should see → the checks."""
    may_hide_failure: bool = False
    """Whether one of those is more than advice."""

    def lacks(self, need: Need, check: Check) -> CheckResult:
        """Note what the check needs, and return a result that says nothing."""
        self.needs.setdefault(need, []).append(_name(check))
        return CheckResult(check, not_there())


def check_all(subject: AssessedSite, tell: Callable[[str], None]) -> Checked:
    """Ask every check that applies and logs in to no BMC. ``tell`` gets a line before each."""
    checked = Checked(untold={why: [part.capitalize()] for part, why in subject.unread.items()})
    checked.may_hide_failure = bool(subject.unread)

    def ask_one(check: Check, observer: Observer) -> CheckResult:
        tell(f"checking: {_name(check)}")
        if not subject.declared:  # no run follows, so nothing is refused
            return replace(_without_inventory(subject, check, checked), check=replace(check, blocks=False))
        if check.name in (bmcs_respond.name, outage_autostart.STAYS_OFF.name) and any(
            node.bmc for node in subject.site.nodes
        ):
            return checked.lacks("bmc", check)
        return ask_check(check, observer)

    more = _further_checks(subject, checked)
    readiness = ask_readiness(subject.inventory, subject.observer, more=more, ask_one=ask_one)
    for result in readiness.results:
        if result.answer.verdict == "not_there":
            continue
        if not result.findings:
            checked.passed.append(_name(result.check))
        untold = list(filter(_is_untold, subject.inventory.levels.of(result.objections or result.findings)))
        checked.may_hide_failure |= any(finding.counts and finding.verdict == "inconclusive" for finding in untold)
        has_own_findings = result.objections or result.answer.findings
        for why in dict.fromkeys(finding.text if has_own_findings else finding.details for finding in untold):
            checked.untold.setdefault(why, []).append(_name(result.check))
    observed = [finding for finding in readiness.findings if not _is_untold(finding)]
    checked.findings = sorted([*_refused_logins(subject), *observed], key=rank)
    return checked


def _name(check: Check) -> str:
    return check.short or check.title


def _is_untold(finding: Finding) -> bool:
    is_unanswered = finding.verdict == "inconclusive" or cause_of(finding) is ObjectionKind.UNKNOWN
    return is_unanswered or finding.code == WAIVED.name


def _further_checks(subject: AssessedSite, checked: Checked) -> list[Check]:
    """Return the checks that stand in for an inventory. Note in ``checked`` those that need more facts or SSH."""
    site = subject.site
    if subject.declared:
        if site.backups is None:
            checked.lacks("inventory", backups.covered)
        return []
    for check in (organisation.runbook(subject.inventory), outage_autostart.after_outage(site.nodes)):
        checked.lacks("inventory", check)
    checks = list(interlock_rules(subject.inventory, has_ceph=site.has_ceph))
    if subject.logins:
        checks.append(backups.covered)
    elif site.backups is None:  # PVEAuditor doesn't see backups in a storage
        for check in checks_about("backups"):
            checked.lacks("ssh", check)
    return checks


def _refused_logins(subject: AssessedSite) -> Iterator[Finding]:
    """Yield a finding if nodes refuse the first node's SSH login.

    We reach the others through the first node, so the check of migrations can't log in there to report it.
    """
    site = subject.site
    first, *others = site.nodes
    refusing = {node.name: login for node in others if isinstance(login := subject.logins.get(node.name), AuthRefused)}
    if subject.declared or not refusing:
        return
    errors = [str(login) for login in refusing.values()]
    with suppress(SiteError):  # what the first node saw stands without the others
        addresses = site.cluster.addresses()
        # /etc/pve is the same on all nodes, so the first one can look for the keys of one that refuses us
        targets = {
            name: (addresses.get(name, name), known_by_file(Node(name, first.ssh, None, site.clock, ())))
            for name in refusing
        }
        for node in others:
            if isinstance(subject.logins[node.name], str):  # a boot id, so our login there works
                errors += [f"{node.name} to {name}: {why}" for name, why in refusals(node, targets).items() if why]
    yield migration.ways.code("", "; ".join(errors))


def _without_inventory(subject: AssessedSite, check: Check, checked: Checked) -> CheckResult:
    """Ask the check of a site that has described itself. Note in ``checked`` if it needs SSH or an inventory."""
    site = subject.site
    is_idle = check.name in OF_THE_MANAGER and not site.cluster.wanted()
    lacks_replicas = check in (storage.replicas, storage.replica_rpo) and site.replica_age is None
    if is_idle or lacks_replicas or check.name == INTERLOCK:  # ``interlock_rules`` stand in for the last
        return CheckResult(check, not_there())
    if check.name in OF_DECLARATIONS:
        return checked.lacks("inventory", check)
    denials_before = subject.denials.count
    result = ask_check(check, subject.observer)
    if result.answer.verdict == "not_there":
        return result
    codes = {finding.code for finding in result.findings}
    undeclared = (UNDECLARED.name, backups.PLACE_UNKNOWN.name)
    findings = [finding for finding in result.findings if finding.code not in undeclared]

    # the count has grown if the check asked something that a token alone can't answer
    if subject.denials.count > denials_before or (NO_RIGHT.name in codes and not subject.logins):
        checked.lacks("ssh", check)
        # what it couldn't see might have excused the rest
        findings = [finding.at("warning") for finding in findings if not _is_untold(finding)]
    elif codes and not findings:
        checked.lacks("inventory", check)
    elif all(map(_is_untold, result.findings)):  # it passed, or couldn't tell
        return result
    return CheckResult(check, unless(_adapted_to_no_inventory(subject, check, findings), not_there()))


def _adapted_to_no_inventory(subject: AssessedSite, check: Check, findings: list[Finding]) -> Iterator[Finding]:
    """Yield the findings, adapted to a site without an inventory: no guessed limit may fail it."""
    site = subject.site
    for finding in findings:
        if finding.code == backups.NO_BACKUP.name:  # the check of HA guests warns of that
            continue
        if finding.code == ceph.DOMAIN.name:
            remedy = "Give the pool a CRUSH rule by host and 3 replicas (`ceph osd pool set POOL crush_rule RULE`)"
            yield replace(finding, headline="Ceph would stop serving data if one host fails", remedy=remedy)
        elif finding.code == storage.replicas.name:
            # a job that fails is a fact, and the limit of a replica's age is a guess
            regardless_of_age = ask(check.ask, observer_of(replace(site, replica_age=math.inf))).findings
            certain = any((other.code, other.subject) == (finding.code, finding.subject) for other in regardless_of_age)
            failed = replace(finding, headline=f"{finding.subject} has no current replica")
            yield failed if certain else storage.REPLICA_LATE(finding.subject, finding.details)
        else:
            yield finding
