"""What a command says first after a crash, or beside a run. It reads only this machine's registers."""

import os
from contextlib import suppress
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.base.sealed_folders import is_sealed
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.later_heals import node_awaited_by
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import open_runs
from pytest_pveha.logbook.supervisor_log import waited_for
from pytest_pveha.logbook.unsealed import UnsealedRuns
from pytest_pveha.terms.pasteable_paths import shell_word


def crash_notice(inventory: InventoryFile) -> str | None:
    """Return a notice that the site needs ``pveha heal``, or that a supervisor works; None if no run has crashed."""
    if unhealed := unhealed_notice(inventory):
        return unhealed
    unsealed = [run.folder for run in UnsealedRuns(inventory.key).abandoned() if not is_sealed(run.folder)]
    if not unsealed and not _unhealed(inventory):
        return None
    holder = Lease(inventory.key).holder()
    if holder is not None:
        supervisor_notice = waited_for(holder, open_runs(inventory.key, os.environ))
        return supervisor_notice and f"{inventory.name}: {supervisor_notice}"
    if not unsealed:  # it was healed just now
        return None
    return (
        f"{inventory.name}: the run {unsealed[0]} was cut off before its seal, so its finished tests don't count "
        f"yet. {type_heal(inventory)}"
    )


def unhealed_notice(inventory: InventoryFile) -> str | None:
    """Return a notice that a crashed run may have left a fault, unless somebody is healing it; else None."""
    unhealed = _unhealed(inventory)
    if not unhealed or Lease(inventory.key).holder() is not None:
        return None
    return (
        f"{inventory.name}: the run {unhealed[0]} was cut off, and may have left something broken. "
        f"{type_heal(inventory)}"
    )


def running_notice(inventory: InventoryFile) -> str | None:
    """Return a clause if another process of this machine has changed the site, and is still at work; else None."""
    process = Lease(inventory.key).holder()
    if process in (None, str(os.getpid())):
        return None
    with suppress(EvidenceError):  # the commands that depend on the register report that
        if open_runs(inventory.key, os.environ).list():
            return f"process {process} is testing or healing this cluster right now"
    return None


def _unhealed(inventory: InventoryFile) -> list[Path]:
    """Return the registered runs that haven't ended in order. One that ended dirty has said so itself."""
    try:
        registered = open_runs(inventory.key, os.environ).list()
    except EvidenceError:  # the commands that depend on the register report that
        return []
    unsealed = UnsealedRuns(inventory.key)
    return [folder for folder in registered if not is_sealed(folder) and not unsealed.is_alive(folder)]


def type_heal(inventory: InventoryFile) -> str:
    """Return what to type after a crash. A heal can't help an update that only waits for a node's proof."""
    for folder in _unhealed(inventory):
        if node := node_awaited_by(folder):
            return f"Production stays off {node} until that node is proven. First repeat `pveha update` with --continue"
    return f"First type: pveha heal --inventory {shell_word(inventory.path)}"
