"""Join the losses that began together into outages, each with its chain of events and what ran before."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from math import inf

from pytest_pveha.incident import causes, clocks, patterns
from pytest_pveha.incident.boots import SLACK, Boot, Bounds, LogEvent, NodeLogs, between
from pytest_pveha.incident.deaths import DEATHS, LoggedDeath, deaths
from pytest_pveha.incident.guests import GuestLogs, Restart
from pytest_pveha.incident.losses import CLEAN, NodeLoss, losses
from pytest_pveha.incident.members import Members
from pytest_pveha.incident.unrelated_errors import LoggedTrouble, troubles
from pytest_pveha.terms import tasks
from pytest_pveha.terms.ha_timers import RECOVERED, ROUND

JUST_BEFORE = 600.0
LONGEST_TASK = 86400.0
_WORK = {"Backup": "backup", tasks.BACKUP: "backup job", **dict.fromkeys(tasks.MIGRATIONS, "migration")}
_NOT_OWN_STEPS = frozenset(
    {"ring", "offline", "master", "fenced", "recovered", "kept", "no-node"}
    | {"vanished", "member-lost", "fencing", "was-off", "frozen", "reset-note"}
    | {kind.name for kind in patterns.OF_GUESTS}
)
"""The kinds in a lost node's journal that are about other nodes, about guests, or about an earlier boot."""


@dataclass(frozen=True, slots=True)
class OutageStep:
    """Something that happened, and the line that shows it."""

    says: str
    line: LogEvent


@dataclass(frozen=True, slots=True)
class PastOutage:
    losses: list[NodeLoss]
    guests: list[Restart]
    chain: list[OutageStep]
    before: list[OutageStep]
    death: str | None = None
    """How its only guest died, if no node was lost."""
    by_test: bool = False
    """Whether it began during the faults of one of our own tests."""

    @property
    def began(self) -> Bounds:
        return _began(self.losses) if self.losses else self.guests[0].stopped

    @property
    def planned(self) -> bool:
        return bool(self.losses) and all(loss.planned for loss in self.losses)

    @property
    def over(self) -> bool:
        """Whether lines show the return of all its nodes and guests."""
        nodes_back = all(min(loss.back, loss.booted) < inf for loss in self.losses)
        return nodes_back and all(guest.started for guest in self.guests)

    @property
    def headline(self) -> str:
        """What happened, in whole sentences: how the guest died, or how each node was lost. Equal losses share one."""
        said = []
        if self.death:
            said.append(DEATHS[self.death].format(sid=self.guests[0].sid, node=self.guests[0].source))
        for headline in dict.fromkeys(loss.headline for loss in self.losses):
            first, *others = (loss.node for loss in self.losses if loss.headline == headline)
            said.append(headline.format(node=first))
            if others:
                said.append(f"The same happened to {', '.join(others)}.")
        if self.by_test:
            said.append("That was during a test of pytest-pveha.")
        return " ".join(said)


@dataclass(slots=True)
class Incident:
    """The result of ``pveha incident``."""

    journals: NodeLogs
    since: float
    at: float
    outages: list[PastOutage]
    brief: list[NodeLoss]
    cluster: str = ""
    site: str = ""
    simulated: bool = False
    troubles: list[LoggedTrouble] = field(default_factory=list)

    @property
    def losses(self) -> list[NodeLoss]:
        """The losses of all outages."""
        return [loss for outage in self.outages for loss in outage.losses]

    @property
    def doubts(self) -> list[LoggedTrouble]:
        """The troubles that may have been outages."""
        return [trouble for trouble in self.troubles if trouble.grave or trouble.open_end]

    @property
    def verdict(self) -> str:
        """``outage`` if there was one; ``unknown`` if the journals can't rule one out; else ``warning`` or ``ok``.

        They can't if they show grave trouble, have bad lines without a date or cut by a pager, or are missing or too
        old. Harmless trouble and brief losses of nodes only warn.
        """
        journals = self.journals
        if self.outages:
            return "outage"
        ends_early = any(journals.reach(node).high < self.since for node in journals.boots)
        if self.doubts or journals.undated or journals.cut or journals.missing or ends_early:
            return "unknown"
        return "warning" if self.troubles or self.brief else "ok"


