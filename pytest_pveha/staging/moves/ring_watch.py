"""Read corosync's journals while guests migrate. A migration that fills its network can get a node fenced."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes.logs import searched_journal
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.audits.logs import RING_NEWS
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.failover.evacuation import Evacuation
from pytest_pveha.observe.logs.bad_log_lines import HEADLINES, Headline, quoted, search_options
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.second_try import with_second_try
from pytest_pveha.staging.moves.planned_moves import shares_only_link
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.move_harm import RING_SHAKEN

CALM = 30.0
"""Seconds for which corosync must have been steady before another guest goes home."""

_MOST_LINES = 200

_KINDS = (
    *(HEADLINES[name] for name in RING_NEWS),
    replace(HEADLINES["member-lost"], name="new-membership", words="A new membership"),
)
_ALL_BUT_LINKS = tuple(kind for kind in _KINDS if kind.name != "link-down")
"""What shows that the ring itself is unsteady. A spare link may flap for days while another one carries it."""


class RingWatch:
    """What corosync logs from now on. Our faults and the nodes' boots come before that, so their lines don't count."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._site = observer.site
        self._began = self._site.clock.now().mono
        self._members = self._online()

    def findings(self) -> list[Finding]:
        """Return a finding for each node whose corosync has complained, with its first line of each kind."""
        findings = []
        for node in self._site.nodes.named(sorted(self._members)):
            read = partial(_complaints, node, self._observer, self._began, _KINDS)
            unread = f"we would miss it if the migrations had disturbed corosync on {node.name}"
            if lines := with_second_try(read, self._observer.tolerate, unread):
                findings.append(RING_SHAKEN(node.name, "; ".join(map(quoted, lines))))
        return [] if findings and self._has_a_node_come_or_gone() else findings

    def _online(self) -> set[str]:
        read = self._site.cluster.online_nodes
        return set(with_second_try(read, self._observer.tolerate, "we read all journals") or self._site.nodes.names)

    def _has_a_node_come_or_gone(self) -> bool:
        """Return whether a node's boot or loss explains the lines. A lost node has a finding of its own."""
        watched = (self._site.clock.now().mono - self._began) / SECOND
        ages = self._site.nodes.answering(lambda node: node.uptime()[0].seconds)
        return self._online() != self._members or any(age < watched for age in ages.values())


def await_calm(observer: Observer) -> str:
    """Wait until corosync has been steady for a while. Return why no guest may migrate; empty if one may."""
    site = observer.site

    def is_calm(_: Observer) -> Answer:
        since = site.clock.now().mono - round(CALM * SECOND)
        for node in site.nodes.named(site.cluster.online_nodes()):
            if lines := _complaints(node, observer, since, _ALL_BUT_LINKS):
                return no(f"{node.name} logs “{quoted(lines[0])}”")
        return yes("")

    try:
        wait_until(Condition("corosync is steady again", is_calm), STALLED, observer, every=10.0)
    except (NotMet, CantTell) as error:
        return f"corosync wasn't seen to be steady, so another migration could get a node fenced: {error.last_seen}"
    return ""


def unsteadiness(observer: Observer, node: str, since: int) -> str:
    """Return the first line since then (mono ns) in which the node's corosync was unsteady; empty if we saw none."""
    read = partial(_complaints, observer.site.nodes[node], observer, since, _ALL_BUT_LINKS)
    lines = with_second_try(read, observer.tolerate, f"we would miss it if corosync were disturbed on {node}")
    return quoted(lines[0]) if lines else ""


def _complaints(node: Node, observer: Observer, since: int, kinds: Sequence[Headline]) -> list[JournalLine]:
    """Return the node's first line of each of these kinds since then (mono ns). Raises SiteError."""
    clock = observer.site.clock
    ahead = node.clock_offset().offset
    now = clock.now()
    its_now = now.utc / SECOND + ahead
    its_since = its_now - (now.mono - since) / SECOND
    options = search_options(kinds)
    lines = searched_journal(node, its_since, its_now + READ, clock.deadline(3 * READ), *options, most=_MOST_LINES)
    first_lines = []
    for kind in kinds:
        matching = [line for line in lines if kind.matches(line)]
        if kind.enough(matching):
            first_lines.append(matching[0])
    return first_lines


def shared_link(observer: Observer, evacuations: Iterable[Evacuation]) -> Iterator[str]:
    """Yield the plan's line about migrations over the NIC of corosync's only link."""
    nodes = set[str]()
    for evacuation in evacuations:
        if evacuation.moves:
            nodes.update((evacuation.node, *evacuation.moves.values()))
    with suppress(SiteError):  # the run then migrates one guest at a time, and says why
        if nodes and shares_only_link(observer.site, nodes):
            yield (
                "migrations share a NIC with corosync's only link, so a full link could get a node fenced; "
                "guests move one at a time, and no further one leaves if corosync complains"
            )
