"""Replace the guess for start tasks in a run's outlook by those that the run has caused.

Without any start in the nodes' lists, the outlook allows each ``timing.START_TASK``. That adds up on a crowded node.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import OutlookLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.outlook import longest_starts, outlook


def correct_waits(observer: Observer, lines: Sequence[Line]) -> None:
    """Write the outlook again at the end of a run that had to guess. The judge takes the last one."""
    written = next(of_kind(lines, OutlookLine), None)
    if written is None:
        return
    line, first = written
    opened = datetime.fromisoformat(line.utc).timestamp()
    with observer.tolerating("the guests' waits remain a guess", SiteError), one_pass(observer.site.clock):
        if corrected := with_seen_starts(first, opened, ClusterState(observer.site, needs=True)):
            corrected.write_to(observer.write)


def with_seen_starts(first: OutlookLine, opened: float, state: ClusterState) -> OutlookLine | None:
    """Return the run's first outlook with today's waits; None if it needn't or mustn't change. Raises SiteError.

    Args:
        opened: when the run began (epoch seconds).
        state: the site after the run, which must have the same HA guests on the same nodes.
    """
    if all(guest.starts_together <= state.workers for guest in first.guests.values()):
        return None
    knew_starts = any(tasks[0].began < opened for tasks in state.past_starts.values())
    if knew_starts or not longest_starts(state):
        return None
    today = outlook(state, {}, {}, first.earlier)
    if _failovers(today) != _failovers(first):
        return None
    waits = {sid: guest.waits for sid, guest in today.guests.items()}
    guests = {sid: replace(guest, waits=waits[sid]) if guest.ha else guest for sid, guest in first.guests.items()}
    return replace(first, guests=guests)


def _failovers(line: OutlookLine) -> dict[str, tuple[str, set[str]]]:
    return {sid: (guest.home, set(guest.nodes)) for sid, guest in line.guests.items() if guest.ha}
