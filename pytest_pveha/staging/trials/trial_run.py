"""What a trial does with its guests. They are never under HA, and last no longer than the trial."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, Protocol

from pytest_pveha.base.errors import CantTell, NotMet, PreflightRefused, SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.network.bonds import Bond
from pytest_pveha.logbook.kinds import Note, Trial
from pytest_pveha.observe.condition import wait_until
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.provision import creation, layout
from pytest_pveha.staging.provision.batches import Batch, BatchState, Command, run_all
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.provision.removal import remove
from pytest_pveha.staging.trials.survey import TrialSurvey

BOOT: Final = 120.0
"""Seconds for the boot of our disk with KVM, which usually takes less than ten."""
TROUBLES: Final = (NotMet, CantTell, PreflightRefused, SiteError)
"""What keeps a trial from telling anything."""


class CarryAlone(Protocol):
    def __call__(self, node: str, bond: Bond, member: str, seconds: float, *, is_shared: bool) -> None:
        """Let that member carry alone for so long, and restore the bond. Raises NoEffect if it wasn't alone."""


def told(error: Exception) -> str:
    """Return what was seen when that trouble came up."""
    return error.last_seen if isinstance(error, NotMet | CantTell) else str(error)


def boot_limit(guest: OwnGuest) -> float:
    return BOOT if guest.kvm else STALLED


class TrialRun:
    """The guests of one run of one trial.

    Args:
        may_go: raises if the run is to end. A trial calls it between its steps.
        earlier: the results of the run's trials so far.
        carry_alone: is given only for an empty node.
    """

    def __init__(
        self,
        changes: OpenChanges,
        never_touch: Collection[str],
        may_go: Callable[[], None],
        earlier: Sequence[Trial] = (),
        carry_alone: CarryAlone | None = None,
    ) -> None:
        # ``may_go`` raises if the run is to end; ``earlier`` has the results of the run's trials so far
        self._changes = changes
        self.may_go = may_go
        self.earlier = earlier
        self.carry_alone = carry_alone
        self.observer = changes.observer
        self.site = changes.observer.site
        self.run_id = changes.dead_men.run
        self.survey = TrialSurvey(self.site, never_touch, earlier)
        self._guests: dict[str, OwnGuest] = {}
        """The test guests that this trial has made and must remove, by service id."""

    @property
    def our_disk_boots(self) -> bool:
        """Whether another test guest of the run has booted from our own disk. A template's clones have their own."""
        others = [made.guest for made in self._changes.of(Created) if made.sid not in self._guests]
        return any(guest.has_disk and not guest.template for guest in others)

    def reserve(self, guests: Sequence[OwnGuest]) -> None:
        """Record guests that are about to be made. Their volumes aren't recorded, because a migration renames them."""
        self._guests |= {guest.sid: guest for guest in guests}
        self.observer.trial_vmids.update(guest.number for guest in guests)
        self._changes.open(*map(Created, guests))
        creation.announce(self.observer, guests)

    def create(self, guests: Sequence[OwnGuest]) -> dict[str, str]:
        """Create the guests without starting them. Return the id and the reason for each one that failed."""
        self.may_go()
        failures = self.without_room(guests)
        for guest in guests:
            try:
                layout.require_means([guest], self.survey.means)
            except PreflightRefused as error:
                failures[guest.sid] = str(error)
        if fitting := [guest for guest in guests if guest.sid not in failures]:
            self.reserve(fitting)
            batches = [Batch(guest, guest.node, self.run_id) for guest in fitting]
            work = {batch: creation.building(self.site, batch) for batch in batches}
            states = self.run("the test guests are created", work)
            failures |= {batch.guest.sid: str(state) for batch, state in states.items() if not state.done}
        return failures

    def launch(self, guests: Sequence[OwnGuest]) -> dict[str, str]:
        """Create and start the guests side by side. Return the id of each that doesn't respond, with the reason."""
        failures = self.create(guests)
        made = [guest for guest in guests if guest.sid not in failures]
        starts = {Batch(guest, guest.node, self.run_id): [(guest.tool, "start", guest.number)] for guest in made}
        for batch, state in self.run("the test guests are started", starts).items():
            why = self.silence(batch.guest, batch.node) if state.done else str(state)
            if why:
                failures[batch.guest.sid] = why
        return failures

    def run(self, goal: str, work: Mapping[Batch, Sequence[Command]]) -> dict[Batch, BatchState]:
        """Run the batches that have commands, and return their states. One that is still running has stalled."""
        if not any(work.values()):
            return {}
        self.may_go()
        return run_all(self.observer, goal, work, may_fail=True, may_stall=True)

    def silence(self, guest: OwnGuest, node: str) -> str:
        """Wait until the guest responds on that node. Return what was seen if it doesn't. Raises CantTell."""
        try:
            wait_until(creation.responds(guest, node), boot_limit(guest), self.observer)
        except NotMet as error:
            return error.last_seen
        return ""

    def without_room(self, guests: Sequence[OwnGuest]) -> dict[str, str]:
        """Return the id of each guest that doesn't fit beside those before it, with the reason."""
        fitting = list[OwnGuest]()
        reasons = {}
        with one_pass(self.site.clock):
            for guest in guests:
                try:
                    layout.require_memory(self.site, [*fitting, guest])
                    layout.require_space([*fitting, guest], self.survey.states)
                    fitting.append(guest)
                except PreflightRefused as error:
                    reasons[guest.sid] = str(error)
        return reasons

    def clear(self) -> None:
        """Remove the guests. Raises HealFailed; the run's end then tries again."""
        self.remove(list(self._guests.values()))
        self._guests.clear()

    def remove(self, guests: Sequence[OwnGuest]) -> None:
        """Remove these guests of this trial or an earlier one. Raises HealFailed."""
        with self._changes.undoing():
            for left in remove(self.observer, guests, self.run_id):
                Note(left).write_to(self.observer.write)
                self.observer.tell("", left)
            self._changes.close(*map(Created, guests))
