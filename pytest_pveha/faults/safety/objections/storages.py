"""Whether the storages that keep copies of their own are in sync, so that they can spare a node."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from pytest_pveha.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.survey import FaultSurvey
from pytest_pveha.handles.site import Site
from pytest_pveha.terms.finding import Finding

NOT_HEALTHY = objection(
    "storage-not-healthy",
    "storage {subject} isn't healthy, according to storages.{subject}.healthy",
    "Run that command by hand. If a resync takes longer, raise storages.{subject}.healthy_within",
    ObjectionKind.PASSING,
)
HEALTH_UNKNOWN = objection(
    "storage-health-unknown",
    "we can't tell whether storage {subject} is healthy",
    "Correct storages.{subject}.healthy in the inventory; the program runs on the test machine",
    ObjectionKind.UNKNOWN,
)


def asked(site: Site, storage: str) -> Finding | None:
    """Run that storage's command, and return the objection if there is one."""
    try:
        trouble = site.storage_health[storage].trouble(site.clock)
    except SiteError as error:
        return HEALTH_UNKNOWN(storage, str(error))
    return NOT_HEALTHY(storage, trouble) if trouble else None


def may_cost_copies(reach: Reach) -> bool:
    """Return whether the fault takes a node or a storage's server away."""
    return bool(reach.nodes or reach.guests.hung)


class StorageSurvey(FaultSurvey):
    """The storages that have a command for their health."""

    @cached_property
    def storage_health(self) -> Mapping[str, Finding | None]:
        return {storage: asked(self.site, storage) for storage in self.site.storage_health}


def in_sync(survey: StorageSurvey, reach: Reach) -> Objections:
    if may_cost_copies(reach):
        yield from (finding for finding in survey.storage_health.values() if finding is not None)