def examine(journals: NodeLogs, since: float, now: float) -> Incident:
    """Align the journals' clocks, and return the outages that weren't over at ``since``, with all other trouble.

    Losses of nodes that began together form one outage, and a guest's death on a running node forms another. Losses
    that were over too soon for HA to act are only listed as ``brief``.
    """
    clocks.align(journals)
    members = Members(journals)
    guests = GuestLogs(members)
    result = Incident(journals, since, now, outages=[], brief=[])
    node_losses = losses(members)
    outage_groups = []
    all_restarts = []
    recent_losses = [loss for loss in node_losses if _ended(loss) >= since]
    for group in _groups(recent_losses):
        if all(loss.brief for loss in group):
            result.brief += group
        else:
            restarts = [restart for loss in group for restart in guests.of(loss)]
            outage_groups.append((group, restarts))
            all_restarts += restarts
    for death in deaths(members, guests, all_restarts):
        if (death.guest.started or death.guest.stopped).high >= since:
            result.outages.append(_of_death(members, death))
    for group, restarts in outage_groups:
        steps_before = _steps_before(members, _began(group), {loss.node for loss in group})
        result.outages.append(PastOutage(group, restarts, _chain(members, group, restarts), steps_before))
    tests = periods_of_tests(members)
    result.outages = [_with_test(outage, tests) for outage in result.outages]
    result.outages.sort(key=lambda outage: outage.began.high)
    result.troubles = _other_troubles(members, node_losses, result.outages, since)
    _note_gaps(members)
    return result


def _with_test(outage: PastOutage, tests: Sequence[Bounds]) -> PastOutage:
    """Return the outage as one of our own, if it began during one of these tests."""
    if not any(test.low <= outage.began.high <= test.high for test in tests):
        return outage
    return replace(outage, by_test=True, losses=[replace(loss, by_test=True) for loss in outage.losses])


def _ended(loss: NodeLoss) -> float:
    """Return when the node was a member again, or else when it booted; infinity if no line shows either."""
    return loss.back if loss.back < inf else loss.booted


def _other_troubles(
    members: Members, node_losses: list[NodeLoss], outages: Sequence[PastOutage], since: float
) -> list[LoggedTrouble]:
    """Return the troubles that these outages neither quote nor explain."""
    quoted_lines = []
    down = []
    for outage in outages:
        quoted_lines += [step.line for step in (*outage.before, *outage.chain)]
        down += outage.guests
    return troubles(members, node_losses, down, quoted_lines, since)


def _groups(lost: Iterable[NodeLoss]) -> list[list[NodeLoss]]:
    """Group the losses that began together. Each group is sorted by node."""
    groups: list[list[NodeLoss]] = []
    for loss in lost:
        if groups and _together(groups[-1], loss):
            groups[-1].append(loss)
        else:
            groups.append([loss])
    return [sorted(group, key=lambda loss: loss.node) for group in groups]


def _of_death(members: Members, death: LoggedDeath) -> PastOutage:
    guest = death.guest
    return PastOutage(
        [], [guest], _chain(members, [], [guest]), _steps_before(members, guest.stopped, {guest.source}), death.kind
    )


def _note_gaps(members: Members) -> None:
    """Record in ``members.journals`` which nodes have no journal, and add notes about two doubts.

    One is a journal that ends before the cluster's last change of members. The other is a node that kept logging for
    minutes after its watchdog had expired, so its fencing doesn't work.
    """
    journals = members.journals
    latest = max((journals.reach(node).high for node in journals.boots), default=inf)
    for node in members.nodes:
        if node not in journals.boots:
            journals.missing.setdefault(node, "no file has it")
        elif between(members.events, journals.reach(node).high + ROUND, latest, "ring"):
            journals.notes.append(f"The journal of {node} ends before the last change of the cluster's members.")
        for boot in journals.boots.get(node, ()):
            # RECOVERED is far longer than a node survives its watchdog
            if between(boot.events, -inf, boot.last - RECOVERED, "watchdog-expired", "daemon-ended"):
                journals.notes.append(f"The watchdog of {node} expired, but the node kept running. Test its fencing.")


