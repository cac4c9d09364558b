"""The marker ``needs``: whether a test applies to a site by the inventory alone, and what its target must have."""

from collections.abc import Collection, Iterable, Mapping, Set
from typing import Any

import pytest

from pytest_pveha.faults.power_methods import impossible
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.power import controls
from pytest_pveha.inventory.rooms import rooms_of, third_room
from pytest_pveha.run.selection.site_needs import WORDS, MarkedTest, first_unmet, no_block
from pytest_pveha.run.selection.targets import (
    KINDS,
    ROLE,
    corosync_links,
    names_switches,
    only_ring_switch,
)
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.target_needs import NEEDS, Need


def not_applicable(item: pytest.Item, inventory: InventoryFile) -> str | None:
    """Return why the test does not apply to the inventory's site; None if it does.

    Raises:
        pytest.UsageError: a marker ``needs`` or ``roles`` has an unknown argument.
    """
    return _out_of_scope(item, inventory) or ruled_out(item, inventory)


def _out_of_scope(item: pytest.Item, inventory: InventoryFile) -> str | None:
    """Return the first thing that the test needs and the inventory lacks, apart from redundancy; else None."""
    _refuse_unknown(item)
    needs_no_api = any(mark.kwargs.get("proxmox") is False for mark in item.iter_markers("needs"))
    if not inventory.model.cluster.proxmox and not needs_no_api:
        return "it needs a Proxmox API, and the inventory says that there is none (cluster.proxmox)"
    if inventory.model.standby is not None and not _needs(item).get("standby"):
        return "the inventory describes a standby"
    for marker in item.iter_markers("needs"):
        if reason := first_unmet(inventory, MarkedTest(item, marker.kwargs)):
            return reason
    if "ceph" in getattr(item, "fixturenames", ()) and inventory.model.ceph is None:
        return no_block("ceph")
    return None


def of_target(test: pytest.Item, ours: Set[str]) -> tuple[Need, ...]:
    """Return what the test needs of its target, by its marker and its fixtures.

    Args:
        ours: those of our fixtures that it uses.

    Raises:
        pytest.UsageError: a need is unknown, or the test has no such target.
    """
    marked = _marked_target_needs(test)
    kinds = {"cluster"} | {kind for fixture, kind in KINDS.items() if fixture in ours}
    for name in sorted(marked):
        need = NEEDS[name]
        if need.of not in kinds:
            fixtures = ", ".join(fixture for fixture, kind in KINDS.items() if kind == need.of)
            raise pytest.UsageError(
                f"{test.nodeid}: needs(target={need.name!r}) is about a {need.of}; use one of the fixtures {fixtures}"
            )
    needs = []
    for need in NEEDS.values():
        comes_with_a_fixture = not ours.isdisjoint(need.fixtures)
        if need.of in kinds and (need.name in marked or comes_with_a_fixture):
            needs.append(need)
    return tuple(needs)


def _marked_target_needs(test: pytest.Item) -> set[str]:
    """Return the names in the test's markers ``needs(target=...)``, and refuse an unknown one."""
    names: set[str] = set()
    for marker in test.iter_markers("needs"):
        given = marker.kwargs.get("target", ())
        names.update(map(str, given if isinstance(given, tuple | list) else [given]))
    if unknown := sorted(names - NEEDS.keys()):
        raise pytest.UsageError(
            f"{test.nodeid}: the mark needs has no target={unknown[0]!r}; it knows {', '.join(NEEDS)}"
        )
    return names


def without_means(
    item: pytest.Item, kinds: Iterable[str], victims: Collection[str], inventory: InventoryFile
) -> str | None:
    """Return why one of these nodes lacks the power control for one of the test's faults; None if none does."""
    if _needs(item).get("mains"):
        nodes = controls(inventory.model)
        if lacking := [name for name, node in nodes.items() if name in victims and not (node.pdu or node.operator)]:
            return f"the inventory has neither pdu nor operator for {', '.join(lacking)}"
    for kind in kinds:
        if why := impossible(kind, inventory.model, victims):
            return why
    return None


def within_reach(params: Mapping[str, Any], inventory: InventoryFile) -> set[str]:
    """Return the nodes that a test with these parameters hits, or all among which it may choose.

    A power feed hits the nodes that have no other feed. A room's test never hits the tiebreaker's room.
    """
    nodes = inventory.model.nodes
    if named := {str(params.get("victim")), str(params.get("node"))} & nodes.keys():
        return named
    if "feed" in params:
        return {name for name, node in nodes.items() if node.feed == (params["feed"],)}
    if "room" in params:
        third = third_room(rooms_of(inventory))
        return {name for name, node in nodes.items() if node.room != third}
    return set(nodes)


