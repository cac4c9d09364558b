"""Reads the site and its record once, so that the session can choose its tests."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import cached_property

import pytest

from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.new_outages import news, search_journals
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.whose_turn import with_agenda
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PvehaError
from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.hooks.pinned_tests import PinnedTests
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.results.history import History, history
from pytest_pveha.run.folder import given_key, reports
from pytest_pveha.run.planning.estimate import seconds_of
from pytest_pveha.run.planning.free_capacity import restores_for_empty_node, restores_without_room
from pytest_pveha.run.planning.new_kernels import with_certain_new_kernel
from pytest_pveha.run.planning.pace import Pace, read_pace
from pytest_pveha.run.planning.targets import targets_asked
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.read_present_site import look
from pytest_pveha.run.selection.result import Reasons
from pytest_pveha.run.selection.selection_inputs import Request
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.target_needs import ha_guests
from pytest_pveha.terms.estimates import longest
from pytest_pveha.terms.words import clean


class SiteLook:
    """Answers the questions of ``given.Look``, which describes them. It only reads, and decides nothing."""

    def __init__(self, config: pytest.Config, request: Request, pinned: PinnedTests, progress: Progress) -> None:
        self._config = config
        self._request = request
        self._inventory = pinned.inventory
        self._test_guests = pinned.staging.guests
        self._progress = progress
        self.may_connect = not request.only_lists and not config.getoption("--pveha-no-connect")

    @cached_property
    def status(self) -> Status:
        """The state of the site's acceptance before this run."""
        _ = self._earlier_runs  # the first reading may take long, and shows its progress
        present = None
        if self.may_connect and self._status_needs_the_cluster:
            with self._progress.busy("reading the cluster, to see what is due"):
                present = look(self._inventory, reads_services=not self._request.only_plans)
        folder = reports(self._config)
        searches = self.may_connect and self._status_needs_outages and (present is None or present.is_live)
        if searches:
            with self._progress.busy("searching the journals for outages"):
                search_journals(folder, self._inventory, given_key(self._config))
        status = read_status(folder, self._inventory, present, LiveClock().utc())
        if searches:
            for line in news(self._progress.path(folder), status.evidence):
                self._progress.prose(clean(line), "yellow")
        return status

    @property
    def _status_needs_outages(self) -> bool:
        """Whether the session decides what is due, or will write a record."""
        writes_record = self._request.preset.ends_with_record and not self._request.only_plans
        return writes_record or self._config.option.pveha_if_due

    @property
    def _status_needs_the_cluster(self) -> bool:
        """Whether the acceptance's status needs the cluster's present state, and not only the stored runs.

        It does for the plan of a whole acceptance, for ``--pveha-if-due`` and ``--pveha-continue``, for an update
        that renews the record, and for the readiness test that checks whether earlier faults were repeated in time. The
        stored runs suffice to choose whose turn it is.
        """
        request = self._request
        option = self._config.option
        if request.continued is not None or self._inventory.renewing:
            return True
        if request.only_plans:
            return request.preset.ends_with_record
        may_check_repetition = self._inventory.model.organisation is not None and option.markexpr != "destructive"
        return option.pveha_if_due or (may_check_repetition and any(run.targets for run in self._earlier_runs.entries))

    @cached_property
    def history(self) -> History:
        return with_agenda(self._earlier_runs, self.status)

    @cached_property
    def _earlier_runs(self) -> History:
        model = self._inventory.model
        earlier = history(
            reports(self._config),
            model.site.name,
            model.cluster.name,
            simulated=self._inventory.simulated,
            tell=lambda done, of: self._progress.count("reading earlier runs", done, of),
        )
        self._progress.clear()
        return earlier

    @cached_property
    def busy_nodes(self) -> set[str]:
        nodes = self._inventory.model.nodes
        if self.may_connect and not self._inventory.own:
            with suppress(PvehaError), targets_asked(self._inventory, "node") as site:
                return {node for node in nodes if site.has([ha_guests], node)}
        return set(nodes)

    @cached_property
    def has_hardware_watchdog(self) -> bool:
        if self.may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:
                return any(driver not in ("", watchdog.SOFTWARE) for driver in site.nodes.each(watchdog.named).values())
        return False

    @cached_property
    def with_waiting_kernel(self) -> list[str]:
        """The nodes whose next boot takes another kernel."""
        if self.may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:
                return with_certain_new_kernel(site)
        return []

    @cached_property
    def homes(self) -> dict[str, str]:
        """The node of each guest, if the site may be asked."""
        if self.may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:
                return {sid: row.node for sid, row in site.cluster.guests().items()}
        return {}

    @cached_property
    def may_run_guests(self) -> bool:
        """Whether any guest runs on the site. True if the site can't be asked."""
        if not self._inventory.model.cluster.proxmox:
            return bool(self._inventory.model.guests)
        if self.may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:
                return any(row.status != "stopped" for row in site.cluster.guests().values())
        return True

    def without_room(self, restores: Sequence[SuiteTest]) -> Reasons:
        if self.may_connect:
            with suppress(PvehaError):
                return restores_without_room(self._inventory, restores, self._test_guests)
        return {}

    def for_empty_node(self, tests: Sequence[SuiteTest], node: str, untried: Collection[str]) -> list[SuiteTest]:
        """Return the restores whose copies fit only on that emptied node. ``untried`` boot on their recovery nodes."""
        if self.may_connect:
            with suppress(PvehaError):
                return restores_for_empty_node(self._inventory, tests, node, untried)
        return []

    def restore_seconds(self, sid: str) -> float:
        return self._pace.restores.get(sid, 0.0)

    def longest(self, test: SuiteTest) -> float:
        return longest(seconds_of(test, self.history.seconds, self._pace))

    @cached_property
    def _pace(self) -> Pace:
        """How long boots, migrations and restores take on the site, if it may be asked."""
        if self.may_connect:
            with suppress(PvehaError), visited(self._inventory) as site:
                return read_pace(site)
        return Pace()
