"""Which results of earlier trials a node must show again, although production has changed since."""

from collections.abc import Iterable, Mapping

from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.guests.guest_devices import Hardware, hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.staging.trials.originals import kinds_in_use
from pytest_pveha.staging.trials.own_vlans import with_own_vlans
from pytest_pveha.staging.trials.survey import TrialSurvey


def still_required(site: Site, results: Iterable[Trial]) -> list[Trial]:
    """Return the results that passed, without those whose hardware or network no guest has any more.

    A stopped guest counts, because an update may be what has stopped it. Only reads, and may raise SiteError.
    """
    passed = [result for result in results if result.outcome == Trial.PASSED]
    survey = TrialSurvey(site, earlier=passed)
    with one_pass(site.clock):
        guests = {sid: hardware(config) for sid, config in survey.configured.items()}
        networks = _networks(guests)
        if any(result.what == "network" and result.guests and result.subject not in networks for result in passed):
            homes = {sid: row.node for sid, row in site.cluster.guests().items() if sid in guests}
            networks = _networks(with_own_vlans(survey, guests, homes))
        in_use = networks | kinds_in_use(survey).keys()
    return [result for result in passed if result.subject in in_use]


def _networks(guests: Mapping[str, Hardware]) -> set[str]:
    return {str(link) for devices in guests.values() for link in devices.links}


def passed_on(results: Iterable[Trial], what: str, node: str) -> set[str]:
    """Return the subjects with which that trial has passed on the node."""
    passed = [result for result in results if result.outcome == Trial.PASSED]
    return {result.subject for result in passed if result.what == what and result.node == node}
