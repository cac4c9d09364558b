"""Lines in the nodes' journals that faults cause, and that are therefore no harm."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from pytest_pveha.observe.logs.bad_log_lines import Expected, expected

_LINK_DOWN = "link-down"
NODE_LOST = ("member-lost", "token-late", _LINK_DOWN)
LINK_LOST = ("token-late", _LINK_DOWN, "retransmits")
"""Until corosync gives up a link, it requests again what was lost there: 59 lines in 20 ms on PVE 9.2. The loss of a
node causes no such lines, because corosync's ring then pauses."""
FENCED = ("fenced", "fence-lock-lost")
"""Lines about a node that is fenced."""
BOOTS = ("quorum-lost",)
"""A booting node is alone until it hears the others."""
_LOCKS = ("lock-lost", "manager-lock-lost")
_UNDECIDED = ("quorum-lost", *_LOCKS, "write-refused")
"""If the remaining nodes are no majority, they aren't quorate until the quorum device has voted."""
CUT_OFF = ("watchdog-expired", "watchdog-near-miss", "watchdog-not-fed", *_LOCKS, "quorum-lost", "write-refused")

SLOW = 30.0
"""Seconds after which the HA daemons call a round too long (pve-ha-manager, Env/PVE2.pm). They wait for the cluster
file system while the membership changes."""

ROUND = 10.0
"""Seconds that such a round takes besides that wait."""


@dataclass(frozen=True, slots=True)
class News:
    """Headlines that a fault causes: on its victims, on every node, and on every node if they are about its victims."""

    on_victims: tuple[str, ...] = ()
    anywhere: tuple[str, ...] = ()
    about_victims: tuple[str, ...] = ()
    most: int = 300
    """How often a node may write the same line because of it, as far as the line's first number. Of 31 nodes with two
    links, a node that is cut off loses 62 links, and a link that is lost costs 59 retransmits (see ``LINK_LOST``)."""
    any_nodes: bool = False
    """Whether links between any two nodes may go down, as with a switch. Else only those of its victims may."""
    link: int | None = None
    """The number of the only corosync link that may go down; None: any."""
    paths: tuple[str, ...] = ()
    """Disks that are lost paths to a SAN. The kernel logs the requests that fail there; multipath repeats them."""

    def made_on(
        self, victims: Iterable[str], *, majority: bool, changes: float = 0.0, ids: Mapping[str, int] | None = None
    ) -> list[Expected]:
        """Return the log lines that this fault is expected to cause with these victims.

        Args:
            majority: whether the other nodes are a majority. If not, they count as victims, too.
            changes: seconds that the change of the membership takes; 0 if there is none.
            ids: the nodes' corosync ids. Without them, a link to any node may go down.
        """
        victim_nodes = tuple(victims) if majority else ()  # no names means every node
        # the others may be without quorum until the quorum device votes, if the fault takes nodes away at all
        without_quorum = _UNDECIDED if self.on_victims and not majority else ()
        news = list(expected(without_quorum))
        # lines in the victims' logs, then in any node's log, then in any node's log if they name a victim
        news += expected(self.on_victims, victim_nodes)
        news += expected(name for name in self.anywhere if name != _LINK_DOWN)
        if _LINK_DOWN in self.anywhere:
            news += self._links(victim_nodes, ids or {})
        news += expected(self.about_victims, about=victim_nodes)
        if changes > SLOW:  # the HA daemons wait for the new membership, and then warn of a long round
            news.append(Expected("slow-round", within=changes + ROUND))
        if self.paths:  # lost paths to a SAN
            news.append(Expected("disk-failed", saying=rf"I/O error, dev (?:{'|'.join(self.paths)}),"))
        return [replace(line, most=self.most) for line in news]  # ``most``: how often a line may appear

    def _links(self, victims: tuple[str, ...], ids: Mapping[str, int]) -> list[Expected]:
        """Return the expected "link is down" lines: any on a victim, and those on other nodes that name a victim."""
        link = rf"link: {r'[0-9]+' if self.link is None else self.link} is down"
        if self.any_nodes or not victims or not all(map(ids.get, victims)):
            return [Expected(_LINK_DOWN, saying=link)]
        hosts = "|".join(str(ids[name]) for name in victims)
        return [
            Expected(_LINK_DOWN, frozenset(victims), saying=link),
            Expected(_LINK_DOWN, saying=rf"host: (?:{hosts}) {link}"),
        ]


POWER_LOST = News(on_victims=BOOTS, anywhere=NODE_LOST, about_victims=FENCED)
"""For faults that cut nodes' power."""
ISOLATED = News(on_victims=CUT_OFF, anywhere=NODE_LOST, about_victims=FENCED)
"""For faults that cut nodes off, so that their own watchdogs may reset them."""
REJOINED = News(on_victims=_UNDECIDED, anywhere=NODE_LOST)
"""For faults after which a node rejoins the cluster within seconds. A fence or an expired watchdog is then harm."""
