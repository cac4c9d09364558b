"""What happened during an update, in words for the terminal, the ticket and the report."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pytest_pveha.judge.stored_verdict import UpdateMove, UpdateReboot, Verdict, WatchedUpdate
from pytest_pveha.logbook.kinds import NodeUpdate
from pytest_pveha.terms import durations, words
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.updates import CLEAN, DONE, MAIN_PARTS, PROVEN, RESET, STATES

_HOW: Final = {CLEAN: "rebooted", RESET: "was reset"}


@dataclass(frozen=True, slots=True)
class UpdateStep:
    """A reboot or a move, with the time of day (UTC) at which it began."""

    at: str
    text: str


@dataclass(frozen=True, slots=True)
class UpdatedNode:
    """One node's row in the report of ``pveha update``."""

    node: str
    result: str
    versions: tuple[str, ...]
    proof: tuple[str, ...] = ()
    untried: tuple[str, ...] = ()

    @property
    def proof_in_short(self) -> str:
        """Count the results of each trial, and name the other parts of the proof."""
        trials = Counter(item.partition(" (")[0] for item in self.proof if " (" in item)
        counts = [counted(count, f"{trial} trial") for trial, count in trials.items()]
        return ", ".join([*counts, *(item for item in self.proof if " (" not in item)])


def updated_nodes(verdict: Verdict) -> list[UpdatedNode]:
    """Return a row for each node; none if the run steered no update."""
    nodes = []
    for row in verdict.updated_nodes:
        versions = _versions(row.before or {}, row.after)
        nodes.append(UpdatedNode(row.node, result_of(row), versions, tuple(row.proof), tuple(row.untried)))
    return nodes


def result_of(row: NodeUpdate) -> str:
    """Return a node's state in words. A node on which no version has changed isn't called updated."""
    state = STATES.get(row.state, row.state)
    if row.state in (PROVEN, DONE) and row.after is not None and row.before == row.after:
        return state.replace("updated and proven", "no package changed; rebooted and proven")
    return state


def finished(verdict: Verdict) -> str:
    """Return the sentence of an accepted run of ``pveha update``."""
    nodes: dict[str, list[str]] = {}
    for row in updated_nodes(verdict):
        nodes.setdefault(row.result, []).append(row.node)
    return ". ".join(f"{words.capital(result)}: {', '.join(names)}" for result, names in nodes.items())


def _versions(before: Mapping[str, str], after: Mapping[str, str] | None) -> tuple[str, ...]:
    def told(part: str) -> str:
        old = before[part] or "none"
        new = "unknown" if after is None else after.get(part) or "none"
        return f"{part} {old}" if old == new else f"{part} {old} → {new}"

    return tuple(map(told, sorted(before, key=lambda part: part not in MAIN_PARTS)))


def steps(verdict: Verdict, names: Mapping[str, str]) -> tuple[UpdateStep, ...]:
    """Return the update's reboots and moves in their order; none if the run watched no update."""
    update = verdict.update or WatchedUpdate()
    timed_texts = [(row.at or "", _reboot(row)) for row in update.reboots]
    timed_texts += [(row.at or "", words.named(_move(row), names)) for row in update.moves]
    return tuple(UpdateStep(at.partition("T")[2].removesuffix("Z"), text) for at, text in sorted(timed_texts))


def _reboot(row: UpdateReboot) -> str:
    node = f"{row.node} (CRM master)" if row.role == "crm-master" else row.node
    how = _HOW.get(row.shutdown, "rebooted or was reset")
    if not row.low:
        return f"{node} {how}, and was back within {durations.length(row.high)}"
    return f"{node} {how}, and was away for {durations.between(row.low, row.high)}"


def _move(row: UpdateMove) -> str:
    """Return one move of a guest during the update, as a clause."""
    guest = row.guest
    source = row.from_
    target = row.to
    took = "" if row.seconds is None else f" in {durations.length(row.seconds)}"
    if row.how == "failed migration":
        return f"a migration of {guest} off {source} failed"
    if row.how == "no task":
        return f"{guest} left {source}, and started on {target} without a migration"
    return f"{guest} migrated from {source} to {target}{took}" if target else f"{guest} migrated off {source}{took}"


def accepted(update: WatchedUpdate) -> str:
    """Return the sentence of an accepted update."""
    moved = [move for move in update.moves if move.how != "failed migration"]
    reboots = counted(len(update.reboots), "reboot") if update.reboots else "no reboots"
    moves = counted(len(moved), "move") if moved else "no moves"
    return f"The cluster is whole again after {reboots} and {moves} of guests"
