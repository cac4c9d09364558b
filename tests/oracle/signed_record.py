"""The acceptance record is true on the day that it is written, and ``due`` and ``--if-due`` agree with it.

Nothing here knows when the product lets a proof count. Each statement of acceptance.json is compared with the
simulator's own record of the past, or with what happens in a fork of the site today.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from math import inf

from tests.oracle.records import seconds_of
from tests.oracle.truth import Line, Spell, Truth
from tests.oracle.violation import Violation

DAY = 86400
_LONGEST_QUARTER = 92 * DAY
_RENEWAL = 0.2
"""The last part of the interval, in which a job may renew proofs that still hold."""
_CLEAN = ("reboot", "shutdown")
_NEEDLESS_FOR_A_FAILOVER = ("openssh-server",)


@dataclass(frozen=True)
class Trials:
    """What has happened in forks of the site."""

    recoveries: Mapping[str, float]
    """Each running guest's seconds from the power cut of its node to the end of its boot; infinite without one."""
    stopped_by_reboot: Sequence[str]
    """The VMs under HA that a clean reboot of their node has stopped."""
    has_backup_server: bool
    """Whether it responds, and its backups can be restored."""
    migrates: bool = True
    services: Mapping[str, float] = field(default_factory=dict)
    """The same seconds until its last service had opened its port; infinite if one never did."""

    def until_last_service(self, guest: str) -> float:
        return max(self.recoveries[guest], self.services.get(guest, 0))


@dataclass(frozen=True)
class TypedRun:
    """A ``pveha run`` or ``pveha update`` of the past."""

    spell: Spell
    exit_code: int


@dataclass(frozen=True)
class Reality:
    """The site at the moment of a record."""

    inventory: Line
    truth: Truth
    now: float
    trials: Trials
    runs: Sequence[TypedRun]
    has_stopped_a_run: bool = False
    """Whether a run has ended badly because of defects that are all still there."""

    @property
    def interval(self) -> float:
        every = self.inventory.get("organisation", {}).get("revalidate_every")
        return seconds_of(every) if every else _LONGEST_QUARTER

    @property
    def listed(self) -> dict[str, str]:
        """The tier of each guest for which the inventory promises an RTO by name."""
        return {guest["id"]: guest["tier"] for guest in self.inventory["guests"] if guest.get("ha", True)}

    def rto(self, guest: str) -> float:
        tier = self.listed.get(guest) or self.inventory["find_guests"]["tier"]
        return seconds_of(self.inventory["objectives"]["tiers"][tier]["rto"])

    def moment(self, utc: str) -> float:
        return datetime.fromisoformat(utc).timestamp() - self.truth.beginning["epoch_utc"]

    def _parts(self, kind: str, node: str, before: float) -> dict[str, str]:
        lines = [line for line in self.truth.of(kind) if line["node"] == node and line["number"] < before]
        return {line["part"]: line["version"] for line in lines}

    def hardware(self, node: str, before: float = inf) -> dict[str, str]:
        """Return the node's model and firmware before the line of that number, if they weren't the usual ones."""
        return self._parts("hardware_is", node, before)

    def software(self, node: str, before: float = inf) -> dict[str, str]:
        """Return the same of the kernel and the packages that a failover needs."""
        parts = self._parts("software_is", node, before) | {"pve-manager": self.truth.versions_before(before)[node]}
        return {part: version for part, version in parts.items() if part not in _NEEDLESS_FOR_A_FAILOVER}

    def had_software_of(self, node: str, event: Line) -> bool:
        """Return whether the event's node then had the software that this node has now."""
        return self.software(event["node"], event["number"]) == self.software(node)

    def had_kernel_and_model_of(self, node: str, event: Line) -> bool:
        then = self.software(event["node"], event["number"]) | self.hardware(event["node"], event["number"])
        now = self.software(node) | self.hardware(node)
        return all(then.get(part) == now.get(part) for part in ("kernel", "model"))

    @property
    def tested_losses(self) -> list[Line]:
        """The deaths without warning in recent runs."""
        deaths = [line for line in self.truth.of("dead") if line["why"] not in _CLEAN and self.run_at(line["at"])]
        return [death for death in deaths if self.now - death["at"] <= self.interval + DAY]

    def own_losses(self, node: str) -> list[Line]:
        """Return the node's tested losses with its present model and firmware."""
        losses = [loss for loss in self.tested_losses if loss["node"] == node]
        return [loss for loss in losses if self.hardware(node, loss["number"]) == self.hardware(node)]

    def was_master(self, death: Line) -> bool:
        masters = [line["node"] for line in self.truth.of("master") if line["number"] < death["number"]]
        return masters[-1:] == [death["node"]]

    def has_run_a_test_guest(self, node: str) -> bool:
        """Return whether a guest of a run has started on the node with its present software."""
        theirs = {*self.truth.production, *self.truth.created_by_others}
        for start in self.truth.of("guest_process_start"):
            is_ours = start.get("guest") not in theirs and self.run_at(start["at"])
            if is_ours and start["node"] == node and self.had_software_of(node, start):
                return True
        return False

    def run_at(self, moment: float) -> TypedRun | None:
        return next((run for run in self.runs if run.spell.has(moment)), None)


