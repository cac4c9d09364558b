"""Ask an operator to take a switch off the network, by its power or its cables, and to reconnect it.

Unlike filters on the nodes, this also stops traffic between guests, and whatever the inventory doesn't know.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.expected_log_lines import LINK_LOST, News
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, QuorumLoss, Reach
from pytest_pveha.faults.mains import note_bmc
from pytest_pveha.faults.operator_steps import owed, until_done
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.rooms import carried_elsewhere, check_link_names, filtered, links_of, seen_to_fail
from pytest_pveha.faults.verbs import Broken, Faults, dry_run, verb
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.rack_operator import RackOperator
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import parse_duration
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.operator import LOOK, NOBODY, ask_operator
from pytest_pveha.terms.refusals import (
    CUTS_US_OFF,
    INVENTORY_INCOMPLETE,
    POWER_CONTROL_UNUSABLE,
    SITE_UNREADABLE,
    refusal,
)

DOWN = "down"
UP = "up"


@dataclass(frozen=True, slots=True)
class SwitchPulled(Fault):
    """An operator takes a switch off the network.

    Blast radius: nothing if other switches carry the cluster. Undo: an operator reconnects it.
    """

    kind = "switch-pulled"
    stalls_ceph = True
    alert_topic = "link"
    family = "network"
    spares_guests = True
    danger = Danger.NETWORK
    prerequisites = Prerequisites()
    undo = (
        "an operator gives the switch its power and every cable again, and any other that was mistaken for it; no "
        "operator takes a switch off any more, whatever a terminal says"
    )
    takes = 390.0
    news = News(anywhere=LINK_LOST, any_nodes=True)
    hits = "switch"
    bites_when_seen = True

    switch: str
    name: str
    """The fault's name, with which the names of its questions begin."""
    nodes: tuple[str, ...]
    links: tuple[int, ...]
    """The corosync links that have no other switch."""
    others: tuple[int, ...]
    """The other links. They carry the cluster, and show whether the operator took the wrong switch."""
    device: bool
    """Whether the quorum device is behind it."""
    bmcs: tuple[str, ...] = ()
    """The nodes whose BMCs have no other switch."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, site_wide=True, quorum=QuorumLoss(device=self.device))

    def summon(self, observer: Observer) -> None:
        """Ask the operator to go to the switch.

        Raises:
            PreflightRefused: the inventory names no operator, or they aren't ready in time.
        """
        if self.switch not in observer.site.switch_operators:
            raise refusal(
                INVENTORY_INCOMPLETE,
                f"no operator can take switch {self.switch} off the network; add switches.{self.switch}.operator",
            )
        text = (
            f"go to switch {self.switch}, find its power and ALL its cables to nodes and other switches, note where "
            "each is plugged in, touch nothing yet, and say when you stand there."
        )
        ask_operator(observer, self._step("ready"), text, self._operator(observer))

    def preflight(self, observer: Observer) -> None:
        """Refuse unless the loss would be visible, corosync and our SSH would survive it, and its BMCs respond."""
        seen_to_fail(self.switch, self.links, device=self.device)
        check_link_names(observer)
        carried_elsewhere(observer, self.switch, self.nodes, self.links)
        self._require_other_way_in(observer)
        if silent := [name for name in self.bmcs if note_bmc(observer, observer.site.nodes[name]) == "silent"]:
            raise refusal(
                POWER_CONTROL_UNUSABLE,
                f"the BMC of {', '.join(silent)}, behind switch {self.switch}, is silent already; no operator is asked "
                f"to touch it",
            )

    def _require_other_way_in(self, observer: Observer) -> None:
        """Raise PreflightRefused if our SSH connection to a node uses a network that has no other switch."""
        for name in self.nodes:
            try:
                at = observer.site.nodes[name].way().at
            except SiteError as error:
                raise refusal(SITE_UNREADABLE, f"over which switch we reach {name} cannot be told: {error}") from error
            if lost := self._lost_networks(observer.site, at):
                raise refusal(
                    CUTS_US_OFF,
                    f"we reach {name} at {at}, which is {lost[0]}, over switch {self.switch} alone: without it what "
                    f"happens could be neither seen nor undone; give `nodes.{name}.address` on another network",
                )

    def takes_address(self, site: Site, address: str) -> bool:
        return bool(self._lost_networks(site, address))

    def _lost_networks(self, site: Site, address: str) -> list[str]:
        """Return the corosync links and other networks of that address of a node that have no other switch."""
        rings = site.cluster.link_addresses().values()
        cidrs = site.layout.cidrs
        lost = [f"link {link}" for link in self.links if any(ring.get(link) == address for ring in rings)]
        for name in site.layout.on_switch(self.switch):
            if name in cidrs and ip_address(address) in ip_network(cidrs[name]):
                lost.append(name)
        return lost

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Arm nothing: no node can plug in a cable."""
        return DeadMan.on_every()

    def inject(self, observer: Observer) -> None:
        """Ask the operator to take the switch off. Return when they say so or the nodes miss it."""
        operator = self._operator(observer)
        text = (
            f"take switch {self.switch} off the network now, by its power or ALL its cables to nodes and other "
            "switches, and leave it so until you are asked to put it back."
        )
        observer.questions.put(self._step("take"), text, operator, operator.answer_within, harmful=True)
        next_look = 0

        def is_off(observer: Observer) -> Answer:
            nonlocal next_look
            now = observer.site.clock.now().mono
            if now < next_look:
                return no(f"no operator says that switch {self.switch} is off")
            next_look = now + LOOK
            observer.look()
            return self._off(observer)

        until_done(observer, self._step("take"), operator, f"take switch {self.switch} off the network", is_off)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether every node calls its links over the switch and the quorum device behind it disconnected.

        The switch failed between the last look that saw it and the first that didn't. The operator's answer gives no
        time.
        """
        answer = self._off(observer)
        observer.look()
        if answer.verdict == "yes":
            observer.questions.settle(self._step("take"))
        return answer

    def heal(self, observer: Observer) -> None:
        """Ask the operator to reconnect the switch if something is still down, or if they may yet take it off."""
        if self._operator_may_act(observer) or self._lacking(observer) is not None:
            operator = self._operator(observer)
            text = (
                f"put switch {self.switch} back on the network as it was, its power and EVERY cable, and any other "
                "switch that was taken for it; and leave them so from now on."
            )
            observer.questions.remind(self._step("back"), text, operator, operator.answer_within)

    def healed(self, observer: Observer) -> Answer:
        """Whether all corosync links are up, the quorum device is connected, and the BMCs behind the switch answer.

        If an operator was asked to take it off and that wasn't seen, it may be off unseen, or be taken off later. Then
        an operator must also say that it is reconnected.
        """
        observer.look()  # keeps watching the site while the operator is on the way
        if (lacking := self._lacking(observer)) is not None:
            return lacking
        if not self._operator_may_act(observer):
            return yes(f"what goes over switch {self.switch} is there again, on every node")
        answered = observer.questions.said(self._step("back"))
        if answered is None or answered.word != "done":
            return no(f"no operator has said that switch {self.switch} is on the network and stays there")
        return yes(f"all links are up, and {answered.user} says that switch {self.switch} is back")

    def _off(self, observer: Observer) -> Answer:
        """Whether the switch's corosync links and quorum device are down everywhere. Records that, to time the loss."""
        clock = observer.site.clock
        asked = clock.now()
        links_by_node = {name: self._links(observer, name) for name in self.nodes if self.links}
        still_up = [
            f"{name} calls link {link} to node {peer} connected"
            for name, links in links_by_node.items()
            for link in self.links
            for peer, connected in links[link].items()
            if connected
        ]
        if not still_up and self.device:
            still_up = [
                f"{name} is still connected to the quorum device"
                for name in self.nodes
                if self._is_connected_to_device(observer, name)
            ]
        observer.note(f"switch/{self.switch}", UP if still_up else DOWN, asked, clock.now(), "ssh")
        if still_up:
            # a link over another switch that is down on all nodes suggests that the operator took that one
            wrong_links = [
                str(link)
                for link in self.others
                if links_by_node and not any(any(links[link].values()) for links in links_by_node.values())
            ]
            hint = f"; link {', '.join(wrong_links)} is down instead: is it the wrong switch?" if wrong_links else ""
            return no(f"{still_up[0]}{hint}")
        lost = [f"link {link}" for link in self.links]
        if self.device:
            lost.append("the quorum device")
        bounds = observer.change(f"switch/{self.switch}")
        return yes(f"{', '.join(lost)} of {', '.join(self.nodes)} is down, as without {self.switch}", bounds)

    def _lacking(self, observer: Observer) -> Answer | None:
        """Return the first thing that is still missing or can't be checked; None if all is there."""
        return next(self._all_lacking(observer), None)

    def _all_lacking(self, observer: Observer) -> Iterator[Answer]:
        """Yield each corosync link, quorum device connection and BMC that is still down, or can't be checked."""
        for name in self.nodes:
            try:
                links = self._links(observer, name)
                has_device = not self.device or self._is_connected_to_device(observer, name)
            except SiteError as error:
                yield cant_tell(str(error))
                continue
            for link in (*self.links, *self.others):
                if down := [str(peer) for peer, connected in links[link].items() if not connected]:
                    yield no(f"{name} calls link {link} to node {', '.join(down)} disconnected")
            if not has_device:
                yield no(f"{name} is not connected to the quorum device")
        for name in self.bmcs:
            if note_bmc(observer, observer.site.nodes[name]) == "silent":
                yield no(f"the BMC of {name} is silent")

    def _links(self, observer: Observer, name: str) -> dict[int, dict[int, bool]]:
        """Return the node's links. Raises SiteError if one of the cluster's links is missing."""
        links = corosync.links(observer.site.nodes[name])
        if missing := {*self.links, *self.others} - links.keys():
            raise SiteError(f"{name} tells of no link {min(missing)}")
        return links

    def _is_connected_to_device(self, observer: Observer, name: str) -> bool:
        state = corosync.device_state(observer.site.nodes[name])
        return state == "Connected"

    def _step(self, word: str) -> str:
        """Return the name of one of this fault's questions."""
        return f"{self.name}-{word}"

    def _operator(self, observer: Observer) -> RackOperator:
        return observer.site.switch_operators.get(self.switch, NOBODY)

    def _operator_may_act(self, observer: Observer) -> bool:
        return owed(observer, self._step("take"))


