"""One thing that goes wrong at a drawn step of a run or an update, or when one of its last phases begins.

A step is any start, stop or migration of a guest, from the first time that one leaves its node. Step 0 is the
beginning of the site. A mishap writes ``mishap`` into the simulator's record when it takes effect, and strikes only
once in a case, even if a later command starts the site anew.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

from pytest_pveha.sim.world.model import Refused

CUT_OFF = 2400
"""Seconds for which the runner is cut off: longer than the timers of a fault and of the changes together."""
COLLEAGUE = "anna@pve"
STRUCK = "mishap-struck"
"""The file that appears in the case's folder when the mishap has struck."""
BETWEEN_RUNS = "between-runs"
"""The file that the administrator creates when the first command has ended."""


@dataclass(frozen=True)
class Mishap:
    name: str
    step: int
    seed: int
    """For its details, such as the call that fails."""
    phase: str = ""
    """One of ``PHASES``, which then replaces the step."""

    @property
    def is_between_runs(self) -> bool:
        return self.name == colleague_acts_between_runs.__name__

    @property
    def pause(self) -> int:
        """Seconds after the first command's end by which the mishap is over."""
        return CUT_OFF if self.name == runner_is_cut_off.__name__ else 0

    def __str__(self) -> str:
        when = PHASES[self.phase].words if self.phase else f"at step {self.step}"
        return f"{self.name} {when} (details {self.seed})"


@dataclass(frozen=True)
class Kind:
    act: Callable[[Scene], None]
    weight: float
    needs_live_migration: bool
    needs_boot: bool
    from_the_start: bool
    """Whether it can strike before any guest has moved."""
    passes: bool
    """Whether it ends by itself and leaves nothing that a person must repair."""
    phases: tuple[str, ...]
    """The last phases in which it can still take effect."""
    only_in_phases: bool

    def steps(self, guests: int, *, spared: bool) -> range:
        """Return the steps that every run makes on a node with so many HA guests, while the mishap can still strike."""
        first = 0 if self.from_the_start else 1
        if self.needs_live_migration or self.needs_boot:
            return range(first, 4 if spared else 2)
        return range(first, 5 + guests if spared else 3)


MISHAPS: dict[str, Kind] = {}


LATE = ("return", "end of tests", "closing")


def mishap(
    weight=1.0,
    *,
    needs_live_migration=False,
    needs_boot=False,
    from_the_start=False,
    passes=False,
    phases=(),
    only_in_phases=False,
):
    def register(act):
        needs = (needs_live_migration, needs_boot)
        MISHAPS[act.__name__] = Kind(act, weight, *needs, from_the_start, passes, phases, only_in_phases)
        return act

    return register


class Scene:
    """What a mishap may use."""

    def __init__(self, site, planned: Mishap, folder: Path, *, updating: bool) -> None:
        self.site = site
        self.folder = folder
        self.updating = updating
        self.chance = Random(f"mishap {planned.seed}")
        self.planned = planned
        self.node = site.nodes[0]
        """The node that a guest has left last."""

    @property
    def has_struck(self) -> bool:
        return (self.folder / STRUCK).exists()

    @property
    def production(self):
        return [guest for guest in self.site.guests if guest.vmid < 9000]

    def strike(self, **details) -> None:
        """Record that the mishap takes effect. Idempotent."""
        if not self.has_struck:
            (self.folder / STRUCK).touch()
            name = self.planned.name
            self.site.tell_truth("mishap", name=name, passes=MISHAPS[name].passes, **details)

    def plug_runner(self, *, plugged: bool) -> None:
        self.site.world.witness.write.__self__.plugged(plugged)

    def poll(self, seconds: float, is_done: Callable[[], object]) -> None:
        """Call the function at these intervals until it returns something true."""
        self.site.after(seconds, lambda: is_done() or self.poll(seconds, is_done))


def _at_the_return(scene: Scene, act: Callable[[], None]) -> None:
    """Act when HA first begins to move a production guest home."""

    def look() -> bool:
        services = scene.site.world.pmxcfs.store.manager["service_status"]
        for guest in scene.production:
            if services.get(guest.sid, {}).get("target") == guest.spec.node:
                scene.node = scene.site.world.nodes[guest.spec.node]
                act()
                return True
        return False

    scene.poll(1, look)


