"""What a test's faults will refuse themselves, found by making them as the test does, without injecting them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from functools import partial
from typing import Any

import pytest

from pytest_pveha.clock import READ
from pytest_pveha.errors import PreflightRefused, RuledOut, SiteError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.verbs import Broken
from pytest_pveha.handles import bonds
from pytest_pveha.handles.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage_server import Served, served
from pytest_pveha.judge.endings import REFUSED
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.planning.predictions import name_of
from pytest_pveha.scenario.ruled_out import reason_of
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.selection.suite_test import SuiteTest
from pytest_pveha.terms.finding import Finding, carried_by

TAG = "pveha-plan-dry"
"""Has the form of a real tag. No node ever gets it."""

Maker = Callable[[Faults, str, Any], AbstractContextManager[object]]
"""Calls a verb, given a target and the test's parameter."""


def _on_node(verb: str) -> Maker:
    return lambda faults, node, _: getattr(faults, verb)(faults.run.site.nodes[node])


def _guest(faults: Faults, sid: str) -> Guest:
    return next(guest for guest in faults.run.site.guests if guest.sid == sid)


def _restore(faults: Faults, sid: str, _: object, *, live: bool) -> AbstractContextManager[object]:
    return faults.guest_restored(_guest(faults, sid), live=live)


def _served(faults: Faults, name: str) -> tuple[Served, SiteNodes]:
    site = faults.run.site
    return served(site, name, lambda: site.clock.deadline(READ)), SiteNodes(site, site.nodes)


def _storage(faults: Faults, name: str, _: object, *, of_one_node: bool = False) -> Broken:
    storage, nodes = _served(faults, name)
    return faults.storage_cut(storage, node=nodes.busiest_on(storage) if of_one_node else None)


def _paths(faults: Faults, name: str, _: object, *, of_one_node: bool = False) -> AbstractContextManager[object]:
    (storage, nodes), each = _served(faults, name), ExitStack()
    node = nodes.busiest_on(storage) if of_one_node else None
    for link in nodes.links_to(storage, node):
        each.enter_context(faults.storage_path_loss(storage, link, node))
    return each


def _bond_members(faults: Faults, name: str, _: object) -> AbstractContextManager[object]:
    node, each = faults.run.site.nodes[name], ExitStack()
    for member in bonds.cards(node):
        each.enter_context(faults.bond_member_loss(node, member))
    return each


def _ceph_network(faults: Faults, node: str, network: str) -> Broken:
    return faults.ceph_network_cut(faults.run.site.nodes[node], network)


def _link(faults: Faults, node: str, link: str) -> Broken:
    nodes = faults.run.site.nodes
    return faults.link_loss(nodes.only(nodes[node]), int(link))


def _slow_node(faults: Faults, node: str, _: object) -> Broken:
    return faults.slow_node(next(iter(faults.run.site.nodes)))


_OF_ALL_NODES: Mapping[str, Maker] = {
    "test_slow_and_lossy_link": lambda faults, node, _: faults.slow_link(faults.run.site.nodes),
    "test_slow_links_of_one_node": _slow_node,
    "test_slow_links_between_rooms": _slow_node,
    "test_saturated_migration_network": lambda faults, node, _: faults.saturation("migration"),
    "test_saturated_storage_networks": lambda faults, node, _: faults.saturation("storage"),
}
"""Tests whose fault needs the same of all nodes, whatever its target. So it is asked only once."""

