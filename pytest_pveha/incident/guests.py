"""When and where the guests of an outage were started again."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf

from pytest_pveha.incident.boots import SLACK, Bounds, LogEvent, around, between
from pytest_pveha.incident.losses import CLEAN, NodeLoss
from pytest_pveha.incident.members import DECISIONS, Members
from pytest_pveha.incident.patterns import OF_GUESTS
from pytest_pveha.terms.ha_timers import LOCK, RECOVERED, ROUND

LIFE = tuple(kind.name for kind in OF_GUESTS)


@dataclass(slots=True)
class Restart:
    """What became of one guest."""

    sid: str
    source: str
    ran: bool
    """Whether a line shows that it ran before."""
    stopped: Bounds
    after: Bounds
    """Seconds until its start: from the node's failure, or from its own stop in a clean shutdown."""
    target: str | None = None
    started: Bounds | None = None
    lines: list[LogEvent] = field(default_factory=list)
    name: str = ""
    rto: float | None = None
    forecast: Bounds | None = None

    @property
    def down(self) -> Bounds | None:
        """Seconds for which it didn't run. A node that is cut off runs its guests until the reset."""
        return self.started and self.started.since(self.stopped)

    def down_at(self, at: float) -> bool:
        return self.stopped.low <= at and (self.started is None or at <= self.started.high)

    @property
    def rto_missed(self) -> bool:
        """Whether that is proven. False proves nothing, because no log shows the guest's boot."""
        return self.ran and self.rto is not None and self.after.low > self.rto

    @property
    def forecast_held(self) -> bool | None:
        """Whether its bounds overlap the forecast; None without one, or if they are open."""
        if self.forecast is None:
            return None
        if self.after.low > self.forecast.high or self.after.high < self.forecast.low:
            return False
        return True if self.after.low > 0 and self.after.high < inf else None


