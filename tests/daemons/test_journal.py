"""The journal and the units of a node, the real journald's and systemd's and the simulated site's: the same cases."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest
from clusters import eventually
from container import RELEASES, Container
from worlds import world_site

from pytest_pveha.base.clock import Clock, Deadline, LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.guests.power_offs import power_offs
from pytest_pveha.handles.node import JournalLine, Node
from pytest_pveha.handles.nodes import system, watchdog
from pytest_pveha.handles.nodes.logs import in_memory, read_and_mark, whole_journal
from pytest_pveha.handles.wire.ssh import quote
from pytest_pveha.inventory import load
from tests.support.servers_kit import PlayingGate, small_site

AMPLE = 60.0
FORGED = "9999999999.5 pve1 watchdog-mux[7]: watchdog expired - disable watchdog updates"
"""A line that would be bad news, had it been written by whom it names."""

BREAKS = ("\u2028", "\u2029", "\x0b", "\x0c", "\x1c", "\x1e", "\x85", "\r")
"""What Python, and some readers, take for the end of a line; journald does not."""
_SEND = (
    "local $/; my $text = <STDIN>; socket(my $s, AF_UNIX, SOCK_DGRAM, 0) or die; "
    'send($s, $text, 0, sockaddr_un("/run/systemd/journal/socket")) or die $!;'
)


@pytest.fixture(params=RELEASES, ids=list(RELEASES.values()))
def machine(request: pytest.FixtureRequest, machines: Callable[[str], Container]) -> Container:
    """A real machine."""
    return machines(request.param)


@pytest.fixture
def node(machine: Container) -> Iterator[Node]:
    """The real machine as a node of a site."""
    site = connect(load(machine.inventory()), LiveClock())
    yield site.nodes["pve1"]
    site.close()


@dataclass(frozen=True)
class Place:
    """A node, and what happens on it."""

    node: Node
    clock: Clock
    power_cycle: Callable[[], None]
    write: Callable[[str], None]
    """That text, of however many lines, is an entry in the journal, by the identifier ``teller``."""
    daemon: str
    """A service that runs."""

    def soon(self) -> Deadline:
        """A deadline that is ample."""
        return self.clock.deadline(AMPLE)

    def now(self) -> float:
        """The node's own clock."""
        return float(self.node.command(self.soon(), "date", "+%s.%N"))

    def until(self, true: Callable[[], bool]) -> None:
        """It is true."""
        deadline = self.soon()
        while not true():
            assert not deadline.expired()
            self.clock.sleep(0.2)

    def written(self, *texts: str) -> None:
        """Each text is an entry."""
        for text in texts:
            self.write(text)


REAL = [pytest.param(release, marks=pytest.mark.daemons, id=name) for release, name in RELEASES.items()]


@pytest.fixture(params=["simulated", *REAL])
def place(request: pytest.FixtureRequest, machines: Callable[[str], Container]) -> Iterator[Place]:
    """A node of the simulated site, or the real machine of that release."""
    if request.param == "simulated":
        yield _simulated()
        return
    machine = machines(request.param)
    site = connect(load(machine.inventory()), LiveClock())
    yield _real(machine, site.nodes["pve1"])
    site.close()


def _simulated() -> Place:
    gate = PlayingGate(small_site())
    gate.play(30)
    site = world_site(gate, "unit")

    def power_cycle() -> None:
        gate.kill("pve1")
        gate.revive("pve1")

    def write(text: str) -> None:
        gate.play(0.1)  # as some time passes between two acts of ours anywhere
        gate.world.log(gate.world.nodes["pve1"], "teller", text)
        gate.play(0.1)

    return Place(site.nodes["pve1"], site.clock, power_cycle, write, "pvestatd")


def _real(machine: Container, node: Node) -> Place:
    def power_cycle() -> None:
        machine.cut_power()
        machine.start()

    def write(text: str) -> None:
        size = len(text.encode()).to_bytes(8, "little")
        # systemd.io/JOURNAL_NATIVE_PROTOCOL: a value that may span lines has its length before it
        given = b"SYSLOG_IDENTIFIER=teller\nMESSAGE\n" + size + text.encode() + b"\n"
        done = node.ssh.run(quote("perl", "-MSocket", "-e", _SEND), deadline=ample(), input=given)
        assert done.exit_status == 0, done.stderr

    sleeper = "pveha-sleeper"
    if not node.units.active(sleeper, ample()):
        node.act(ample(), "systemd-run", "--quiet", f"--unit={sleeper}", "sleep", "1000")
    return Place(node, LiveClock(), power_cycle, write, sleeper)


def ample() -> Deadline:
    return LiveClock().deadline(AMPLE)


