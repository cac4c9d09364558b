"""Time passes only when nobody has anything to do, and never for the dead."""

import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pytest_pveha.base.clock import SECOND, Decided
from pytest_pveha.base.errors import Interrupted, SiteBusy, TimedOut, Unreachable
from pytest_pveha.handles.sim_client import clock as simclock
from pytest_pveha.handles.sim_client.clock import SiteClock, stop_site
from pytest_pveha.handles.wire.tcp import Address, Hold
from pytest_pveha.sim.scheduler import LOST, Scheduled, Scheduler
from pytest_pveha.sim.servers.ports import PortState, TcpPort
from pytest_pveha.sim.thread_access import Gone
from pytest_pveha.sim.timeline import Timeline

EPOCH = 1_767_340_800
IPMI = 623


class Ports(Scheduled):
    """A site that has nothing but silent ports."""

    def __init__(self, silent: set[int]) -> None:
        self._silent = silent

    def silent(self, port: int) -> bool:
        return port in self._silent

    def is_udp(self, port: int) -> bool:
        return port == IPMI


class Place:
    """A timeline, a set of silent ports, and their scheduler."""

    def __init__(self, directory: Path, lost: float = LOST) -> None:
        self.timeline = Timeline()
        self.silent: set[int] = set()
        self.address = directory / "baton"
        self.scheduler = Scheduler(self.timeline, self.address, Ports(self.silent), lost=lost)
        self.thread = threading.Thread(target=self.scheduler.serve, daemon=True)
        self.thread.start()

    def clock(self, name: str = "main") -> SiteClock:
        return SiteClock(self.address, EPOCH, name=name)


@pytest.fixture
def place(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Place]:
    made = Place(tmp_path, getattr(request, "param", LOST))
    yield made
    stop_site(made.address)
    made.thread.join(10)
    made.scheduler.close()
    assert not made.thread.is_alive()


def test_a_site_ends_soon_unless_a_run_is_to_be_healed_on_it(tmp_path: Path) -> None:
    """It waits for whoever heals, however long that takes, and for nobody else."""
    register = [tmp_path / "killed run"]
    asked = threading.Event()

    class Needed(Scheduled):
        def needed(self) -> bool:
            asked.set()
            return bool(register)

    scheduler = Scheduler(Timeline(), tmp_path / "baton", Needed(), idle_limit=0.05)
    thread = threading.Thread(target=scheduler.serve, daemon=True)
    thread.start()
    clock = SiteClock(tmp_path / "baton", EPOCH)
    asked.clear()
    thread.join(0.3)
    assert thread.is_alive()
    assert not asked.is_set()  # while somebody is there
    clock.close()
    assert asked.wait(60)
    thread.join(0.3)
    assert thread.is_alive()
    register.clear()
    thread.join(60)
    assert not thread.is_alive()
    scheduler.close()


def test_sleep_moves_time_exactly_and_plays_the_world(place: Place) -> None:
    """A sleep ends at its exact moment, after every world event up to then was played in order."""
    played: list[int] = []
    for second in (3, 1, 2):
        place.timeline.at(second * SECOND, lambda second=second: played.append(second), "event")  # type: ignore[misc]
    clock = place.clock()
    clock.sleep(2.5)
    assert (clock.now().mono, played) == (2_500_000_000, [1, 2])
    assert clock.now().iso() == "2026-01-02T08:00:02.500000Z"
    clock.close()


def test_participants_take_turns_by_time_then_rank(place: Place) -> None:
    """At equal times the sampler goes before main, and the order is the same every time."""
    clock = place.clock()
    order: list[str] = []

    def side() -> None:
        for _ in range(5):
            clock.sleep(1)
            order.append(f"side {clock.now().mono // SECOND}")

    task = clock.spawn("side", side)
    for _ in range(5):
        clock.sleep(1)
        order.append(f"main {clock.now().mono // SECOND}")
    task.join()
    assert order == [f"{who} {second}" for second in range(1, 6) for who in ("side", "main")]
    clock.close()


def test_a_side_thread_that_is_woken_ends_without_waiting(place: Place) -> None:
    """Later sleeps take their full time. Waking a finished thread does nothing."""
    clock = place.clock()

    def side() -> None:
        clock.sleep(1000)
        clock.sleep(2)

    task = clock.spawn("side", side)
    clock.sleep(1)
    task.wake()
    task.join()
    task.wake()
    clock.sleep(0)
    assert clock.now().mono == 3 * SECOND
    clock.close()