class GuestLogs:
    """The lines about each guest."""

    def __init__(self, members: Members) -> None:
        """Sort the lines about starts, stops, HA's decisions and finished live migrations by their guest's id."""
        self._members = members
        self._lines: dict[str, list[LogEvent]] = defaultdict(list)
        # ``about`` begins with the guest; of a finished task, it has the task's type and the VMID
        for event in members.events:
            if event.kind in (*LIFE, *DECISIONS, "was-off", "requested"):
                self._lines[event.about[0]].append(event)
            elif event.kind == "work-done" and event.about[0] == "qmigrate" and event.text.endswith(" OK"):
                self._lines[f"vm:{event.about[1]}"].append(event)

    def of(self, loss: NodeLoss) -> Iterator[Restart]:
        """Yield the guests that the loss stopped, in the order of their VMIDs, as far as any line names them."""
        if loss.stopped is None and loss.fenced is None:
            return
        for sid in sorted(self._lines, key=lambda sid: (len(sid), sid[3:])):
            if restart := self._restart(sid, loss):
                yield restart

    def after_death(self, sid: str, evidence: list[LogEvent], stopped: Bounds, *, ran: bool) -> Restart:
        """Return whether, when and where a guest started again that ``evidence`` shows to be down on a running node."""
        node = evidence[0].node
        died = next(line.at for line in reversed(evidence) if sid in line.about)
        attempt, failures = _start(between(self._lines[sid], died, inf, *LIFE))
        shown = [*evidence, *failures[:1], *attempt[-1:]]
        # until then we have all nodes' journals, so a start can't have been missed
        seen_until = max(died, min(self._members.journals.reach(member).high for member in self._members.nodes))
        if not attempt:
            return Restart(sid, node, ran, stopped, after=around(seen_until, inf).since(stopped), lines=shown)
        first = attempt[0]
        stayed = first.node == node and not failures  # after a failure, HA may have tried a node that we don't see
        started = around(first.at if stayed else min(first.at, seen_until), attempt[-1].at)
        return Restart(
            sid, node, ran, stopped, after=started.since(stopped), target=first.node, started=started, lines=shown
        )

    def failed_starts(self, sid: str, until: float) -> list[LogEvent]:
        """Return the failures in the minutes before that moment, since the guest last ran."""
        lines = between(self._lines[sid], until - RECOVERED, until)
        ran = max((line.at for line in lines if line.kind == "started"), default=-inf)
        return between(lines, ran, until, "not-started")

    def _restart(self, sid: str, loss: NodeLoss) -> Restart | None:
        """Return when the loss stopped a guest, and when and where it started again; None if no line shows a stop."""
        lines = self._lines[sid]
        node_stopped = loss.stopped or Bounds(loss.began.low, inf)
        lines_around_fence = _around_fence(lines, loss)
        # HA's decisions on where the guest goes; ``about[1]`` is the fenced node
        decisions = [line for line in lines_around_fence if line.kind in DECISIONS and line.about[1] == loss.node]
        lost_node_lines = _on_lost_node(lines, loss, until=max(node_stopped.low + SLACK, loss.began.low))
        stop_lines = between(lost_node_lines, loss.began.low, inf, "stopping", "ended", "work-done")
        if any(line.kind in ("was-off", "work-done") for line in (*stop_lines, *lines_around_fence[:1])):
            return None  # it was stopped, or left by live migration

        ran_elsewhere = _ran_elsewhere(lines, loss)
        last_seen_running = bool(lost_node_lines) and lost_node_lines[-1].kind in ("started", "spawned")
        ran = bool(decisions or stop_lines) or (last_seen_running and not ran_elsewhere)
        stopped = _guest_stopped(stop_lines, loss, node_stopped)
        earliest_start = decisions[0].at - SLACK if decisions else stopped.low
        attempt, failures = _start(between(lines, earliest_start, inf, *LIFE))
        # a guest that wasn't seen running counts only if the node started it by itself after its boot
        if not ran:
            left_no_trace = not lost_node_lines and not ran_elsewhere
            if not (left_no_trace and attempt and self._at_boot(attempt[0], loss)):
                return None

        started, target = self._when_and_where(loss, stopped, decisions, attempt)
        # count from the guest's own stop in a clean shutdown, and otherwise from the node's failure
        until_start = started.since(stopped if loss.kind in CLEAN and stop_lines else loss.began)
        quoted = [*decisions[:1], *decisions[-1:], *failures[:1]]
        if started.high == inf:
            return Restart(sid, loss.node, ran, stopped, until_start, target, started=None, lines=quoted)
        return Restart(sid, loss.node, ran, stopped, until_start, target, started, lines=quoted + attempt[-1:])

    def _when_and_where(
        self, loss: NodeLoss, stopped: Bounds, decisions: list[LogEvent], attempt: list[LogEvent]
    ) -> tuple[Bounds, str | None]:
        """Return the bounds of a guest's start, and its node if known. A node without a journal may have started it.

        ``decisions`` are HA's lines on where it goes, and ``attempt`` the lines of its first successful start.
        """
        begin = decisions[-1].at if decisions else stopped.low
        ha_target = decisions[-1].about[-1] if decisions and decisions[-1].kind != "no-node" else None
        first = attempt[0] if attempt else None
        # a start that no line shows can't have happened before then
        seen_until = min(self._seen_until(node, loss, begin) for node in self._possible_nodes(loss, ha_target, first))
        if first and first.at <= seen_until:
            return around(first.at, attempt[-1].at), first.node
        if ha_target or first is None:
            return around(seen_until if seen_until < inf else begin, inf), ha_target
        return around(seen_until, attempt[-1].at), None

    def _possible_nodes(self, loss: NodeLoss, ha_target: str | None, first: LogEvent | None) -> list[str]:
        """Return the nodes that may have started a guest first, by HA's choice and the first start that we see."""
        if ha_target:
            if first is None or first.node == ha_target:
                return [ha_target]
        elif first and (first.unit == "pve-guests" or first.at < loss.began.low + LOCK):
            return [first.node]  # it isn't under HA, or no fence was possible yet
        return self._members.nodes

    def _seen_until(self, node: str, loss: NodeLoss, begin: float) -> float:
        """Return the moment up to which the node's journal would show a guest's start after ``begin``.

        That is ``begin`` if its journal starts later. Otherwise it is the next end of a boot, whose last lines may be
        lost, or else the end of the journal.
        """
        journals = self._members.journals
        boots = journals.boots.get(node, [])
        if node == loss.node:
            begin = max(begin, loss.back)  # no guest starts without quorum
        if not boots or boots[0].first > begin + ROUND:
            return begin
        # another node can start the guest only after the lost node's lock has expired
        earliest_start = begin if node == loss.node else max(begin, loss.began.low + LOCK)
        # the end of a boot counts only with quorum, because no guest starts without it
        boot_ends = (
            boot.last for boot in boots[:-1] if boot.last > earliest_start and self._members.quorate(node, boot.last)
        )
        return next(boot_ends, max(begin, journals.reach(node).high))

    def _at_boot(self, line: LogEvent, loss: NodeLoss) -> bool:
        """Return whether the lost node made this start by itself after its boot: by "Start at boot" or its LRM.

        The LRM's start counts only if the node wasn't fenced, soon after it rejoined (``loss.back``), and if no
        failover or request explains it.
        """
        boots = self._members.journals.boots.get(loss.node, [])
        if line.node != loss.node or not any(loss.booted == boot.first <= line.at <= boot.last for boot in boots):
            return False
        by_ha = line.unit == "pve-ha-lrm" and not loss.fenced and line.at <= loss.back + RECOVERED
        failover_or_request = between(self._lines[line.about[0]], loss.booted, line.at, "recovered", "requested")
        return (by_ha and not failover_or_request) or line.unit == "pve-guests"