MAKERS: Mapping[str, tuple[Maker, str]] = {
    "test_restored_beside_itself": (partial(_restore, live=False), ""),
    "test_whole_tier_restored": (partial(_restore, live=False), ""),
    "test_live_restored_beside_itself": (partial(_restore, live=True), ""),
    "test_guests_outlast_a_silent_server": (_storage, ""),
    "test_one_node_without_storage": (partial(_storage, of_one_node=True), ""),
    "test_loss_of_one_path": (partial(_paths, of_one_node=True), ""),
    "test_loss_of_a_portal": (_paths, ""),
    "test_controller_failover": (lambda faults, name, _: faults.storage_failover(_served(faults, name)[0]), ""),
    "test_bond_member_loss": (_bond_members, ""),
    "test_network_of_one_host": (_ceph_network, "network"),
    "test_loss_of_a_link_everywhere": (_link, "link"),
    "test_loss_of_a_link_of_one_node": (_link, "link"),
    **{name: (maker, "") for name, maker in _OF_ALL_NODES.items()},
    "test_switch_loss": (lambda faults, _, switch: faults.switch_loss(switch), "switch"),
    "test_switch_pulled": (lambda faults, _, switch: faults.switch_pulled(switch), "switch"),
    **dict.fromkeys(
        ("power-cut", "power-cut-by-peer", "clean-power-off", "room-power-cut", "isolation"),
        (_on_node("power_cut"), ""),
    ),
    **dict.fromkeys(("mains-cut", "cord-pulled"), (_on_node("mains_cut"), "")),
    "kernel-crash": (_on_node("kernel_crash"), ""),
    **dict.fromkeys(("daemons-frozen", "daemon-killed"), (_on_node("hang"), "")),  # they need the same of a node
    "bridge-down": (lambda faults, sid, _: faults.bridge_down(_guest(faults, sid)), ""),
}
"""The name of a test's function, or a kind of fault that needs only a node → how its fault is made, and from which of
the test's parameters. The first that fits counts. Other faults refuse only for what may change until their turn."""


class _DryRun:
    """Stands in for a scenario, and keeps the faults instead of injecting them."""

    def __init__(self, observer: Observer) -> None:
        self.observer = observer
        self.site: Site = observer.site
        self.reached = observer.site.nodes
        self.faults: list[Fault] = []

    def break_with(self, make: Callable[[str], Fault], *about: object, **how: object) -> Broken:
        del about, how
        self.faults.append(make(TAG))
        return nullcontext()

    def expect(self, condition: Condition, *, within: str) -> None:
        """Wait for nothing."""

    def hold(self, duration: str) -> None:
        """Wait for nothing."""

    hold_broken = hold


class Preflights:
    """Asks each fault once whether it would refuse now. Changes nothing on the site."""

    def __init__(self, observer: Observer, objections: Callable[[Reach], Sequence[Finding]]) -> None:
        self._observer = observer
        self._objections = objections
        self._found: dict[tuple[Maker, str, object], tuple[Finding, ...]] = {}

    def refusals(self, test: SuiteTest, target: str) -> tuple[Finding, ...]:
        """Return why the test's fault would refuse that target; nothing if it wouldn't, or nobody can tell."""
        assert test.declared is not None
        names = {name_of(test), *test.declared.breaks}
        maker, parameter = next((row for name, row in MAKERS.items() if name in names), (None, ""))
        if maker is None or (parameter and parameter not in test.params):
            return ()
        key = maker, "" if name_of(test) in _OF_ALL_NODES else target, test.params.get(parameter)
        if key not in self._found:
            self._found[key] = tuple(self._ask(*key))
        return self._found[key]

    def _ask(self, maker: Maker, target: str, parameter: object) -> Iterator[Finding]:
        dry = _DryRun(self._observer)
        try:
            with maker(Faults(dry), target, parameter):
                pass
            for fault in dry.faults:
                # only the fault knows the backup, its size and its storage, or the guests that hang with a storage
                if fault.reach.restoring is not None or fault.reach.guests.hung:
                    yield from self._objections(fault.reach)
                fault.preflight(self._observer)
        except RuledOut as error:
            yield reason_of(error)
        except PreflightRefused as refusal:
            yield from carried_by(refusal) or [REFUSED(message=str(refusal))]
        except (SiteError, pytest.skip.Exception):  # the readiness checks, or the test, say why
            return