def test_what_a_side_thread_raises_is_raised_by_join(place: Place) -> None:
    """An error beside the main thread is not lost."""
    clock = place.clock()

    def side() -> None:
        clock.sleep(1)
        raise ValueError("seen")

    with pytest.raises(ValueError, match="seen"):
        clock.spawn("side", side).join()
    clock.close()


def test_a_silent_port_costs_exactly_the_patience(place: Place) -> None:
    """Waiting for a port that never answers lasts until the deadline in site time, while others run on."""
    clock = place.clock()
    place.silent.add(4711)
    ticks: list[int] = []

    def bystander() -> None:
        for _ in range(5):
            clock.sleep(1)
            ticks.append(clock.now().mono // SECOND)

    task = clock.spawn("bystander", bystander)
    broken = threading.Event()

    def wait() -> None:
        broken.wait()
        raise ConnectionResetError

    with pytest.raises(TimedOut), clock.guard(clock.deadline(5), broken.set, [4711]):
        wait()
    assert clock.now().mono == 5 * SECOND
    task.join()
    assert ticks == [1, 2, 3, 4, 5]
    clock.close()


def test_a_client_notices_a_reset_when_the_machine_boots(place: Place) -> None:
    """It resets its old connections, and their clients hear of that at that moment, however slow this computer is."""
    clock = place.clock()
    reset = threading.Event()
    place.silent.add(4711)

    def boot() -> None:
        place.silent.clear()
        threading.Timer(0.1, reset.set).start()

    def wait() -> None:
        reset.wait()
        raise ConnectionResetError

    place.timeline.at(3 * SECOND, boot, "the machine boots")
    with pytest.raises(ConnectionResetError), clock.guard(clock.deadline(5), reset.set, [4711]):
        wait()
    assert clock.now().mono == 3 * SECOND
    clock.close()


def test_time_stands_until_a_datagram_is_sent_again_to_a_bmc_that_is_back(place: Place) -> None:
    clock = place.clock()
    answered = threading.Event()
    place.silent.add(IPMI)

    def boot() -> None:
        place.silent.clear()
        threading.Timer(1.0, answered.set).start()

    place.timeline.at(3 * SECOND, boot, "the BMC boots")
    with clock.guard(clock.deadline(5), answered.set, [IPMI]):
        answered.wait()
    assert clock.now().mono == 3 * SECOND
    clock.close()


def test_an_answer_that_takes_site_time_comes_after_it(place: Place) -> None:
    """A server that parks lets others run; the requester has its answer at the exact moment."""
    clock = place.clock()
    answer = threading.Event()

    def server() -> None:
        place.scheduler.park(30)
        answer.set()

    with clock.guard(clock.deadline(60), lambda: None, [1]):
        threading.Thread(target=server, daemon=True).start()
        assert answer.wait(10)
    assert clock.now().mono == 30 * SECOND
    clock.close()


def asked_in_vain(clock: SiteClock, server: Callable[[], None], broken: threading.Event) -> None:
    """Port 1, behind which that server runs, was waited for during four seconds."""

    def ask() -> None:
        threading.Thread(target=server, daemon=True).start()
        broken.wait()
        raise ConnectionResetError

    with pytest.raises(TimedOut), clock.guard(clock.deadline(4), broken.set, [1]):
        ask()


def test_patience_shorter_than_the_answer_gives_up_and_tells_the_server(place: Place) -> None:
    """When the requester's deadline comes first, the server learns that nobody waits any more."""
    clock = place.clock()
    gone = threading.Event()
    broken = threading.Event()

    def server() -> None:
        try:
            place.scheduler.park(30)
        except Gone:
            gone.set()

    asked_in_vain(clock, server, broken)
    assert clock.now().mono == 4 * SECOND
    assert gone.wait(10)
    clock.close()


def test_who_cuts_himself_off_and_waits_is_not_taken_for_silent_between(place: Place) -> None:
    """However late its thread comes to sleep: the wait that it booked is as long as it is, and goes on alone."""
    clock = place.clock()
    alone: list[int] = []
    gone = threading.Event()
    broken = threading.Event()

    def server() -> None:
        with place.scheduler.acting():
            place.silent.add(1)
            parked = place.scheduler.book(12, lambda: alone.append(place.timeline.now))
        broken.wait()  # the requester has given up before this thread is heard of again
        try:
            parked()
        except Gone:
            gone.set()

    asked_in_vain(clock, server, broken)
    assert alone == [4 * SECOND]
    assert gone.wait(10)
    clock.close()


def test_who_is_hung_up_on_in_the_moment_of_the_deadline_has_timed_out(place: Place) -> None:
    """The server learns of it at the same time, and which of the two the requester hears first decides nothing."""
    clock = place.clock()
    for _ in range(100):
        hung_up = threading.Event()

        def server(hung_up: threading.Event = hung_up) -> None:
            with suppress(Gone):
                place.scheduler.park(30)
            hung_up.set()

        def ask(hung_up: threading.Event = hung_up) -> None:
            threading.Thread(target=server, daemon=True).start()
            hung_up.wait()
            raise ConnectionResetError

        with pytest.raises(TimedOut), clock.guard(clock.deadline(4), lambda: None, [1]):
            ask()
    assert clock.now().mono == 400 * SECOND
    clock.close()


def test_a_quick_answer_costs_no_site_time(place: Place) -> None:
    """A call that is answered at once leaves time where it was, and an own error stays what it is."""
    clock = place.clock()
    with clock.guard(clock.deadline(4), lambda: None, [1]):
        pass
    with pytest.raises(KeyError), clock.guard(clock.deadline(4), lambda: None, [1]):
        raise KeyError
    assert clock.now().mono == 0
    clock.close()


def test_connects_to_silent_ports_wait_and_others_do_not(place: Place) -> None:
    """Decided connects are told apart from those that got no answer by the end."""
    clock = place.clock()
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as good, socket.socket() as bad:
        good.setblocking(False)
        good.connect_ex(server.getsockname())
        place.silent.add(4711)
        decided = clock.connected({good.fileno(): server.getsockname()[1], bad.fileno(): 4711}, SECOND)
        assert decided == {good.fileno(): Decided(0, connected=True)}
        assert clock.now().mono == SECOND
    clock.close()


@pytest.mark.parametrize("place", [0.05], indirect=True)
def test_time_goes_on_when_an_answer_is_lost(place: Place) -> None:
    """A port that is not silent, and yet does not answer, is given up as a silent one is; what is kept back is not."""
    clock = place.clock()
    hung_up = threading.Event()

    def wait() -> None:
        assert hung_up.wait(10)
        raise ConnectionResetError

    with pytest.raises(TimedOut), clock.guard(clock.deadline(4), hung_up.set, [1]):
        wait()
    assert clock.now().mono == 4 * SECOND
    kept = threading.Event()
    asked = threading.Event()

    def busy() -> None:
        clock.sleep(1)
        assert not asked.wait(0.1)  # real time goes by meanwhile

    def server() -> None:
        place.scheduler.park(2)
        kept.set()

    task = clock.spawn("busy", busy)
    with clock.guard(clock.deadline(4), asked.set, [1]):
        threading.Thread(target=server, daemon=True).start()
        assert kept.wait(10)
    assert clock.now().mono == 6 * SECOND
    task.join()
    clock.close()


def test_a_connection_that_is_lost_is_as_one_to_a_silent_port(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its end is waited for in the site's time, not for ever."""
    monkeypatch.setattr(simclock, "LOST", 50)
    clock = place.clock()
    port = TcpPort(state=PortState.SILENT)
    with socket.socket() as lost:
        lost.setblocking(False)
        lost.connect_ex(port.address)
        assert clock.connected({lost.fileno(): port.port}, SECOND) == {}
    assert clock.now().mono == SECOND
    port.close()
    clock.close()


def test_an_interrupt_ends_the_present_sleep(place: Place) -> None:
    """A signal makes the wait raise at once, without site time passing."""
    clock = place.clock()
    previous = signal.signal(signal.SIGUSR1, lambda *_: clock.interrupt())
    place.timeline.at(SECOND, lambda: os.kill(os.getpid(), signal.SIGUSR1), "signal")
    holding = threading.Event()
    place.timeline.at(2 * SECOND, lambda: holding.wait(0.3) and None, "hold")
    try:
        with pytest.raises(Interrupted):
            clock.sleep(3600)
        assert clock.now().mono < 3600 * SECOND
    finally:
        signal.signal(signal.SIGUSR1, previous)
    clock.close()


def test_healing_is_not_interrupted(place: Place) -> None:
    """While shielded an interrupt is kept back; the next wait after it raises."""
    clock = place.clock()
    with clock.shielded():
        clock.interrupt()
        clock.sleep(10)
    assert clock.now().mono == 10 * SECOND
    with pytest.raises(Interrupted):
        clock.sleep(1)
    clock.close()


@pytest.mark.parametrize("late", [False, True])
def test_a_connection_to_a_silent_port_is_lost_however_fast_this_computer_is(place: Place, late: bool) -> None:
    """The port comes back before the deadline. A late thread connects after that. The next attempt gets through."""
    clock, hold, back = place.clock(), Hold(), threading.Event()

    def connect() -> None:
        assert not late or back.wait(60)
        address.connect(hold).close()

    with socket.create_server(("127.0.0.1", 0)) as server:
        address = Address(*server.getsockname())
        place.silent.add(address.port)
        place.timeline.at(2 * SECOND, place.silent.clear, "boot")
        place.timeline.at(2 * SECOND, back.set, "booted")
        with pytest.raises(TimedOut), clock.guard(clock.deadline(5), hold.sever, [address.port]):
            connect()
        assert clock.now().mono == 5 * SECOND

        hold = Hold()
        with clock.guard(clock.deadline(5), hold.sever, [address.port]):
            connect()
        assert clock.now().mono == 5 * SECOND
    clock.close()


def test_a_second_run_is_refused(place: Place) -> None:
    """Only one main participant at a time; the message names the process that holds the site."""
    clock = place.clock()
    with pytest.raises(SiteBusy, match=str(os.getpid())):
        place.clock()
    clock.close()


def test_time_stands_while_nobody_is_there(place: Place) -> None:
    """World events stay queued after the last participant left, and go on with the next."""
    played: list[str] = []
    place.timeline.at(5 * SECOND, lambda: played.append("event"), "event")
    clock = place.clock()
    clock.sleep(1)
    clock.close()
    assert played == []
    again = place.clock()
    assert again.now().mono == SECOND
    again.sleep(10)
    assert played == ["event"]
    again.close()


KILLED = """
import os, signal, sys
from pathlib import Path
from pytest_pveha.handles.sim_client.clock import SiteClock
clock = SiteClock(Path(sys.argv[1]), 0)
task = clock.spawn("side", lambda: clock.sleep(1000))
clock.sleep(10)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_a_killed_run_is_buried_whole(place: Place) -> None:
    """After kill -9 time stands where the run died, although its side thread was asleep; the next run goes on there."""
    done = subprocess.run([sys.executable, "-c", KILLED, str(place.address)], check=False)
    assert done.returncode == -signal.SIGKILL
    clock = place.clock()
    assert clock.now().mono == 10 * SECOND
    clock.close()


def test_a_site_that_ended_is_named(tmp_path: Path) -> None:
    """Attaching to a site that is not there says so."""
    with pytest.raises(Unreachable, match=r"does not answer .*site\.log, and run the command again"):
        SiteClock(tmp_path / "nothing", EPOCH)


def test_a_thread_that_cannot_reach_the_site_fails_at_once_and_holds_up_nobody(place: Place) -> None:
    clock = place.clock()
    elsewhere = place.address.rename(place.address.with_name("elsewhere"))
    try:
        with pytest.raises(Unreachable, match="does not answer"):
            clock.spawn("side", lambda: None)
        clock.sleep(1)
        assert clock.now().mono == SECOND
    finally:
        elsewhere.rename(place.address)
        clock.close()


def test_a_refused_run_and_an_ended_site_leave_no_descriptor_open(tmp_path: Path) -> None:
    """Who is refused lets go of its socket, and a closed baton of all of its own."""
    before = set(os.listdir("/proc/self/fd"))  # noqa: PTH208
    made = Place(tmp_path)
    clock = made.clock()
    with pytest.raises(SiteBusy):
        made.clock()
    clock.close()
    stop_site(made.address)
    made.thread.join(10)
    made.scheduler.close()
    assert set(os.listdir("/proc/self/fd")) <= before  # noqa: PTH208
