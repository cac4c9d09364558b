"""Makes the comparisons that an interruption, a crash or a silent guest has left open."""

from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.first_arp import hear_restarted
from pytest_pveha.staging.moves.restarts import Restarts


def compare_restarted(observer: Observer) -> None:
    """Wait until each guest that we have restarted is back as it was, and name those that aren't. It times no boot.

    A guest that is down or can't be asked stays open for the next run.
    """
    hear_restarted(observer)
    restarts = Restarts(observer, afterwards=True)
    restarts.follow_all()
    restarts.await_boots()
