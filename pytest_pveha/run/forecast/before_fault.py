"""The forecast that a run writes into its journal before it takes nodes away."""

from collections.abc import Collection

from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import ForecastGuest, ForecastLine
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.node_loss import outcomes
from pytest_pveha.run.forecast.timing import MeasuredTimes


class Forecaster:
    """Makes the forecasts of one run. It reads each guest's configuration only once."""

    def __init__(self, site: Site, measured: MeasuredTimes) -> None:
        self._site = site
        self._measured = measured
        self._hardware: dict[str, Hardware] = {}

    def line(
        self, fault: str, lost: Collection[str], *, lives_on: float, gone: Collection[str], alone: bool
    ) -> ForecastLine:
        """Return where and when HA will start the guests of these nodes. Guests with an open outcome are left out.

        Args:
            fault: its name in the journal.
            lives_on: the most seconds for which the nodes stay members after the fault.
            gone: the nodes that other faults have taken away.
            alone: whether nothing else is broken. Boot times count only for the loss of one node on a whole site.

        Raises:
            SiteError: the cluster's state can't be read.
        """
        measured = self._measured if alone and len(lost) == 1 else MeasuredTimes(start=self._measured.start)
        with one_pass(self._site.clock):
            found = outcomes(ClusterState(self._site, self._hardware, gone), lost, measured, lives_on)
        guests = {
            guest.sid: ForecastGuest(guest.nodes, guest.starts, guest.responds)
            for guest in found
            if guest.fate in ("restarts", "no-node")
        }
        return ForecastLine(fault, sorted(lost), guests)
