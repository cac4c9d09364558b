"""Ask HA to change a service's state, and record that, so that nobody else's change is confused with ours."""

from pytest_pveha.base.clock import READ
from pytest_pveha.logbook.kinds import Note
from pytest_pveha.observe.observer import Observer


def request(observer: Observer, sid: str, state: str) -> None:
    """Ask HA to set the service to ``started``, ``stopped``, ``disabled`` or ``ignored``."""
    observer.requested.add(sid)
    Note(f"HA is asked to have {sid} {state}", requested=[sid]).write_to(observer.write)
    observer.site.cluster.request(sid, state, observer.site.clock.deadline(READ))
