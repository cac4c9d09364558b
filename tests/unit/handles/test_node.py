"""What a node says of itself, read from replies captured on a control plane of three nodes (PVE 9.2, Debian 13)."""

import subprocess
from typing import cast

import pytest

from pytest_pveha.base.clock import Deadline, LiveClock
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import JournalLine, Node, SshAddresses, Votes
from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh, quote
from tests.support.fake_site import fake_node, printed

PS = """\
3f0f2b6e-5a5c-4c7d-9d9e-0b1a2c3d4e5f
     73     327 /usr/bin/pmxcfs
    101     317 pve-ha-crm
    112     312 pve-ha-lrm
    159     256 /usr/bin/kvm -id 102 -name g102,debug-threads=on -no-shutdown -pidfile /var/run/qemu-server/102.pid
    427       0 bash -c ps -eww -o pid=,etimes=,args= | grep pve-ha; true # /usr/bin/kvm -id 103 -name
    430       0 grep -E kvm -id|pve-ha|pmxcfs
"""

JOURNAL = """\
1795807645.546470 n2 systemd[1]: Started pve-ha-crm.service - PVE Cluster HA Resource Manager Daemon.
-- Boot e90689d1dd0a427aa7ed62eb8394103f --
1795808588.926276 n2 pve-ha-crm[101]: status change startup => wait_for_quorum
"""

CUT_OFF = """\
Quorum information
------------------
Date:             Fri Nov 27 20:04:21 2026
Quorum provider:  corosync_votequorum
Nodes:            1
Node ID:          0x00000003
Ring ID:          3.6d
Quorate:          No

Votequorum information
----------------------
Expected votes:   3
Highest expected: 3
Total votes:      1
Quorum:           2 Activity blocked
Flags:            
"""  # noqa: W291


class Shell:
    """Answers every command with the same text."""

    def __init__(self, stdout: str, exit_status: int = 0) -> None:
        self._stdout = stdout
        self._exit_status = exit_status

    def run(self, command: str, *, deadline: Deadline, **_: object) -> CommandResult:
        now = LiveClock().now()
        return CommandResult(self._exit_status, self._stdout.encode(), b"", now, now)


def node(stdout: str, exit_status: int = 0) -> Node:
    return Node("n2", cast("Ssh", Shell(stdout, exit_status)), None, LiveClock(), ())


def test_a_guest_is_its_own_process_and_no_talk_of_it() -> None:
    """A shell or a grep that names a guest's process is no guest that runs here."""
    assert node(PS).processes(LiveClock().deadline(1)).ages == {"vm:102": 256}


@pytest.mark.parametrize(
    ("more", "waits"), [(" -S", True), (" -S -m 512", True), (" -incoming unix:/run/x -S", False), (" -Snow", False)]
)
def test_a_vm_that_was_started_paused_waits(more: str, waits: bool) -> None:
    """As for the backup of a stopped one. What arrives by a migration doesn't."""
    processes = node(PS.replace("102.pid", f"102.pid{more}", 1)).processes(LiveClock().deadline(1))
    assert processes.ages == {"vm:102": 256}
    assert processes.waiting == ({"vm:102"} if waits else frozenset())


def test_a_boot_between_two_lines_of_the_journal_is_no_line() -> None:
    """What journalctl says itself, between the boots, is left out."""
    lines = node(JOURNAL).journal(0, ("pve-ha-crm",), LiveClock().deadline(1))

    assert lines == [
        JournalLine(
            1795807645.546470, "systemd", "Started pve-ha-crm.service - PVE Cluster HA Resource Manager Daemon."
        ),
        JournalLine(1795808588.926276, "pve-ha-crm", "status change startup => wait_for_quorum"),
    ]


