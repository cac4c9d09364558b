"""A node's journal proves something only if it still has the line that we wrote before the fault."""

import re

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import JournalLine
from pytest_pveha.handles.nodes.logs import whole_journal
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.logs.bad_log_lines import Expected, expected
from pytest_pveha.observe.logs.journals import Journals
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.explained_log_lines import RESETS, SETTLES, Explained
from tests.support.fake_site import SOON, ManualClock, fake_node, fake_observer, manager, membership, printed, state

HINT = "Hint: You are currently not seeing messages from other users and the system.\n"


class Journald:
    """Answers as logger, journalctl and date do on a node whose clock is an hour ahead."""

    AHEAD = 3600.0

    def __init__(self) -> None:
        self.lines: list[tuple[float, str]] = []
        self.stores = True
        self.on_disk = True

    def log(self, who: str, text: str, at: float | None = None) -> None:
        """That program writes a line."""
        if self.stores:
            self.lines.append((self.now if at is None else at, f"{who}: {text}"))

    @property
    def now(self) -> float:
        return LiveClock().now().utc / SECOND + self.AHEAD

    def run(self, command: str) -> CommandResult:
        asked = LiveClock().now()
        out = ""
        status = 0
        if command.startswith("date"):
            out = f"{self.now:.9f}"
        elif command.startswith("ls /run/log/journal"):
            out = "" if self.on_disk else "a1" * 16
        elif written := re.match(r"logger -t (\S+) '(.*?)' && journalctl --sync && ", command):
            self.log(written[1], written[2])
            begin = re.search(r"--cursor (\S+)", command)
            since = re.search(r"--since=-(\d+)s", command)
            first = float(begin[1]) if begin else self.now - float(since[1]) if since else 0.0
            out = self._shown(first) + self._shown(self.lines[-1][0] if self.lines else 0.0)
            out += f"-- cursor: {self.lines[-1][0]!r}\n" if self.lines else ""
        else:
            out = self._shown(0.0)
        return CommandResult(status, out.encode(), b"", asked, LiveClock().now())

    def _shown(self, first: float) -> str:
        return "".join(f"{at:.6f} n1 {text}\n" for at, text in self.lines if at >= first)


def begun(*journals: Journald) -> tuple[Journals, Nodes]:
    """The journals of a test that begins now on nodes n1, n2, …"""
    nodes = Nodes(fake_node(f"n{at}", ssh=each.run) for at, each in enumerate(journals, 1))
    return Journals(fake_observer(clock=LiveClock(), nodes=nodes)), nodes


def test_a_whole_journal_is_read_from_the_tests_beginning() -> None:
    """Lines from before the test and our own are left out, and the times are those of our clock."""
    journald = Journald()
    journald.log("corosync", "before the test", journald.now - 1)
    journals, nodes = begun(journald)
    journald.log("corosync", "before the fault")
    journals.mark()
    journals.mark()
    journald.log("corosync", "after the fault")
    lines = journals.lines(nodes["n1"])
    assert [line.text for line in lines] == ["before the fault", "after the fault"]
    assert all(abs(line.at - LiveClock().now().utc / SECOND) < 10 for line in lines)


def test_a_lost_line_is_told_with_its_cause_and_a_remedy() -> None:
    """Whether the journal was in memory only, was damaged, or was cut short."""
    for on_disk, older, why in (
        (False, False, "lost what was written before the fault: it is kept in memory only; set Storage=persistent"),
        (True, True, "a file of it is damaged; `journalctl --verify`"),
        (True, False, "its older lines were deleted; raise SystemMaxUse"),
    ):
        journald = Journald()
        journals, nodes = begun(journald)
        journals.mark()
        journald.on_disk = on_disk
        journald.lines = [(journald.now - 999, "systemd: last week")] if older else []
        journald.log("systemd", "booted")
        with pytest.raises(ProtocolError, match=re.escape(why)):
            journals.lines(nodes["n1"])


def test_a_journal_that_stores_nothing_any_more_proves_nothing() -> None:
    """Neither from before the fault on, nor after it."""
    for before in (True, False):
        journald = Journald()
        journald.log("systemd", "booted")
        journals, nodes = begun(journald)
        journald.stores = not before
        journals.mark()
        journald.stores = False
        with pytest.raises(ProtocolError, match="no longer stores lines"):
            journals.lines(nodes["n1"])