def _began(group: Sequence[NodeLoss]) -> Bounds:
    return Bounds(min(loss.began.low for loss in group), min(loss.began.high for loss in group))


def _earliest_begin(began: Bounds) -> float:
    """Return the earliest moment at which the loss may have begun; without a lower bound, some minutes earlier."""
    low, high = began
    return low if low > -inf else high - RECOVERED


def _together(group: Sequence[NodeLoss], loss: NodeLoss) -> bool:
    """Return whether the loss is that of a further node, and began at the same time as the group's first."""
    if any(other.node == loss.node for other in group):
        return False
    first = group[0].began.high
    overlap = loss.stopped and group[0].stopped and -inf < loss.began.low <= first  # as when all lose power
    return bool(overlap) or loss.began.high <= first + 2 * ROUND


def _as_step(line: LogEvent) -> OutageStep:
    return OutageStep(patterns.meaning(line.kind, line.about), line)


def _chain(members: Members, group: Sequence[NodeLoss], restarts: Sequence[Restart]) -> list[OutageStep]:
    """Return the steps in order. Of those that say the same about one node, only the first is kept."""
    lost = {loss.node for loss in group}
    steps = [step for loss in group for step in _steps(members, loss, lost)]
    steps += [_as_step(line) for restart in restarts for line in restart.lines]
    first: dict[tuple[str, str], OutageStep] = {}
    for step in sorted(steps, key=lambda step: step.line.at):
        first.setdefault((step.says, step.line.node), step)
    return list(first.values())


def _steps(members: Members, loss: NodeLoss, lost: set[str]) -> Iterator[OutageStep]:
    """Yield the steps of one loss, from its cause to the next boot. ``lost`` has all nodes of the outage."""
    node = loss.node
    boot = loss.boot
    begin = _earliest_begin(loss.began)
    end = min(loss.back + SLACK, loss.booted, begin + LONGEST_TASK)
    if loss.cause and loss.cause.line.at < loss.booted:
        yield _as_step(loss.cause.line)
    if boot:
        yield from _own_steps(members, loss, between(boot.events, begin, end))
    yield from _witness_steps(members, node, Bounds(begin, end), lost)
    until = loss.fenced.at if loss.fenced else min(end, loss.began.high + RECOVERED)
    for line in between(members.events, loss.began.high - SLACK, until, "master", "offline", "fenced"):
        if line.about in ((), (node,)):  # a new master's line names no node
            yield _as_step(line)
    if boot and boot.last <= end and loss.kind not in (*CLEAN, "cut-off"):
        unit, text = boot.last_line
        yield OutageStep("its journal ends", LogEvent(boot.last, node, unit, "last", (), text.strip()))
    for next_boot in members.journals.boots.get(node, ()):
        if next_boot.first == loss.booted:
            yield from _boot_steps(loss, next_boot)


def _own_steps(members: Members, loss: NodeLoss, lines: Sequence[LogEvent]) -> Iterator[OutageStep]:
    """Yield the steps among the lines that the lost node wrote itself."""
    # leave out lines about other nodes and guests, and what every clean shutdown causes
    hidden = set(_NOT_OWN_STEPS)
    if loss.kind in CLEAN:
        hidden |= {"quorum-lost", "link-down", "uplink-lost"}
    for line in lines:
        if line.kind == "link-down" and line.kind not in hidden:
            yield _link(line)
        elif line.kind == "ring" and line.left:
            yield OutageStep(f"it lost contact with {', '.join(sorted(map(members.name, line.left)))}", line)
        elif line.kind not in hidden and patterns.KINDS[line.kind].meaning:
            yield _as_step(line)
        # watchdog-mux then ends as a consequence
        if line.kind in ("watchdog-expired", "daemon-ended"):
            hidden.add("mux-ended")