@verb
@dry_run(SwitchPulled.kind, of="cluster", switch=lambda test: test.params.get("switch"))
def switch_pulled(faults: Faults, switch: str, *, at_most: str = "20 min") -> Broken:
    """Keep that switch off the network, by the operator whom the inventory names.

    First, filters on the nodes play the same loss for a moment.

    Args:
        at_most: without the time that the operator has to do it.
    """
    site = faults.run.site
    lost_networks = site.layout.on_switch(switch)
    operator = site.switch_operators.get(switch)
    all_links = next(iter(site.cluster.link_addresses().values()), {})
    links = links_of(lost_networks)
    pulled = SwitchPulled(
        switch,
        name="",  # set below, from the tag pveha-RUN-FAULT
        nodes=site.nodes.names,
        links=links,
        others=tuple(link for link in all_links if link not in links),
        device=site.layout.device_switch == switch,
        bmcs=tuple(node.name for node in site.nodes if node.bmc is not None) if "bmc" in lost_networks else (),
    )
    return faults.run.break_with(
        lambda tag: replace(pulled, name=tag.split("-", 2)[2]),
        SwitchPulled.kind,
        site.nodes.names,
        parse_duration(at_most) + (operator.answer_within if operator is not None else 0.0),
        dies=False,
        trial=filtered(faults.run, switch),
    )
