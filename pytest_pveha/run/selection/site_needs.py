"""What a test may need of the site: the words of the marker ``needs``, each with what the inventory must have for it.

A test that lacks several things gets the reason of the word that comes first in this file.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import pytest

from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.power import controls
from pytest_pveha.inventory.rooms import has_tiebreaker_node, room_count
from pytest_pveha.run.selection.targets import corosync_links, feeds, names_switches, switches, whole_tiers
from pytest_pveha.terms.production import never_crashes


@dataclass(frozen=True, slots=True)
class MarkedTest:
    """A test, and the arguments of one of its markers ``needs``."""

    item: pytest.Item
    needs: Mapping[str, Any]

    def parameter(self, fixture: str) -> str | None:
        """Return the name that the test gets for that fixture; None if it gets none."""
        callspec = getattr(self.item, "callspec", None)
        value = callspec.params.get(fixture) if callspec is not None else None
        return value if isinstance(value, str) else None  # pytest has no string for a test without targets


WhyUnmet = Callable[[InventoryFile, MarkedTest], str | None]
"""Returns why the inventory doesn't meet a need; None if it does."""


@dataclass(frozen=True, slots=True)
class Word:
    """An argument of the marker ``needs``."""

    why_unmet: WhyUnmet | None = None
    """None for a word that doesn't put a test out of scope by itself."""
    is_number: bool = False

    def is_required(self, value: object) -> bool:
        return value is not None if self.is_number else bool(value)


WORDS: Final[dict[str, Word]] = {
    "losses": Word(),  # needs.unprovable and needs.ruled_out count the votes
    "second_link": Word(),  # needs.ruled_out reports it as a lack of redundancy
    "proxmox": Word(),  # only False means something: the test also applies without Proxmox VE
    "target": Word(),  # its values are in scenario/target_needs.py, and ask the live site
}
"""Every argument of the marker ``needs``."""


def word(name: str, *, is_number: bool = False) -> Callable[[WhyUnmet], WhyUnmet]:
    """Register a word of the marker with the function that says why an inventory doesn't meet it."""

    def register(why_unmet: WhyUnmet) -> WhyUnmet:
        WORDS[name] = Word(why_unmet, is_number)
        return why_unmet

    return register


