"""Where each guest belongs after a failed node is back: by HA's own rules, not by the inventory."""

from collections.abc import Callable
from dataclasses import dataclass

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.cluster.ha_homes import homes, places_after, together
from pytest_pveha.handles.guests.guest import Guest, Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.observe import ha, limits, progress
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, expectation
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.counts import guests_are
from pytest_pveha.terms.expectations import FAILBACK
from pytest_pveha.terms.finding import Premise


@dataclass(frozen=True, slots=True)
class Homes:
    """The nodes to which HA brings each service back, by its configuration. A service without any stays where it is."""

    rules: Rules
    nodes: Nodes

    @property
    def of(self) -> dict[str, frozenset[str]]:
        """Service → its homes."""
        return homes(self.rules, self.nodes.names)

    @property
    def together(self) -> tuple[frozenset[str], ...]:
        """Services that a rule keeps on one node."""
        return together(self.rules)

    def returning(self, guests: Guests, home: Node) -> Guests:
        """Return the guests of that node that HA brings back to it after maintenance or a shutdown."""
        places = places_after(self.rules, self.nodes.names, home.name)
        return Guests(guest for guest in guests if places.get(guest.sid) == frozenset({home.name}))

    @expectation(
        "guests-not-returned",
        "HA did not bring the guests of {home} where their rules say within {within:duration}",
        "Check the guests' HA rules and their failback setting, and read their migration tasks",
        disproves=Premise.NOTHING,
    )
    def returned(self, guests: Guests, home: Node) -> Condition:
        """After that node is back from maintenance or a shutdown, each of its guests is started where HA brings it.

        A guest that HA does not bring back may be anywhere. Guests that a rule keeps together are on one node.
        """
        places = places_after(self.rules, self.nodes.names, home.name)
        text = f"{guests_are(len(guests))} back on {home.name}, or where the rules allow"
        return self._where(guests, lambda guest: places.get(guest.sid, frozenset(self.nodes.names)), text)

    @expectation(
        FAILBACK,
        "HA did not move the guests to their preferred nodes within {within:duration}",
        "Check the guests' HA rules and their failback setting, and read their migration tasks",
        disproves=Premise.NOTHING,
    )
    def reached(self, guests: Guests) -> Condition:
        """Each guest is started on one of its homes, or anywhere if it has none, and its process was seen there.

        If no rule brings a guest back to the node that the inventory prefers, the answer says so. Guests that a rule
        keeps together are on one node.
        """
        homes = self.of
        text = f"{guests_are(len(guests))} where the rules prefer"
        return self._where(
            guests, lambda guest: homes.get(guest.sid) or frozenset(self.nodes.names), text, self._remark_on_preference
        )

    def _where(
        self,
        guests: Guests,
        places: Callable[[Guest], frozenset[str]],
        text: str,
        remark: Callable[[Guest, str], str] = lambda guest, saw: "",
    ) -> Condition:
        """Return the condition that each guest is started on one of its ``places``, and that affinity rules hold.

        ``text`` names the condition, and ``remark`` adds to what was seen of a guest.
        """
        kept_together = self.together
        unknown_rules = self.rules.untold()

        def ask(observer: Observer) -> Answer:
            saw = []
            for guest in guests:
                if guest.sid in unknown_rules:
                    return cant_tell(unknown_rules[guest.sid])
                allowed = Nodes(node for node in self.nodes if node.name in places(guest))
                answer = ha.started(Guests([guest]), on=allowed).ask(observer)
                if answer.verdict != "yes":
                    return answer
                saw.append(answer.saw + remark(guest, answer.saw))
            their_bundles = [bundle for bundle in kept_together if not bundle.isdisjoint(guests.sids)]
            return _unless_together(observer, their_bundles) or yes("; ".join(saw))

        return Condition(text, ask, limit=limits.HA_ACTS, progress=progress.migrations)

    def _remark_on_preference(self, guest: Guest, saw: str) -> str:
        if self.of.get(guest.sid) or guest.preferred_node in (None, saw.rpartition(" ")[2]):
            return ""
        return f" (no HA rule brings it back to {guest.preferred_node}, which the inventory prefers)"


def _unless_together(observer: Observer, bundles: list[frozenset[str]]) -> Answer | None:
    """Return a "no" if the guests of a bundle are on different nodes; None if each bundle is together."""
    view = observer.look()
    if (manager := view.manager) is None:
        return view.unseen()
    for bundle in bundles:
        node_of = {sid: manager.services[sid].node for sid in sorted(bundle) if sid in manager.services}
        if len({*node_of.values()}) > 1:
            return no(f"to be kept on one node: {', '.join(f'{sid} on {node}' for sid, node in node_of.items())}")
    return None


def homes_of(site: Site) -> Homes:
    """Return the homes by HA's present configuration."""
    return Homes(site.cluster.ha_rules(), site.nodes)