class _Progress:
    """How far the first run has come, by its journal."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._journal = None
        self._read = 0
        self._unfinished: set[str] | None = None
        self._is_returning = False

    def _follow(self) -> None:
        self._journal = self._journal or next(self._folder.glob("reports/*/*/journal.jsonl"), None)
        if self._journal is None or not self._journal.exists():
            self._journal = None  # a refused run has withdrawn it
            return
        with self._journal.open("rb") as file:
            file.seek(self._read)
            *lines, _torn = file.read().split(b"\n")
        for text in lines:
            self._read += len(text) + 1
            line = json.loads(text)
            if line["kind"] == "run.open":
                self._unfinished = {test["id"] for test in line["data"]["selected"]}
            elif line["kind"] in ("test.open", "test.close") and line["test"].startswith("return["):
                self._is_returning = line["kind"] == "test.open"
            elif line["kind"] == "test.close" and self._unfinished:
                self._unfinished.discard(line["test"])
            elif line["kind"] == "change" and line["data"]["change"].startswith("moved "):
                self._is_returning |= line["data"]["state"] == "open"

    def has_ended_its_tests(self) -> bool:
        self._follow()
        return self._unfinished == set()

    def is_closing(self) -> bool:
        """Whether the tests have ended, and production is home. The test guests are removed next."""
        return self.has_ended_its_tests() and not self._is_returning


def _at_the_first_call(is_due: Callable[[_Progress], bool]) -> Callable[[Scene, Callable[[], None]], None]:
    """Act before the API answers. After a pause, the run's last look at the site might be over."""

    def arm(scene: Scene, act: Callable[[], None]) -> None:
        progress = _Progress(scene.folder)
        has_acted = False

        def look(lost: str, method: str, path: str) -> str:
            nonlocal has_acted
            if not has_acted and "/agent/" not in path and is_due(progress):
                has_acted = True
                act()
            return lost

        scene.site.replace("api_call_loses", look)

    return arm


@dataclass(frozen=True)
class Phase:
    words: str
    arm: Callable[[Scene, Callable[[], None]], None]


PHASES = {
    "return": Phase("in the return", _at_the_return),
    "end of tests": Phase("after the last test", _at_the_first_call(_Progress.has_ended_its_tests)),
    "closing": Phase("in the closing", _at_the_first_call(_Progress.is_closing)),
}


def plant(site, planned: Mishap, folder: Path, *, updating: bool) -> None:
    """Let the mishap happen at its step, or in its phase."""
    scene = Scene(site, planned, folder, updating=updating)
    act = MISHAPS[planned.name].act
    homes = {}
    last = set()
    steps = 0

    def count() -> bool:
        nonlocal last, steps
        under_ha = [guest for guest in site.guests if guest.sid in site.world.pmxcfs.store.resources]  # no trial's
        now = {(guest.vmid, name) for guest in (*scene.production, *under_ha) for name in guest.processes}
        for vmid, name in now:
            homes.setdefault(vmid, name)
        left = sorted(name for vmid, name in last - now if homes[vmid] == name)
        if left:
            scene.node = site.world.nodes[left[0]]
        if now != last and (steps or left):
            steps += 1
        last = now
        if steps == planned.step:
            act(scene)
        return steps == planned.step

    if scene.has_struck:
        return
    if planned.phase:
        site.on("started", lambda: PHASES[planned.phase].arm(scene, lambda: act(scene)))
    else:
        site.on("started", lambda: count() or scene.poll(1, count))


def _on_each_move(scene: Scene, moved) -> None:
    """Call the function with each production guest that runs on another node than before, and with both nodes."""
    places = {guest.vmid: guest.config_node for guest in scene.production}

    def look() -> None:
        for guest in scene.production:
            source = places[guest.vmid]
            target = guest.config_node
            if source != target and target in guest.processes:
                places[guest.vmid] = target
                moved(guest, source, target)

    scene.site.every(1, look)


def _on_the_next_route(scene: Scene, harm) -> None:
    """Harm every production VM that takes the route of the next live migration."""
    routes = []

    def migrated(guest, source, target) -> None:
        if guest in scene.production:
            routes.append((source.name, target.name))
            if routes[-1] == routes[0]:
                scene.strike(vmid=guest.vmid)
                scene.site.after(0.5, lambda: harm(guest))

    scene.site.on("guest_migrated", migrated)


def _freeze(site, guest) -> None:
    for process in guest.processes.values():
        site.world.guest_acts.fall_silent(guest, process)
        process.agent_up = False


@mishap(needs_live_migration=True, phases=("return",))
def migration_fails(scene: Scene) -> None:
    """The next migration fails, and so do all others for 400 s."""
    failures = []

    def fail(error, guest, source, target):
        failures.append(scene.site.now)
        scene.strike()
        return "ERROR: no way" if failures[-1] < failures[0] + 400 else error

    scene.site.replace("migration_error", fail)


