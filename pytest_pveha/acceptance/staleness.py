"""Decides whether an accepted result still holds for the site as it is now."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from pytest_pveha.acceptance.concessions import tightened
from pytest_pveha.acceptance.results import FAILED, ResultInRun
from pytest_pveha.acceptance.sources import MissingRun, SourceRun
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.judge.records import mapping
from pytest_pveha.results.history.software import software_of
from pytest_pveha.results.overview.due import SiteState, differences
from pytest_pveha.run.present import PresentSite
from pytest_pveha.scenario.objectives import drills


@dataclass(frozen=True)
class Staleness:
    """What has happened since the runs, which are given oldest first."""

    inventory: InventoryFile
    runs: Sequence[SourceRun]
    gaps: Sequence[MissingRun]
    present: PresentSite
    now: datetime

    def of(self, result: ResultInRun) -> str:
        """Return why the result no longer counts; empty if it does."""
        if why := self.of_runs[result.run] or self._other_drill(result):
            return why
        names = tightened(result, self.inventory)
        return f"It misses the present value of {', '.join(names)}." if names else ""

    def has_changed_since(self, run: SourceRun) -> bool:
        """Return whether the cluster has other nodes or other software than that run found."""
        return run.nodes != self.members or bool(self._updated(run))

    @cached_property
    def of_runs(self) -> dict[SourceRun, str]:
        """Why nothing that a run accepted counts any longer; empty if it does."""
        return {
            run: self._other_nodes(run) or self._updated(run) or self._too_old(run) or self._overtaken(run)
            for run in self.runs
        }

    @cached_property
    def nodes(self) -> frozenset[str]:
        """The nodes that the cluster has, or that the inventory claims."""
        return self.members.union(self.inventory.model.nodes)

    @property
    def members(self) -> frozenset[str]:
        """The nodes that the cluster has."""
        return self.present.nodes or self.runs[-1].nodes

    @cached_property
    def software(self) -> dict[str, str]:
        """The newest versions. A node that doesn't tell its own hides no update before that."""
        return software_of(self._by_node)

    @cached_property
    def _by_node(self) -> dict[str, dict[str, object]]:
        known: dict[str, dict[str, object]] = {"pve": {}, "software": {}}
        today = {"pve": self.present.pve, "software": self.present.software}
        for opened in (*(run.opened for run in self.runs), today):
            for key, nodes in known.items():
                told = mapping(opened.get(key))
                nodes |= {node: told[node] for node in self.nodes & told.keys() if told[node] != "unknown"}
        return known

    def _other_drill(self, result: ResultInRun) -> str:
        then, now = mapping(mapping(result.run.opened.get("objectives")).get("drills")), drills(self.inventory)
        taken_over = then.keys() & now.keys() & {claim["subject"] for claim in result.test["claims"]}
        if changed := sorted(sid for sid in taken_over if then[sid] != now[sid]):
            return f"The inventory has changed how the standby restores or checks {', '.join(changed)}."
        return ""

    def _other_nodes(self, run: SourceRun) -> str:
        if added := self.nodes - run.nodes:
            return f"The cluster was tested without {', '.join(sorted(added))}."
        if gone := run.nodes - self.members:
            return f"The cluster was tested before {', '.join(sorted(gone))} left it."
        return ""

    def _updated(self, run: SourceRun) -> str:
        same_nodes = {
            key: {node: value for node, value in nodes.items() if node in mapping(run.opened.get(key))}
            for key, nodes in self._by_node.items()
        }
        then, now = self._proven_software(run), software_of(same_nodes)
        if updates := differences(SiteState(then), SiteState({part: now.get(part, then[part]) for part in then})):
            return f"Updated since: {'; '.join(updates)}."
        declared = self.inventory.model.site.version
        if declared and not self.present.pve and any(_is_older(one, declared) for one in run.past.versions.values()):
            return f"The inventory says that the nodes run Proxmox VE {declared} now."
        newest = self.runs[-1]
        if newest.watched and not self.present.software.keys() >= self.nodes:  # it read the versions before the update
            return f"Run {newest.past.run} watched an update, and no run has read the versions since."
        return ""

    def _proven_software(self, run: SourceRun) -> dict[str, str]:
        """A stopped update and its continuations count as one, with each node as it was when its turn was done."""
        proven = {key: dict(mapping(run.opened.get(key))) for key in self._by_node}
        later = [other for other in self.runs if other.path.name > run.path.name]
        for node in (node for node, done in run.updated_nodes.items() if not done):
            finishing = next((other for other in later if other.updated_nodes.get(node)), run)
            for key, nodes in proven.items():
                if node in nodes:
                    nodes[node] = mapping(finishing.opened.get(key)).get(node, nodes[node])
        return software_of(proven)

    def _too_old(self, run: SourceRun) -> str:
        schedule = self.inventory.model.organisation
        if schedule is not None and (self.now - run.began).total_seconds() > schedule.revalidate_every:
            return f"It is older than the {schedule.revalidate_every / 86400:g} days that the schedule allows."
        return ""

    def _overtaken(self, run: SourceRun) -> str:
        later = [gap for gap in self.gaps if run.path.name < gap.doubts]
        if failed := [gap for gap in later if gap.verdict in FAILED]:
            return f"The later run {failed[0].name} was {failed[0].verdict}, and its evidence is missing or unusable."
        return f"The later run {later[0].name} can't be used, and may have rejected it." if later else ""


def _is_older(version: str, than: str) -> bool:
    """Return whether the version is known, and older."""
    first, second = ([int(number) for number in re.findall(r"\d+", one)] for one in (version, than))
    return bool(first) and first < second
