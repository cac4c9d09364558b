"""The user's own command updates a node. It gets a fault's safeguards, because it may reboot or break the node."""

from collections.abc import Hashable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_pveha.base.clock import READ, LiveClock
from pytest_pveha.base.errors import CantTell, NotMet, SiteError, UsageError
from pytest_pveha.faults.shutdown import CleanReboot
from pytest_pveha.faults.update_command import UpdateCommand, for_node
from pytest_pveha.handles import transcript
from pytest_pveha.handles.nodes import software, system
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.logs.shutdowns import how_it_ended
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import some
from pytest_pveha.terms.refusals import SITE_CHANGING, refusal
from pytest_pveha.terms.updates import RESET

_INSTALLERS = "^(dpkg|apt|apt-get|aptitude)$"

_SSH_CUT_OFF = 255
"""The exit code of ssh for its own errors, such as a lost connection (ssh(1))."""

REFRESHES = 180.0
"""Seconds for which we wait for somebody else's apt. Proxmox refreshes its lists each night (pve-daily-update)."""

SOON = 300.0
"""Seconds within which a scheduled reboot, as by ``shutdown -r +1``, belongs to the command."""

HEAD_START = 5.0
"""Real seconds for which a simulated site's time stands still. A quick command then takes none, so runs repeat."""

PAUSE = 0.5
"""Real seconds between two looks at a command that runs on. A simulated site's time would otherwise race ahead."""


@dataclass(frozen=True, slots=True)
class NodeUpdated(CleanReboot):
    """Run the command of ``pveha update`` for a node.

    Blast radius: the node. Undo: none; healing waits until the command has ended and the node is up.
    """

    kind = "update"
    undo = "wait until the update's command has ended and the node is back; don't reset it while dpkg runs"
    takes = 600.0
    # Packages restart corosync and the cluster file system.
    news = replace(CleanReboot.news, on_victims=(*CleanReboot.news.on_victims, "write-refused", "lock-lost"))

    folder: str
    """Where the runner keeps the command's state."""

    @property
    def command(self) -> UpdateCommand:
        return UpdateCommand(Path(self.folder))

    def preflight(self, observer: Observer) -> None:
        """Wait a while for other updates of the node to end, and refuse if they don't. Then check as for a reboot."""
        if ask(self._is_idle, observer).verdict != "yes":
            try:
                wait_until(Condition(f"nothing updates {self.node}", self._is_idle), REFRESHES, observer, every=5.0)
            except (NotMet, CantTell) as error:
                raise refusal(SITE_CHANGING, f"{error.last_seen}; wait until that has ended") from error
        CleanReboot.preflight(self, observer)

    def _is_idle(self, observer: Observer) -> Answer:
        """Whether the node itself says that nothing updates it."""
        work = self.work(observer) if self.command.runs else self._work_on_node(observer)
        return no(work) if work else yes(f"nothing updates {self.node}")

    def inject(self, observer: Observer) -> None:
        """Start the user's update command for the node on this machine, and list it in the transcript."""
        words = for_node(observer.site.nodes[self.node])
        request = f"the update's command {transcript.without_arguments(words)}"
        try:
            with transcript.Call(observer.site.clock, "local", self.node, request, changes=True) as call:
                self.command.start(words)
                call.answered("started")
        except OSError as error:
            raise UsageError(f"the update's command can't be started: {error}") from error
        # the simulated clock stands still meanwhile, so a quick command takes no time, and a seed's run repeats
        if observer.site.simulated:
            head_start = LiveClock().deadline(HEAD_START)
            while self.command.runs and not head_start.expired():
                LiveClock().sleep(0.005)

    def took_effect(self, observer: Observer) -> Answer:
        if self.command.runs or self.command.exit_code is not None:
            return yes("the command has started")
        return no("the command neither runs nor has ended")

    def work(self, observer: Observer) -> str:
        """Say what still updates the node; empty if nothing does, or if the node doesn't respond."""
        if self.command.runs:
            if observer.site.simulated:
                # the command runs in real time, which the simulated clock would outrun
                LiveClock().sleep(PAUSE)
            return "the update's command runs"
        with suppress(SiteError):  # it may be rebooting, so ``succeeded`` asks again
            return self._work_on_node(observer)
        return ""

    def _work_on_node(self, observer: Observer) -> str:
        """Say what the command has left running on the node; empty if nothing. Raises SiteError."""
        node = observer.site.nodes[self.node]
        if node.ssh.run(quote("pgrep", _INSTALLERS), deadline=observer.site.clock.deadline(READ)).stdout:
            return f"apt or dpkg runs on {self.node}"
        if (seconds := system.until_shutdown(node)) is not None and abs(seconds) <= SOON:
            return f"{self.node} is about to reboot"
        return ""

    def ended(self, observer: Observer) -> Answer:
        observer.look()
        work = self.work(observer)
        return no(work) if work else yes("the command has ended")

    def is_up(self, observer: Observer) -> Answer:
        """Whether the node responds, and isn't shutting down."""
        observer.look()
        state = system.state(observer.site.nodes[self.node])
        saw = f"systemd on {self.node} says {state}"
        return no(saw) if state == system.STOPPING else yes(saw)

    def succeeded(self, observer: Observer) -> Answer:
        """Whether the ended command did its work. A pipe, a semicolon or ``ignore_errors`` hides apt's exit code."""
        ending = self._ended_well(observer)
        if ending.verdict != "yes":
            return ending
        if work := self._work_on_node(observer):  # dpkg's records count only when the node says that apt has ended
            return no(work)
        if packages := software.unfinished_packages(observer.site.nodes[self.node]):
            return never(
                f"{ending.saw}, but dpkg hasn't finished {some(packages)}. The output is in {self.command.log}"
            )
        return ending

    def _ended_well(self, observer: Observer) -> Answer:
        """Answer yes if the command ended with 0, or lost its SSH connection because the node rebooted cleanly.

        A crash in the middle of dpkg cuts SSH off too, so the node's log must show which it was.
        """
        code = self.command.exit_code
        node = observer.site.nodes[self.node]
        how = "was killed" if code is None else f"ended with exit code {code}"
        if code == 0:
            return yes(f"the command {how}")
        if code == _SSH_CUT_OFF and node.boot_id() != self.boot_id:
            ending, saw = how_it_ended(node, self.boot_id, observer.site.clock)
            if ending != RESET:
                return yes(f"the command {how}, because it rebooted {self.node}")
            how = f"{how}, because {self.node} was reset ({saw})"
        return never(f"the command {how}. Its output is in {self.command.log}")

    def healing_marks(self, observer: Observer) -> Iterable[Hashable]:
        """An update counts as progress for as long as it lasts."""
        return [observer.site.clock.now().mono] if self.work(observer) else []

    def healed(self, observer: Observer) -> Answer:
        if work := self.work(observer):
            return no(work)
        return CleanReboot.healed(self, observer)
