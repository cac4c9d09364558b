"""The one record of an update: its baseline, its goal, and each node's state.

An update may take several runs. Each of them writes the whole record into its own journal, so the newest has all of it.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import dropwhile
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import ChangeLine, LineData, NodeBefore, NodeUpdate, UpdateBaseline
from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.logbook.open_runs import awaited_node, open_changes, open_faults
from pytest_pveha.logbook.upgrade import updates
from pytest_pveha.run.assignment import TakenOver
from pytest_pveha.staging.healing.heal_run import run_id, site_as_found
from pytest_pveha.staging.moves import rebalancing
from pytest_pveha.staging.moves.changes import Maintained, Moved, Unproven, left_in, line_of
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.terms.updates import DONE, FINISHED, TO_REPAIR, WAITING


@dataclass(frozen=True, slots=True)
class UpdateRecord:
    """How far an update has come. It is empty for a new one."""

    baseline: UpdateBaseline = field(default_factory=UpdateBaseline)
    nodes: Mapping[str, NodeUpdate] = field(default_factory=dict)
    before: Mapping[str, NodeBefore] = field(default_factory=dict)
    """What each node had before its first command."""
    left: TakenOver | None = None
    """What the last run has left in force to keep production off a node."""

    @classmethod
    def read(cls, folder: Path) -> UpdateRecord:
        """Return the record as that run has left it. Raises EvidenceError."""
        lines = read_with_heals(folder)
        nodes = {row.node: row for _, row in of_kind(lines, NodeUpdate)}
        baselines = [baseline for _, baseline in of_kind(lines, UpdateBaseline)]
        left = _left_in_force(folder, lines)
        if not baselines:
            runs = dropwhile(lambda run: run != folder, _updates(folder.parent))
            baseline, before = updates.baseline(nodes, map(read_with_heals, runs))
            return cls(baseline, nodes, before, left)
        before = {row.node: row for _, row in of_kind(lines, NodeBefore)}
        return cls(baselines[-1], nodes, before, left)

    @property
    def lines(self) -> list[LineData]:
        """The record as a journal has it. The nodes come last, because they make the run count as an update."""
        return [self.baseline, *self.before.values(), *self.nodes.values()]

    def state(self, node: str) -> str:
        return self.nodes[node].state if node in self.nodes else WAITING

    def in_state(self, *states: str) -> list[str]:
        """Return the nodes that have one of these states."""
        return [node for node, row in self.nodes.items() if row.state in states]

    @property
    def has_done_a_node(self) -> bool:
        return bool(self.in_state(DONE))

    @property
    def has_watched_a_node(self) -> bool:
        """Whether production has worked on the new software for the whole wait, on a node that is still proven."""
        return self.state(self.baseline.watched) == DONE

    @property
    def awaits_repair(self) -> bool:
        """Whether a node is known to be bad, or has never shown that it isn't."""
        return bool(self.in_state(*TO_REPAIR))

    @property
    def is_complete(self) -> bool:
        return all(self.state(node) in FINISHED for node in self.baseline.nodes)

    @property
    def kept_out(self) -> str:
        """The node that the last run has left in maintenance; empty if there is none."""
        changes = self.left.changes if self.left else ()
        return next((change.node for change in changes if isinstance(change, Maintained)), "")

    def with_row(self, row: NodeUpdate) -> UpdateRecord:
        return replace(self, nodes={**self.nodes, row.node: row})


def last_update(site: Path) -> Path:
    """Return the folder of the newest update in ``reports/SITE``. Raises UsageError if there is nothing to continue."""
    folder = next(_updates(site), None)
    if folder is None:
        raise UsageError(f"--continue: {site} has no earlier update. Name its place with --reports, or leave it out")
    if UpdateRecord.read(folder).is_complete:
        raise UsageError(f"--continue: the update in {folder} is complete. Leave it out for a new update")
    return folder


def has_left_rebalancing_off(site: Path, but: Path) -> bool:
    """Return whether the newest update in ``reports/SITE``, apart from one, has done so. Raises EvidenceError."""
    folder = next((folder for folder in _updates(site) if folder != but), None)
    return folder is not None and rebalancing.is_left_off(read_with_heals(folder))


def can_be_taken_over(folder: Path) -> bool:
    """Return whether that update keeps running guests away from one node, and has left nothing else."""
    return bool(_emptied_node(read_with_heals(folder)))


def _emptied_node(lines: list[Line]) -> str:
    """Return the node that the update keeps guests away from; empty if there is none.

    It may be unproven, harmful, or older than the nodes that its guests have gone to.
    """
    changes = open_changes(lines)
    # treat each moved guest's home as unproven, because ``awaited_node`` accepts only such a node
    homes = [line_of(Unproven(move.home)) for move in left_in(lines) if isinstance(move, Moved)]
    return "" if open_faults(lines) else awaited_node([*changes, *homes])


def _updates(site: Path) -> Iterator[Path]:
    """Yield the folders of the site's updates, the newest first."""
    for journal in sorted(site.glob("[0-9]*/journal.jsonl"), reverse=True):
        if f'"{NodeUpdate.KIND}"'.encode() in journal.read_bytes():
            yield journal.parent


def _left_in_force(folder: Path, lines: list[Line]) -> TakenOver | None:
    """Return the node that a stopped update keeps production off, with its open changes; None if there is none.

    That is the node which hasn't passed its checks since the update, or else one whose guests are still away.
    """
    # changes that somebody has accepted for an unproven node are still in force, but such a guest stays where it is
    accepted = {line.seq for line, change in of_kind(lines, ChangeLine) if change.state == ChangeLine.ACCEPTED}
    in_force = left_in(line for line in lines if line.seq not in accepted)
    still_open = left_in(lines)
    in_force = [change for change in in_force if not isinstance(change, Moved) or change in still_open]
    node = next((change.node for change in in_force if isinstance(change, Unproven)), "")
    if not node:
        node = _emptied_node(lines)
        in_force = left_in(lines)
    if not node or (found := site_as_found(lines)) is None:
        return None
    changes = tuple(change for change in in_force if isinstance(change, Moved | Held | Unproven | Maintained))
    return TakenOver(node, changes, found, run_id(folder, lines), folder.resolve())
