"""Dead-men for a run's changes: if the runner is lost, the nodes start what we stopped and restore what we held.

They migrate nothing, because nobody would watch that.
"""

from collections.abc import Iterator, Sequence

from pytest_pveha.base.errors import PreflightRefused, SiteError
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heartbeat import LOST_AFTER, Heartbeat
from pytest_pveha.handles.nodes.leftovers import LASTING
from pytest_pveha.handles.shell import ShellLine, all_of, one_of, piped, quote
from pytest_pveha.observe.observer import Observer
from pytest_pveha.staging.moves.changes import Change, Moved, Stopped, command
from pytest_pveha.staging.moves.held_settings import Held
from pytest_pveha.terms.startup import start_delay, start_order

Script = tuple[ShellLine, ...]


class Timers:
    """One timer on each node that has something to undo."""

    def __init__(self, observer: Observer, dead_men: DeadMen, armed: Sequence[Change] = ()) -> None:
        """``armed`` are the changes for which an earlier process has armed the nodes."""
        self._observer = observer
        self._site = observer.site
        self._dead_men = dead_men
        self._scripts = self._scripts_for(armed)
        self._heartbeat = Heartbeat(observer)

    def cover(self, changes: Sequence[Change]) -> list[str]:
        """Arm, replace or remove the nodes' timers, so that they would undo just these changes. Return problems."""
        script_by_node = self._scripts_for(changes)
        troubles = []
        if script_by_node == self._scripts:
            return []
        self.close()  # stop the renewals while the timers change
        for node in sorted(self._scripts.keys() - script_by_node.keys()):
            try:
                self._dead_men.withdraw(LASTING, node)
                del self._scripts[node]
            except SiteError as error:  # the timer is still renewed, and the next change tries again
                self._observer.tolerate(f"the timer on {node} is still armed", error)
                self._scripts[node] = ()  # it may be gone all the same, so it must be armed anew if it is needed
                # the old script might restore a failback that must now stay off
                if any(isinstance(change, Held) and change.protects for change in changes):
                    troubles.append(f"a timer on {node} might let HA move guests back: {error}")
        for node, script in script_by_node.items():
            if script == self._scripts.get(node):
                continue
            try:
                undo = Undo(node, (*self._postponing_lines(), *script), outlives_reboot=True)
                self._dead_men.arm(LASTING, DeadMan.on_every(undo), LOST_AFTER)
                self._scripts[node] = script
            except PreflightRefused as error:
                troubles.append(str(error))
        self.keep_waiting()
        return troubles

    def keep_waiting(self) -> None:
        """Renew the timers in the background, until ``close``."""
        if self._scripts:
            self._heartbeat.keep(self._dead_men.tag(LASTING), self._scripts, at_once=True)

    def close(self) -> None:
        """Stop renewing the timers, so that the nodes undo what is still open."""
        self._heartbeat.close()

    @property
    def _timer(self) -> str:
        return f"{self._dead_men.tag(LASTING)}.timer"

    def _postponing_lines(self) -> Script:
        """Return shell lines that restart the timer and exit while the node lacks quorum, or a fault's timer waits."""
        postpone = quote("systemctl", "restart", self._timer), quote("exit", "0")
        quorate = piped(quote("corosync-quorumtool", "-s"), quote("grep", "-Ec", "Quorate: +Yes"))
        units = quote("systemctl", "list-units", "--all", "--no-legend", "--plain", self._dead_men.tag("*"))
        faults = piped(units, quote("grep", "-Fv", self._dead_men.tag(LASTING)), quote("grep", "-q", " waiting "))
        # grep counts 0 without quorum
        return all_of(piped(quorate, quote("grep", "-q", "0")), *postpone), all_of(faults, *postpone)

    def _scripts_for(self, changes: Sequence[Change]) -> dict[str, Script]:
        scripts = {node: tuple(self._lines(node, changes)) for node in self._site.nodes.names}
        return {node: script for node, script in scripts.items() if script}

    def _lines(self, node: str, changes: Sequence[Change]) -> Iterator[ShellLine]:
        """Yield the node's script: start its stopped guests in their order, then restore the settings."""
        stopped = [change for change in changes if isinstance(change, Stopped) and change.node == node]
        if any(isinstance(change, Moved) and change.target == node for change in changes):
            stopped = [guest for guest in stopped if not guest.makes_room]  # they would overfill the node
        for guest in sorted(stopped, key=lambda guest: start_order(guest.startup)):
            runs = piped(quote(*command(guest.sid, "status")), quote("grep", "-q", "running"))
            yield one_of(runs, quote(*command(guest.sid, "start")))
            if delay := start_delay(guest.startup):
                yield quote("sleep", str(delay))
        for setting in changes:
            if isinstance(setting, Held) and node in self._restorers(setting):
                yield from setting.script

    def _restorers(self, setting: Held) -> list[str]:
        """Return the emptied node, and for a setting of the whole cluster another one, in case its timer is lost."""
        if setting.protects:
            return []
        others = [name for name in self._site.nodes.names if name != setting.node]
        return [setting.node, *others[:1]] if setting.moves_guests else [setting.node]