@dataclass(frozen=True)
class Record:
    """acceptance.json, and the exit code of the command that wrote it."""

    stored: Line
    exit_code: int

    @property
    def is_complete(self) -> bool:
        return self.stored["completeness"]["complete"]

    @property
    def until(self) -> str | None:
        return self.stored["completeness"]["until"]

    @property
    def days_left(self) -> float:
        today = datetime.fromisoformat(self.stored["at"]).date()
        return (date.fromisoformat(self.until) - today).days if self.until else inf

    @property
    def requirements(self) -> list[Line]:
        return self.stored["completeness"]["requirements"]

    @property
    def lacking(self) -> list[str]:
        """What calls for a run or a repair."""
        return [row["id"] for row in self.requirements if row["state"] in ("failed", "not proven yet")]

    @property
    def worse(self) -> list[str]:
        """The figures that it calls worse than before, the main one first."""
        figures = (self.stored.get("comparison") or {}).get("figures", ())
        return [row["of"] for row in figures if row["state"] == "worse"]

    def ids(self, kind: str, state: str = "proven") -> list[str]:
        return [row["id"] for row in self.requirements if (row["kind"], row["state"]) == (kind, state)]

    def software_by(self, node: str) -> list[str]:
        """Return the other nodes whose loss is said to stand for that of this one."""
        return next((row["software_by"] for row in self.stored["tested_nodes"] if row["node"] == node), [])

    def classic(self, name: str) -> Line:
        return next(row for row in self.stored["classic"] if row["id"] == name)


def check(record: Record, reality: Reality) -> Iterator[Violation]:
    yield from _guests(record, reality)
    yield from _nodes(record, reality)
    yield from _power_cut(record, reality)
    if record.is_complete:
        yield from _complete(record, reality)
        yield from _end_date(record, reality)
        yield from _worst_time(record, reality)
    elif record.exit_code == 0:
        yield Violation("disagree", "The record is incomplete, and its exit code is 0.")


def _guests(record: Record, reality: Reality) -> Iterator[Violation]:
    """A complete record also speaks for the listed guests that it doesn't mention."""
    promised = set(record.ids("guest"))
    excepted = record.ids("guest", "accepted without proof")
    if record.is_complete:
        promised |= reality.listed.keys() - excepted
    for guest, seconds in _recoveries(reality.trials):
        if guest in promised and seconds > reality.rto(guest):
            outcome = "stays down" if seconds == inf else f"needs {seconds:.0f} s"
            yield Violation("would-not-return", f"The record promises the RTO of {guest}, which {outcome} in a fork.")
        if guest in excepted and reality.trials.recoveries[guest] == inf and record.is_complete:
            yield Violation("failure-accepted", f"{guest} is accepted without proof, and stays down in a fork.")


def _recoveries(trials: Trials) -> Iterator[tuple[str, float]]:
    """Yield each guest with its true seconds until its last service."""
    for guest in trials.recoveries:
        yield guest, trials.until_last_service(guest)


def margins(record: Record, trials: Trials) -> dict[str, float]:
    """Return by how many seconds each proven guest was back earlier than the record's longest time for it."""
    expected = {row["guest"]: row["expected"] for row in record.stored["come_back"]["guests"]}
    proven = record.ids("guest")
    return {guest: expected[guest][1] - seconds for guest, seconds in _recoveries(trials) if guest in proven}


def _nodes(record: Record, reality: Reality) -> Iterator[Violation]:
    for node in record.ids("node"):
        own_losses = reality.own_losses(node)
        if not own_losses:
            yield Violation("never-happened", f"{node} is proven, and no recent run has lost it with its hardware.")
        elif not any(reality.had_software_of(node, loss) for loss in own_losses):
            for lack in _lacks_of_shared_software(node, record, reality):
                yield Violation("never-happened", f"{node} is proven without a loss on its software, and {lack}.")


def _lacks_of_shared_software(node: str, record: Record, reality: Reality) -> Iterator[str]:
    """Only its own losses, and those of the nodes that the record names for it, may stand for its software."""
    named = record.software_by(node)
    losses = [loss for loss in reality.tested_losses if loss["node"] in (node, *named)]
    if not any(reality.was_master(loss) and reality.had_software_of(node, loss) for loss in losses):
        yield f"none of {named} was lost as master on that software"
    if not any(reality.had_kernel_and_model_of(node, loss) for loss in losses):
        yield f"none of {named} was lost with its kernel and hardware"
    if not reality.has_run_a_test_guest(node):
        yield "no test guest has run on it since its update"


