"""Ask each node itself, again and again: its quorum, its guests' processes, its boot id.

What the cluster says of a node may be wrong. A cut leaves SSH alone, so that the nodes on both sides can be asked.
"""

from contextlib import suppress

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import corosync
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import PROCESSES, Node, Processes
from pytest_pveha.observe.observer import Observer, View
from pytest_pveha.observe.watchers.polling import EVERY, NodePoller
from pytest_pveha.observe.watchers.streaks import Streaks
from pytest_pveha.observe.watchers.watchdog_log import WatchdogLog
from pytest_pveha.terms.placement import seen_name

WITNESS_TIMEOUT = 2.0
"""Seconds for each answer: a dead node must not delay the others."""

STARVING = 30 * SECOND
"""Nanoseconds without quorum after which the journal of a node's watchdog is read. It warns 50 s after its last feed,
which may be 10 s older than the cut; quorum is lost some seconds after the cut."""


class Witness:
    """Notes what each node does whenever the run looks at the site, and when the node could be asked."""

    def __init__(self, observer: Observer, nodes: Nodes) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._streaks = Streaks(observer.write, EVERY)
        self._logs: dict[str, WatchdogLog] = {}
        """Node that has lost quorum → the follower of its watchdog's log."""
        # forget earlier tests' values, so that this test's journal has them all
        observer.afresh("process/", *map(seen_name, ("quorate", "members", "votes", "device")))
        self._streaks.expect("api")
        self._turns = NodePoller(observer, nodes, self._ask, self._streaks)

    def __call__(self, view: View) -> None:
        """Record whether the API answered in this poll of the cluster, and ask the nodes whose turn it is."""
        now = self._clock.now().mono
        if view.manager is not None:
            self._streaks.add("api", "good", view.manager.asked.at.mono, now)
        else:
            self._streaks.add("api", "bad", now, now)
        self._turns.take()

    def ask_now(self) -> None:
        """Ask each node now."""
        self._turns.take_all()

    def stop(self) -> None:
        """Write when each node was seen."""
        self._turns.stop()
        for log in self._logs.values():
            log.stop()
        self._streaks.stop()

    def _ask(self, node: Node) -> None:
        """Record the node's guest processes and corosync votes.

        After 30 s without quorum, also follow its watchdog's log, because the node may lose those lines in its reset.
        """
        answers = node.ask_all(self._clock.deadline(WITNESS_TIMEOUT), PROCESSES, corosync.QUORUM)
        processes = answers.of(PROCESSES)
        self._observer.note_processes(node, processes)
        # without an answer of corosync it is not known whether the node is quorate
        with suppress(SiteError):
            self._note_votes(node, answers.of(corosync.QUORUM), processes)
        state_since = self._observer.began(seen_name("quorate", node=node.name))
        is_lasting = state_since is not None and self._clock.now().mono - state_since >= STARVING
        if (
            is_lasting
            and node.name not in self._logs
            and self._observer.last(seen_name("quorate", node=node.name)) == "no"
        ):
            self._logs[node.name] = WatchdogLog(self._observer, node)

    def _note_votes(self, node: Node, quorum: corosync.Quorum, processes: Processes) -> None:
        """Record the node's own view of quorum. One command read it with ``processes``, so those give the times."""
        for what, value in (
            (seen_name("quorate", node=node.name), "yes" if quorum.quorate else "no"),
            (seen_name("members", node=node.name), str(quorum.nodes)),
            (seen_name("votes", node=node.name), f"{quorum.total} of {quorum.expected}, {quorum.quorum} needed"),
            (seen_name("device", node=node.name), "none" if quorum.device is None else str(quorum.device)),
        ):
            self._observer.note(what, value, processes.asked_at, processes.answered_at, "ssh")
