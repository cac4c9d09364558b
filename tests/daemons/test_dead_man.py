"""The dead-man on the real systemd, as on the simulated one: armed, seen armed, fires alone, is disarmed for good."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import dead_man_then_death
import pytest
from container import RELEASES, Container
from dead_man_then_death import UNDONE
from worlds import booted_anew, embedded_site

from pytest_pveha.base.clock import SECOND, Deadline, LiveClock
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.runs_on_nodes import remembered
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import leftovers
from pytest_pveha.handles.shell import into, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import load

pytestmark = pytest.mark.daemons

RUN = "4312a98e"
FAULT = "partition-1"
TAG = f"pveha-{RUN}-{FAULT}"
SOON = 2.0
"""Seconds after which a dead-man acts here."""
AMPLE = 60.0
LATE = 10.0
"""Seconds that a busy machine may need to start a shell once a timer has elapsed."""


@dataclass
class Place:
    """A site, and its node pve1, which can lose its power."""

    site: Site
    power_cycle: Callable[[], None]

    @property
    def node(self) -> Node:
        return self.site.nodes["pve1"]

    @property
    def dead_men(self) -> DeadMen:
        """Our run's things there, as a process sees them that remembers nothing."""
        return DeadMen(self.site, RUN)

    def deadline(self) -> Deadline:
        return self.site.clock.deadline(AMPLE)

    def pause(self, seconds: float) -> None:
        self.site.clock.sleep(seconds)

    def moment(self) -> float:
        """Now, by the clock that durations are taken from."""
        return self.site.clock.now().mono / SECOND

    def comes(self, seen: Callable[[], bool], within: float) -> bool:
        """Whether that is seen by then."""
        deadline = self.site.clock.deadline(within)
        while not (there := seen()) and not deadline.expired():
            self.pause(0.2)
        return there

    def undone(self) -> bool:
        """Whether the dead-man has acted."""
        return "undone" in self.node.disk.names("/var/lib", self.deadline())

    def standing(self) -> frozenset[str]:
        """The units of ours that are loaded."""
        units = leftovers.read(self.node, self.deadline()).ours[leftovers.UNIT]
        assert units is not None
        return units


@pytest.fixture(scope="module")
def simulated() -> Iterator[Site]:
    """The simulated site: one for all tests here."""
    with embedded_site() as site:
        yield site


@pytest.fixture(params=[*RELEASES, "simulated"], ids=[*RELEASES.values(), "simulated"])
def place(request: pytest.FixtureRequest, machines: Callable[[str], Container]) -> Iterator[Place]:
    """The real machine of that release, or the simulated site; nothing of ours is on it."""
    if request.param == "simulated":
        site: Site = request.getfixturevalue("simulated")
        yield from _cleared(Place(site, lambda: booted_anew(site, "pve1")))
        return
    machine = machines(request.param)

    def power_cycle() -> None:
        machine.cut_power()
        machine.start()

    site = connect(load(machine.inventory()), LiveClock())
    yield from _cleared(Place(site, power_cycle))
    site.close()


def _cleared(place: Place) -> Iterator[Place]:
    yield place
    place.dead_men.clear()
    place.node.disk.remove(place.deadline(), UNDONE)
    nothing_left(place)


def undo(*, outlives_reboot: bool = False, secret: str = "") -> DeadMan:
    """A dead-man on pve1 that says when it has acted."""
    script = (into(quote("echo", "undone"), UNDONE),)
    return DeadMan.on_every(Undo("pve1", script, outlives_reboot=outlives_reboot, secret=secret))


@pytest.mark.parametrize("outlives_reboot", [False, True])
def test_it_fires_in_time_and_once(place: Place, outlives_reboot: bool) -> None:
    """Armed it waits, at its time it acts and says so, and nothing is left when the run's things are cleared away."""
    begun = place.moment()
    armed = place.dead_men.arm(FAULT, undo(outlives_reboot=outlives_reboot), SOON)
    ended = place.moment()
    assert (armed.nodes, armed.seconds, armed.outlives_reboot) == (("pve1",), SOON, outlives_reboot)
    assert place.node.units.active(f"{TAG}.timer", place.deadline())
    timers = place.node.command(place.deadline(), "systemctl", "list-timers", "--all", "--no-legend", f"{TAG}*")
    assert timers.split()[-2:] == [f"{TAG}.timer", f"{TAG}.service"]
    assert not place.undone()
    assert place.comes(place.undone, within=SOON + LATE)
    place.node.disk.remove(place.deadline(), UNDONE)
    place.pause(SOON + 1)
    assert not place.undone()
    low, high = acted_between(place)
    assert begun + SOON <= high
    assert low <= ended + 1 + SOON + LATE
    nothing_left(place)


