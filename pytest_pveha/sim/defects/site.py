"""The simulated site as a planted defect sees it. ``docs/reference/simulator.md`` explains it to users."""

from collections.abc import Callable, Collection
from ipaddress import IPv4Address
from typing import Any

from pytest_pveha.base.clock import SECOND
lazy from pytest_pveha.sim.world.model import Guest, Node
lazy from pytest_pveha.sim.world.world import World


class Site:
    """What a defect may use: nodes and guests, events, answers, a few acts, and the truth log.

    A defect's function gets it before the site begins: it then has nodes and guests, and none of them runs. Whatever is
    to be changed on a running site is done on the event ``started``.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._started: list[bool] = []
        self.on("started", lambda: self._started.append(True))

    # state

    @property
    def world(self) -> World:
        """Every part of the simulated site, for what is missing here; it may differ in each version."""
        return self._world

    @property
    def now(self) -> float:
        """Seconds since the site began."""
        return self.world.timeline.now / SECOND

    @property
    def nodes(self) -> list[Node]:
        """All nodes, in the inventory's order."""
        return list(self.world.nodes.values())

    @property
    def last_node(self) -> Node:
        """The last node: the shipped defects of a single node are planted there."""
        return self.nodes[-1]

    @property
    def guests(self) -> list[Guest]:
        """All guests."""
        return list(self.world.guests.values())

    @property
    def ha_guests(self) -> list[Guest]:
        """The guests under HA."""
        return [guest for guest in self.guests if guest.spec.ha]

    def guests_on(self, node: Node) -> list[Guest]:
        """The guests that run on that node."""
        return [guest for guest in self.guests if node.name in guest.processes]

    def uptime(self, node: Node) -> float:
        """Seconds since the node's last boot."""
        return (self.world.timeline.now - (node.booted_at or 0)) / SECOND

    def after_node(self, node: Node) -> Node:
        """The next node of the list, the first after the last: its neighbour in the rack."""
        nodes = self.nodes
        return nodes[(nodes.index(node) + 1) % len(nodes)]

    # when and what

    def on(self, event: str, act: Callable[..., object]) -> None:
        """Call a function whenever that happens."""
        self.world.points.on(event, act)

    def replace(self, answer: str, function: Callable[..., Any]) -> None:
        """Give the site's answer to a function, and use what it returns."""
        self.world.points.replace(answer, function)

    def after(self, seconds: float, act: Callable[[], object], on: Node | None = None) -> None:
        """Call a function that much later; with a node, only if it has not died meanwhile."""
        later = self.world.points.guarded(act)
        what = "a planted defect acts"
        if on is None:
            self.world.timeline.after(seconds, later, what)
        else:
            self.world.on(on, seconds, later, what)

    def every(self, seconds: float, act: Callable[[], object]) -> None:
        """Call a function again and again, for the first time after so many seconds."""

        def again() -> None:
            act()
            self.after(seconds, again)

        if self._started:
            self.after(seconds, again)
        else:
            self.on("started", lambda: self.after(seconds, again))

    # acts

    def power_off(self, node: Node) -> None:
        """The node loses its power this instant."""
        self.world.power.mains(node.name, False)

    def power_on(self, node: Node) -> None:
        """The node has power again, and boots if it ran before."""
        self.world.power.mains(node.name, True)

    def reset(self, node: Node, why: str, boot_seconds: float | None = None) -> None:
        """The node dies this instant, and boots again."""
        self.world.power.reset_now(node, why, boot_seconds)

    def drag_down_another(self, victim: Node) -> None:
        """Another node, not the CRM master, resets with this one."""
        others = [node for node in self.nodes if node.running and node is not victim and node.crm_state != "master"]
        if others:
            other = min(others, key=lambda node: node.nodeid)
            seconds = min(other.spec.boot_seconds, 27.0)
            self.after(0.3, lambda: self.reset(other, "pulled down", seconds), on=other)

    def cut_network(self, node: Node, seconds: float | None = None) -> None:
        """The node's corosync cables are out, for so long or until they are joined."""
        self.world.cut_network(node.name)
        if seconds is not None:
            self.after(seconds, lambda: self.join_network(node))

    def join_network(self, node: Node) -> None:
        """The node's corosync cables are in again."""
        self.world.restore_network(node.name)

    def kill_guest(self, guest: Guest) -> None:
        """The guest's processes are killed, wherever it runs."""
        for name in list(guest.processes):
            self.world.kill_guest(guest.vmid, name)

    def shut_guest_down(self, guest: Guest) -> None:
        """Somebody inside the guest powers it off."""
        for name in list(guest.processes):
            self.world.guest_acts.power_off(guest, self.world.nodes[name])

    def reboot_guest(self, guest: Guest) -> None:
        """Somebody inside the guest reboots it."""
        for name in list(guest.processes):
            self.world.guest_acts.reboot(guest, self.world.nodes[name])

    def lose_storage(self, name: str, nodes: Collection[Node]) -> None:
        """These nodes call the storage inactive from now on."""
        names = sorted(node.name for node in nodes)
        self.replace(
            "storage_active", lambda on, storage, node: on and (storage.name != name or node.name not in names)
        )
        users = [guest.sid for guest in self.guests if self.world.storage_of(guest) == name]
        self.tell_truth("storage_lost", storage=name, nodes=names, used_by=users)

    def give_address(self, guest: Guest, address: str | None) -> None:
        """The guest has this IPv4 address instead of 127.0.0.1/24, or none. It answers only at one in 127.0.0.0/8."""
        guest.address = None if address is None else str(IPv4Address(address))
        self.tell_truth("guest_address", vmid=guest.vmid, address=guest.address)

    def log(self, node: Node, program: str, text: str) -> None:
        """That program writes a line to the node's journal."""
        self.world.log(node, program, text)
        self.world.witness.defect_acts("journal", [node])

    def tell_truth(self, kind: str, **facts: object) -> None:
        """Write a line to the site's own record, truth.jsonl."""
        self.world.truth(kind, facts)