def _refuse_unknown(item: pytest.Item) -> None:
    """Raise pytest.UsageError for an unknown argument of the markers ``roles`` and ``needs``."""
    for marker in item.iter_markers("roles"):
        if unknown := [role for role in marker.args if not ROLE.fullmatch(str(role))]:
            raise pytest.UsageError(
                f"{item.nodeid}: the mark roles has no {unknown[0]!r}; it knows other, crm-master, each, fullest, "
                "other-room and room-with-master"
            )
    for marker in item.iter_markers("needs"):
        if marker.args:
            raise pytest.UsageError(
                f"{item.nodeid}: the mark needs has {marker.args[0]!r} without a name; write it like needs(ceph=True)"
            )
        if unknown := [word for word in marker.kwargs if word not in WORDS]:
            raise pytest.UsageError(
                f"{item.nodeid}: the mark needs has no {', '.join(unknown)}; it knows {', '.join(sorted(WORDS))}"
            )


def unprovable(item: pytest.Item, inventory: InventoryFile) -> str | None:
    """Return why the site can't survive the loss of one node, if the test needs that; else None.

    Such a test is reported as not proven, because it is what HA is for.
    """
    if _needs(item).get("losses") == 1 and (why := _loses_quorum(inventory, 1)):
        return f"{why}; add a quorum device (`pvecm qdevice setup`) or a node, also to the inventory"
    has_ha_guests = inventory.own or any(guest.ha for guest in inventory.model.guests)
    may_have_ha_guests = inventory.lacks_guests or inventory.model.test_guests or has_ha_guests
    if inventory.model.cluster.proxmox and not may_have_ha_guests and _is_about_ha(item):
        return "HA is idle without a guest; add an HA guest (`ha-manager add`), also to the inventory"
    return None


def _is_about_ha(item: pytest.Item) -> bool:
    """Return whether the test breaks a guest, a node, the membership or HA's daemons."""
    breaks: set[str] = set()
    for marker in item.iter_markers("destructive"):
        breaks.update(Declared.of(marker.kwargs).breaks)
    of_ha = not breaks.isdisjoint({"partition", "service-restarted"})
    return of_ha or "losses" in _needs(item) or "guest" in getattr(item, "fixturenames", ())


def _needs(item: pytest.Item) -> dict[str, Any]:
    """Return the arguments of all the test's markers ``needs`` together."""
    needs: dict[str, Any] = {}
    for marker in item.iter_markers("needs"):
        needs.update(marker.kwargs)
    return needs


def ruled_out(item: pytest.Item, inventory: InventoryFile) -> str | None:
    """Return which redundancy the site lacks, if that is the only reason why the test does not apply; else None."""
    needs = _needs(item)
    if _out_of_scope(item, inventory):
        return None
    losses = needs.get("losses", 0)
    if losses > 1 and (why := _loses_quorum(inventory, losses)):
        nodes = len(inventory.model.nodes)
        return f"on {nodes} nodes, a failure while another node is down stops the cluster: {why}"
    if not needs.get("second_link"):
        return None
    if why := _no_second_link(inventory):
        return why
    if needs.get("switches") and not names_switches(inventory):
        return (
            "the inventory names no switch, so we can't tell if the cluster survives the loss of one; add `switch` to "
            "each corosync network under networks"
        )
    return None


def _no_second_link(inventory: InventoryFile) -> str | None:
    """Return why corosync has no independent second link, with the remedy; None if it has one."""
    links = len(corosync_links(inventory))
    where = "simulator.links" if inventory.simulated else "networks"
    if not links:
        return f"the inventory names no corosync link, so a second one isn't known; add them to {where}"
    if links == 1:
        return (
            "corosync has one link, so nodes that lose it lose quorum and reset themselves; add a second one over "
            f"another NIC and switch, and to {where} in the inventory"
        )
    if switch := only_ring_switch(inventory):
        return (
            f"all {links} corosync links go over switch {switch} alone, so if it fails, all nodes lose quorum and "
            "reset themselves; move a link to another switch"
        )
    return None


def _loses_quorum(inventory: InventoryFile, losses: int) -> str | None:
    """Return why the cluster would lose quorum if it lost so many nodes; None if it would stay quorate.

    Each node has one vote. A quorum device has one with ffsplit, and one less than all nodes together with lms
    (corosync-qdevice(8)).
    """
    nodes = len(inventory.model.nodes)
    device = inventory.model.quorum_device
    votes = nodes
    if device is not None:
        votes += 1 if device.algorithm == "ffsplit" else nodes - 1
    left = votes - losses
    quorum = votes // 2 + 1
    if left >= quorum:
        return None
    lost = "one node" if losses == 1 else f"{losses} nodes"
    return f"of {votes} votes the loss of {lost} leaves {left}, and quorum takes {quorum}"
