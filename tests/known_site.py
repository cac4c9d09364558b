"""A site of which a test says everything that the interlock could ask."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from typing import Any, TypeVar

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.objections.data import CephState
from pytest_pveha.terms.finding import Finding

T = TypeVar("T")

QUIET: Mapping[str, Any] = {
    "proxmox": True, "device_votes": 0, "qdevice_connected": None, "configs": {}, "shared_config": None,
    "maintenance": frozenset(), "free_memory": {}, "guests": {}, "running": {}, "moving": frozenset(), "candidates": {},
    "replicas": {}, "permitted": frozenset(), "never_touch": frozenset(), "tasks": (), "unsettled": {}, "clocks": {},
    "controller_guest": None, "api_answered": frozenset(), "ssh_answered": frozenset(), "seen_from": {},
    "addresses": {}, "privileges": {}, "source": None, "watchdog_clients": {}, "reach": Reach(frozenset()),
    "unplaceable": {}, "storage_health": {}, "unfit": (),
}  # fmt: skip
"""What a survey finds where a test says nothing else: nothing."""


class KnownSite(SiteSurvey):
    """A survey whose answers are given; it asks nobody.

    Args:
        ceph: what Ceph says of any loss; None: there is none.
        ceph_by_side: what it says of the loss of these nodes alone.
    """

    def __init__(
        self,
        *,
        ceph: CephState | None = None,
        ceph_by_side: Mapping[frozenset[str], CephState] | None = None,
        **answers: Any,
    ) -> None:
        assert all(name in QUIET or hasattr(SiteSurvey, name) for name in answers), sorted(answers)
        self.ceph = ceph
        self.ceph_by_side = ceph_by_side or {}
        self.__dict__.update({**QUIET, **answers})

    def ceph_without(self, reach: Reach) -> CephState | None:
        return self.ceph_by_side.get(reach.nodes, self.ceph)


@dataclasses.dataclass(frozen=True)
class Wanted:
    """A finding as a test expects it: its code, and whatever else is given."""

    code: str
    subject: str = ""
    fields: Mapping[str, Any] = dataclasses.field(default_factory=dict)

    def among(self, findings: Iterable[Finding]) -> bool:
        """Return whether one of the findings is this one."""
        return any(
            finding.code == self.code
            and self.subject in ("", finding.subject)
            and all(finding.fields.get(name) == value for name, value in self.fields.items())
            for finding in findings
        )


def codes(findings: Iterable[Finding]) -> list[str]:
    """Return the different codes of these findings."""
    return list(dict.fromkeys(finding.code for finding in findings))


def replace(thing: T, **changes: Any) -> T:
    """``dataclasses.replace``, for a known site as well."""
    if isinstance(thing, KnownSite):
        return type(thing)(**{**vars(thing), **changes})
    return dataclasses.replace(thing, **changes)  # type: ignore[type-var]
