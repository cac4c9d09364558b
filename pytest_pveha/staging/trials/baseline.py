"""Which results of earlier trials a node must show again, although production has changed since."""

from collections.abc import Iterable

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.passes import one_pass
from pytest_pveha.staging.trials.originals import kinds_in_use
from pytest_pveha.staging.trials.survey import TrialSurvey


def still_required(site: Site, results: Iterable[Trial]) -> list[Trial]:
    """Return the results that passed, without those whose hardware or network no guest has any more.

    A stopped guest counts, because an update may be what has stopped it. Only reads, and may raise SiteError.
    """
    survey = TrialSurvey(site)
    with one_pass(site.clock):
        networks = {str(link) for config in survey.configured.values() for link in hardware(config).links}
        in_use = networks | kinds_in_use(survey).keys()
    return [result for result in results if result.outcome == Trial.PASSED and result.subject in in_use]


def passed_on(results: Iterable[Trial], what: str, node: str) -> set[str]:
    """Return the subjects with which that trial has passed on the node."""
    passed = [result for result in results if result.outcome == Trial.PASSED]
    return {result.subject for result in passed if result.what == what and result.node == node}
