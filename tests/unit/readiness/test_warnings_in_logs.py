"""What the logs warned of between two runs: what is known, what nobody knows, and what refuses the next fault."""

import pytest

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import JournalLine
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.readiness.warnings_in_logs import MOST, grave, unexplained, unknown, warned, warnings
from tests.support.fake_site import EPOCH, fake_node, fake_observer, printed, state

NOW = EPOCH
HOUR = 3600.0
SMART = "Device: /dev/sda [SAT], FAILED SMART self-check. BACK UP DATA NOW!"


def wrote(unit: str, text: str, *hours: float) -> list[JournalLine]:
    """Lines so many hours old, oldest first."""
    return [JournalLine(NOW - ago * HOUR, unit, text) for ago in hours]


def test_each_kind_is_told_once_with_its_newest_line() -> None:
    """What comes one at a time on a healthy cluster is told when there is more of it."""
    lines = wrote("corosync", "  [TOTEM ] Token has not been received in 2737 ms", 9, 3)
    lines += wrote("corosync", "  [TOTEM ] Retransmit List: 1", 2)
    assert warned(lines) == [
        "corosync's token was late (2 lines, the last at 2025-12-21 12:00 UTC: "
        "corosync: [TOTEM ] Token has not been received in 2737 ms)"
    ]


def test_a_fault_is_refused_while_it_would_surely_do_harm() -> None:
    """smartd repeats its warning every half an hour: where it no longer does, the disk was replaced."""
    assert grave(wrote("smartd", SMART, 30, 0.4), NOW) == [
        f"a disk says that it is about to fail: smartd: {SMART}, at 2025-12-21 14:36 UTC"
    ]
    assert grave(wrote("smartd", SMART, 30, 3), NOW) == []
    assert grave(wrote("kernel", "mce: [Hardware Error]: Machine check events logged", 0.1), NOW) == []


def test_unknown_errors_are_told_once_for_each_pattern() -> None:
    """Whatever numbers and ids they have; what began last comes first, and what our own probes make is left out."""
    old = wrote("agent", "port 0x1f lost frame 12", 90) + wrote("agent", "port 0x2a lost frame 7", 1)
    new = wrote("other", "cannot open 6f1c5d2e-7a3f-4e52-9f86-3d1e0c9a7b64", 5)
    known = wrote("corosync", "  [TOTEM ] Token has not been received in 2737 ms", 2)
    probed = wrote("sshd", "error: kex_exchange_identification: read: Connection reset by peer", 1)
    assert unknown({"n1": [*old, *known, *probed], "n2": [*new, *old]}) == [
        "unknown error on n2 since 2025-12-21 10:00 UTC (one line): other: cannot open "
        "6f1c5d2e-7a3f-4e52-9f86-3d1e0c9a7b64",
        "unknown error on n1, n2 since 2025-12-17 21:00 UTC (4 lines): agent: port 0x2a lost frame 7",
    ]
    many = [each for letter in "abcdefg" for each in wrote(letter, f"{letter} failed", 1)]
    assert unknown({"n1": many})[5:] == ["and 2 more kinds of unknown errors"]


def asked(
    known: str = "", *, grave: int = 1, status: int = 1, tested: float = 0.0, begins: float = NOW - 30 * 24 * HOUR
) -> tuple[str, str]:
    """The check's answer on a node whose journal begins then and gives that to a search for what is known."""

    def run(command: str) -> CommandResult:
        if command.startswith("date"):
            return printed(f"{NOW:.9f}")
        if "head" in command:
            return printed(f"{begins:.6f} n1 kernel: Linux version 6.17\n")
        if "-t kernel" not in command and " -g " in command:
            assert "-t pmxcfs -t smartd" in command
            return printed("-- No entries --\n", grave)
        if " -g " in command:
            return printed(known) if known else printed("-- No entries --\n", status)
        assert "-p err" in command
        return printed("-- No entries --\n")

    try:
        answer = warnings.ask(state(fake_observer(nodes=[fake_node(ssh=run)]), tested=tested))
    except SiteError as error:
        return "raised", str(error)
    return answer.verdict, answer.saw


@pytest.mark.slow
def test_how_far_the_logs_reach_is_told() -> None:
    """Since the last run or for a week, unless the journal is younger, or more was written than is read."""
    assert asked() == ("yes", "since 2025-12-14 15:00 UTC none warns of anything")
    assert asked(tested=NOW - HOUR) == ("yes", "since 2025-12-21 14:00 UTC none warns of anything")
    young = asked(begins=NOW - HOUR)
    assert young == ("yes", "since 2025-12-14 15:00 UTC (n1 only since 2025-12-21 14:00 UTC) none warns of anything")
    lines = "".join(f"{NOW - 100 - at:.6f} n1 kernel: PCIe Bus Error: severity=Corrected\n" for at in range(MOST))
    assert "(n1 only since 2025-12-21 13:35 UTC): n1: a PCIe device reported errors (5000 lines" in asked(lines)[1]


@pytest.mark.parametrize(("status", "why"), [(124, "too long to be searched in time"), (2, "ended with status 2")])
def test_a_log_that_cannot_be_searched_cannot_tell(status: int, why: str) -> None:
    """Silence is no good news. What would refuse nothing anyway is said to be unknown, and refuses nothing."""
    verdict, saw = asked(grave=status)
    assert verdict == "cant_tell"
    assert why in saw
    verdict, saw = asked(status=status)
    assert verdict == "yes"
    assert "what else it warned of is not known: node n1: " in saw
    assert why in saw


TOKEN = ("corosync", "  [TOTEM ] Token has not been received in 2737 ms")
HANG = ("kernel", "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:")
LEFT = ("corosync", "  [TOTEM ] A new membership (1.3d) was formed. Members left: 3")
LOST = ("corosync", "  [TOTEM ] A processor failed, forming new configuration: token timed out (3650ms)")
FENCED = ("pve-ha-crm", "fencing: acknowledged - got agent lock for node 'n3'")
TESTED = ("pytest-pveha", "the faults are over (test of 1766300000.000)")


@pytest.mark.parametrize(
    ("line", "beside", "warns"),
    [
        (TOKEN, [], True),
        (TOKEN, wrote(*LEFT, 5.1), False),
        (TOKEN, wrote(*LEFT, 4.99), False),
        (TOKEN, wrote(*LEFT, 6, 4), True),
        (HANG, wrote(*LEFT, 5), True),
        (LOST, wrote(*LEFT, 5), True),
        (LOST, wrote(*FENCED, 4.9), False),
        (LOST, wrote(*FENCED, 6), True),
        (HANG, wrote(*TESTED, 4), False),
        (HANG, wrote(*TESTED, 6), True),
        (("kernel", "I/O error, dev sda, sector 0 op 0x0:(READ) flags 0x80700"), [], True),
        (("kernel", "I/O error, dev sr0, sector 0 op 0x0:(READ) flags 0x80700"), [], False),
        (("systemd", "fwupd-refresh.service: Failed with result 'exit-code'."), [], False),
    ],
)
def test_planned_work_and_earlier_tests_are_no_early_warning(line, beside, warns) -> None:
    """Another node's journal may be the one that shows them."""
    assert bool(unexplained({"n1": wrote(*line, 5), "n2": beside})["n1"]) is warns
