"""Try the paths from the nodes to each other's BMCs, and remember which claims about them the site can't prove."""

import pytest

from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.logbook.kinds import AuditLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.observe.site_facts.fence_paths import CLOSED, is_network_closed, survey
from pytest_pveha.scenario.objectives import Default
from pytest_pveha.scenario.unsuitable_site import rule_out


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
        """Query every node's BMC from every other node, and remember which measures this site can't prove.

        Unless a fault is active, skip the test if the queries can't be timed, or if no node reaches any BMC and the
        inventory sets no time limit of its own.
        """
        has_default_limit = isinstance(within, Default)
        timeout = max(within, BMC) if has_default_limit else within
        unprovable = survey(self._observer, timeout)
        is_fault_active = bool(self._session.active_faults)

        if unprovable.closed and has_default_limit:  # the BMCs respond to us, but to no node
            if not is_fault_active:
                rule_out(self._warn_of_closed_network())
            self._closed_during_fault = True
        if unprovable.time and not is_fault_active:
            pytest.skip(f"not applicable: {unprovable.time}")
        # measure → why it can't be proven here; empty if it can
        self._unprovable = {
            "broken_paths": unprovable.rights,
            "fence_path_time": unprovable.time,
            "wrong_machines": unprovable.identity,
        }

    def why_unprovable(self, measure: str) -> str:
        """Return why the site can't prove the named measure, or an empty string if nothing prevents a proof.

        If no node reached any BMC during a fault, try again once after the heal. If that fails too, the site keeps its
        nodes from the BMCs: record a warning, and count all measures of the fence paths as unprovable.
        """
        if measure not in self._unprovable:
            return ""
        if self._closed_during_fault and not self._session.active_faults:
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
