"""A hardware watchdog is a device of its node, so only a reset of that node proves it.

Softdog is a part of the kernel, for which another node may stand.
"""

from pytest_pveha.acceptance.counting.expiry import is_loss
from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.terms.scenarios import WATCHDOG_RESET
from pytest_pveha.terms.verdicts import Outcome
from pytest_pveha.terms.watchdogs import SOFTDOG


def hardware_watchdog(site: Evidence, node: str) -> str:
    """Return the name of the node's hardware watchdog; empty if it isn't known to have one."""
    driver = site.versions.of_node(node).own_parts["watchdog"]
    return "" if driver == SOFTDOG else driver


def reset_in(site: Evidence, node: str) -> SourceRun | None:
    """Return the run in which the node's present hardware watchdog reset it; None if none counts.

    The last test of that watchdog decides. Like the node's own proof, it outlasts updates.
    """
    driver = hardware_watchdog(site, node)
    if not driver:
        return None
    for run in reversed(site.runs):
        tests = [result for result in run.results if result.scenario == WATCHDOG_RESET]
        tries = [result for result in tests if node in result.targets and result.outcome is not Outcome.NOT_PROVEN]
        if not tries:
            continue
        has_passed = all(is_loss(result, node) and "daemon-killed" in result.faults for result in tries)
        return run if has_passed and not site.why_own_proof_ended(node, run) else None
    return None


def lacks_reset(site: Evidence, node: str) -> bool:
    """Return whether the node has a hardware watchdog that isn't proven."""
    return bool(hardware_watchdog(site, node)) and reset_in(site, node) is None


def needs_reset_soon(site: Evidence, node: str) -> bool:
    """Return whether the proof of the node's hardware watchdog is missing, or expires soon."""
    run = reset_in(site, node)
    return site.expires_soon(run) if run else lacks_reset(site, node)