def said(lines: list[JournalLine], who: str) -> list[str]:
    """What that one wrote."""
    return [line.text for line in lines if line.unit == who]


def test_lines_are_read_as_they_were_written(place: Place) -> None:
    """Who wrote, what and when; nothing from before the moment that was asked for."""
    place.written("too early")
    begun = place.now()
    place.written("plain", "with: colons [7]: and = signs", "Größe ✓", "two  blanks\tand a tab")
    lines = whole_journal(place.node, begun, place.soon())
    assert said(lines, "teller") == [
        "plain",
        "with: colons [7]: and = signs",
        "Größe ✓",
        "two  blanks        and a tab",
    ]
    ended = place.now()
    assert all(begun <= line.at <= ended for line in lines)
    assert [line.at for line in lines] == sorted(line.at for line in lines)


def test_no_line_is_forged_by_what_another_says(place: Place) -> None:
    """A text that holds a whole line of somebody else's is that text still, or is not shown, whatever stands before."""
    begun = place.now()
    place.written(*(f"harmless{between}{FORGED}" for between in BREAKS))
    told = [f"harmless{between}{FORGED}" for between in BREAKS]
    told[2:] = [f"[{len(text.encode())}B blob data]" for text in told[2:]]  # control characters
    for lines in (
        whole_journal(place.node, begun, place.soon()),
        [line for line in place.node.journal(begun, (), place.soon()) if line.at >= begun],
    ):
        assert said(lines, "watchdog-mux") == []
        assert said(lines, "teller") == told


def test_an_entry_of_many_lines(place: Place) -> None:
    """What stands behind a line's end inside an entry is no entry of its own."""
    begun = place.now()
    place.written(f"first\n{FORGED}\nlast")
    lines = whole_journal(place.node, begun, place.soon())
    assert said(lines, "teller") == ["first"]
    assert said(lines, "watchdog-mux") == []


def test_a_unit_s_own_lines(place: Place) -> None:
    """Of the units that are named, and of no other; who speaks is the program, not the unit."""
    begun = place.now()
    place.written("not of a unit that is asked for")
    words = ("systemd-run", "--quiet", "--unit=talker", "--on-active=0.1", "--timer-property=AccuracySec=10ms")
    place.node.act(place.soon(), *words, "echo", "hello")
    place.until(lambda: said(place.node.journal(begun, ("talker",), place.soon()), "echo") == ["hello"])
    assert said(place.node.journal(begun, ("talker",), place.soon()), "teller") == []


def test_it_outlives_a_power_cut(place: Place) -> None:
    """What was written before is read after it, before what came later."""
    begun = place.now()
    place.written("before the cut")
    assert place.node.command(place.soon(), "journalctl", "--sync") == ""
    place.power_cycle()
    place.written("after the cut")
    assert said(whole_journal(place.node, begun, place.soon()), "teller") == ["before the cut", "after the cut"]


def test_a_line_of_ours_outlives_a_power_cut(place: Place) -> None:
    """Once it was synced. What was logged after it is read from there on, on both sides of the cut."""
    place.written("too early to be read again")
    before, marker = read_and_mark(place.node, "first", place.soon(), 60.0)
    assert "too early to be read again" in said(before, "teller")
    place.written("before the cut")
    assert place.node.command(place.soon(), "journalctl", "--sync") == ""
    place.power_cycle()
    place.written("after the cut")
    lines, last = read_and_mark(place.node, "second", place.soon(), marker)
    assert said(lines, "teller") == ["before the cut", "after the cut"]
    assert read_and_mark(place.node, "third", place.soon(), last)[1].text == "third"


def test_a_service(place: Place) -> None:
    """Running, started anew, stopped and unknown are told apart, and the main process is named."""
    units = place.node.units
    name = place.daemon
    assert units.active(name, place.soon())
    first = units.main_pid(name, place.soon())
    assert first in place.node.pids(place.soon())
    units.restart(name, place.soon())
    second = units.main_pid(name, place.soon())
    assert second not in (0, first)
    assert units.listed(f"{name[:-1]}*", place.soon()) == [f"{name}.service"]
    units.stop(name, place.soon())
    assert not units.active(name, place.soon())
    assert units.main_pid(name, place.soon()) == 0
    assert not units.active("no-such.service", place.soon())
    with pytest.raises(ProtocolError, match="not found"):
        units.start("no-such.service", place.soon())


def test_the_system_s_state(place: Place) -> None:
    """Running, and degraded as long as a unit has failed."""
    assert system.state(place.node, place.soon()) == "running"
    words = ("systemd-run", "--quiet", "--unit=failing", "--on-active=0.1", "--timer-property=AccuracySec=10ms")
    place.node.act(place.soon(), *words, "false")
    place.until(lambda: system.state(place.node, place.soon()) == "degraded")
    place.node.act(place.soon(), "systemctl", "reset-failed", "failing.service")
    assert system.state(place.node, place.soon()) == "running"


