"""Ask the readiness checks, and sort their answers by what this access and this inventory let them know."""

import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from pytest_pveha.cli.assess.interlock_rules import interlock_rules
from pytest_pveha.cli.assess.subject import AssessedSite, observer_of
from pytest_pveha.errors import AuthRefused, SiteError
from pytest_pveha.handles.cluster.migration import known_by_file, refusals
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory.rooms import room_count
from pytest_pveha.observe.condition import ask
from pytest_pveha.readiness import backups, ceph, migration, organisation, outage, quiet, storage, storage_paths
from pytest_pveha.readiness.bmcs import bmcs_respond
from pytest_pveha.readiness.check import NO_RIGHT, PARTS, UNDECLARED, Check, CheckResult
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.terms.finding import Finding

Need = Literal["ssh", "inventory", "bmc"]

OF_DECLARATIONS = frozenset({"nodes-named", "answering", "homes", "power-control", "redundant-server", "replica-rpo"})
"""Checks that compare the site with what only an inventory can say."""

OF_THE_MANAGER = frozenset({"master", "lrms", "armed"})
"""Checks that don't apply to a cluster without HA resources, whose manager rightly sleeps."""

GRAVE = frozenset({"corosync-one-link", "corosync-one-switch", "corosync-one-nic", "capacity-tight", "no-bond"})
"""Warnings of a single failure that HA doesn't make good."""
REMOTE = frozenset({"maintenance-quorum", "ceph-maintenance", "softdog", "unmoved", "backups-unverifiable"})
"""Warnings that matter only in a rare case, such as two failures at once."""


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

    def lacks(self, need: Need, check: Check) -> None:
        self.needs.setdefault(need, []).append(_name(check))


def check_all(subject: AssessedSite, tell: Callable[[str], None]) -> Checked:
    """Ask every check that applies and logs in to no BMC. ``tell`` gets a line before each."""
    checked = Checked(untold={why: [part.capitalize()] for part, why in subject.unread.items()})
    checked.may_hide_failure = bool(subject.unread)
    checks = list(_askable(subject, checked))
    ranked = [(True, finding) for finding in _refused_logins(subject)]  # each with whether it blocks tests
    for number, check in enumerate(checks, 1):
        tell(f"check {number} of {len(checks)}: {_name(check)}")
        ranked += [(check.blocks, finding) for finding in _ask_and_note(subject, check, checked)]
    ranked.sort(key=lambda pair: _rank(*pair))
    # without duplicates
    checked.findings = list({(finding.code, finding.text): finding for _, finding in ranked}.values())
    return checked


def _rank(blocks: bool, finding: Finding) -> tuple[bool, ...]:
    """Return a key by which the worst comes first: what blocks tests before advice, the cluster before one guest."""
    code = finding.code
    is_failure = finding.level == "fail"
    is_of_cluster = not finding.subject
    reasons_to_come_first = is_failure, finding.counts, code in GRAVE, code not in REMOTE, blocks, is_of_cluster
    return tuple(not reason for reason in reasons_to_come_first)


def _name(check: Check) -> str:
    return check.short or check.title


def _has_replication(subject: AssessedSite) -> bool:
    """Return whether the inventory, written or derived, has the block replication, or a written one's site has jobs."""
    site = subject.site
    if site.replica_age is not None:
        return True
    try:
        return subject.declared and site.cluster.proxmox and bool(site.replication.jobs())
    except SiteError:
        return True  # the checks say that they can't tell


def _askable(subject: AssessedSite, checked: Checked) -> Iterator[Check]:
    """Yield the checks that can be asked, and note in ``checked`` which access the others need.

    ``subject.declared`` means that a person wrote the inventory, and ``subject.logins`` is empty without SSH.
    """
    site = subject.site
    inventory = subject.inventory
    for check in _checks_of_parts(subject):
        if check.name in OF_DECLARATIONS and not subject.declared:
            checked.lacks("inventory", check)
        else:
            yield check
    yield from interlock_rules(inventory, has_ceph=site.has_ceph)
    yield quiet.quiet(subject.observer.tested, subject.observer.opened)
    if site.has_ceph:
        yield from (ceph.failure_domain(inventory), ceph.networks(inventory))
    yield from _checks_of_organisation(subject, checked)
    # an assessment logs in to no BMC, so these checks are only listed
    if not subject.declared or any(node.bmc for node in site.nodes):
        for check in (bmcs_respond, outage.after_outage(site.nodes)):
            checked.lacks("bmc" if subject.declared else "inventory", check)
    if site.backups is None and subject.logins:
        yield backups.covered
    elif site.backups is None:  # PVEAuditor doesn't see backups in a storage
        for check in checks_about("backups"):
            checked.lacks("ssh", check)


