"""What a test's faults will refuse themselves, found by making them as the test does, without injecting them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass
from typing import Any

import pytest

from pytest_pveha.clock import READ
from pytest_pveha.errors import NotMet, PreflightRefused, RuledOut, SiteError
from pytest_pveha.faults.backup_restore import GuestRestored
from pytest_pveha.faults.catalogue import Faults, by_kind
from pytest_pveha.faults.fault import Fault, Reach
from pytest_pveha.faults.means import POWER_CUT
from pytest_pveha.faults.rooms import FeedCut, RoomPowerCut
from pytest_pveha.faults.verbs import Broken
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.network import bonds
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import Served, served
from pytest_pveha.inventory.power import means_of
from pytest_pveha.judge.endings import REFUSED
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import once_per_plan
from pytest_pveha.run.planning.equipment import Equipment
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.ruled_out import reason_of
from pytest_pveha.scenario.site_nodes import SiteNodes
from pytest_pveha.scenario.target_needs import Kind, disks_of_one_node, paths_of_one_node
from pytest_pveha.terms.finding import Finding, carried_by
from pytest_pveha.terms.refusals import POWER_CONTROL_UNUSABLE

TAG = "pveha-plan-dry"
"""Has the form of a real tag. No node ever gets it."""

Make = Callable[[Faults, str, Any], AbstractContextManager[object]]


@dataclass(frozen=True, slots=True)
class FaultFactory:
    """How a kind of fault is made."""

    make: Make
    """Calls the verb, given a target and the variant."""
    of: Kind
    """The kind of that target. A fault of the cluster needs the same of all nodes, and is asked only once."""
    variant: Callable[[SuiteTest], object] = lambda test: ""
    """Reads from the test's marks and parameters what else the verb takes; None if they don't tell."""


def _on_node(verb: str) -> FaultFactory:
    return FaultFactory(lambda faults, node, _: getattr(faults, verb)(faults.run.site.nodes[node]), "node")


def _guest(faults: Faults, sid: str) -> Guest:
    site = faults.run.site
    if site.standby is not None:
        return Guest(sid, site.standby.guests[sid].tier, None, ())
    return site.guests[sid]


def _served(faults: Faults, name: str) -> tuple[Served, SiteNodes]:
    site = faults.run.site
    return served(site, name, lambda: site.clock.deadline(READ)), SiteNodes(site, site.nodes)


def _storage(faults: Faults, name: str, variant: tuple[bool, str]) -> Broken:
    storage, nodes = _served(faults, name)
    of_one_node, pinned = variant
    node = nodes[pinned] if pinned else nodes.busiest_on(storage)
    return faults.storage_cut(storage, node=node if of_one_node else None)


def _paths(faults: Faults, name: str, of_one_node: bool) -> AbstractContextManager[object]:
    storage, nodes = _served(faults, name)
    each = ExitStack()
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


def _slow(faults: Faults, _: str, of_some_nodes: bool) -> Broken:
    nodes = faults.run.site.nodes
    return faults.slow_node(next(iter(nodes))) if of_some_nodes else faults.slow_link(nodes)


def _parameter(name: str) -> Callable[[SuiteTest], object]:
    return lambda test: test.params.get(name)


MAKERS: Mapping[str, FaultFactory] = {
    "guest-restored": FaultFactory(
        lambda faults, sid, live: faults.guest_restored(_guest(faults, sid), live=live),
        "guest",
        lambda test: test.marked("live_restore"),
    ),
    "bridge-down": FaultFactory(lambda faults, sid, _: faults.bridge_down(_guest(faults, sid)), "guest"),
    "storage-cut": FaultFactory(_storage, "storage", lambda test: (disks_of_one_node in test.needs, test.pin.node)),
    "storage-path-loss": FaultFactory(_paths, "storage", lambda test: paths_of_one_node in test.needs),
    "storage-failover": FaultFactory(
        lambda faults, name, _: faults.storage_failover(_served(faults, name)[0]), "storage"
    ),
    "slow-network": FaultFactory(_slow, "cluster", lambda test: bool(test.role) or "node" in test.params),
    "saturation": FaultFactory(
        lambda faults, _, network: faults.saturation(network),
        "cluster",
        lambda test: "storage" if test.marked("storage_network") else "migration",
    ),
    "switch-pulled": FaultFactory(
        lambda faults, _, switch: faults.switch_pulled(switch), "cluster", _parameter("switch")
    ),
    "switch-loss": FaultFactory(lambda faults, _, switch: faults.switch_loss(switch), "cluster", _parameter("switch")),
    "bond-member-loss": FaultFactory(_bond_members, "node"),
    "ceph-network-cut": FaultFactory(_ceph_network, "node", _parameter("network")),
    "link-loss": FaultFactory(_link, "node", _parameter("link")),
    **dict.fromkeys(
        ("power-cut", "power-cut-by-peer", "clean-power-off", "room-power-cut", "isolation"), _on_node("power_cut")
    ),
    **dict.fromkeys(("mains-cut", "cord-pulled"), _on_node("mains_cut")),
    "kernel-crash": _on_node("kernel_crash"),
    **dict.fromkeys(("daemons-frozen", "daemon-killed"), _on_node("hang")),  # they need the same of a node
}
"""Kind of fault → how it is made. Of a test's faults the first one here counts. Other faults refuse only for what may
change until their turn."""


def _injected_on(node: Node, test: SuiteTest) -> list[str]:
    """Return the kinds of fault that the test injects on this node. Of the ways to cut its power, only one applies."""
    kinds = test.footprint.kinds
    unused: set[str] = set()
    if (its_power_cut := POWER_CUT[means_of(node)]) in kinds:
        unused = set(POWER_CUT.values()) - {its_power_cut}
    if FeedCut.kind in kinds:  # its prerequisites include those of its stand-in
        unused.add(RoomPowerCut.kind)
    return sorted(kinds - unused)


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
        self._equipment = Equipment(observer.site)
        self._found: dict[tuple[Make, str, object], tuple[Finding, ...]] = {}
        self._hardware_in_backups: dict[str, Mapping[str, str]] = {}

    def refusals(self, test: SuiteTest, target: str) -> tuple[Finding, ...]:
        """Return why the test's faults would refuse that target: by a dry run, and for a node by what it lacks."""
        by_dry_run = self._dry_run_refusals(test, target)
        nodes = self._observer.site.nodes
        if target not in nodes:
            return by_dry_run
        with_unusable_bmc = [target] if any(why.code == POWER_CONTROL_UNUSABLE.name for why in by_dry_run) else []
        missing_equipment = []
        for kind in _injected_on(nodes[target], test):
            missing_equipment += self._equipment.lacks(by_kind()[kind].prerequisites, nodes[target], with_unusable_bmc)
        certain = [why for why in missing_equipment if why.level == "unsafe"]  # an unanswered question refuses nothing
        return tuple(dict.fromkeys([*by_dry_run, *certain]))

    def hardware_in_backup(self, test: SuiteTest) -> Mapping[str, str]:
        """Return the ``boot_settings`` of the backup that the test would restore; nothing if it can't be read."""
        guest = test.footprint.guest
        self._dry_run_refusals(test, guest)  # the dry run reads the backup, unless it has done so before
        return self._hardware_in_backups.get(guest, {})

    def _dry_run_refusals(self, test: SuiteTest, target: str) -> tuple[Finding, ...]:
        """Return what the dry run of the test's fault has against that target. Each such question is asked once."""
        maker = next((maker for kind, maker in MAKERS.items() if kind in test.footprint.kinds), None)
        if maker is None or not self._is_of_kind(target, maker.of, test):
            return ()
        variant = maker.variant(test)
        if variant is None:
            return ()
        subject = "" if maker.of == "cluster" else target
        question = (maker.make, subject, variant)
        if question not in self._found:
            self._found[question] = tuple(self._dry_run(*question))
        return self._found[question]

    def _is_of_kind(self, target: str, kind: Kind, test: SuiteTest) -> bool:
        site = self._observer.site
        if kind == "guest":
            return target in (site.guests if site.standby is None else site.standby.guests)
        if kind == "node":
            return target in site.nodes
        return kind == "cluster" or target == test.params.get("served")

    def _dry_run(self, make: Make, target: str, variant: object) -> Iterator[Finding]:
        """Build the faults without injecting them, and yield their refusals. Also notes a backup's boot settings."""
        try:
            for fault in self._faults(make, target, variant):
                if isinstance(fault, GuestRestored):
                    self._hardware_in_backups[target] = dict(fault.boot_settings)
                # only the fault knows the backup, its size and its storage, or the guests that hang with a storage
                if fault.reach.restoring is not None or fault.reach.guests.hung:
                    yield from self._objections(fault.reach)
                fault.preflight(self._observer)
        except RuledOut as error:
            yield reason_of(error)
        except PreflightRefused as refusal:
            yield from carried_by(refusal) or [REFUSED(message=str(refusal))]
        except (SiteError, NotMet, pytest.skip.Exception):  # the readiness checks, or the test, say why
            return

    def _faults(self, make: Make, target: str, variant: object) -> list[Fault]:
        """Return the faults that the test would inject.

        A plan asks about each restore twice: when it selects, and when it decides. Only the test guests differ then,
        and a restore doesn't depend on them.
        """

        def build() -> list[Fault]:
            dry = _DryRun(self._observer)
            with make(Faults(dry), target, variant):
                return dry.faults

        if make is MAKERS[GuestRestored.kind].make:
            return once_per_plan((make, target, variant), build)
        return build()
