"""Find each time that the cluster lost a node, and its kind. Only lines decide the kind; likelihood never does."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from math import inf
from typing import NamedTuple

from pytest_pveha.incident import causes
from pytest_pveha.incident.boots import SLACK, Boot, Bounds, LogEvent, around, between, is_unfiltered
from pytest_pveha.incident.members import DECISIONS, NOTICED, Absence, Members
from pytest_pveha.terms.ha_timers import FENCE_DELAY, LOCK, RECOVERED, RESET, ROUND, WATCHDOG_GIVEN_UP, WATCHDOG_RESETS

KINDS = {
    "reboot": ("{node} was rebooted cleanly.", ""),
    "shutdown": ("{node} was shut down cleanly.", ""),
    "unfinished-shutdown": (
        "{node} began to shut down, and no line shows that it finished.",
        "A filtered journal, or a file of syslog, also lacks the last lines of a clean shutdown.",
    ),
    "self-fenced": ("{node} lost quorum and fenced itself.", ""),
    "ha-daemon": ("An HA daemon of {node} failed, and the watchdog reset the node.", ""),
    "watchdog": ("The watchdog of {node} reset it.", "No line shows why the watchdog wasn't updated."),
    "kernel-crash": ("The kernel of {node} crashed.", ""),
    "stopped-without-quorum": (
        "{node} lost quorum, and then stopped.",
        "A node with HA guests then fences itself, but the journal ends before the watchdog's line.",
    ),
    "no-trace": (
        "{node} stopped without a trace.",
        "A power loss, a reset, a hang and a kernel panic look alike, and a journal may lose its last minutes.",
    ),
    "booted-again": (
        "{node} booted again. We can't tell how it went down.",
        "The text seems to be filtered or very short, so a clean reboot would look the same.",
    ),
    "power-off": ("{node} lost power or was switched off, says its BMC.", ""),
    "cut-off": ("{node} was without quorum, and was not reset.", ""),
    "left": ("Corosync on {node} was stopped, as in a clean shutdown.", "Its journal doesn't show the rest."),
    "unknown": (
        "{node} dropped out of the cluster.",
        "Its journal is missing, ends too early or doesn't say why. More guests may be down than are listed.",
    ),
}
"""Each kind's headline, and what can't be told."""
CLEAN = ("reboot", "shutdown")
_FIRES = ("watchdog-expired", "daemon-ended", "mux-ended")


@dataclass(slots=True)
class NodeLoss:
    """The loss of one node."""

    node: str
    kind: str
    began: Bounds
    """When the shutdown or the failure began."""
    stopped: Bounds | None = None
    """When the node stopped running; None unless that is known."""
    boot: Boot | None = None
    """The boot in which it began."""
    booted: float = inf
    back: float = inf
    """When it was a member again."""
    fenced: LogEvent | None = None
    bmc: list[str] = field(default_factory=list)
    """Sentences about its BMC's log."""
    cause: causes.LossCause | None = None
    by_test: bool = False

    @property
    def planned(self) -> bool:
        return self.kind in CLEAN and self.cause is None

    @property
    def headline(self) -> str:
        """Its sentences, with the field ``node``."""
        what = "{node} stopped suddenly." if self.kind == "no-trace" and self.is_explained else KINDS[self.kind][0]
        return f"{what} {causes.CAUSES[self.cause.name]}" if self.cause else what

    @property
    def is_explained(self) -> bool:
        return self.cause is not None or self.by_test

    @property
    def brief(self) -> bool:
        """Whether it was over too soon for HA to act, and no line shows a reset."""
        return self.stopped is None and self.began.low > -inf and self.back - self.began.high < FENCE_DELAY


class _Ending(NamedTuple):
    """How a boot ended. The fields are those of ``NodeLoss``."""

    kind: str
    began: Bounds
    stopped: Bounds


def losses(members: Members) -> list[NodeLoss]:
    """Return all losses of nodes, oldest first, each with HA's fence if there was one.

    A loss is the end of a boot, or else an absence from the cluster that the node or a quorate witness logged.
    """
    found: list[NodeLoss] = []
    for node in members.nodes:
        boots = members.journals.boots.get(node, [])
        absences = members.absences[node]
        boot_ends = [
            loss
            for boot, next_boot in zip_longest(boots, boots[1:])
            if (loss := _loss_at_end(members, boot, next_boot))
        ]
        certain = [absence for absence in absences if absence.certain]
        unexplained = [absence for absence in certain if not any(_explains(end, absence) for end in boot_ends)]
        of_node = boot_ends + [_absent(members, witnessed) for witnessed in _overlapping(unexplained)]
        of_node.sort(key=lambda loss: loss.began.high)
        for loss, later in zip_longest(of_node, of_node[1:]):
            _add_fence(members, loss, min(loss.back + RECOVERED, later.began.high if later else inf))
        found += of_node
    return sorted(found, key=lambda loss: loss.began.high)