def _checks_of_organisation(subject: AssessedSite, checked: Checked) -> Iterator[Check]:
    """Yield the checks of the runbook and of the BMCs' network, if the inventory describes these."""
    inventory = subject.inventory
    if not subject.declared:
        checked.lacks("inventory", organisation.runbook(inventory))
    elif inventory.model.organisation is not None:
        yield organisation.runbook(inventory)
    if "bmc" in inventory.model.networks:
        check_or_why_not = organisation.fence_network(inventory)
        if isinstance(check_or_why_not, Check):
            yield check_or_why_not


def _checks_of_parts(subject: AssessedSite) -> Iterator[Check]:
    """Yield the registered checks that apply to the parts of this site, except the one that logs in to BMCs."""
    site = subject.site
    has_ha_resources = bool(site.cluster.wanted())
    parts = [part for part, is_there in PARTS.items() if is_there(site)]
    # the checks of rooms are written for a site with two
    if "rooms" in parts and room_count(subject.inventory) != 2:
        parts.remove("rooms")
    with suppress(SiteError):  # the checks of storages report that
        if "storage paths" not in parts and storage_paths.candidates(site):
            parts.append("storage paths")
    for part in parts:
        for check in checks_about(part):
            # without HA resources, the manager rightly sleeps
            if check is bmcs_respond or (check.name in OF_THE_MANAGER and not has_ha_resources):
                continue
            if check in (storage.replicas, storage.replica_rpo) and not _has_replication(subject):
                continue
            yield check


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


def _ask_and_note(subject: AssessedSite, check: Check, checked: Checked) -> list[Finding]:
    """Run the check, and return its failures and warnings. Note in ``checked`` if it passed or lacked something."""
    denials_before = subject.denials.count
    answer = ask(check.ask, subject.observer)
    if answer.verdict == "not_there":
        return []
    findings = CheckResult(check, answer).findings
    token_lacks_right = not subject.logins and any(finding.code == NO_RIGHT.name for finding in findings)
    inconclusive, need_declaration, observed = _by_knowledge(findings)

    # the count has grown if the check asked something that a token alone can't answer
    if subject.denials.count > denials_before or token_lacks_right:
        checked.lacks("ssh", check)
        observed = [finding.at("warning") for finding in observed]  # what it couldn't see might have excused this
    elif inconclusive and subject.declared and check is backups.covered and subject.site.backups is None:
        checked.lacks("inventory", check)  # its token needn't see backups
    elif inconclusive:
        # ``counts``: it is more than advice; ``untold`` lists the unanswered checks by their reason
        checked.may_hide_failure |= any(finding.counts for finding in inconclusive)
        for why in dict.fromkeys(finding.text if answer.findings else finding.details for finding in inconclusive):
            checked.untold.setdefault(why, []).append(_name(check))
    elif need_declaration and not observed:
        checked.lacks("inventory", check)
    elif not observed:
        checked.passed.append(_name(check))
    if subject.declared:  # a person wrote the inventory, which may set other levels for findings
        return subject.inventory.levels.of(observed)
    return list(_adapted_to_no_inventory(subject, check, observed))


def _by_knowledge(findings: Iterable[Finding]) -> tuple[list[Finding], list[Finding], list[Finding]]:
    """Split the findings into those that can't tell, those that lack a declaration, and those that were seen."""
    unknown = []
    undeclared = []
    seen = []
    for finding in findings:
        if finding.verdict == "inconclusive":
            unknown.append(finding)
        elif finding.code in (UNDECLARED.name, backups.PLACE_UNKNOWN.name):
            undeclared.append(finding)
        else:
            seen.append(finding)
    return unknown, undeclared, seen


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
