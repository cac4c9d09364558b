"""The readiness checks that refuse no fault, but belong to "Nothing in the configuration prevents a failover".

Every destructive run asks them and those of SAN paths once, after the blocking checks.
So do ``pveha check`` and ``pveha plan``.
"""

from collections.abc import Collection, Iterator

from pytest_pveha.clock import LiveClock
from pytest_pveha.errors import PreflightRefused, UsageError
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, cause_of
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.rooms import room_count
from pytest_pveha.observe.answer import Answer, cant_tell
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.ceph import failure_domain, networks
from pytest_pveha.readiness.check import PARTS, Check, CheckResult
from pytest_pveha.readiness.checks import checks_about
from pytest_pveha.readiness.outage import after_outage
from pytest_pveha.readiness.standby import checks_of
from pytest_pveha.run.interlock_check import interlock_check
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.left_out import WAIVED
from pytest_pveha.terms.pytest_ids import without_target

_READINESS = "readiness/test_readiness.py::test_"
_CEPH = "readiness/test_ceph_readiness.py::test_"
_INTERLOCK = "readiness/test_interlock.py::test_interlock_allows_the_loss_of_each_node"
_TESTS = {
    "site": f"{_READINESS}site_is_ready[{{}}]",
    "nodes": f"{_READINESS}nodes_are_as_they_are_meant[{{}}]",
    "bonds": "readiness/test_bonds.py::test_bonds[{}]",
    "homes": f"{_READINESS}guests_are_brought_home",
    "storages": f"{_READINESS}storages_are_sound[{{}}]",
    "storage paths": "storage/test_shared_storage.py::test_paths_are_redundant[{}]",
    "services": f"{_READINESS}services_are_ready[{{}}]",
    "ceph": f"{_CEPH}ceph_is_ready[{{}}]",
    "backups": f"{_READINESS}backups_are_ready[{{}}]",
    "backup server": f"{_READINESS}backup_server_agrees",
    "rooms": "stretched/test_layout.py::test_laid_out_for_the_loss[{}]",
}
"""Part of the site → the readiness test of a check about it, below ``suites/``. Waivers name checks by these tests."""


def by_test(inventory: InventoryFile, site: Site) -> Iterator[tuple[str, Check]]:
    """Yield the test's id and the check, for each check of the configuration that applies to the site."""
    if inventory.model.standby is not None:  # the statement is about HA, and the drill asks a standby's checks itself
        return
    for part, test in _TESTS.items():
        if PARTS[part](site) and (part != "rooms" or room_count(inventory) == 2):
            yield from ((test.format(check.name), check) for check in checks_about(part))
    if any(node.bmc for node in site.nodes):
        yield f"{_READINESS}nodes_come_back_after_an_outage", after_outage(site.nodes)
    if site.has_ceph:
        yield f"{_CEPH}failure_domain", failure_domain(inventory)
        yield f"{_CEPH}networks_apart", networks(inventory)
    yield _INTERLOCK, interlock_check(inventory)


def other_checks(inventory: InventoryFile, observer: Observer, *, interlock: bool = True) -> list[CheckResult]:
    """Ask the checks that don't block, in the caller's ``each_node_asked``. A waived one can't tell.

    Args:
        interlock: also ask the interlock about the loss of each node.
    """
    results = [
        CheckResult(check, _waived(inventory, test, check) or _answer(check, observer))
        for test, check in by_test(inventory, observer.site)
        if not check.blocks and (interlock or test != _INTERLOCK)
    ]
    return [result for result in results if result.answer.verdict != "not_there"]


def interlock_objections(inventory: InventoryFile, observer: Observer) -> tuple[Finding, ...] | None:
    """Return the safety check's lasting objections to a node's loss: empty if it has none, None if it can't tell.

    A standby and a waived check have none. A refusal that isn't about the site itself counts as "can't tell".
    """
    check = interlock_check(inventory)
    if inventory.model.standby is not None or _waived(inventory, _INTERLOCK, check):
        return ()
    try:
        return None if ask(check.ask, observer).verdict == "cant_tell" else ()
    except PreflightRefused as refusal:
        return tuple(finding for finding in carried_by(refusal) if cause_of(finding) is ObjectionKind.SITE) or None
    except UsageError:
        return None


def standby_checks(
    inventory: InventoryFile, observer: Observer, restorable: Collection[str] = ()
) -> Iterator[CheckResult]:
    """Ask the checks of a standby; none on any other site.

    Args:
        restorable: if any are given, only these guests need room. The others come last, and are never proven.
    """
    model = inventory.model
    if model.standby is None:
        return
    unrestorable = model.standby.guests.keys() - restorable if restorable else set()
    for tier in model.standby.tiers:
        for check in checks_of(observer.site, model.objectives, tier, unrestorable):
            yield CheckResult(check, ask(check.ask, observer))


def _answer(check: Check, observer: Observer) -> Answer:
    try:
        return ask(check.ask, observer)
    except (PreflightRefused, UsageError) as error:  # the interlock objects, or a secret that no fault needs is missing
        return cant_tell(str(error))


def _waived(inventory: InventoryFile, test: str, check: Check) -> Answer | None:
    """Return "can't tell" with the waiver's reason if the check's test is waived today; else None."""
    today = LiveClock().utc().date()
    ids = (f"/suites/{test}", f"/suites/{without_target(test)}")
    for waiver in inventory.model.waivers:
        if f"/{waiver.test}".endswith(ids) and today <= waiver.expires:
            why = f"the check “{check.title}” is waived: {waiver.reason}"
            finding = WAIVED(why=why, owner=waiver.owner, until=waiver.expires.isoformat())
            return Answer("cant_tell", finding.text, findings=(finding,))
    return None