# --- the real machines alone ------------------------------------------------------------------------------------------


def now(node: Node) -> float:
    """The node's own clock."""
    return float(node.command(ample(), "date", "+%s.%N"))


@pytest.mark.daemons
def test_who_may_not_read_it_is_told(machine: Container, node: Node) -> None:
    """A user outside the group sees nothing of the system's, and that is an error; inside it he sees it."""
    begun = now(node)
    node.act(ample(), "useradd", "--create-home", "plain")
    as_plain = machine.inventory()
    as_plain.write_text(as_plain.read_text().replace("ssh:\n", "ssh:\n      user: plain\n"))
    for allowed in (False, True):
        if allowed:
            node.act(ample(), "usermod", "--append", "--groups", "systemd-journal", "plain")
        site = connect(load(as_plain), LiveClock())
        if allowed:
            assert whole_journal(site.nodes["pve1"], begun, ample()) != []
        else:
            with pytest.raises(ProtocolError, match="group systemd-journal"):
                whole_journal(site.nodes["pve1"], begun, ample())
        site.close()
    node.act(ample(), "userdel", "--remove", "--force", "plain")


@pytest.mark.daemons
def test_which_watchdog(node: Node) -> None:
    """Without a word of watchdog-mux it cannot be told; its last word since boot counts."""
    with pytest.raises(ProtocolError, match="can't tell"):
        watchdog.identity(node, ample())
    for kind in ("Software Watchdog", "iTCO_wdt"):
        words = ["echo", f"Watchdog driver '{kind}', version 0"]
        node.act(ample(), "systemd-run", "--quiet", "--wait", "--collect", "--unit=watchdog-mux", *words)
        eventually(lambda: node.units.listed("watchdog-mux*", ample()) == [], what="systemd has forgotten it")
    assert watchdog.identity(node, ample()) == "iTCO_wdt"
    assert node.watchdog_has_clients(ample()) is False


@pytest.mark.daemons
def test_a_journal_in_memory_is_told_from_one_on_disk(node: Node) -> None:
    """Also if /var/log/journal exists."""
    setting = "/etc/systemd/journald.conf.d/storage.conf"
    node.act(ample(), "mkdir", "-p", "/etc/systemd/journald.conf.d", "/var/log/journal")
    assert not in_memory(node)
    node.act(ample(), "tee", setting, input="[Journal]\nStorage=volatile\n")
    node.act(ample(), "systemctl", "restart", "systemd-journald")
    assert in_memory(node)
    node.act(ample(), "rm", "-r", setting, "/run/log/journal")
    node.act(ample(), "systemctl", "restart", "systemd-journald")
    node.act(ample(), "journalctl", "--flush")


@pytest.mark.daemons
def test_a_journal_that_keeps_nothing(node: Node) -> None:
    """An empty journal is told as that, not taken for silence."""
    node.act(ample(), "mkdir", "-p", "/etc/systemd/journald.conf.d")
    node.act(ample(), "tee", "/etc/systemd/journald.conf.d/none.conf", input="[Journal]\nStorage=none\n")
    node.act(ample(), "systemctl", "restart", "systemd-journald")
    node.act(ample(), "rm", "-rf", "/var/log/journal", "/run/log/journal")
    with pytest.raises(ProtocolError, match="no line at all"):
        whole_journal(node, now(node) - 1, ample())
    node.act(ample(), "rm", "/etc/systemd/journald.conf.d/none.conf")
    node.act(ample(), "systemctl", "restart", "systemd-journald")


@pytest.mark.daemons
def test_a_power_off_is_told_by_the_command_line_of_its_cleanup(node: Node) -> None:
    """qmeventd's children write to its stream. journald stores the command line of each, and not the daemon's."""
    qm = 'warn "Starting cleanup for $ARGV[1]\\n"; sleep 1; warn "Finished cleanup for $ARGV[1]\\n";'
    assert node.ssh.run("cat >/run/qm", deadline=ample(), input=qm.encode()).exit_status == 0
    begun = float(node.command(ample(), "date", "+%s"))
    ends = "for end in '101 0 0' '102 1 1' '103 1 0'; do perl /run/qm cleanup $$end; done"
    node.act(ample(), "systemd-run", "--quiet", "--wait", "-p", "SyslogIdentifier=qmeventd", "sh", "-c", ends)
    ((vmid, at),) = power_offs(node, begun, ample())
    assert vmid == "102"
    assert begun + 1 <= at <= float(node.command(ample(), "date", "+%s"))
