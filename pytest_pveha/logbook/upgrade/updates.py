"""Derives the baseline of an update whose journals have none. Only its first run has seen the old software."""

from collections.abc import Iterable, Mapping, Sequence

from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import NodeBefore, NodeUpdate, SnapshotLine, Trial, UpdateBaseline
from pytest_pveha.terms.requests import NODE
from pytest_pveha.terms.updates import TO_REPAIR, WAITING


def baseline(
    nodes: Mapping[str, NodeUpdate], journals: Iterable[Sequence[Line]]
) -> tuple[UpdateBaseline, dict[str, NodeBefore]]:
    """Return the baseline, and what each node that awaits a repair had before its update.

    Args:
        nodes: each node's last state.
        journals: those of the site's updates, from this one back to the oldest.
    """
    lines = _first_run(journals)
    first_command = next((line.seq for line, row in of_kind(lines, NodeUpdate) if row.state != WAITING), None)
    snapshots = [snapshot.site for _, snapshot in of_kind(lines, SnapshotLine) if snapshot.as_ == "found"]
    if first_command is None or not snapshots:
        return UpdateBaseline(tuple(nodes)), {}
    trials = [trial for line, trial in of_kind(lines, Trial) if line.seq < first_command]
    found = snapshots[-1]
    before = {}
    for node, row in nodes.items():
        if row.state in TO_REPAIR:
            storages = found.get("storages", {}).get(node) or ()
            configuration = found.get("configuration", {}).get(f"{NODE}{node}", {})
            before[node] = NodeBefore(node, storages=storages, configuration=configuration)
    return UpdateBaseline(tuple(nodes), trials), before


def _first_run(journals: Iterable[Sequence[Line]]) -> Sequence[Line]:
    """Return the journal of the run that began the update."""
    lines: Sequence[Line] = ()
    for lines in journals:
        # each node's first state in this run; only an update's first run begins with all waiting
        at_first = {row.node: row.state for _, row in of_kind(reversed(lines), NodeUpdate)}
        if set(at_first.values()) == {WAITING}:
            break
    return lines