@pytest.mark.parametrize("outlives_reboot", [False, True])
def test_disarmed_it_never_fires(place: Place, outlives_reboot: bool) -> None:
    """After a success nothing waits any more, not even after a restart; to disarm again does no harm."""
    dead_men = place.dead_men
    dead_men.arm(FAULT, undo(outlives_reboot=outlives_reboot), SOON)
    assert dead_men.disarm(FAULT) == []
    nothing_left(place)
    assert dead_men.disarm(FAULT) == []
    place.pause(SOON + 1)
    assert not place.undone()
    place.power_cycle()
    nothing_left(place)
    place.pause(SOON + 1)
    assert not place.undone()


def test_postponed_it_counts_anew_and_still_fires(place: Place) -> None:
    wait = 4 * SOON
    armed = place.dead_men.arm(FAULT, undo(outlives_reboot=True), wait)
    place.pause(2 * SOON)
    postponed = place.moment()
    place.dead_men.postpone(FAULT, armed)
    assert place.comes(place.undone, within=wait + LATE)
    _, high = acted_between(place)
    assert high >= postponed + wait
    nothing_left(place)


@pytest.mark.parametrize("outlives_reboot", [False, True])
def test_renewed_it_waits_and_fires_when_the_renewals_end(place: Place, outlives_reboot: bool) -> None:
    """A timer that doesn't exist hinders no other, and a renewal revives none that was disarmed."""
    wait = 4 * SOON
    tags = [f"pveha-{RUN}-gone", TAG]
    place.dead_men.arm(FAULT, undo(outlives_reboot=outlives_reboot), wait)
    for _ in range(5):
        place.pause(SOON)
        renewed = place.moment()
        place.node.units.renew(tags, place.deadline())
    assert not place.undone()
    assert place.comes(place.undone, within=wait + LATE)
    _, high = acted_between(place)
    assert high >= renewed + wait
    place.node.units.renew(tags, place.deadline())
    nothing_left(place)


@pytest.mark.parametrize("outlives_reboot", [False, True])
def test_lengthened_it_waits_for_its_new_time(place: Place, outlives_reboot: bool) -> None:
    wait = 5 * SOON
    armed = place.dead_men.arm(FAULT, undo(outlives_reboot=outlives_reboot), 3 * SOON)
    lengthened = place.moment()
    place.dead_men.lengthen(FAULT, armed, wait)
    assert place.comes(place.undone, within=wait + LATE)
    _, high = acted_between(place)
    assert high >= lengthened + wait
    nothing_left(place)


def test_one_that_outlives_a_restart_counts_anew(place: Place) -> None:
    """After a power cut it is armed again, waits its whole time, acts, and can be cleared away."""
    wait = 3 * SOON
    place.dead_men.arm(FAULT, undo(outlives_reboot=True), wait)
    place.pause(SOON)
    place.power_cycle()
    up = place.moment()
    assert place.node.units.active(f"{TAG}.timer", place.deadline())
    assert place.comes(place.undone, within=wait + LATE)
    _, high = acted_between(place)
    assert high >= up - 30 + wait  # by the timer's start, at the boot's end
    nothing_left(place)


def test_one_that_has_acted_does_not_after_a_restart(place: Place) -> None:
    """Whoever repairs that node weeks later finds that it keeps its hands off what was undone."""
    place.dead_men.arm(FAULT, undo(outlives_reboot=True), SOON)
    assert place.comes(place.undone, within=SOON + LATE)
    place.pause(1)  # its last line comes after what it undoes
    place.node.disk.remove(place.deadline(), UNDONE)
    place.power_cycle()
    assert not place.node.units.active(f"{TAG}.timer", place.deadline())
    place.pause(SOON + 1)
    assert not place.undone()
    assert [fired.node for fired in place.dead_men.clear()[FAULT]] == ["pve1"]
    nothing_left(place)


def test_one_that_does_not_outlive_a_restart_is_gone(place: Place) -> None:
    """After a power cut nobody waits: a fault that outlives one needs the other kind."""
    wait = 5 * SOON  # longer than the machine takes to fall
    place.dead_men.arm(FAULT, undo(), wait)
    place.power_cycle()
    assert not place.node.units.active(f"{TAG}.timer", place.deadline())
    place.pause(wait + 1)
    assert not place.undone()
    assert place.dead_men.clear() == {}
    nothing_left(place)


def test_a_second_one_of_the_same_name_is_refused(place: Place) -> None:
    """Who arms twice is told, and the first one still acts."""
    place.dead_men.arm(FAULT, undo(), SOON)
    with pytest.raises(PreflightRefused, match="Unit"):
        place.dead_men.arm(FAULT, undo(), 100 * SOON)
    assert place.comes(place.undone, within=SOON + LATE)


