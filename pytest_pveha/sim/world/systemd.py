"""systemd of each node: timers and services that we add, beside the daemons that the world simulates.

A transient unit dies with its node; one with a file and an enabled link starts at each boot. A timer is an event of the
world's timeline; what it starts runs in the simulated shell. Sources: systemctl(1), systemd-run(1), systemd.timer(5);
`systemd-run --on-active=2` with AccuracySec=100ms fired on time, without it up to a minute late (seen on a PVE 9.1.9
control plane). Wording: systemd 257.
"""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from pytest_pveha.base.clock import SECOND
from pytest_pveha.sim.timeline import ScheduledEvent
from pytest_pveha.sim.world.daemons import Condition, Daemons, done
from pytest_pveha.sim.world.files import FileTrouble
from pytest_pveha.sim.world.unitfiles import FOLDER, BadUnit, UnitFile, parse
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.model import Node

RUNTIME = "/run/systemd/system"
_TOO_OFTEN = (
    "Job for {name} failed because start of the service was attempted too often.\n"
    'See "systemctl status {name}" and "journalctl -xeu {name}" for details.\n'
    'To force a start use "systemctl reset-failed {name}"\nfollowed by "systemctl start {name}" again.'
)
NOT_LOADED = 5
"""Exit status of systemctl for a unit that does not exist."""


class ProgramEnd(Protocol):
    """How a program ended."""

    @property
    def status(self) -> int:
        """Its exit status."""

    @property
    def out(self) -> str:
        """What it printed."""

    @property
    def err(self) -> str:
        """What it printed to stderr."""


Program = Generator[float | None, str, ProgramEnd]
"""A running program: it yields the seconds it sleeps, or None when it wants input, and returns its outcome."""


class Exec(Protocol):
    """Runs a command on a node, without a shell around it."""

    def __call__(self, node: Node, words: Sequence[str]) -> Program:
        """Return the program, not yet begun."""


class UnitTrouble(Exception):
    """systemctl or systemd-run fails; the message is theirs, ``status`` their exit status."""

    def __init__(self, message: str, status: int = 1) -> None:
        super().__init__(message)
        self.status = status


@dataclass(eq=False, slots=True)
class Unit:
    """A loaded timer or service that we added. Times are ns of the world's time, 0 for never."""

    name: str
    file: UnitFile
    transient: bool
    active: str = "inactive"
    sub: str = "dead"
    since: int = 0
    due: int = 0
    """When a waiting timer elapses; it fires at most its accuracy later."""
    fired: int = 0
    status: int = 0
    """Exit status of a service's last run."""
    collected: bool = False
    """Whether systemd unloads it even after a failure (systemd-run --collect)."""
    event: ScheduledEvent | None = field(default=None, repr=False)

    @property
    def is_timer(self) -> bool:
        """Whether it is a timer, not a service."""
        return self.name.endswith(".timer")