@mishap(needs_live_migration=True, phases=("return",))
def migration_kills(scene: Scene) -> None:
    _on_the_next_route(scene, lambda guest: scene.site.after(4, lambda: scene.site.kill_guest(guest)))


@mishap(needs_live_migration=True, phases=("return",))
def migration_freezes(scene: Scene) -> None:
    _on_the_next_route(scene, lambda guest: _freeze(scene.site, guest))


@mishap(needs_live_migration=True, passes=True, phases=("return",))
def migration_shakes_corosync(scene: Scene) -> None:
    def complain(guest) -> None:
        node = scene.site.world.nodes[guest.config_node]
        scene.site.log(node, "corosync", "  [TOTEM ] Token has not been received in 2343 ms")

    _on_the_next_route(scene, complain)


@mishap(2.0, needs_live_migration=True)
def guest_is_harmed_later(scene: Scene) -> None:
    """A guest freezes or dies one to five minutes after its move, if it is still there."""
    site = scene.site
    seconds = scene.chance.randint(60, 300)
    harm = scene.chance.choice((site.kill_guest, lambda guest: _freeze(site, guest)))

    def harm_if_there(guest, target: str) -> None:
        if not scene.has_struck and target in guest.processes and guest.answering:
            scene.strike(vmid=guest.vmid)
            harm(guest)

    def moved(guest, source: str, target: str) -> None:
        site.after(seconds, lambda: harm_if_there(guest, target))

    for guest in scene.production:
        if guest.config_node != guest.spec.node:
            moved(guest, guest.spec.node, guest.config_node)
    _on_each_move(scene, moved)


@mishap(needs_boot=True)
def node_stays_dead(scene: Scene) -> None:
    """The node dies just after each boot. During the hook itself, its daemons would still be started afterwards."""
    site = scene.site
    node = scene.node

    def die() -> None:
        scene.strike(node=node.name)
        site.power_off(node)

    site.on("node_booted", lambda booted: booted is node and site.after(0.1, die))


@mishap(needs_boot=True)
def node_comes_back_deaf(scene: Scene) -> None:
    """After the node's next boot, nobody reaches the guests that run on it."""
    site = scene.site
    node = scene.node
    boot = scene.node.boot_id
    site.replace("guest_reachable", lambda reached, guest, on: reached and (on is not node or node.boot_id == boot))
    site.on("node_booted", lambda booted: booted is node and scene.strike(node=node.name))


@mishap(needs_boot=True)
def node_comes_back_with_less_memory(scene: Scene) -> None:
    """After the node's next boot, its largest guest no longer fits."""
    site = scene.site
    node = scene.node
    boot = scene.node.boot_id
    left = max(guest.spec.uses for guest in scene.production if guest.spec.node == node.name)
    site.replace("node_memory", lambda size, one: left if one is node and node.boot_id != boot else size)
    site.on("node_booted", lambda booted: booted is node and scene.strike(node=node.name))


@mishap(phases=LATE)
def second_node_fails(scene: Scene) -> None:
    other = scene.site.after_node(scene.node)
    scene.strike(node=other.name)
    scene.site.reset(other, "a mishap")


@mishap(3.0, phases=LATE, only_in_phases=True)
def storage_is_lost(scene: Scene) -> None:
    """A node calls the storage of an HA guest inactive, and never gets it back."""
    guest = scene.chance.choice([guest for guest in scene.production if guest.spec.ha])
    node = scene.chance.choice(scene.site.nodes)
    scene.strike(node=node.name)
    scene.site.lose_storage(scene.site.world.storage_of(guest), [node])


@mishap(phases=LATE)
def backup_starts(scene: Scene) -> None:
    site = scene.site
    scene.strike()
    task = site.world.open_task(site.after_node(scene.node), "vzdump", "", "root@pam")
    site.after(3600, lambda: site.world.close_task(task, "OK"))


@mishap(passes=True, phases=LATE)
def runner_is_cut_off(scene: Scene) -> None:
    scene.strike()
    scene.plug_runner(plugged=False)
    scene.site.after(CUT_OFF, lambda: scene.plug_runner(plugged=True))


@mishap(2.0, passes=True, phases=("return",))
def runner_sleeps(scene: Scene) -> None:
    """A laptop is suspended, or a VM paused. Its clock stands still, and its network may need a moment afterwards."""
    seconds = scene.chance.choice((20, 55, 180))
    offline = scene.chance.choice((0, 8))
    scene.strike()
    scene.site.world.witness.write.__self__.suspend_controller(seconds)
    if offline:
        scene.plug_runner(plugged=False)
        scene.site.after(seconds + offline, lambda: scene.plug_runner(plugged=True))