def first_unmet(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """Return the reason of the first need that the inventory doesn't meet; None if it meets all."""
    for name, need in WORDS.items():
        if need.why_unmet is None or not need.is_required(test.needs.get(name)):
            continue
        if reason := need.why_unmet(inventory, test):
            return reason
    return None


class NoBlock(str):
    """The reason that the inventory lacks a block. The record reads ``block``, to see when that excuse ends."""

    __slots__ = ("block",)
    block: str


def no_block(name: str) -> str:
    reason = NoBlock(f"the inventory has no {name} block")
    reason.block = name
    return reason


@word("nodes", is_number=True)
def _nodes(inventory: InventoryFile, test: MarkedTest) -> str | None:
    wanted = test.needs["nodes"]
    present = len(inventory.model.nodes)
    return f"it needs {wanted} nodes, the inventory has {present}" if present < wanted else None


@word("guests", is_number=True)
def _guests(inventory: InventoryFile, test: MarkedTest) -> str | None:
    wanted = test.needs["guests"]
    present = len(inventory.tested)
    return f"it needs {wanted} HA guests, the inventory has {present}" if present < wanted else None


@word("links", is_number=True)
def _links(inventory: InventoryFile, test: MarkedTest) -> str | None:
    wanted = test.needs["links"]
    present = len(corosync_links(inventory))
    return f"it needs {wanted} corosync links, the inventory names {present}" if present < wanted else None


@word("switches")
def _switches(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if switches(inventory):
        return None
    if test.needs.get("second_link") and not names_switches(inventory):
        return None  # needs.ruled_out reports that as a redundancy that isn't known
    return "no network of the inventory that carries corosync, nor its quorum device, names its one switch"


@word("switch_hand")
def _switch_operator(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """Return why nobody can take the test's switch off the network; None if the inventory names an operator."""
    simulator = inventory.model.simulator
    if simulator is not None and simulator.operator is not None:
        return None
    name = test.parameter("switch") or ""
    switch = inventory.model.switches.get(name)
    if switch is not None and switch.operator is not None:
        return None
    return f"the inventory names nobody who takes it off the network (switches.{name or 'NAME'}.operator)"


@word("storage_failover")
def _storage_failover(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """Return why nobody can fail the test's storage over; None if somebody can. Without a name, any storage counts."""
    name = test.parameter("served")
    for storage, block in inventory.model.storages.items():
        if block.failover and name in (storage, None):
            return None
    return (
        f"the inventory names no command or operator that fails the storage over (storages.{name or 'NAME'}.failover)"
    )


@word("san")
def _san(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """Only the nodes tell whether a real site has a SAN, so only a simulated site can lack one here."""
    simulator = inventory.model.simulator
    if simulator is None or any(storage.type == "san" for storage in simulator.storages.values()):
        return None
    return "the simulated cluster has no storage of type san"


@word("feeds")
def _feeds(inventory: InventoryFile, test: MarkedTest) -> str | None:
    return None if feeds(inventory) else "the inventory names no power feed on which a part of the nodes hangs alone"


@word("manual_failover")
def _manual_failover(inventory: InventoryFile, test: MarkedTest) -> str | None:
    replication = inventory.model.replication
    if replication is None or not replication.manual_failover:
        return "the inventory has no replication with manual_failover"
    return None


@word("practice")
def _practice(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """Return why people can't practise a manual failover with test guests; None if they can."""
    if reason := _manual_failover(inventory, test):
        return reason
    if not never_crashes(inventory.production):
        return "it practises with test guests, and the run doesn't spare production"
    if sum(node.operator for node in controls(inventory.model).values()) < 2:  # one of them may be the victim
        return "it calls an operator, and fewer than two nodes of the inventory have one"
    return None


@word("even")
def _even(inventory: InventoryFile, test: MarkedTest) -> str | None:
    nodes = len(inventory.model.nodes)
    return f"it needs an even number of nodes, the inventory has {nodes}" if nodes % 2 else None


@word("rooms", is_number=True)
def _rooms(inventory: InventoryFile, test: MarkedTest) -> str | None:
    wanted = test.needs["rooms"]
    present = room_count(inventory)
    if present == wanted:
        return None
    have = f"the inventory has them in {present}" if present else "in the inventory each has its own, or none"
    return f"it needs nodes in {wanted} rooms, {have}"


@word("tiebreaker_node")
def _tiebreaker_node(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if has_tiebreaker_node(inventory):
        return None
    return "no node of the inventory stands alone in a third room as the tiebreaker"


@word("tiebreaker")
def _tiebreaker(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if inventory.model.quorum_device is not None or has_tiebreaker_node(inventory):
        return None
    return "the inventory has no quorum_device block, nor a node in a third room"


@word("mains")
def _mains(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """One node is enough here. ``needs.without_means`` asks again once the test's victims are known."""
    nodes = controls(inventory.model)
    if any(node.pdu or node.operator for node in nodes.values()):
        return None
    return f"the inventory has neither pdu nor operator for {', '.join(nodes)}"


@word("bmcs")
def _bmcs(inventory: InventoryFile, test: MarkedTest) -> str | None:
    lacking = [name for name, node in controls(inventory.model).items() if not node.bmc]
    return f"the inventory has no bmc for {', '.join(lacking)}" if lacking else None


@word("any_bmc")
def _any_bmc(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if any(node.bmc for node in controls(inventory.model).values()):
        return None
    return "no node has a bmc in the inventory"


@word("pbs")
def _pbs(inventory: InventoryFile, test: MarkedTest) -> str | None:
    """A simulated site supplies the access to its backup server itself."""
    model = inventory.model
    if model.backup is not None and (model.backup.pbs is not None or model.simulator is not None):
        return None
    return "the inventory has no backup.pbs block"


@word("restore")
def _restore(inventory: InventoryFile, test: MarkedTest) -> str | None:
    backup = inventory.model.backup
    return no_block("backup.restore") if backup is None or backup.restore is None else None


@word("live_restore")
def _live_restore(inventory: InventoryFile, test: MarkedTest) -> str | None:
    backup = inventory.model.backup
    if backup is not None and backup.restore is not None and backup.restore.live:
        return None
    return "the inventory does not ask for live restores (backup.restore.live)"


@word("whole_tiers")
def _whole_tiers(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if whole_tiers(inventory):
        return None
    return "the inventory names no tier to restore completely (backup.restore.whole_tiers)"


@word("storage_network")
def _storage_network(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if inventory.model.ceph is not None or inventory.model.storages:
        return None
    return "the inventory has neither a ceph nor a storages block"


def _block(name: str, inventory: InventoryFile, test: MarkedTest) -> str | None:
    return no_block(name) if getattr(inventory.model, name) in (None, {}) else None


for _name in ("ceph", "backup", "quorum_device", "replication", "services", "standby"):
    word(_name)(partial(_block, _name))


@word("storages")
def _storages(inventory: InventoryFile, test: MarkedTest) -> str | None:
    if reason := _block("storages", inventory, test):
        return reason
    return None if inventory.model.served else "the inventory's storages only have a command for their health"
