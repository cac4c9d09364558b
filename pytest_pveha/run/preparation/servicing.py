"""Take an emptied node out of service for ``pveha update``, and keep production away until the node is proven."""

from collections.abc import Callable

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.base.errors import HealFailed, PreflightRefused, SiteError
from pytest_pveha.run.preparation.guests import StageGuests
from pytest_pveha.run.run_journal import RunJournal, writing_for
from pytest_pveha.staging.moves import maintenance, rebalancing
from pytest_pveha.staging.moves.changes import Unproven
from pytest_pveha.staging.moves.failback import barred_from_home, keep_ha_away
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.terms.refusals import refusal


class Servicing:
    """The changes to the site that only an update needs."""

    def __init__(
        self,
        changes: OpenChanges,
        journal: RunJournal,
        guests: StageGuests,
        require_unharmed: Callable[[], None],
        on_change: Callable[[], None],
    ) -> None:
        """``require_unharmed`` raises after a failed move or trial. ``on_change`` reports the site's new state."""
        self._changes = changes
        self._observer = changes.observer
        self._journal = journal
        self._guests = guests
        self._require_unharmed = require_unharmed
        self._on_change = on_change
        self.awaits_reboot = False
        """True from ``take_out`` until the node's trials. A guest that started meanwhile would forbid the reboot."""

    def way_home_barred(self, node: str) -> str:
        """Return why software versions keep the node's guests from returning; empty if the guests can return."""
        reasons = list(barred_from_home(self._changes, node).values())
        return reasons[0] if reasons else ""

    def distrust(self, node: str) -> None:
        """Keep production off the emptied node until ``trust``, also if this run dies.

        ``pveha update`` calls this before it changes the node. It records the node as ``Unproven``, and makes the
        settings last that keep HA's failback and rebalancing from moving guests there.

        Raises:
            PreflightRefused, SiteError: production can't be kept away, so the node must not be updated. A node that
                was trusted stays trusted.
        """
        self._require_unharmed()
        heed_interrupt(self._observer.site.clock)
        was_trusted = Unproven(node) not in self._changes
        try:
            self._changes.open(Unproven(node))
            keep_ha_away(self._changes, node, protects=True)
            rebalancing.keep_off(self._changes, node, self._journal.lines)
        except PreflightRefused, SiteError:
            if was_trusted:
                with self._changes.undoing():
                    self.trust(node)
            raise

    def trust(self, node: str) -> None:
        """Let production return to a node that ``pveha update`` had barred with ``distrust``."""
        keep_ha_away(self._changes, node, protects=False)
        self._changes.close(Unproven(node))

    @property
    def distrusted(self) -> list[str]:
        """The nodes from which ``pveha update`` keeps production away until they have passed their checks."""
        return [change.node for change in self._changes.of(Unproven)]

    def take_out(self, node: str) -> None:
        """Leave the emptied node without a test guest, in maintenance, and with its watchdog disarmed.

        ``pveha update`` does this before it updates and reboots the node.

        Raises:
            PreflightRefused: the node may still be in service.
        """
        self._observer.tell("", f"{node} loses its test guests, and goes into maintenance")
        self.awaits_reboot = True
        with writing_for(self._journal, None):
            try:
                self._guests.remove_from(node)
                maintenance.enter(self._changes, node)
                maintenance.disarm(self._observer, node)
            except (SiteError, HealFailed) as error:
                why = f"{node} couldn't be taken out of service"
                raise refusal(maintenance.STILL_IN_SERVICE, why, details=str(error)) from error
            finally:
                self._guests.update_lists()
        self._on_change()

    def keep_out(self, node: str) -> None:
        """Put the node back into maintenance, in case the update's command has ended it. Raises SiteError."""
        with self._changes.undoing():
            self._observer.pause(maintenance.SHOWS)  # until HA's status shows what that command has requested
            maintenance.enter(self._changes, node)

    def put_back(self, node: str) -> bool:
        """End the node's maintenance, and let HA start new test guests there. Return whether the node has any.

        Raises:
            PreflightRefused, SiteError: the maintenance didn't end, or the test guests didn't start.
        """
        guests = self._guests.planned_on(node)
        with writing_for(self._journal, None):
            maintenance.leave(self._changes, node)
            self._guests.create(guests, by_ha=True)
        self._on_change()
        return bool(guests)