@mishap(6.0, from_the_start=True, passes=True, phases=LATE)
def one_call_fails(scene: Scene) -> None:
    """One call of the API or over SSH is lost, or only its answer. Mostly it is a call that changes something."""
    chance = scene.chance
    changes, lost = chance.random() < 0.8, chance.choice(("request", "answer"))
    most = (60 if scene.planned.step == 0 else 12) * (1 if changes else 40)
    if scene.planned.phase:  # a run without test guests changes nothing after its last test, and reads little
        changes = changes and any(guest.vmid >= 9000 for guest in scene.site.guests)
        most = 4 if changes else 25
    calls_left = chance.randint(1, most)

    def loses(call: str, *, is_change: bool) -> str:
        nonlocal calls_left
        if is_change != changes:
            return ""
        calls_left -= 1
        if calls_left:
            return ""
        scene.strike(call=call[:200], lost=lost)
        return lost

    def of_the_api(_, method: str, path: str) -> str:
        return loses(f"{method} {path}", is_change=method != "GET" and "/agent/" not in path)

    def over_ssh(_, node, line: str) -> str:
        is_read = "timeout -s KILL" in line[:80]  # only a command that reads may be killed at its deadline
        return loses(f"{node.name}: {line}", is_change=not is_read)

    scene.site.replace("api_call_loses", of_the_api)
    scene.site.replace("ssh_call_loses", over_ssh)


def _at_rest(scene: Scene):
    """Return the production guests that respond. HA drops a request for a guest that it is still moving."""
    services = scene.site.world.pmxcfs.store.manager["service_status"]
    responding = [guest for guest in scene.production if guest.answering]
    return [guest for guest in responding if services.get(guest.sid, {"state": "started"})["state"] == "started"]


def _retire(scene: Scene, guest) -> None:
    scene.site.world.requests.shut_down(guest.vmid, COLLEAGUE)


def _migrate(scene: Scene, guest) -> None:
    """Migrate a VM on shared storage that no rule holds, and not to the node that the run has emptied."""
    world = scene.site.world
    is_free = guest.kind == "vm" and guest.sid not in str(world.pmxcfs.store.rules) and not guest.spec.group
    targets = [node.name for node in scene.site.nodes if node is not scene.node and node.name != guest.config_node]
    if not is_free or not targets or guest.spec.storage.startswith("local"):
        raise Refused("a colleague wouldn't migrate it")
    world.requests.migrate(guest.vmid, scene.chance.choice(targets), COLLEAGUE)


def _change_setting(scene: Scene, guest) -> None:
    resource = scene.site.world.pmxcfs.store.resources.get(guest.sid)
    if resource is None:
        raise Refused("it isn't under HA")
    resource["max_restart"] = 3


def _acts_on_one(scene: Scene, deeds, guests) -> bool:
    """Do the first deed that is possible to one of the guests. Return whether any was."""
    for deed in deeds:
        for guest in guests:
            with suppress(Refused):
                deed(scene, guest)
                scene.strike(vmid=guest.vmid, deed=deed.__name__.strip("_"))
                return True
    return False


@mishap(passes=True)
def colleague_acts(scene: Scene) -> None:
    """A colleague shuts down a guest that is away from its node."""

    def shut_down() -> bool:
        return _acts_on_one(scene, [_retire], [one for one in _at_rest(scene) if one.config_node != one.spec.node])

    scene.poll(5, shut_down)


@mishap(2.0, passes=True)
def colleague_acts_between_runs(scene: Scene) -> None:
    """A colleague retires a guest, migrates one, or changes an HA setting, before the administrator comes back.

    The simulated site outlives only a command that leaves something open. So an update's command fails on one node,
    and a run is cut off until it has given up.
    """
    deeds = scene.chance.sample([_retire, _migrate, _change_setting], 3)
    is_between_runs = (scene.folder / BETWEEN_RUNS).exists

    def act() -> bool:
        guests = _at_rest(scene) if is_between_runs() else []
        return _acts_on_one(scene, deeds, scene.chance.sample(guests, len(guests)))

    def is_back() -> bool:
        if is_between_runs():
            scene.plug_runner(plugged=True)
        return is_between_runs()

    if not scene.updating:
        scene.plug_runner(plugged=False)
        scene.poll(60, is_back)
    scene.poll(60, act)