def test_a_clock_that_was_wrong_at_boot_changes_no_time() -> None:
    """A line with an impossible time has that of the line before it."""
    journald = Journald()
    journals, nodes = begun(journald)
    journals.mark()
    journald.log("pmxcfs", "right")
    journald.log("pmxcfs", "an hour late", journald.now + 3600)
    first, second = journals.lines(nodes["n1"])
    assert first.at == second.at


def test_a_test_that_breaks_nothing_only_reads() -> None:
    """It writes no line. A journal that begins after the test did isn't whole."""
    journald = Journald()
    journald.log("systemd", "booted", journald.now - 60)
    journals, nodes = begun(journald)
    journald.log("corosync", "quiet", journald.now + 1)
    assert [line.text for line in journals.lines(nodes["n1"])] == ["quiet"]
    assert len(journald.lines) == 2
    del journald.lines[0]
    with pytest.raises(ProtocolError, match="no longer has the lines from when the test began"):
        journals.lines(nodes["n1"])


def test_an_empty_or_hidden_journal_is_an_error() -> None:
    """Not shown to our user, failed, or keeping nothing. Lines from before the moment asked for are enough."""
    none = "-- No entries --\n"
    for result in (printed(stderr=HINT), printed(status=1), printed(none)):
        with pytest.raises(ProtocolError, match=r"group systemd-journal|has no line at all"):
            whole_journal(fake_node(ssh=result), 0, SOON)
    quiet = iter([none, "1795807645.5 n1 systemd[1]: Started x.\n"])
    assert whole_journal(fake_node(ssh=lambda: printed(next(quiet))), 0, SOON) == []


def look(observer: Observer, *, whole: bool, n2: str = "online") -> None:
    """Let the observer see two nodes. n2 is a member if ``whole``, and has that HA state."""
    members = membership("n1", "n2", offline=[] if whole else ["n2"])
    state(observer.site.cluster, membership=members, manager=manager(nodes={"n2": n2}))
    observer.look()


def test_a_fault_is_over_when_all_nodes_are_back() -> None:
    """Not at its healing: nodes boot for minutes, and a watchdog may reset one only then."""
    clock = ManualClock(1000, utc=1000)
    observer = fake_observer(clock=clock)
    explained = Explained(observer)
    with explained.by_fault(expected(["link-down"])):
        assert len(observer._listeners) == 1
        clock.seconds = 1100.0
        look(observer, whole=True)
        assert (explained.news[0].since, explained.news[0].until) == (1000.0, float("inf"))
    for clock.seconds, whole, until in (
        (1110.0, True, 1100.0 + RESETS + SETTLES),
        (1150.0, False, float("inf")),  # reset by its watchdog after the healing
        (1400.0, True, 1400.0 + SETTLES),
        (1500.0, False, 1400.0 + SETTLES),  # lost anew: no fault explains that
        (1600.0, True, 1400.0 + SETTLES),
    ):
        look(observer, whole=whole)
        assert explained.news[0].until == until
    with explained.by_fault(expected(["link-down"])):
        pass
    look(observer, whole=True, n2="fence")
    assert explained.news[1].until == float("inf"), "HA still fences the node that is back"
    explained.stop()
    assert observer._listeners == []


def test_a_fault_that_resets_no_node_explains_lines_for_half_a_minute() -> None:
    """A link that goes on flapping after that is harm."""
    clock = ManualClock(1000, utc=1000)
    observer = fake_observer(clock=clock)
    explained = Explained(observer)
    with explained.by_fault(expected(["link-down"]), may_reset=False):
        clock.seconds = 1100.0
    clock.seconds = 1101.0
    look(observer, whole=True)
    assert explained.news[0].until == 1101.0 + SETTLES


def test_a_line_may_seem_a_moment_older_than_its_fault() -> None:
    """A kill is logged at once, and the node's clock is not known exactly."""
    news = Expected("container-killed", since=1000.0)
    assert [news.is_in_time(JournalLine(at, "systemd", "")) for at in (999.999, 998.0)] == [True, False]
