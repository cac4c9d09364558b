"""A site of which a test says everything that the interlock could ask."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, TypeVar

from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.faults.safety.objections.data import CephState

T = TypeVar("T")

QUIET: Mapping[str, Any] = {
    "proxmox": True, "device_votes": 0, "qdevice_connected": None, "configs": {}, "shared_config": None,
    "maintenance": frozenset(), "free_memory": {}, "guests": {}, "running": {}, "moving": frozenset(), "candidates": {},
    "replicas": {}, "permitted": frozenset(), "never_touch": frozenset(), "tasks": (), "unsettled": {}, "clocks": {},
    "controller_guest": None, "api_answered": frozenset(), "ssh_answered": frozenset(), "seen_from": {},
    "addresses": {}, "privileges": {}, "source": None, "watchdog_clients": {}, "reach": Reach(frozenset()),
    "unplaceable": {},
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


def replace(thing: T, **changes: Any) -> T:
    """``dataclasses.replace``, for a known site as well."""
    if isinstance(thing, KnownSite):
        return type(thing)(**{**vars(thing), **changes})
    return dataclasses.replace(thing, **changes)  # type: ignore[type-var]
