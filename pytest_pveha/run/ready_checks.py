"""Choose, ask and sort the readiness checks: for ``pveha check``, ``pveha assess``, a plan, a run and the record."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PreflightRefused, SiteError, UsageError
from pytest_pveha.base.passes import once_per_plan
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.rooms import room_count
from pytest_pveha.observe.answer import Answer, cant_tell
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness import organisation, storage_paths
from pytest_pveha.readiness.ceph import failure_domain, networks
from pytest_pveha.readiness.check import PARTS, Check, CheckResult
from pytest_pveha.readiness.checks import blocking_checks, checks_about
from pytest_pveha.readiness.outage_autostart import after_outage
from pytest_pveha.readiness.standby import checks_of
from pytest_pveha.readiness.watchdog_history import quiet
from pytest_pveha.run.gate import Gate
from pytest_pveha.run.interlock_check import interlock_check
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.finding_order import rank
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.pytest_ids import without_target

_READINESS = "readiness/test_readiness.py::test_"
_CEPH = "readiness/test_ceph_readiness.py::test_"
_ORGANISATION = "readiness/test_organisation.py::test_"
_STORAGE = "storage/test_shared_storage.py::test_"
_TESTS = {
    "site": f"{_READINESS}site_is_ready[{{}}]",
    "nodes": f"{_READINESS}nodes_are_as_they_are_meant[{{}}]",
    "bonds": "readiness/test_bonds.py::test_bonds[{}]",
    "homes": f"{_READINESS}guests_are_brought_home",
    "storages": f"{_READINESS}storages_are_sound[{{}}]",
    "storage servers": f"{_STORAGE}the_server_is_no_single_point_of_failure",
    "storage paths": f"{_STORAGE}paths_are_redundant[{{}}]",
    "services": f"{_READINESS}services_are_ready[{{}}]",
    "ceph": f"{_CEPH}ceph_is_ready[{{}}]",
    "backups": f"{_READINESS}backups_are_ready[{{}}]",
    "backup server": f"{_READINESS}backup_server_agrees",
    "rooms": "stretched/test_layout.py::test_laid_out_for_the_loss[{}]",
}
"""Part of the site → the readiness test of a check about it, below ``suites/``. Waivers name checks by these tests."""


@dataclass(frozen=True, slots=True)
class Readiness:
    """What the readiness checks say about a site."""

    results: Sequence[CheckResult]
    """In the order in which they were asked."""
    findings: dict[Finding, Check]
    """Each finding once, worst first, at the site's levels → the first check that has it."""
    gate: Gate


def ask_check(check: Check, observer: Observer) -> CheckResult:
    try:
        return CheckResult(check, ask(check.ask, observer))
    except (PreflightRefused, UsageError) as error:  # the interlock objects, or a secret that no fault needs is missing
        if check.blocks:
            raise
        return CheckResult(check, cant_tell(str(error)), tuple(carried_by(error)))


def ask_readiness(
    inventory: InventoryFile,
    observer: Observer,
    *,
    only_blocking: bool = False,
    after_faults: bool = False,
    restorable: Collection[str] = (),
    more: Iterable[Check] = (),
    ask_one: Callable[[Check, Observer], CheckResult] = ask_check,
) -> Readiness:
    """Ask the checks that apply to the site, first those that can refuse faults. Call it in ``each_node_asked``.

    Args:
        after_faults: tolerate what our own faults leave for a while, such as a replication that has failed once.
        restorable: if any are given, only these guests of a standby need room. The others are never proven.
        more: checks to ask last, unless one of their name applies anyway.
        ask_one: asks a check instead of ``ask_check``, for a caller with less access.
    """
    results = []
    for check in blocking_checks(observer.site):
        if after_faults and check.ask_again:
            results.append(CheckResult(check, ask(check.ask_again, observer)))
        else:  # the steps of a plan share one result
            results.append(once_per_plan((observer.site.nodes, check), partial(ask_one, check, observer)))
    if not only_blocking:
        chosen = list(by_test(inventory, observer, restorable))
        names = {check.name for _, check in chosen}
        chosen += [("", check) for check in more if check.name not in names]
        for test, check in chosen:
            waived = _waived(inventory, test, check) if test else None
            result = waived or ask_one(check, observer)
            if result.answer.verdict != "not_there":
                results.append(result)

    findings: dict[Finding, Check] = {}
    for result in results:
        for finding in _at_its_levels(inventory, result):
            findings.setdefault(finding, result.check)
    worst_first = {finding: findings[finding] for finding in sorted(findings, key=rank)}
    return Readiness(results, worst_first, Gate.of([result for result in results if result.check.blocks], inventory))


