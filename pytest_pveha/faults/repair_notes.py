"""Record what the run puts right because the cluster didn't. The verdict lists it."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from pytest_pveha.base.clock import SECOND
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.observe.watchers.cluster_tasks import first_failure


def note_repair(observer: Observer, text: str) -> None:
    """Write what was put right. Call it afterwards: reports list the text as done."""
    Note(text, repaired=True).write_to(observer.write)


@dataclass(frozen=True, slots=True)
class Repair:
    """Something that the run asks the site for, and how a snapshot shows that it has happened."""

    done: str
    failed: str
    shows: Callable[[Snapshot], bool]
    sid: str = ""
    """The guest whose failed tasks say why it didn't happen."""


class Repairs:
    """The repairs that were asked for, and haven't been seen yet."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._open: dict[str, tuple[Repair, float]] = {}
        """By the words for its failure, with when it was first asked for (epoch s)."""

    def ask(self, repair: Repair) -> None:
        """Remember the repair. Asking for it again changes nothing."""
        self._open.setdefault(repair.failed, (repair, self._observer.site.clock.now().utc / SECOND))

    def withdraw(self, repair: Repair) -> None:
        """Forget a repair that has turned out not to be needed."""
        self._open.pop(repair.failed, None)

    def look(self, now: Snapshot) -> None:
        """Write the repairs that this snapshot shows."""
        for repair, _ in list(self._open.values()):
            if repair.shows(now):
                del self._open[repair.failed]
                note_repair(self._observer, repair.done)

    def failures(self) -> Iterator[str]:
        """Yield each repair that wasn't seen, with its cause if a task names one."""
        for repair, since in self._open.values():
            cause = first_failure(self._observer, repair.sid, since) if repair.sid else ""
            yield f"{repair.failed} ({cause})" if cause else repair.failed
