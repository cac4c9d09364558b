"""Checks of organisational duties: separate switches for fencing, a runbook, and regular repetition of the tests."""

import codecs
import hashlib
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from pathlib import Path
from typing import NamedTuple

from pytest_pveha.base.clock import Clock
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.hardware import Network
from pytest_pveha.observe.answer import Answer, cant_tell, no, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import UNDECLARED, Check
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.lists import listed

DAY = 86400.0

GAP = "TODO(pveha)"
"""Marks what a person must still do in a draft of ``pveha runbook``, also the review itself."""

RUNBOOK = "The runbook exists and was acknowledged in time"

SHARED_SWITCH = define(
    "fence-network",
    "the BMCs share a switch with production, so one failure can cut off both the nodes and their BMCs",
    "Connect the BMCs to a switch of their own",
    "warning",
)
STALE_RUNBOOK = define(
    "runbook",
    "the runbook for failures is missing, or nobody has confirmed it recently",
    "Have the people on call read the runbook, then update `organisation.acknowledged_by` and `acknowledged_on` in "
    "the inventory",
    "warning",
)
NO_RUNBOOK = define(
    "no-runbook",
    "the inventory names no runbook that tells the people on call what to do after a failure",
    "Draft one with `pveha runbook`, review it, and name it as `organisation.runbook` in the inventory",
    "warning",
)
OVERDUE = define(
    "repeated",
    "the cluster's acceptance is incomplete or out of date",
    "Run `pveha acceptance`, which prints the commands that complete it",
    "warning",
)


class Repetition(NamedTuple):
    """What the acceptance record lacks today."""

    names: Sequence[str]
    why: str
    unchecked: Sequence[str]
    """A sentence for each thing that couldn't be read from the site."""
    is_under_way: bool
    """Whether this run repeats all destructive tests, and does so in time."""


def fence_network(inventory: InventoryFile) -> Check | str:
    """Return the check that fencing doesn't depend on production's switches, or why it doesn't apply."""
    model = inventory.model
    bmc = model.networks.get("bmc")
    if bmc is None and not inventory.simulated and not any(node.bmc for node in model.nodes.values()):
        return "no node has a BMC"
    others = {name: network for name, network in model.networks.items() if name != "bmc"}

    def ask(observer: Observer) -> Answer:
        return _switches_apart(bmc, others)

    return Check.of(SHARED_SWITCH, "Fencing network", "The fencing network shares no switch with another network", ask)


def _switches_apart(bmc: Network | None, others: Mapping[str, Network]) -> Answer:
    """Return whether, by the inventory, the BMCs' network uses none of the other networks' switches."""
    if bmc is None or not bmc.switch:
        return wrong(UNDECLARED(what="which switch the BMCs use", keys="networks.bmc.switch"))
    if not others:
        return wrong(UNDECLARED(what="which switches the production networks use", keys="networks.NAME.switch"))
    sharing = []
    undeclared = []
    for name in sorted(others):
        if common := set(others[name].switch).intersection(bmc.switch):
            sharing.append(f"{name} over {', '.join(sorted(common))}")
        elif not others[name].switch:
            undeclared.append(name)
    if sharing:
        return no("; ".join(sharing))
    if undeclared:
        what = f"which switch {', '.join(undeclared)} uses"
        return wrong(UNDECLARED(what=what, keys=f"networks.{undeclared[0]}.switch"))
    return yes(f"the BMCs use {', '.join(bmc.switch)}; {', '.join(sorted(others))} use none of these")


def runbook(inventory: InventoryFile) -> Check:
    """Return the check that the runbook exists and was acknowledged recently."""
    block = inventory.model.organisation

    def ask(observer: Observer) -> Answer:
        if block is None:
            return wrong(NO_RUNBOOK())
        path = inventory.file(block.runbook)
        today = date_of(observer.site.clock)
        return known(path, block.acknowledged_by, block.acknowledged_on, block.revalidate_every, today)

    return Check.of(STALE_RUNBOOK, "Current runbook", RUNBOOK, ask)


def date_of(clock: Clock) -> date:
    """Return the date by that clock, in the time zone of this machine."""
    return datetime.fromtimestamp(clock.now().utc / 1e9).astimezone().date()


def known(path: Path, by: str, on: date, every: float, today: date) -> Answer:
    """Return whether the runbook is finished, and was acknowledged ``on`` a day at most ``every`` seconds ago."""
    try:
        content = path.read_bytes()
    except OSError as error:
        return no(f"{path.name} cannot be read: {error.strerror}")
    if not content.removeprefix(codecs.BOM_UTF8).strip():
        return no(f"{path.name} is empty")
    if gaps := content.count(GAP.encode()):
        return no(f"{path.name} is a draft: review it, and fill in what is marked {GAP} ({gaps} left)")
    days = (today - on).days
    description = f"{path.name}, acknowledged by {by} on {on.isoformat()}"
    if days < 0:
        return no(f"{description}, which is in the future")
    if days > every / DAY:
        return no(f"{description}, {days} days ago; it must be acknowledged every {every / DAY:g} days")
    return yes(f"{description}, {days} days ago; SHA-256 {hashlib.sha256(content).hexdigest()}")


def repeated(inventory: InventoryFile, lack: Repetition | None) -> Check | str:
    """Return the check that everything was proven again in time and after each update, or why it doesn't apply.

    Args:
        lack: what the acceptance record lacks today; None if no run has injected a fault yet.
    """
    if inventory.model.organisation is None:
        return "the inventory promises no interval (organisation.revalidate_every)"
    if lack is None:
        return "no earlier run that counts has injected a fault, so there is nothing to repeat yet"

    def ask(observer: Observer) -> Answer:
        if not lack.names:
            return cant_tell(" ".join(lack.unchecked)) if lack.unchecked else yes("the record lacks nothing")
        saw = f"the record lacks {listed(lack.names, 3)}"
        if lack.is_under_way:
            return yes(f"{saw}; this run is the repetition")
        return no(f"{saw}. {lack.why}".strip())

    return Check.of(OVERDUE, "Regular repetition", "Everything was proven again in time and after each update", ask)