def _explains(end: NodeLoss, absence: Absence) -> bool:
    return end.began.low <= absence.line.at <= end.booted + NOTICED and absence.line.at <= end.back


def _overlapping(absences: Sequence[Absence]) -> Iterator[list[Absence]]:
    """Group the absences that overlap in time: they are one loss, seen by several witnesses."""
    group: list[Absence] = []
    for absence in absences:
        if group and absence.line.at > min(earlier.until for earlier in group):
            yield group
            group = []
        group.append(absence)
    if group:
        yield group


def _agreed(absences: Sequence[Absence]) -> Bounds:
    """Return the narrowest bounds among the witnesses that noticed the loss first."""
    first = min(absence.began.high for absence in absences)
    earliest = [absence.began for absence in absences if absence.began.low <= first]
    return min(earliest, key=lambda began: began.high - began.low)


def _absent(members: Members, absences: Sequence[Absence]) -> NodeLoss:
    """Return the loss that these overlapping absences show, for a node whose journal has no end of a boot then.

    Its kind is ``cut-off`` if the node ran on without quorum, ``left`` if its corosync was stopped cleanly, and
    otherwise ``unknown``.
    """
    node = absences[0].node
    began = _agreed(absences)
    back = min(absence.until for absence in absences)
    boots = members.journals.boots.get(node, [])
    boot = next((boot for boot in reversed(boots) if boot.first <= began.high), None)
    logged_until = -inf
    if boot is not None:
        logged_until = members.journals.reach(node).high if boot is boots[-1] else boot.last
    logged_own_absence = any(absence.line.node == node for absence in absences)
    # it kept logging until its return, or for longer than a watchdog would have let it
    if logged_own_absence and logged_until >= min(back - SLACK, began.high + RESET):
        kind = "cut-off"
    elif all(absence.announced for absence in absences):
        kind = "left"
    else:
        kind = "unknown"
    if boots and began.high < boots[0].first < back and boots[0].of("kernel", "journal"):  # only the new boot is kept
        booted = boots[0].first
        return NodeLoss(node, kind, began, stopped=around(began.low, booted), booted=booted, back=back)
    return NodeLoss(node, kind, began, boot=boot, back=back)


def _add_fence(members: Members, loss: NodeLoss, until: float) -> None:
    """Set the line before ``until`` that shows HA's fence of the node, and narrow the time of the node's stop by it.

    Without the fence's own line, HA's first decision about one of the node's guests stands for it.
    """
    fences = between(members.events, loss.began.high - SLACK, until, "fenced")
    loss.fenced = next((fence for fence in fences if fence.about[0] == loss.node), None)
    if loss.fenced is None:
        decisions = between(members.events, loss.began.high - SLACK, until, *DECISIONS)
        loss.fenced = next((line for line in decisions if line.about[1] == loss.node), None)
    if loss.fenced and loss.kind != "cut-off":  # a fence implies that its watchdog was armed
        low, high = loss.stopped or (loss.began.low, inf)
        # a node that shut down was off by the fence; any other was reset by its watchdog
        shut_down = loss.kind in (*CLEAN, "unfinished-shutdown")
        latest_stop = loss.fenced.at if shut_down else loss.began.high + RESET
        is_wider_than_a_reset = high - low > RESET
        if is_wider_than_a_reset and latest_stop > low + 2 * SLACK:
            high = min(high, latest_stop)
        loss.stopped = Bounds(low, high)


def _loss_at_end(members: Members, boot: Boot, next_boot: Boot | None) -> NodeLoss | None:
    """Return the loss with which a boot ended; None if it is the last boot, and nothing shows that the node stopped.

    An absence from the cluster is ``certain`` if its witness had quorum, so those are preferred for dating the loss.
    """
    booted = next_boot.first if next_boot else inf
    absences = [absence for absence in members.absences[boot.node] if _is_at_end(absence, boot, next_boot)]
    shows_shutdowns = _shows_shutdowns(members, boot, next_boot, absences)
    certain = [absence for absence in absences if absence.certain]
    kind, began, stopped = _ending(members, boot, certain or absences, booted, complete=shows_shutdowns)
    if next_boot is None and (stopped.high == inf or members.journals.live):  # a node that we have asked is running
        return None
    # it had stopped by the next boot at the latest
    stopped = Bounds(stopped.low, max(stopped.low, min(stopped.high, booted + SLACK)))
    back_at = [absence.until for absence in absences]  # moments at which a journal shows it as a member again
    if next_boot:
        back_at += [line.at for line in next_boot.of("quorate")]
    cause = _cause_of_end(boot, next_boot, kind, began)
    return NodeLoss(boot.node, kind, began, stopped, boot, booted, back=min(back_at, default=inf), cause=cause)