def _around_fence(lines: list[LogEvent], loss: NodeLoss) -> list[LogEvent]:
    """Return a guest's lines from the time in which HA fenced the node and recovered its guests."""
    if not loss.fenced:
        return []
    return between(lines, max(loss.fenced.at - RECOVERED, loss.began.low), loss.back + LOCK)


def _on_lost_node(lines: list[LogEvent], loss: NodeLoss, until: float) -> list[LogEvent]:
    """Return a guest's starts, stops and migrations that the lost node logged in its last boot."""
    if not loss.boot:
        return []
    return [line for line in between(lines, loss.boot.first, until, *LIFE, "work-done") if line.node == loss.node]


def _ran_elsewhere(lines: list[LogEvent], loss: NodeLoss) -> bool:
    """Return whether a guest ran on another node when the loss began."""
    starts = between(lines, -inf, loss.began.low, "started", "spawned")
    if not starts or starts[-1].node == loss.node:
        return False
    ends = between(lines, starts[-1].at, loss.began.low, "ended")  # a failed migration leaves the guest where it was
    return all(line.node != starts[-1].node for line in ends)


def _guest_stopped(during: list[LogEvent], loss: NodeLoss, node_stopped: Bounds) -> Bounds:
    """Return when a guest stopped: by its own lines ``during`` the loss, or else with its node."""
    if ends := [line.at for line in during if line.kind == "ended"]:
        return around(during[0].at if during[0].kind == "stopping" else loss.began.low, ends[0])
    if during:
        return Bounds(during[0].at - SLACK, node_stopped.high)
    return node_stopped


def _start(lines: list[LogEvent]) -> tuple[list[LogEvent], list[LogEvent]]:
    """Return the lines of the first start that succeeded, and the failures before it.

    A start at boot logs no end of its task. Then the guest's unit counts, unless it ends at once.
    """
    attempt: list[LogEvent] = []
    failures: list[LogEvent] = []
    for line in lines:
        same_node = bool(attempt) and line.node == attempt[0].node
        if line.kind == "started" and same_node:
            return [*attempt, line], failures
        if line.kind == "not-started":
            failures.append(line)
            attempt = []
        elif line.kind == "ended" and same_node and _ends_at_once(attempt, line, lines):
            attempt = []
        elif _has_spawned(attempt):
            break
        elif line.kind in ("starting", "spawned") and same_node:
            attempt.append(line)
        elif line.kind == "starting":
            attempt = [line]
    return (attempt if _has_spawned(attempt) else []), failures


def _has_spawned(attempt: list[LogEvent]) -> bool:
    return bool(attempt) and attempt[-1].kind == "spawned"


def _ends_at_once(attempt: list[LogEvent], end: LogEvent, lines: list[LogEvent]) -> bool:
    """Return whether the end of a guest's unit means that this attempt to start it failed."""
    return end.at < attempt[-1].at + ROUND or bool(between(lines, end.at, end.at + ROUND, "not-started"))