class Systemd:
    """The service managers of one world's nodes."""

    def __init__(self, world: Cluster, run: Exec | None) -> None:
        self._world = world
        self._run = run
        self._rng = world.rng("systemd")
        self._loaded: dict[str, dict[str, Unit]] = {name: {} for name in world.nodes}
        self._disabled: dict[str, set[str]] = {name: set() for name in world.nodes}
        self.daemons = Daemons(world)

    # units

    def units(self, node: Node) -> list[Unit]:
        """Return the loaded units that we added, by name."""
        return [self._loaded[node.name][name] for name in sorted(self._loaded[node.name])]

    def find(self, node: Node, name: str) -> Unit | None:
        """Return the added unit, loaded from its file if needed; None if there is none."""
        unit = self._loaded[node.name].get(name)
        if unit is None and (file := self.file(node, name)) is not None:
            return Unit(name, file, transient=False)
        return unit

    def file(self, node: Node, name: str) -> UnitFile | None:
        """Return the content of the unit's file; None without one. Raises BadUnit if it can't be read."""
        try:
            return parse(name, self._world.files[node.name].read(f"{FOLDER}/{name}"))
        except FileTrouble:
            return None

    def enabled(self, node: Node, name: str) -> bool:
        """Return whether the unit starts at boot."""
        if (daemon := self.daemon(node, name)) is not None:
            return daemon not in self._disabled[node.name]
        return any(self._world.files[node.name].is_link(link) for link in self._links(node, name))

    def masked(self, node: Node, name: str) -> bool:
        """Return whether the unit is masked."""
        full = name if "." in name else f"{name}.service"
        files = self._world.files[node.name]
        return any(files.leads_nowhere(f"{folder}/{full}") for folder in (FOLDER, RUNTIME))

    def starts_at_boot(self, node: Node, daemon: str) -> bool:
        """Return whether a simulated daemon starts at its node's boot."""
        return not daemon or (daemon not in self._disabled[node.name] and not self.masked(node, daemon))

    @staticmethod
    def daemon(node: Node, name: str) -> str | None:
        """Return the name of the simulated daemon that the unit runs; None if it runs none."""
        bare = name.removesuffix(".service")
        return bare if bare in node.units else None

    # boot and death

    def boot(self, node: Node) -> None:
        """Start all enabled units."""
        files = self._world.files[node.name]
        for folder in ("timers.target.wants", "multi-user.target.wants"):
            for name in files.names(f"{FOLDER}/{folder}"):
                try:
                    self.start(node, name)
                except (UnitTrouble, BadUnit) as trouble:
                    self._world.log(node, "systemd", f"{name}: {trouble}", 1)
        if self.daemons.ceph is not None:
            self.daemons.ceph.boot(node)

    def forget(self, node: Node) -> None:
        """Unload the units of a dead node."""
        for unit in self._loaded[node.name].values():
            if unit.event is not None:
                unit.event.cancel()
        self._loaded[node.name].clear()

    # verbs

    def run_later(
        self, node: Node, name: str, seconds: float, accuracy: float, command: Sequence[str], *, collected: bool = False
    ) -> None:
        """Start a transient timer of that name (no suffix), which later starts the command."""
        loaded = self._loaded[node.name]
        for full in (f"{name}.timer", f"{name}.service"):
            if full in loaded or self.file(node, full) is not None:
                text = f"Unit {full} was already loaded or has a fragment file."
                raise UnitTrouble(f"Failed to start transient timer unit: {text}")
        description = "[systemd-run] " + " ".join(command)
        service = Unit(f"{name}.service", UnitFile(description, tuple(command)), transient=True, collected=collected)
        file = UnitFile(description, (), seconds, accuracy, service.name)
        timer = Unit(f"{name}.timer", file, transient=True)
        loaded[service.name] = service
        loaded[timer.name] = timer
        self._wait(node, timer)

    def start(self, node: Node, name: str) -> Condition:
        """Start the unit; return a condition that holds once it runs."""
        self._refuse_masked(node, "start", name)
        if (daemon := self.daemon(node, name)) is not None:
            if not self.daemons.start(node, daemon) and self._limited(node, daemon):
                raise UnitTrouble(_TOO_OFTEN.format(name=f"{daemon}.service"))
            return done
        unit = self._need(node, "start", name)
        if unit.active in ("active", "activating"):
            return done
        self._loaded[node.name][name] = unit
        if unit.is_timer:
            self._wait(node, unit)
            return done
        self._execute(node, unit)
        return lambda: unit.active != "activating"

    def stop(self, node: Node, name: str) -> Condition:
        """Stop the unit; return a condition that holds once it has ended."""
        if (daemon := self.daemon(node, name)) is not None:
            return self.daemons.stop(node, daemon)
        unit = self.find(node, name)
        if unit is None:
            raise UnitTrouble(f"Failed to stop {name}: Unit {name} not loaded.", NOT_LOADED)
        if unit.event is not None:
            unit.event.cancel()
        unit.active, unit.sub, unit.since, unit.due = "inactive", "dead", self._world.timeline.now, 0
        self._collect(node, unit)
        return done

    def try_restart(self, node: Node, name: str) -> None:
        """Let an active timer count anew. A transient one stays loaded (seen with systemd 257)."""
        unit = self._need(node, "try-restart", name)
        if not unit.is_timer:
            raise UnitTrouble(f"try-restart is played only for timers here, not for {name}")
        if unit.active != "active":
            return
        if unit.event is not None:
            unit.event.cancel()
        self._wait(node, unit)

    def kill(self, node: Node, name: str, signal: str) -> None:
        """Send the unit's main process a signal."""
        if (daemon := self.daemon(node, name)) is not None:
            self.daemons.signal(node, daemon, signal)
            return
        unit = self._loaded[node.name].get(name)
        if unit is None:
            raise UnitTrouble(f"Failed to kill unit {name}: Unit {name} not loaded.")
        if unit.active == "activating" and unit.event is not None and signal in ("KILL", "TERM", "INT"):
            unit.event.cancel()
            self._end(node, unit, 137)

    def enable(self, node: Node, name: str) -> list[str]:
        """Let the unit start at each boot; return the lines that name the new links."""
        if (daemon := self.daemon(node, name)) is not None:
            self._disabled[node.name].discard(daemon)
            return []
        if self.file(node, name) is None:
            raise UnitTrouble(f"Failed to enable unit: Unit {name} does not exist")
        links = self._links(node, name)
        if not links:
            raise UnitTrouble(f"The unit files have no installation config: {name}", 0)
        files = self._world.files[node.name]
        made = []
        for link in links:
            if not files.is_link(link):
                files.make_folder(link.rpartition("/")[0], parents=True)
                files.link(link, f"{FOLDER}/{name}")
                made.append(f"Created symlink '{link}' → '{FOLDER}/{name}'.")
        return made

    def disable(self, node: Node, name: str) -> list[str]:
        """Let the unit no longer start at boot; return the lines that name the removed links."""
        if (daemon := self.daemon(node, name)) is not None:
            self._disabled[node.name].add(daemon)
            return []
        files = self._world.files[node.name]
        links = [link for link in self._links(node, name) if files.is_link(link)]
        if not links and self.file(node, name) is None:
            raise UnitTrouble(f"Failed to disable unit: Unit {name} does not exist")
        for link in links:
            files.remove(link)
        return [f"Removed '{link}'." for link in links]

    def mask(self, node: Node, name: str, runtime: bool = False) -> str:
        """Mask the unit, with ``runtime`` only until the next boot; return the link's path."""
        link = f"{RUNTIME if runtime else FOLDER}/{name if '.' in name else f'{name}.service'}"
        if self._world.files[node.name].find(link) is not None:
            raise UnitTrouble(f"Failed to mask unit: File '{link}' already exists.")
        self._world.files[node.name].link(link, "/dev/null")
        return link

    def unmask(self, node: Node, name: str, runtime: bool = False) -> list[str]:
        """Unmask the unit, with ``runtime`` only a mask until the next boot; return the removed links' paths."""
        files = self._world.files[node.name]
        full = name if "." in name else f"{name}.service"
        links = [f"{folder}/{full}" for folder in ((RUNTIME,) if runtime else (FOLDER, RUNTIME))]
        gone = [link for link in links if files.leads_nowhere(link)]
        for link in gone:
            files.remove(link)
        return gone

    def reset_failed(self, node: Node, name: str) -> None:
        """Clear the unit's failed state."""
        if (daemon := self.daemon(node, name)) is not None:
            node.units[daemon].failed = False
            if self.daemons.ceph is not None:
                self.daemons.ceph.reset_failed(node, daemon)
            return
        unit = self._loaded[node.name].get(name)
        if unit is None:
            raise UnitTrouble(f"Failed to reset failed state of unit {name}: Unit {name} not loaded.")
        if unit.active == "failed":
            unit.active = "inactive"
            unit.sub = "dead"
            self._collect(node, unit)

    # timers and services

    def _wait(self, node: Node, timer: Unit) -> None:
        now = self._world.timeline.now
        timer.active = "active"
        timer.sub = "waiting"
        timer.since = now
        timer.due = now + round(timer.file.seconds * SECOND)
        late = self._rng.uniform(0.0, timer.file.accuracy)
        self._world.truth("timer", {"node": node.name, "unit": timer.name, "what": "armed"})
        if self._world.points.ask("timer_fires", True, node, timer.name):
            what = f"{node.name}: {timer.name}"
            timer.event = self._world.on(node, timer.file.seconds + late, lambda: self._elapse(node, timer), what)

    def _elapse(self, node: Node, timer: Unit) -> None:
        timer.fired = self._world.timeline.now
        timer.sub = "elapsed"
        timer.due = 0
        timer.event = None
        self._world.truth("timer", {"node": node.name, "unit": timer.name, "what": "fired"})
        try:
            self.start(node, timer.file.starts)
        except (UnitTrouble, BadUnit) as trouble:
            self._world.log(node, "systemd", f"{timer.name}: {trouble}", 1)

    def _execute(self, node: Node, unit: Unit) -> None:
        self._world.log(node, "systemd", f"Starting {unit.name} - {unit.file.description}...", 1)
        unit.active, unit.sub, unit.since, unit.event = "activating", "start", self._world.timeline.now, None
        if self._run is None:
            self._end(node, unit, 203)
            return
        program = self._run(node, unit.file.command)

        def step(answer: str | None) -> None:
            try:
                pause = next(program) if answer is None else program.send(answer)
            except StopIteration as ended:
                said_by = unit.file.command[0].rpartition("/")[2]
                for line in (ended.value.out + ended.value.err).splitlines():
                    self._world.log(node, said_by, line, unit=unit.name.removesuffix(".service"))
                self._end(node, unit, ended.value.status)
                return
            if pause is None:
                step("")  # its input is /dev/null
            else:
                unit.event = self._world.on(node, pause, lambda: step(None), f"{node.name}: {unit.name}")

        # it begins a moment later, in its own process
        unit.event = self._world.on(node, 0.01, lambda: step(None), f"{node.name}: {unit.name}")

    def _end(self, node: Node, unit: Unit, status: int) -> None:
        unit.status, unit.since, unit.event = status, self._world.timeline.now, None
        unit.active, unit.sub = ("failed", "failed") if status else ("inactive", "dead")
        said = f"{unit.name}: Main process exited, code=exited, status={status}/FAILURE" if status else ""
        said = said or f"{unit.name}: Deactivated successfully."
        self._world.log(node, "systemd", said, 1)
        self._world.truth("service", {"node": node.name, "unit": unit.name, "status": status})
        self._collect(node, unit)

    def _collect(self, node: Node, unit: Unit) -> None:
        """Unload a unit that ended without a failure; a transient one with the timer that started it."""
        loaded = self._loaded[node.name]
        if not unit.transient:
            if unit.active == "inactive":
                loaded.pop(unit.name, None)
            return
        stem = unit.name.rpartition(".")[0]
        timer = loaded.get(f"{stem}.timer")
        service = loaded.get(f"{stem}.service")
        if timer is not None and timer.sub != "waiting":
            del loaded[timer.name]
            timer = None
        kept = service is not None and service.active == "failed" and not service.collected
        if service is not None and timer is None and service.active != "activating" and not kept:
            del loaded[service.name]

    # helpers

    def _limited(self, node: Node, daemon: str) -> bool:
        """Return whether the daemon was started too often."""
        return self.daemons.ceph is not None and (node.name, daemon) in self.daemons.ceph.limited

    def _need(self, node: Node, verb: str, name: str) -> Unit:
        try:
            unit = self.find(node, name)
        except BadUnit as bad:
            raise UnitTrouble(f"Failed to {verb} {name}: Unit {name} has a bad unit file setting: {bad}") from None
        if unit is None:
            raise UnitTrouble(f"Failed to {verb} {name}: Unit {name} not found.", NOT_LOADED)
        return unit

    def _refuse_masked(self, node: Node, verb: str, name: str) -> None:
        if self.masked(node, name):
            full = name if "." in name else f"{name}.service"
            raise UnitTrouble(f"Failed to {verb} {full}: Unit {full} is masked.")

    def _links(self, node: Node, name: str) -> list[str]:
        """Return the links that the unit has when it is enabled."""
        file = self.file(node, name)
        wanted = file.wanted_by if file is not None else ("timers.target",) if name.endswith(".timer") else ()
        return [f"{FOLDER}/{target}.wants/{name}" for target in wanted]