@pytest.mark.parametrize("outlives_reboot", [False, True])
def test_one_that_fails_leaves_nothing_either(place: Place, outlives_reboot: bool) -> None:
    """A script that ends badly has fired, and its failed unit is gone once it is disarmed."""
    bad = DeadMan.on_every(Undo("pve1", (quote("false"), quote("exit", "3")), outlives_reboot=outlives_reboot))
    place.dead_men.arm(FAULT, bad, SOON)
    assert place.comes(lambda: has_fired(place), within=SOON + LATE)
    place.pause(0.5)
    assert [fired.node for fired in place.dead_men.disarm(FAULT)] == ["pve1"]
    nothing_left(place)


def test_its_secret_is_for_root_alone(place: Place) -> None:
    """What the script needs to know lies beside it, readable by nobody else, and goes with it."""
    place.dead_men.arm(FAULT, undo(secret="s3cret\n"), 100 * SOON)
    kept = f"{place.dead_men.base_path(FAULT)}.secret"
    assert place.node.command(place.deadline(), "stat", "-c", "%a", kept) == "600\n"
    assert place.node.disk.read(kept, place.deadline()) == "s3cret\n"
    place.dead_men.disarm(FAULT)
    nothing_left(place)


def test_it_is_not_armed_where_it_could_not_act(place: Place) -> None:
    """A node on which the script's own question fails is none to rely on."""
    unable = DeadMan.on_every(Undo("pve1", (quote("true"),), checks=((("cat", "/no/such/tool"),),)))
    with pytest.raises(PreflightRefused, match="no timer on a node would undo"):
        place.dead_men.arm(FAULT, unable, SOON)
    assert not place.node.units.active(f"{TAG}.timer", place.deadline())


# --- the real machine alone -------------------------------------------------------------------------------------------


@pytest.fixture(params=RELEASES, ids=list(RELEASES.values()))
def machine(request: pytest.FixtureRequest, machines: Callable[[str], Container]) -> Container:
    """A machine that is up."""
    return machines(request.param)


def test_it_fires_after_our_death(machine: Container) -> None:
    """The process that armed it was killed; the node acts alone, and whoever comes next finds what was open."""
    words = [sys.executable, dead_man_then_death.__file__, str(machine.inventory()), RUN, FAULT, str(SOON)]
    died = subprocess.run(words, capture_output=True, text=True, timeout=AMPLE, check=False)
    assert (died.stdout, died.returncode) == ("armed\n", -9), died.stderr
    place = Place(connect(load(machine.inventory()), LiveClock()), lambda: None)
    assert place.comes(place.undone, within=SOON + LATE)
    assert machine.file(UNDONE).read_text() == "undone\n"
    (kept,) = remembered(place.site).values()
    assert (kept.run, kept.about, set(kept.plans)) == (RUN, {"run": RUN}, {FAULT})
    acted_between(place)
    nothing_left(place)
    assert remembered(place.site) == {}
    place.site.close()


def test_one_that_hangs_is_stopped_when_disarmed(machine: Container) -> None:
    """A script that waits for something for ever does not outlive its run."""
    place = Place(connect(load(machine.inventory()), LiveClock()), lambda: None)
    hanging = DeadMan.on_every(Undo("pve1", (quote("sleep", "3600"),)))
    place.dead_men.arm(FAULT, hanging, 1)
    assert place.comes(lambda: has_fired(place), within=1 + LATE)
    acted_between(place)
    assert "sleep 3600" not in place.node.command(place.deadline(), "ps", "-eww", "-o", "args=")
    nothing_left(place)
    place.site.close()


# --- what the tests say ----------------------------------------------------------------------------------------------


def has_fired(place: Place) -> bool:
    """Whether the script has begun."""
    return f"{FAULT}.fired" in place.node.disk.names(f"/var/lib/pveha/{RUN}", place.deadline())


def acted_between(place: Place) -> tuple[float, float]:
    """Between which moments the dead-man acted, by what it left, which is gone then; no other one has."""
    ((fault, (fired,)),) = place.dead_men.clear().items()
    assert (fault, fired.node) == (FAULT, "pve1")
    assert fired.low is not None
    assert fired.high is not None
    return fired.low / SECOND, fired.high / SECOND


def nothing_left(place: Place) -> None:
    """No unit, loaded or on the disk, and no file of that fault is there."""
    deadline = place.deadline()
    assert place.node.units.listed(f"pveha-{RUN}-*", deadline) == []
    assert place.standing() == frozenset()
    for folder in ("/etc/systemd/system", "/etc/systemd/system/timers.target.wants", "/run/systemd/transient"):
        assert [name for name in place.node.disk.names(folder, deadline) if name.startswith("pveha")] == []
    assert [name for name in place.node.disk.names(f"/var/lib/pveha/{RUN}", deadline) if FAULT in name] == []