@pytest.mark.parametrize(
    ("said", "status", "lost"),
    [
        ("static\nenabled\n", 0, {}),
        ("static\ndisabled\n", 0, {"pve-ha-lrm": "disabled"}),
        ("masked\ndisabled\n", 1, {"watchdog-mux": "masked", "pve-ha-lrm": "disabled"}),
    ],
)
def test_which_units_do_not_come_back_with_a_boot(said: str, status: int, lost: dict[str, str]) -> None:
    """By systemd's word, whatever its status: watchdog-mux is static there, and the LRM's unit wants it."""
    units = ("watchdog-mux", "pve-ha-lrm")
    assert node(said, status).units.lost_at_boot(units, LiveClock().deadline(1)) == lost


def test_a_unit_that_is_not_there_hides_no_other() -> None:
    """Up to systemd 252 (Debian 12) an error stands in its place, and those named after it are left out."""

    class Systemctl:
        def run(self, line: str, **_: object) -> CommandResult:
            now = LiveClock().now()
            said = ""
            wrong = ""
            for unit in line.split()[2:]:
                if unit == "corosync-qdevice":
                    wrong = f"Failed to get unit file state for {unit}.service: No such file or directory\n"
                    break
                said += "disabled\n" if unit == "pve-ha-lrm" else "enabled\n"
            return CommandResult(int(bool(wrong)), said.encode(), wrong.encode(), now, now)

    units = Node("n2", cast("Ssh", Systemctl()), None, LiveClock(), ()).units
    lost = {"corosync-qdevice": "not-found", "pve-ha-lrm": "disabled"}
    for asked in (("corosync", "corosync-qdevice", "pve-ha-lrm"), ("corosync-qdevice", "pve-ha-lrm")):
        assert units.lost_at_boot(asked, LiveClock().deadline(1)) == lost
    assert units.lost_at_boot(("corosync", "corosync-qdevice"), LiveClock().deadline(1)) == {
        "corosync-qdevice": "not-found"
    }


@pytest.mark.parametrize(
    ("said", "status", "found"),
    [
        ("10.99.0.12      STREAM n2.lab\n10.99.0.12      DGRAM  \n10.99.0.12      RAW    \n", 0, {"10.99.0.12"}),
        ("127.0.1.1       STREAM n2.lab\n::ffff:10.0.0.2 STREAM \n", 0, {"127.0.1.1", "10.0.0.2"}),
        ("", 2, set()),
    ],
)
def test_where_a_node_finds_its_own_name(said: str, status: int, found: set[str]) -> None:
    """As getent of a PVE 9.2 node prints it; status 2 is a name that nobody knows."""
    assert node(said, status).named_at(LiveClock().deadline(1)) == found


@pytest.mark.parametrize(("said", "status"), [("", 0), ("getent: not found", 127), ("", 1)])
def test_no_answer_about_a_name_is_none(said: str, status: int) -> None:
    """A tool that is missing says nothing of the name."""
    with pytest.raises(ProtocolError, match="getent ahosts"):
        node(said, status).named_at(LiveClock().deadline(1))


@pytest.mark.parametrize("said", ["", "active\n", "active\nsomething\n", "active\nactive\nactive\n"])
def test_units_of_which_nothing_usable_is_said_are_no_answer(said: str) -> None:
    """One word too few, too many or unknown: whose word each is cannot be told."""
    with pytest.raises(ProtocolError, match=r"is-active watchdog-mux pve-ha-lrm` said "):
        node(said, 3).units.inactive(("watchdog-mux", "pve-ha-lrm"), LiveClock().deadline(1))


@pytest.mark.parametrize(
    ("said", "way"),
    [
        ("192.0.2.9 50022 192.0.2.11 22\n", SshAddresses("192.0.2.9", "192.0.2.11")),
        ("::ffff:192.0.2.9 50022 ::ffff:192.0.2.11 22\n", SshAddresses("192.0.2.9", "192.0.2.11")),
        ("fe80::9%vmbr0 50022 2001:DB8::B 22\n", SshAddresses("fe80::9", "2001:db8::b")),
    ],
)
def test_from_where_a_node_sees_us_come(said: str, way: SshAddresses) -> None:
    """Addresses are told as everybody writes them: no zone, lower case, IPv4 as IPv4."""
    assert node(said).way(LiveClock().deadline(1)) == way


