"""The TCP ports that a guest offers to the network. They stand for its services if it runs none of our programs.

This sends packets to production, so no plan, check or assessment calls it. Method: contributing/restoring.md.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import CantTell, NotMet, ProtocolError, SiteError
from pytest_pveha.handles.backup.closed_network import connected_nics, port_of
from pytest_pveha.handles.guests.guest import TcpProbe
from pytest_pveha.handles.guests.guest_sockets import TCP, Socket
from pytest_pveha.handles.network import used_servers
from pytest_pveha.handles.network.offered_ports import LONGEST, PortTries, Reached, Report
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.changing_ports import ON_DEMAND_IN_WINDOWS, may_change, sweeps_for
from pytest_pveha.observe.concurrent_waits import Steps
from pytest_pveha.observe.condition import Condition
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import Offer, entries_of, own_probes
from pytest_pveha.observe.watchers.sampler import PortTarget, asked_once
from pytest_pveha.terms.lists import named_ports

_CONNECTS: Final = 2.0
"""Seconds for a probe's connection."""
_MOST_STARTS: Final = 2
"""A search begins anew once, because its guest may migrate, and its result lasts only an hour."""


class _Target:
    """A production guest, as its present node sees it. Raises SiteError."""

    def __init__(self, observer: Observer, sid: str, node: str) -> None:
        site = observer.site
        self.settings = site.copies.settings(sid, node) or {}
        self.nics = {port_of(sid, key): key for key in connected_nics(self.settings)}
        self.program = PortTries(site.nodes[node], f"pveha-ports-{sid}-{site.clock.now().mono}")
        entries = entries_of(site, sid)
        self.hosts = {probe.target for probe in own_probes(entries)}
        """The names and addresses that it is said to have."""
        self.hosts.update(used_servers.configured(self.settings))
        for guest in entries:
            self.hosts.update(host.address for host in guest.hosts)


class PortSearch:
    """Learns the ports of a running guest, while we go on with other work.

    Args:
        offer: as ``read_offer`` has returned it.
        cards: the guest's addresses, if it has told them.
    """

    def __init__(self, observer: Observer, sid: str, offer: Offer, cards: used_servers.Cards) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._sid = sid
        self._cards = cards
        self._target: _Target | None = None
        self._starts = 0
        self.is_over = False
        self.offer = offer
        """It stays ``declared`` unless we have tried all ports."""
        self.addresses: Collection[str] = ()
        self.leases: Mapping[str, str] = {}
        """The key of a NIC, such as ``net0`` → the guest's address on it."""

    def begin(self) -> None:
        with self._observer.tolerating(f"we try the ports of {self._sid} later", SiteError):
            self._start()

    def finish(self) -> Steps[None]:
        """Wait for the result."""
        if self.is_over:
            return
        try:
            yield Condition(f"we know the ports of {self._sid}", lambda _: self._ask(), limit=LONGEST)
        except (NotMet, CantTell) as error:
            self._observer.tolerate(f"we don't know which ports {self._sid} offers to the network", error)
        self.end()

    def end(self) -> None:
        """Stop the program, if it still runs."""
        self.is_over = True
        if self._target is not None:
            with suppress(SiteError):  # it also ends by itself
                self._target.program.stop(self._clock.deadline(READ))
        self._target = None

    def _start(self) -> None:
        self._starts += 1
        self._target = None
        row = self._observer.site.cluster.guests().get(self._sid)
        if row is None:
            raise SiteError(f"{self._sid} is not there")
        target = _Target(self._observer, self._sid, row.node)
        if not target.nics:
            self._conclude(target, Report())
            return
        for (_, mac), addresses in self._cards.items():
            if mac in target.hosts:  # one of its NICs, and no bridge of its containers
                target.hosts.update(str(address.ip) for address in addresses)
        target.program.search(target.nics, target.hosts, self._clock.deadline(READ))
        self._target = target

    def _ask(self) -> Answer:
        try:
            if self._target is None and not self.is_over:
                self._start()
            if self._target is not None and (report := self._target.program.report(self._clock.deadline(READ))).is_done:
                self._conclude(self._target, report)
        except ProtocolError as error:  # the program has ended, or can't start
            self._target = None
            if self._starts >= _MOST_STARTS:
                return never(str(error))
        return yes("its node has tried all") if self.is_over else no("its node tries them")

    def _conclude(self, target: _Target, report: Report) -> None:
        sockets = {Socket(TCP, address, port) for address, port in report.sockets}
        if target.settings.get("ostype", "").startswith("w"):
            sockets = {socket for socket in sockets if socket.port not in ON_DEMAND_IN_WINDOWS}
        ports = {socket.port for socket in sockets}
        fixed = self.offer.probed.union(ports - may_change(ports))
        self.offer = replace(self.offer, ports=fixed, sockets=frozenset(sockets), declared=False)
        self.addresses = report.addresses
        self.leases = {key: report.untagged[nic] for nic, key in target.nics.items() if nic in report.untagged}
        self.is_over = True
        found = named_ports(ports) if ports else "no port"
        where = ", ".join(report.addresses) or "no address that we could find"
        Note(f"{self._sid} offers {found} to the network, at {where}").write_to(self._observer.write)


class AwaitedPorts:
    """Tries the ports that a production guest offered to the network before its restart."""

    def __init__(self, observer: Observer, sid: str, offer: Offer) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._sid = sid
        self._offer = offer
        self._program: PortTries | None = None
        self._seen_before = {socket.port for socket in offer.sockets}

    def reached(self, node: str) -> Reached:
        """Return what it answers now. Raises SiteError.

        Its firewall may open a port only to certain clients. So its probe asks each port that its node has never seen.
        """
        from_node = self._from_node(node) if self._seen_before else Reached()
        probes = own_probes(entries_of(self._observer.site, self._sid))
        probed = self._accepting([probe for probe in probes if probe.port not in self._seen_before])
        return Reached(from_node.addresses, from_node.sockets | probed)

    def end(self) -> None:
        """Stop the program, if it runs."""
        if self._program is not None:
            with suppress(SiteError):  # it also ends by itself
                self._program.stop(self._clock.deadline(READ))
        self._program = None

    def _from_node(self, node: str) -> Reached:
        deadline = self._clock.deadline
        if self._program is None:
            target = _Target(self._observer, self._sid, node)
            hosts = target.hosts.union(socket.address for socket in self._offer.sockets)
            target.program.watch(target.nics, hosts, self._seen_before, sweeps_for(self._offer), deadline(READ))
            self._program = target.program
        try:
            return self._program.report(deadline(READ))
        except ProtocolError:  # it has ended, as it does when the guest stops or migrates
            self._program = None
            raise

    def _accepting(self, probes: Collection[TcpProbe]) -> set[tuple[str, int]]:
        targets = {f"{probe.target}:{probe.port}": (probe.target, probe.port) for probe in probes}
        if not targets:
            return set()
        questions = [PortTarget(name, self._sid, *place) for name, place in targets.items()]
        answers = asked_once(self._clock, questions, _CONNECTS)
        return {targets[name] for name, (answer, _) in answers.items() if answer == "good"}