def _witness_steps(members: Members, node: str, period: Bounds, lost: set[str]) -> Iterator[OutageStep]:
    """Yield how the first reliable witness saw the node's links go down, and the node leave."""
    for absence in members.absences[node]:
        ring = absence.line
        reliable = absence.certain or ring.node not in lost  # the witness had quorum, or at least wasn't lost itself
        if ring.kind == "ring" and period.low <= ring.at <= period.high and reliable:
            for line in between(members.own[ring.node], period.low, ring.at, "link-down"):
                if members.name(line.text.partition("host: ")[2].split()[0]) == node:
                    yield _link(line, f" to {node}")
            yield OutageStep(f"{node} left the cluster", ring)
            return


def _boot_steps(loss: NodeLoss, boot: Boot) -> Iterator[OutageStep]:
    """Yield the start of the boot after a loss, its reports about the reset, and its return to quorum."""
    starts = between(boot.events, -inf, boot.first + ROUND, "kernel", "journal")
    mark = LogEvent(boot.first, loss.node, "journal", "kernel", (), "-- Boot --")
    yield OutageStep("it booted", starts[0] if starts else mark)
    routine = ("reset-note", "unclean") if loss.planned else ()
    yield from (_as_step(line) for line in causes.reports(boot) if line.kind not in routine)
    yield from map(_as_step, [*boot.of("dump")[:1], *boot.of("quorate")[:1]])


def _link(line: LogEvent, to: str = "") -> OutageStep:
    number = line.text.partition(" is down")[0].rpartition(" ")[2]
    return OutageStep(f"corosync link {number}{to} went down", line)


def _steps_before(members: Members, began: Bounds, lost: set[str]) -> list[OutageStep]:
    """Return the steps shortly before the outage: bad news on the lost nodes, and backups or other tasks on any."""
    begin = _earliest_begin(began)
    since = begin - JUST_BEFORE
    steps: dict[tuple[str, ...], OutageStep] = {}
    for line in between(members.events, since, begin, *patterns.TROUBLES, "link-down", "daemon-failed", "on-battery"):
        if line.node in lost:
            steps[line.node, line.kind] = _as_step(line)
    for node, boots in members.journals.boots.items():
        boot = next((boot for boot in reversed(boots) if boot.first <= begin), None)
        if boot:
            steps |= _task_steps(node, boot, begin, until=began.high)
    return sorted(steps.values(), key=lambda step: step.line.at)


def _task_steps(node: str, boot: Boot, begin: float, until: float) -> dict[tuple[str, ...], OutageStep]:
    """Return a step for each task that still ran at ``until``, and for the last of each type that had just ended.

    The outage began between ``begin`` and ``until``. A later step replaces an earlier one with the same key.
    """
    since = begin - JUST_BEFORE
    steps: dict[tuple[str, ...], OutageStep] = {}
    running: dict[tuple[str, ...], LogEvent] = {}  # by the task's type and subject
    for line in between(boot.events, begin - LONGEST_TASK, until, "work", "backup", "work-done", "backup-done"):
        if not line.kind.endswith("-done"):
            running[line.about] = line
            continue
        running.pop(line.about, None)
        if line.at >= since:
            steps[node, line.about[0], "last"] = OutageStep(f"{_work(line)} ended", line)
    for about, line in running.items():
        # the scheduler logs no end of a backup job, so only a recent start is shown
        if about[0] != tasks.BACKUP:
            steps[node, *about] = OutageStep(f"{_work(line)} began, and had logged no end", line)
        elif line.at >= since:
            steps[node, *about] = OutageStep(f"{_work(line)} began", line)
    return steps


def _work(line: LogEvent) -> str:
    kind, subject = line.about
    return f"a {_WORK.get(kind, f'task {kind}')}" + (f" of {subject}" if subject else "")


_FAULT_FOLLOWS = 300.0
"""Seconds after its first line that count for a test without a last one, because it was killed or still runs."""


def periods_of_tests(members: Members) -> list[Bounds]:
    """Return for each test the time from just before its first fault until its faults were healed."""
    periods: dict[tuple[str, ...], Bounds] = {}
    for line in between(members.events, -inf, inf, "test-began"):
        periods.setdefault(line.about, Bounds(line.at, line.at + _FAULT_FOLLOWS))
    for line in between(members.events, -inf, inf, "test-ended"):
        if line.about in periods:
            periods[line.about] = Bounds(periods[line.about].low, line.at)
    return list(periods.values())