def test_every_address_of_a_node() -> None:
    """Those of all its cards, as everybody writes them; what is none is refused by name."""
    links = """[{"ifname": "lo", "flags": ["UP"], "addr_info": [{"local": "127.0.0.1"}, {"local": "192.0.2.11"}]},
        {"ifname": "eno1", "flags": ["UP"], "addr_info": [{"local": "2001:DB8::B"}, {"local": "fe80::1"}]},
        {"ifname": "eno2", "flags": [], "addr_info": [{"local": "192.0.2.99"}]}]"""
    assert node(links).own_addresses(LiveClock().deadline(1)) == {"192.0.2.11", "2001:db8::b"}
    with pytest.raises(ProtocolError, match=r"n2: `ip addr show` printed .ip: .*, expected addresses"):
        node("ip: invalid option -- 'j'\n").own_addresses(LiveClock().deadline(1))


@pytest.mark.parametrize("said", ["", "192.0.2.9 50022 192.0.2.11\n", "here 50022 there 22\n"])
def test_no_way_is_made_up(said: str) -> None:
    """What is no pair of addresses is refused by name."""
    with pytest.raises(ProtocolError, match=r"n2: SSH_CONNECTION is .*, expected two addresses"):
        node(said).way(LiveClock().deadline(1))


@pytest.mark.parametrize(("said", "status", "room"), [("59713347 4096\n", 0, 244585869312), ("", 1, 0)])
def test_what_a_node_can_still_write(said: str, status: int, room: int) -> None:
    """What is left for root; nothing on a file system that was remounted read-only."""
    assert node(said, status).disk.room("/var/lib/corosync", LiveClock().deadline(1)) == room


def test_a_disk_of_which_nothing_usable_is_said_is_no_answer() -> None:
    """Nor is it a full one."""
    with pytest.raises(ProtocolError, match="ended with status 0: 12"):
        node("12\n").disk.room("/var", LiveClock().deadline(1))


@pytest.mark.parametrize(
    ("said", "driver"),
    [
        ("# select watchdog module (default is softdog)\n#WATCHDOG_MODULE=ipmi_watchdog\n", "softdog"),
        ("#WATCHDOG_MODULE=softdog\nWATCHDOG_MODULE=iTCO_wdt\n", "iTCO_wdt"),
        ('WATCHDOG_MODULE="ipmi_watchdog"\n', "ipmi_watchdog"),
    ],
)
def test_which_watchdog_a_node_is_set_to(said: str, driver: str) -> None:
    """As /etc/default/pve-ha-manager says it; what is commented out is not set."""
    both = f"Watchdog driver 'IPMI', version 1\npveha  answered\n{said}pveha  answered\n"
    assert watchdog.running_and_wanted(node(both), LiveClock().deadline(1)) == ("IPMI", driver)


def test_votes_of_a_node_that_is_cut_off() -> None:
    """A node without quorum tells its votes all the same; its `pvecm status` ends with status 2."""
    assert node(CUT_OFF, exit_status=2).votes(LiveClock().deadline(1)) == Votes(
        quorate=False, expected=3, total=1, quorum=2, nodes=1
    )


def test_each_line_of_one_request_has_its_own_status_output_and_errors() -> None:
    def under_sh(command: str) -> CommandResult:
        done = subprocess.run(["sh", "-c", command], capture_output=True, check=False)
        return printed(done.stdout, done.returncode, done.stderr)

    lines = [quote("printf", "one"), quote("sh", "-c", "echo why >&2; exit 124"), quote("echo", "three")]
    results = fake_node(ssh=under_sh).run_each(lines)
    assert [(one.exit_status, one.stdout, one.stderr) for one in results] == [
        (0, b"one", b""),
        (124, b"", b"why\n"),
        (0, b"three\n", b""),
    ]
    with pytest.raises(ProtocolError):
        fake_node(ssh=printed("cut short")).run_each(lines)