def by_test(
    inventory: InventoryFile, observer: Observer, restorable: Collection[str] = ()
) -> Iterator[tuple[str, Check]]:
    """Yield each check that applies to the site and refuses no fault, with the id of the test that can waive it."""
    model = inventory.model
    site = observer.site
    if model.organisation is not None:
        yield f"{_ORGANISATION}runbook_is_known", organisation.runbook(inventory)
    if model.standby is not None:  # the others are about HA
        unrestorable = model.standby.guests.keys() - restorable if restorable else set()
        for tier in model.standby.tiers:
            yield from (("", check) for check in checks_of(site, model.objectives, tier, unrestorable))
        return
    parts = {part for part, site_has_it in PARTS.items() if site_has_it(site)}
    if room_count(inventory) != 2:  # the checks of rooms are written for a site with two
        parts.discard("rooms")
    with suppress(SiteError):  # the checks of storages report that
        if site.cluster.proxmox and storage_paths.candidates(site):
            parts.add("storage paths")
    for part, test in _TESTS.items():
        if part in parts:
            yield from ((test.format(check.name), check) for check in checks_about(part) if not check.blocks)
    yield f"{_READINESS}no_watchdog_fired_by_itself", quiet(observer.tested, observer.opened)
    if any(node.bmc for node in site.nodes):
        yield f"{_READINESS}nodes_come_back_after_an_outage", after_outage(site.nodes)
    if site.has_ceph:
        yield f"{_CEPH}failure_domain", failure_domain(inventory)
        yield f"{_CEPH}networks_apart", networks(inventory)
    if "bmc" in model.networks and isinstance(fence_network := organisation.fence_network(inventory), Check):
        yield f"{_ORGANISATION}fencing_network_is_apart", fence_network
    yield "readiness/test_interlock.py::test_interlock_allows_the_loss_of_each_node", interlock_check(inventory)


def _at_its_levels(inventory: InventoryFile, result: CheckResult) -> list[Finding]:
    """Return the result's findings at the site's levels. A warning for which the gate refuses faults is unsafe."""
    if result.answer.verdict == "not_there":
        return []
    findings = inventory.levels.of(result.objections or result.findings)
    if not result.check.blocks:
        return findings
    gate = Gate.of([result], inventory)
    failures = [finding for finding in findings if finding.level == "fail"]
    failed = {(finding.code, finding.text) for finding in failures}
    of_the_gate = (*gate.shut, *gate.narrow, *gate.warnings)
    return failures + [finding for finding in of_the_gate if (finding.code, finding.text) not in failed]


def _waived(inventory: InventoryFile, test: str, check: Check) -> CheckResult | None:
    """Return "can't tell" with the waiver's reason if the check's test is waived today; else None."""
    today = LiveClock().utc().date()
    ids = (f"/suites/{test}", f"/suites/{without_target(test)}")
    for waiver in inventory.model.waivers:
        if f"/{waiver.test}".endswith(ids) and today <= waiver.expires:
            why = f"the check “{check.title}” is waived: {waiver.reason}"
            finding = WAIVED(why=why, owner=waiver.owner, until=waiver.expires.isoformat())
            return CheckResult(check, Answer("cant_tell", finding.text, findings=(finding,)))
    return None
