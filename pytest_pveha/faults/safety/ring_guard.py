"""Record corosync's latency and token while a fault strains its network, and end the fault when the margin shrinks."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from pytest_pveha.base.clock import SECOND, heed_interrupt
from pytest_pveha.base.errors import SiteError, StopAsked
from pytest_pveha.base.passes import one_pass
from pytest_pveha.faults.safety.sentinel import harm_seen
from pytest_pveha.handles.cluster.ring_stats import TOKEN_WARNING, Stats, Timeouts, stats
from pytest_pveha.logbook.kinds import RingLine
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.terms.finding import Finding, define

EVERY = round(1.5 * SECOND)
"""Nanoseconds between two readings. Corosync renews its figure for the token no oftener."""

PATIENCE = 4.0
"""Seconds for a node's answer."""

_OWN_NETWORK = (
    "Give corosync a NIC and a switch without storage or migration traffic, and give that link the highest "
    "`knet_link_priority`"
)
LINK_SLOW = define(
    "corosync-margin-shrank",
    "corosync's round trip from {subject} to {peer} rose to {milliseconds:.0f} ms, halfway to losing link {link}",
    _OWN_NETWORK,
    ends_test=True,
)
NO_LINK = define(
    "corosync-links-lost",
    "corosync on {subject} lost all links to {peer}, although the network was only slow or full",
    _OWN_NETWORK,
    ends_test=True,
)
TOKEN_LATE = define(
    "corosync-token-at-risk",
    "corosync on {subject} lost or nearly lost its token, although the network was only slow or full",
    "Run “journalctl -u corosync” on {subject}, and look for other traffic on corosync's links and for a lack of CPU",
    ends_test=True,
)


class RingGuard:
    """Reads every node's counters whenever the run looks at the site, and writes a ``ring`` line for each.

    Args:
        ids: each node's corosync id.
        stops: whether the fault is meant to be tolerated, and so must end if it isn't.
    """

    def __init__(self, observer: Observer, ids: Mapping[str, int], timeouts: Timeouts, *, stops: bool) -> None:
        self._observer = observer
        self._names = {number: name for name, number in ids.items()}
        """Corosync id → node."""
        self._timeouts = timeouts
        self._stops = stops
        """Whether the fault must end as soon as corosync's margin shrinks."""
        self._last: dict[str, Stats] = {}
        """Node → its corosync counters at the last reading."""
        self._silent: set[str] = set()
        """The nodes that didn't answer at the last reading."""
        self._due = 0
        """When to read again (mono ns)."""

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Read the counters before, during and after the block. Any poll of the site may raise what ``read`` does."""
        self._read_before_fault()
        heed_interrupt(self._observer.site.clock)
        self._observer.add_listener(self._look)
        try:
            yield
        finally:
            self._observer.remove_listener(self._look)
        self.read()

    def _read_before_fault(self) -> None:
        """Read the counters, twice if a node doesn't answer. Without them we would miss the first lost tokens.

        If a node stays silent, that prevents a fault which must end when corosync's margin shrinks (``_stops``).
        """
        answers = self._ask()
        if not all(isinstance(reading, Stats) for reading in answers.values()):
            answers |= {name: reading for name, reading in self._ask().items() if isinstance(reading, Stats)}
        for name, reading in answers.items():
            if isinstance(reading, Stats):
                self._last[name] = reading
            elif self._stops:
                raise StopAsked(f"we didn't inject the fault, because we can't watch corosync's margin ({reading})")
            else:
                self._tolerate(name, reading)

    def _tolerate(self, node: str, error: SiteError) -> None:
        self._observer.tolerate(f"we may miss that corosync's margin shrinks on {node}", error)

    def _look(self, view: View) -> None:
        if self._observer.site.clock.now().mono >= self._due:
            self.read()

    def read(self) -> None:
        """Journal each node's counters since the last reading. Raise only if corosync is meant to tolerate the fault.

        Raises:
            HarmSeen: corosync's margin has shrunk.
            StopAsked: a node didn't answer twice in a row, so nobody would see that.
        """
        findings: list[Finding] = []
        silent = {}
        for name, reading in self._ask().items():
            if isinstance(reading, SiteError):
                silent[name] = reading
                self._tolerate(name, reading)
                continue
            previous = self._last.get(name)
            self._last[name] = reading
            if previous is not None:
                line = self._line(name, previous, reading)
                line.write_to(self._observer.write)
                findings += self._dangers(line, reading)
        silent_twice = sorted(self._silent & silent.keys())
        self._silent = set(silent)
        if self._stops and findings:  # ``_stops``: corosync is meant to tolerate the fault
            raise harm_seen(*findings)
        if self._stops and silent_twice:
            raise StopAsked(f"we undid the fault, because we can't watch corosync's margin ({silent[silent_twice[0]]})")

    def _ask(self) -> dict[str, Stats | SiteError]:
        site = self._observer.site
        self._due = site.clock.now().mono + EVERY
        with one_pass(site.clock):  # so that all nodes are asked at the same time
            return site.nodes.tried(lambda node: stats(node, site.clock.deadline(PATIENCE)))

    def _line(self, name: str, before: Stats, now: Stats) -> RingLine:
        """Return the node's journal line: its token figures, and its slowest round trip between the two readings.

        Only links that corosync used count, because a spare one may share its NIC with the load.
        """
        line = RingLine(
            name,
            token=self._timeouts.token,
            token_wait=now.token_wait,
            tokens_lost=max(0, now.tokens_lost - before.tokens_lost),
            retransmits=max(0, now.retransmits - before.retransmits),
        )
        used = []  # for each link: the bounds of its round trip in ms, the peer's name and the link's number
        for peer, link_number in now.used_since(before):
            if peer not in self._names or self._names[peer] == name:
                continue
            if bounds := now.links[peer, link_number].round_trip_since(before.links[peer, link_number]):
                used.append((bounds, self._names[peer], link_number))
        if not used:
            return line
        (least, most), peer_name, link_number = max(used)
        return replace(line, peer=peer_name, link=link_number, least=round(least, 3), most=round(most, 3))

    def _dangers(self, line: RingLine, now: Stats) -> Iterator[Finding]:
        """Yield a finding for a lost or late token, a slow link, and each peer to which no link is up."""
        if line.tokens_lost or line.token_wait > TOKEN_WARNING * line.token:
            waited = f"it had waited {line.token_wait:.0f} ms of {line.token:.0f}"
            yield TOKEN_LATE(line.node, "the token timed out" if line.tokens_lost else waited)
        if line.least is not None and line.least > self._timeouts.round_trip:
            timeout = f"the token timeout is {line.token:.0f} ms"
            yield LINK_SLOW(line.node, timeout, peer=line.peer, milliseconds=line.least, link=line.link)
        reached = {peer for (peer, _), link in now.links.items() if link.connected}
        for peer, name in self._names.items():
            if name != line.node and peer not in reached:
                yield NO_LINK(line.node, peer=name)
