"""The inputs of the rules, and what they say about the site as it was seen last."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, tzinfo
from functools import cached_property
from typing import Final

from pytest_pveha.acceptance.changes import SiteState, Versions
from pytest_pveha.acceptance.sealed_runs import MissingRun, SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Json, Setting, settings_of
from pytest_pveha.acceptance.stored_record import Incident
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.inventory.waivers import waivers_on
from pytest_pveha.inventory.workload import Waiver
from pytest_pveha.results.history.present_site import PresentSite
from pytest_pveha.terms import scenarios
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.replaced_guests import is_replaced

OUR_RESTORE: Final = "suites/backup/test_restore.py::test_restored_beside_itself"


@dataclass(frozen=True)
class SiteAsSeen:
    """A site's sealed runs, oldest first, with its inventory, one look at it, and the date."""

    inventory: InventoryFile
    runs: Sequence[SourceRun]
    gaps: Sequence[MissingRun]
    present: PresentSite
    now: datetime
    incidents: Sequence[Incident] = ()
    unusable_incidents: Sequence[MissingRun] = ()
    zone: tzinfo | None = None
    """The time zone in which days end; None for this machine's. A record seals it."""

    @property
    def today(self) -> date:
        return self.now.astimezone(self.zone).date()

    @cached_property
    def waivers(self) -> list[Waiver]:
        """The waivers that hold today."""
        return waivers_on(self.today, self.inventory)

    @cached_property
    def members(self) -> frozenset[str]:
        """The nodes that the cluster has."""
        if self.present.nodes:
            return self.present.nodes
        for run in reversed(self.runs):
            if run.nodes:
                return run.nodes
        return frozenset(self.inventory.model.nodes)

    @cached_property
    def nodes(self) -> frozenset[str]:
        """The nodes that the cluster has, or that the inventory claims."""
        return self.members.union(self.inventory.model.nodes)

    @cached_property
    def versions(self) -> Versions:
        """The versions that were read last from each node."""
        versions = Versions()
        for run in self.runs:
            versions = versions.updated_by(run.versions, self.nodes)
        return versions.updated_by(Versions(self.present.pve, self.present.software), self.nodes)

    @cached_property
    def settings(self) -> dict[Setting, str]:
        """The value that was read last of each setting."""
        values: dict[Setting, str] = {}
        for run in self.runs:
            values |= run.settings
        return values | settings_of(self.present.settings, self.present.configuration)

    @property
    def state(self) -> SiteState:
        """The configuration as it is now, or else as the newest run found it."""
        present = self.present
        return SiteState(present.configuration, present.settings) if present.configuration else self.runs[-1].state

    @cached_property
    def undescribed(self) -> dict[str, str]:
        """Id of a classic test → why it wasn't made, if the cluster has its part and the inventory leaves that out."""
        model = self.inventory.model
        if model.standby is not None:
            return {}
        files = self._last_configuration()
        reasons = {}
        if "ceph.conf" in files and model.ceph is None:
            reasons["osd-failure"] = "Ceph wasn't tested, because the inventory has no block “ceph”."
        sections = (*files.get("jobs.cfg", ()), *files.get("storage.cfg", ()))
        has_backups = model.backup is not None or any(section.startswith(("vzdump:", "pbs:")) for section in sections)
        if has_backups and (model.backup is None or model.backup.restore is None):
            reasons["restore"] = "The backups weren't tested, because the inventory has no block “backup.restore”."
        return reasons

    def _last_configuration(self) -> Mapping[str, Mapping[str, str]]:
        """Return the sections of each configuration file, as they were read last."""
        if self.present.configuration:
            return self.present.configuration
        for run in reversed(self.runs):
            if run.state.configuration:
                return run.state.configuration
        return {}

    @cached_property
    def _objectives(self) -> Json:
        return as_json(self.inventory)

    @cached_property
    def rtos(self) -> dict[str, float]:
        """Each HA guest's RTO for the loss of its node."""
        model = self.inventory.model
        rtos = model.objectives.failover_rtos
        return {guest.id: rtos[guest.tier] for guest in model.ha_guests}

    @cached_property
    def rpos(self) -> dict[str, float]:
        """Each HA guest's RPO for a failover to its replica. The default of 0 is left out."""
        model = self.inventory.model
        rpos = {guest.id: model.objectives.tier(guest.tier, "failover_to_a_replica").rpo for guest in model.ha_guests}
        return {sid: rpo for sid, rpo in rpos.items() if rpo}

    def is_another_guest(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found another guest under this number."""
        guest = (self.present.guests or {}).get(sid)
        return is_replaced(run.entry.identities.get(sid, ""), guest.identity if guest else "")

    def was_different(self, sid: str, run: SourceRun) -> bool:
        """Return whether that run found this HA guest without HA, or another guest under its number."""
        return self.is_another_guest(sid, run) or (sid in run.forecasts and not run.forecasts[sid].outlook.ha)

    def _was_looked_at_after(self, run: SourceRun) -> bool:
        return bool(self.present.checks) and self.present.is_newer_than(run.folder)

    @cached_property
    def scenarios(self) -> dict[str, str]:
        """Id without its target → what the test's mark ``scenario`` named in the newest run that listed it."""
        marks: dict[str, str] = {}
        for run in self.runs:
            marks = {test: scenario for test, scenario in marks.items() if test not in run.titles}
            marks |= run.scenarios
        return marks

    def scenario_of(self, test: str) -> str:
        """Return what the mark of the test with that id names; empty if it has none, or no run has listed it."""
        return self.scenarios.get(without_target(test), "")

    @cached_property
    def restore_function(self) -> str:
        """The id, without a target, of the test that restores one guest: ours, unless the site has moved it."""
        for run in reversed(self.runs):
            if marked := [test for test, scenario in run.scenarios.items() if scenario == scenarios.RESTORE]:
                return OUR_RESTORE if OUR_RESTORE in marked else marked[0]
        return OUR_RESTORE

    def restore_test(self, sid: str) -> str:
        """Return the id of the test that times the boot of that guest's copy."""
        return f"{self.restore_function}[{sid}]"
