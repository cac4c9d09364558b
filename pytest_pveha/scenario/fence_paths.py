"""Try the paths from the nodes to each other's BMCs, and remember which claims about them the site can't prove."""

from __future__ import annotations

import pytest

from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.fence_paths import CLOSED, is_network_closed, survey
from pytest_pveha.observe.site_facts.identity import BMC
from pytest_pveha.record.kinds import AuditLine
from pytest_pveha.scenario.objectives import Default
from pytest_pveha.scenario.ruled_out import rule_out


class FencePaths:
    """One test's survey of the fence paths."""

    def __init__(self, observer: Observer, session: FaultSession) -> None:
        self._observer = observer
        self._session = session
        self._unprovable: dict[str, str] = {}
        """Measure → why this site can't prove the measure."""
        self._closed_during_fault = False
        """Whether no node reached any BMC while a fault was active. The fault may have been the cause."""

    def try_all(self, within: float) -> None:
        """Query every node's BMC from every other node; see ``Scenario.try_fence_paths``."""
        has_default_limit = isinstance(within, Default)
        timeout = max(within, BMC) if has_default_limit else within
        gaps = survey(self._observer, timeout)
        is_fault_active = bool(self._session.standing)

        if gaps.closed and has_default_limit:
            if not is_fault_active:
                rule_out(self._warn_of_closed_network())
            self._closed_during_fault = True
        if gaps.time and not is_fault_active:
            pytest.skip(f"not applicable: {gaps.time}")
        self._unprovable = {"broken_paths": gaps.rights, "fence_path_time": gaps.time, "wrong_machines": gaps.identity}

    def why_unprovable(self, measure: str) -> str:
        """Return why the site can't prove the named measure, or an empty string if nothing prevents a proof."""
        if measure not in self._unprovable:
            return ""
        if self._closed_during_fault and not self._session.standing:
            self._closed_during_fault = False
            if is_network_closed(self._observer):  # still closed after the heal, so the fault wasn't the cause
                warning = self._warn_of_closed_network()
                self._unprovable = dict.fromkeys(self._unprovable, warning)
        return self._unprovable[measure]

    def _warn_of_closed_network(self) -> str:
        """Record a warning that no node reaches any BMC, and return the warning's text."""
        warning = CLOSED()
        AuditLine(CLOSED.name, "no", warning.text, (warning,)).write_to(self._observer.write)
        return warning.text