def _is_at_end(absence: Absence, boot: Boot, next_boot: Boot | None) -> bool:
    """Return whether the node's absence was noticed around the end of this boot, and lasted until the next one."""
    booted = next_boot.first if next_boot else inf
    # a node that is certainly out may keep logging until its watchdog resets it
    earliest_notice = max(boot.first, boot.last - (LOCK if absence.certain else SLACK))
    noticed_then = earliest_notice <= absence.line.at <= booted + NOTICED
    lasted = absence.until >= (booted if next_boot else boot.last) - SLACK
    return noticed_then and absence.began.low <= booted and lasted


def _cause_of_end(boot: Boot, next_boot: Boot | None, kind: str, began: Bounds) -> causes.LossCause | None:
    if boot.of("going-down", "gone-down"):
        return causes.of_shutdown(boot, began.high)
    if kind in ("self-fenced", "ha-daemon", "booted-again"):  # they name their cause, or may have been planned
        return None
    return causes.of_stop(boot, next_boot)


def _shows_shutdowns(members: Members, boot: Boot, next_boot: Boot | None, absences: Sequence[Absence]) -> bool:
    """Return whether the lack of a shutdown's lines means that there was none.

    It does unless the text was exported with a filter. Even then, it does if the node left corosync's membership
    unannounced, or if its next boot reports an unclean end.
    """
    if next_boot is None or members.journals.live or is_unfiltered([boot, next_boot]):
        return True
    left_without_notice = any(absence.line.kind == "ring" and not absence.announced for absence in absences)
    return left_without_notice or any(line.kind == "unclean" for line in causes.reports(next_boot))


def _ending(members: Members, boot: Boot, absences: Sequence[Absence], booted: float, *, complete: bool) -> _Ending:
    """Return the kind of a boot's end, when that began, and when the node stopped.

    The first evidence in this order decides: a shutdown, a kernel crash, the watchdog's line, a loss of quorum.

    Args:
        absences: how the journals show it dropping out of the cluster then.
        booted: when the next boot began.
        complete: whether a shutdown would show. If not, the node may have run for days after its last line.
    """
    last = boot.last
    drop_out = _agreed(absences) if absences else None
    last_alive = max(last, drop_out.low) if drop_out else last
    open_end = around(last_alive, inf)  # the bounds of its stop if no line dates that
    watchdog_lines = between(boot.events, last_alive - 3 * WATCHDOG_RESETS, inf, *_FIRES)
    announced = any(absence.announced for absence in absences if absence.line.node != boot.node)
    if boot.of("gone-down") or (boot.of("going-down") and not watchdog_lines):
        return _shutdown(boot, open_end, announced=announced)

    quorum_loss = _lost_quorum(members, boot, watchdog_lines[0].at if watchdog_lines else last)
    crashes = between(boot.events, last_alive - RESET, quorum_loss.line.at if quorum_loss else inf, "crashed")
    if crashes and (drop_out or watchdog_lines or _looks_fatal(crashes[-1], boot, complete=complete)):
        return _crash(boot, crashes, drop_out, open_end)
    if watchdog_lines:
        kind, began = _why_fired(boot, watchdog_lines[0], quorum_loss, drop_out)
        return _Ending(kind, began, around(last, max(last, watchdog_lines[0].at + WATCHDOG_GIVEN_UP)))
    if not complete and between(boot.events, last - ROUND, inf, "cluster-stopped"):  # that costs its quorum, too
        return _Ending("left", drop_out or around(last, last), open_end)
    if quorum_loss and quorum_loss.until >= booted - SLACK:
        return _without_quorum(boot, quorum_loss, booted, open_end)
    kind = "no-trace" if complete else "booted-again"
    return _Ending("left" if announced else kind, _silent_begin(boot, drop_out, booted), open_end)


def _looks_fatal(crash: LogEvent, boot: Boot, *, complete: bool) -> bool:
    """Return whether the kernel's line is a panic, or one of the last lines of a complete journal."""
    return "panic" in crash.text or (complete and crash.at > boot.last - ROUND)


