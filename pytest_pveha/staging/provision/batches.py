"""Commands about one test guest, which a node runs by itself with ``programs/batch.pl``.

They go on if the run is killed. Their folder tells the removal what still runs, and what a reset has cut short.
"""

import json
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from pytest_pveha.base.clock import heed_interrupt
from pytest_pveha.base.errors import NotMet, ProtocolError, SiteError
from pytest_pveha.handles import programs, transcript
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.answer import Answer, never, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.staging.provision.own_guest import MIB, OwnGuest

Command = tuple[str, ...]

FOLDERS: Final = "/var/lib"
AT_ONCE: Final = 4
"""Batches at a time. Most take a lock of the whole cluster, for which Proxmox waits only ten seconds."""
ASKING: Final = 30.0
"""Seconds for a request to a node, which syncs files for it."""
SLOWEST: Final = 5 * MIB
"""Bytes a second of the slowest copy or wipe that we wait for if it logs nothing, as with containers."""


def flags(options: Mapping[str, str]) -> Command:
    """Return the options as Proxmox's tools take them."""
    return tuple(f"--{key}={value}" for key, value in options.items())


def patience(guests: Sequence[OwnGuest]) -> float:
    """Return after how many seconds without progress the work on these guests has stalled."""
    return STALLED + max((guest.size for guest in guests), default=0) // SLOWEST


@dataclass(frozen=True, slots=True)
class BatchState:
    """How far a batch is."""

    running: bool
    done: bool
    command: Command
    """The one that runs, or ran last."""
    cut: tuple[Command, ...]
    """The commands of this and earlier batches that began and have not ended by themselves."""
    logged: int
    log: str
    """The end of the command's output."""

    def __str__(self) -> str:
        if not self.command:
            return "its commands begin" if self.running else "its commands did not begin"
        command = shlex.join(self.command[:3])
        said = "; ".join(self._telling_lines())[-400:]
        return f"`{command}` {'runs' if self.running else 'failed'}" + (f": {said}" if said else "")

    def _telling_lines(self) -> list[str]:
        """Return the log's last lines up to its first error. After that, a migration or backup only cleans up."""
        lines = self.log.strip().splitlines()
        if self.running:
            return lines[-1:]
        end = next((number for number, line in enumerate(lines, start=1) if "ERROR:" in line), len(lines))
        return lines[:end][-3:]


@dataclass(frozen=True, slots=True)
class Batch:
    """The place of one guest's commands on one node."""

    guest: OwnGuest
    node: str
    run_id: str

    @property
    def name(self) -> str:
        return f"pveha-guest-{self.guest.number}-{self.run_id}"

    @property
    def folder(self) -> str:
        return f"{FOLDERS}/{self.name}"

    def start(self, site: Site, commands: Sequence[Command]) -> BatchState:
        """Begin to run the commands in their order, until one fails."""
        return self._ask(site, "start", json.dumps(commands))

    def state(self, site: Site) -> BatchState:
        with transcript.only_reads():
            return self._ask(site, "state")

    def cancel(self, site: Site) -> BatchState:
        """Let the present command end, and begin no other."""
        return self._ask(site, "cancel")

    def _ask(self, site: Site, verb: str, *more: str) -> BatchState:
        """Run ``batch.pl`` with that verb on the node, and return the state that it prints. Raises SiteError."""
        words = ("perl", "-", verb, self.folder, *more)
        text = site.nodes[self.node].act(site.clock.deadline(ASKING), *words, input=programs.text("batch.pl"))
        try:
            reply = json.loads(text)
            cut = tuple(map(tuple, reply["cut"]))
            return BatchState(
                reply["running"], reply["done"], tuple(reply["command"]), cut, reply["logged"], reply["log"]
            )
        except ValueError, KeyError, TypeError:
            raise ProtocolError(f"node {self.node}: the state of {self.folder} is {text[:100]!r}") from None


def run_all(
    observer: Observer,
    goal: str,
    work: Mapping[Batch, Sequence[Command]],
    *,
    at_once: int = AT_ONCE,
    may_fail: bool = False,
    may_stall: bool = False,
) -> dict[Batch, BatchState]:
    """Run the batches side by side, for as long as they progress, and return how each has ended.

    Raises NotMet if one fails without ``may_fail``, or stalls without ``may_stall``; or CantTell.
    """
    site = observer.site
    waiting = [batch for batch in work if work[batch]]
    running: list[Batch] = []
    states: dict[Batch, BatchState] = {}

    def advance(_: Observer) -> Answer:
        """Take the ended batches off ``running``, and start waiting ones in their places."""
        for batch in list(running):
            state = states[batch] = batch.state(site)
            if state.running:
                continue
            transcript.note_end(batch.node, f"the commands of {batch.folder}", None if state.done else str(state))
            if not (state.done or may_fail):
                return never(f"{batch.guest.sid} on {batch.node}: {state}")
            running.remove(batch)
        while waiting and len(running) < at_once:
            heed_interrupt(site.clock)
            batch = waiting.pop(0)
            running.append(batch)
            try:
                states[batch] = batch.start(site, work[batch])
            except SiteError as error:  # its folder may still say that an earlier batch is done
                return never(str(error))
        if not running:
            return yes(goal)
        oldest = running[0]
        return no(f"{oldest.guest.sid} on {oldest.node}: {states[oldest]}")

    condition = Condition(goal, advance, progress=lambda _: list(states.items()))
    try:
        wait_until(condition, patience([batch.guest for batch in work]), observer)
    except NotMet:
        all_began = not waiting and all(batch in states for batch in running)
        if not (may_stall and all_began):
            raise
    return states