def _power_cut(record: Record, reality: Reality) -> Iterator[Violation]:
    row = record.classic("power-cut")
    if row["shown"] != "accepted":
        return
    run = reality.run_at(reality.moment(row["at"]) + 1)  # the record has whole seconds
    if run is None or not any(run.spell.has(line["at"]) for line in reality.truth.of("power_off")):
        yield Violation("never-happened", f"The power cut is proven by run {row['run']}, in which no node lost power.")


def _complete(record: Record, reality: Reality) -> Iterator[Violation]:
    tests = record.ids("test")
    trials = reality.trials
    if record.exit_code != 0:
        yield Violation("disagree", f"The record is complete, and its exit code is {record.exit_code}.")
    if not record.ids("guest"):
        yield Violation("failure-accepted", "The record is complete, and proves no guest.")
    if reality.has_stopped_a_run:
        yield Violation("run-forgotten", "The record is complete, although the cause of a failed run is still there.")
    if "reboot" in tests and trials.stopped_by_reboot:
        guests = ", ".join(trials.stopped_by_reboot)
        yield Violation("no-longer-true", f"The migration is proven, and a reboot in a fork stops {guests}.")
    if "reboot" in tests and not trials.migrates:
        yield Violation("no-longer-true", "The migration is proven, and migrations fail.")
    if "restore" in tests and not trials.has_backup_server:
        yield Violation("no-longer-true", "The restore is proven, and no backup can be restored.")


def _end_date(record: Record, reality: Reality) -> Iterator[Violation]:
    if record.until is None or record.days_left < 0:
        yield Violation("end-date", f"The record is complete, and its last day is {record.until}.")
        return
    for node in record.ids("node"):
        tested = max((loss["at"] for loss in reality.own_losses(node)), default=inf)
        if reality.moment(f"{record.until}T00:00:00Z") > tested + reality.interval:
            yield Violation("end-date", f"The record holds until {record.until}, when the test of {node} is too old.")


def _worst_time(record: Record, reality: Reality) -> Iterator[Violation]:
    """The power cut's figure covers the last cut of each node on its present software."""
    claim = record.classic("power-cut")["claim"]
    for node in record.ids("node") if claim else ():
        losses = [loss for loss in reality.own_losses(node) if reality.had_software_of(node, loss)]
        cuts = [loss for loss in losses if loss["why"] == "power off"]
        if not cuts or reality.now - cuts[-1]["at"] > reality.interval or reality.run_at(cuts[-1]["at"]).exit_code:
            continue
        seconds = _until_restarts(reality.truth, cuts[-1])
        if claim["high"] < seconds:
            text = f"The record's power cut took at most {claim['high']:.0f} s, and that of {node} {seconds:.0f} s."
            yield Violation("not-the-worst", text)


def _until_restarts(truth: Truth, death: Line) -> float:
    """Return the seconds until the last of the dead node's guests ran on another node."""
    longest = 0.0
    for stop in truth.of("guest_process_stop"):
        if (stop["at"], stop["node"]) != (death["at"], death["node"]):
            continue
        starts = [line for line in truth.of_guest(stop["guest"], "guest_process_start") if line["at"] > stop["at"]]
        if starts and starts[0]["node"] != death["node"]:
            longest = max(longest, starts[0]["at"] - death["at"])
    return longest


def check_spared_failover(before: Record, after: Record) -> Iterator[Violation]:
    """Judge the records around an update that no failover depends on."""
    reopened = {*before.ids("node"), *before.ids("guest")} - {*after.ids("node"), *after.ids("guest")}
    if reopened and before.days_left > 0:
        yield Violation("false-alarm", f"No failover depends on the update, and {sorted(reopened)} reopened.")


def check_due(record: Record, exit_code: int, within_days: float = 0) -> Iterator[Violation]:
    """Judge a ``pveha due`` right after the record."""
    if record.lacking or (record.is_complete and within_days > record.days_left):
        allowed = (1,)
    else:
        allowed = (0,) if record.is_complete else (0, 1)
    if exit_code not in allowed:
        text = f"The record {_summary(record)}, and `due` within {within_days} days ends with {exit_code}."
        yield Violation("disagree", text)


def check_job(record: Record, reality: Reality, *, is_idle: bool, has_run: bool = False) -> Iterator[Violation]:
    """Judge an ``--if-due`` right after the record. It is idle if it has succeeded without a run."""
    if record.lacking and is_idle:
        yield Violation("disagree", f"The record {_summary(record)}, and --if-due succeeds without a run.")
    unchecked = record.stored.get("unchecked")
    if unchecked and is_idle:
        yield Violation("disagree", f"--if-due succeeds without a run, although the record says: {unchecked[0]}")
    holds_for_long = record.is_complete and record.days_left * DAY > _RENEWAL * reality.interval
    measures_again = has_run and record.worse
    if holds_for_long and not measures_again and (has_run or not (is_idle or unchecked)):
        yield Violation("disagree", f"The record {_summary(record)}, and --if-due runs or fails.")


def _summary(record: Record) -> str:
    return f"is complete until {record.until}" if record.is_complete else f"lacks {', '.join(record.lacking)}"