def _silent_begin(boot: Boot, drop_out: Bounds | None, booted: float) -> Bounds:
    """Return when a loss began of which the node logged nothing: as others saw it, or else between its two boots."""
    if drop_out is None:
        return around(boot.last, booted)
    if drop_out.low == -inf:
        return around(boot.last, min(drop_out.high, booted))
    return drop_out


def _shutdown(boot: Boot, open_end: Bounds, *, announced: bool) -> _Ending:
    """Return the end of a boot that began to shut down: a reboot, a shutdown, or one that no line shows to finish.

    ``open_end`` are the bounds of the node's stop if no line dates it. ``announced`` means that others saw the node
    leave cleanly.
    """
    shutdown_lines = boot.of("going-down", "gone-down")
    power_key_presses = between(boot.events, shutdown_lines[0].at - NOTICED, shutdown_lines[0].at, "key")
    request = power_key_presses[0] if power_key_presses else shutdown_lines[0]
    asked = around(request.at - ROUND, request.at)  # a request takes seconds to reach logind
    finished = boot.of("gone-down") or announced or boot.last_line.text.startswith("Journal stopped")
    if not finished:
        return _Ending("unfinished-shutdown", asked, open_end)
    kind = "reboot" if any("reboot" in line.text.lower() for line in shutdown_lines) else "shutdown"
    return _Ending(kind, asked, around(boot.last, boot.last + LOCK))  # journald ends before the unmounts


def _crash(boot: Boot, crashes: Sequence[LogEvent], dropped: Bounds | None, open_end: Bounds) -> _Ending:
    """Return the end of a boot whose kernel crashed. Only a panic, or a drop from the cluster, dates the stop."""
    stopped = open_end
    if dropped:
        stopped = around(boot.last, max(boot.last, dropped.high) + RESET)
    elif "Kernel panic" in crashes[-1].text:
        stopped = around(boot.last, boot.last + RESET)
    return _Ending("kernel-crash", around(crashes[0].at, crashes[0].at), stopped)


def _without_quorum(boot: Boot, quorum_loss: Absence, booted: float, open_end: Bounds) -> _Ending:
    """Return the end of a boot that never got its quorum back.

    The node fenced itself if it booted again, and its journal ends before the reset that the watchdog's last warning
    announced. Otherwise we only know that it stopped, within ``open_end``.
    """
    warnings = between(boot.events, quorum_loss.line.at, inf, "watchdog-near-miss")
    if warnings and booted < inf:
        reset = warnings[-1].at + ROUND + WATCHDOG_GIVEN_UP
        if boot.last < reset:
            return _Ending("self-fenced", quorum_loss.began, around(boot.last, reset))
    return _Ending("stopped-without-quorum", quorum_loss.began, open_end)


def _lost_quorum(members: Members, boot: Boot, at: float) -> Absence | None:
    """Return the node's own loss of quorum that can explain its reset ``at`` that moment; None if there is none.

    Quorum may have returned in the last two rounds before, which is too late for HA to feed the watchdog again.
    """
    # an older loss, or one before the watchdog was fed again, can't be the cause
    since = max([at - LOCK, boot.first, *(line.at for line in between(boot.events, at - LOCK, at, "averted"))])
    for absence in reversed(members.absences[boot.node]):
        if absence.line.node == boot.node and since <= absence.line.at <= at and absence.until > at - 2 * ROUND:
            return absence
    return None


def _why_fired(boot: Boot, fire: LogEvent, quorum_loss: Absence | None, dropped: Bounds | None) -> tuple[str, Bounds]:
    """Return the kind of a loss that ended in the watchdog's reset, and when the failure began.

    ``fire`` is the watchdog's line, and ``dropped`` says when the node dropped out of the cluster.
    """
    if fire.kind != "watchdog-expired":  # the other lines say that a daemon ended with the watchdog armed
        return "ha-daemon", around(fire.at, fire.at)
    if quorum_loss:
        return "self-fenced", quorum_loss.began
    if dropped and dropped.high < fire.at - FENCE_DELAY / 2:  # its corosync hung, and so logged nothing
        return "self-fenced", dropped
    # the watchdog expires FENCE_DELAY after its last update
    last_update = around(fire.at - FENCE_DELAY - ROUND, fire.at - FENCE_DELAY + ROUND)
    cluster_trouble = between(
        boot.events, last_update.low, fire.at, "token", "retransmits", "messages-late", "lock-lost", "ring"
    )
    daemon_failures = between(boot.events, last_update.low, fire.at, "daemon-failed")
    stayed_member = dropped is not None and dropped.low > fire.at - ROUND and not cluster_trouble
    # if the cluster was well until the end, only an HA daemon can have stopped feeding the watchdog
    return "ha-daemon" if stayed_member or daemon_failures else "watchdog", last_update
