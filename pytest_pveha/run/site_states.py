"""The states with which a run compares its site: as the run found it, and as each test must leave it."""

import contextlib
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NotMet
from pytest_pveha.base.passes import once_per_pass
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.logbook.kinds import SnapshotLine
from pytest_pveha.observe.condition import ask, wait_until
from pytest_pveha.observe.ha import all_known, nobody_moves
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration
from pytest_pveha.observe.state.addresses import Addresses
from pytest_pveha.observe.state.snapshot import Snapshot, by_others, differences, take, take_with_retries, with_settings
from pytest_pveha.readiness.check import CheckResult
from pytest_pveha.run.heal_register import HealRegister
from pytest_pveha.scenario.unchanged_after_test import Baseline
from pytest_pveha.terms.placement import Placement

MOVING_SERVICES_TIMEOUT = 600.0
"""Seconds to wait before the first destructive test for HA services that are moving or starting."""

NEW_RESOURCE_TIMEOUT = 45.0
"""Seconds to wait for HA to pick up a new resource. The master needs one round for that, and another one to stop it if
it is to be stopped (10 s each, measured). For the first resource, a master must be elected first."""

STATUS_BROADCAST_DELAY = 12.0
"""Seconds in which the cluster learns of a guest's start or stop: pvestatd tells it every 10 s."""


class SiteStates:
    """Remembers the site's expected state, and follows the run's own deliberate changes."""

    def __init__(self, inventory: InventoryFile, observer: Observer, register: HealRegister, found: Snapshot) -> None:
        self._inventory = inventory
        self._observer = observer
        self._register = register
        self.found = found
        """The state in which the run must leave the site."""
        self.found_by_test = found
        """The state in which each test must leave the site. It includes test guests and an emptied node."""
        self.baseline: Baseline | None = None
        """The checks that must pass again after each test; None before the first destructive test."""
        self.addresses: Addresses | None = None
        """The running guests' addresses, for noticing changes; None before the first destructive test."""
        register.found(found)

    def replace_found(self, found: Snapshot) -> None:
        """Count this state as the one that the run found, also in the journal and for ``pveha heal``."""
        self.found = found
        self.found_by_test = found
        self._register.found(found)
        SnapshotLine("found", found.to_json()).write_to(self._observer.write)

    def before_first_fault(self, fresh_results: Sequence[CheckResult]) -> None:
        """Accept other people's changes since the run began, and take the baseline.

        Args:
            fresh_results: results of readiness checks that have just run, and need no repetition.
        """
        now = take_with_retries(self._observer)
        if differences(self.found, now) or by_others(self.found, now):
            self.replace_found(with_settings(self._observer, now))
        running = running_guests(self.found)
        self.baseline = Baseline(self._observer, running, self._inventory.levels, fresh_results)
        self.addresses = Addresses(self._observer, running)

    def after_staging(self, changed_at: int | None = None) -> None:
        """Make the current state the one that tests must leave, after the stage has created or moved guests.

        Args:
            changed_at: when the stage made its last change (mono ns); by default just now.
        """
        clock = self._observer.site.clock
        if wait_for_moving_services(self._observer) or changed_at is None:
            changed_at = clock.now().mono
        clock.sleep_until(changed_at + round(STATUS_BROADCAST_DELAY * SECOND))
        self.found_by_test = take_with_retries(self._observer, settings_too=True)
        self.baseline = Baseline(self._observer, running_guests(self.found_by_test), self._inventory.levels)
        if self._inventory.updating:  # the nodes' versions differ on purpose during `pveha update`
            self.baseline.checks.leave_out("versions")

    def accept_configuration(self) -> None:
        """Take over the configuration that a test has left changed, so that later tests aren't blamed for it."""
        current = configuration.read(self._observer, self._observer.site.nodes.names)
        self.found_by_test = replace(
            self.found_by_test,
            configuration=configuration.for_next_test(self.found_by_test.configuration, current),
            configured_at=configuration.present(self._observer),
        )


def first_snapshot(observer: Observer) -> Snapshot:
    """Return the site's state once HA manages all new resources, which would otherwise count as changes."""
    condition = all_known()
    if ask(condition.ask, observer).verdict == "no":
        with contextlib.suppress(NotMet, CantTell):  # the gate reports the cause
            wait_until(condition, NEW_RESOURCE_TIMEOUT, observer)
    return with_settings(observer, shared_snapshot(observer))


def shared_snapshot(observer: Observer) -> Snapshot:
    """Return the open pass's snapshot, and take it if the pass has none yet."""
    return once_per_pass(take, partial(take, observer))


def wait_for_moving_services(observer: Observer) -> bool:
    """Wait until no HA service moves or starts, and return whether any did.

    A timeout is no error: gate and interlock report its cause.
    """
    condition = nobody_moves()
    if ask(condition.ask, observer).verdict == "yes":
        return False
    with contextlib.suppress(NotMet, CantTell):
        wait_until(condition, MOVING_SERVICES_TIMEOUT, observer)
    return True


def running_guests(snapshot: Snapshot) -> dict[str, str]:
    """Return the node of each running guest."""
    placements = {sid: Placement.of(text) for sid, text in sorted(snapshot.guests.items())}
    return {sid: placement.node for sid, placement in placements.items() if placement.state == "running"}
