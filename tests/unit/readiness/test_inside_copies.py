"""What is checked inside a restored copy, on Linux with and without systemd, and on Windows."""

import math
import socket
import subprocess
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import ProtocolError, ReplyLost
from pytest_pveha.faults.backup_restore import node_with_newest
from pytest_pveha.handles.backup.backups import Backup
from pytest_pveha.handles.guests import guest_system
from pytest_pveha.handles.guests.agent import Agent, AgentAway, AgentForbids, CannotRun, Inside, ProgramResult
from pytest_pveha.handles.guests.canary import Canary, NoShell
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.guests.guest_sockets import TCP, UDP, Socket, linux_sockets
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.copies import Original, RestoredCopy
from pytest_pveha.observe.offers import read_offer
from pytest_pveha.readiness.booted_copies import await_boot, boot_ends
from pytest_pveha.readiness.copies import LINUX_FILES, same_content
from pytest_pveha.readiness.inside_copies import application
from pytest_pveha.scenario.restores import Budget
from pytest_pveha.terms.startup import start_order
from tests.support.fake_site import NOW, SOON, fake, fake_api, fake_observer, fake_site, reply, rows

WEB = Guest("vm:101", "gold", None, ())
COPY = RestoredCopy("vm:9000", "n1", WEB, "tag", 100, Original("n2", 8), compared=True, patience=60)
COMMAND = replace(COPY, command=("mysqladmin", "-psecret", "ping"), compared=False)

Output = tuple[int, str] | Exception
Programs = Mapping[str, Output | list[Output]]
"""The beginning of a command → its result, or its results in turn, of which the last one stays."""

HEADER = "  sl  local_address rem_address   st tx_queue rx_queue\n"
SSH = "   0: 00000000:0016 00000000:0000 0A 00000000:00000000\n"
WEB6 = f"   0: {'0' * 32}:0050 {'0' * 32}:0000 0A 00000000:00000000\n"
RANDOM = "   1: 00000000:B3E1 00000000:0000 0A 00000000:00000000\n"
SHELL: Programs = {"/bin/sh": (0, f"/proc/self/stat:9 (grep) R 1 {'0 ' * 17}5000 0\n")}
LINUX: Programs = {
    **SHELL,
    "systemctl is": (0, "running\n"),
    "systemctl list": (0, ""),
    "grep": (0, HEADER + SSH + WEB6),
}


def system(sid: str, programs: Programs, *, windows: bool = False) -> Inside:
    def run(words: tuple[str, ...]) -> ProgramResult:
        result = next((result for name, result in programs.items() if " ".join(words).startswith(name)), None)
        if result is None:
            return ProgramResult(127, "", f'lxc-attach: Failed to exec "{words[0]}"', NOW, NOW)
        if isinstance(result, list):
            result = result.pop(0) if len(result) > 1 else result[0]
        if isinstance(result, Exception):
            raise result
        return ProgramResult(*result, "", NOW, NOW)

    return fake(Inside, sid=sid, node="n1", run=run, is_windows=windows)  # type: ignore[type-abstract]


def answers(
    original: Programs, restored: Programs, copy: RestoredCopy = COPY, *, windows: bool = False, **settings: str
) -> list[Answer]:
    """Return the answers of the checks that the copy asks for: content, command, services."""
    observer = fake_observer(
        copies=dict(settings={"tags": "tag", **settings}),
        inside=lambda sid, node: system(sid, restored if sid == copy.sid else original, windows=windows),
    )
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    if copy.compared and not copy.file:
        copy = replace(copy, offer=read_offer(observer, WEB.sid, "n2"))
    checks = [same_content(copy)] if copy.file else application(copy)
    return [ask(check.ask, observer) for check in checks]


def levels(answer: Answer) -> list[tuple[str, str]]:
    return [(finding.code, finding.level) for finding in answer.findings]


def test_nothing_runs_in_a_guest_unless_the_inventory_asks() -> None:
    assert application(replace(COPY, compared=False)) == []


def test_the_command_gets_time_and_runs_only_in_the_copy() -> None:
    never = {"": AssertionError("it ran in the original")}
    (answer,) = answers(never, {"mysqladmin": [AgentAway("busy"), (1, "recovering"), (0, "")]}, COMMAND)
    assert answer.verdict == "yes"


def test_a_command_that_keeps_failing_fails_the_test_without_showing_its_arguments() -> None:
    (answer,) = answers({}, {"mysqladmin": (1, "hello\ntable is corrupt\n")}, COMMAND)
    assert levels(answer) == [("copy-command-failed", "fail")]
    assert "table is corrupt" in answer.saw
    assert "secret" not in answer.saw


@pytest.mark.parametrize("programs", [{}, {"": CannotRun("Command guest-exec has been disabled")}])
def test_a_command_that_cannot_run_says_nothing_about_the_backup(programs: Programs) -> None:
    assert answers({}, programs, COMMAND)[0].verdict == "cant_tell"


def test_the_command_does_not_run_in_a_copy_with_a_link() -> None:
    (answer,) = answers({}, {"": AssertionError("it ran")}, COMMAND, net0="virtio,bridge=vmbr0")
    assert answer.verdict == "cant_tell"


def test_a_copy_may_be_slow_and_have_other_random_ports() -> None:
    slow: Programs = {
        **LINUX,
        "systemctl is": [(1, ""), (1, "starting\n"), (0, "running\n")],
        "grep": [(2, HEADER), (2, HEADER + SSH + WEB6 + RANDOM.replace("B3E1", "C001"))],
    }
    (answer,) = answers({**LINUX, "grep": (0, HEADER + SSH + WEB6 + RANDOM)}, slow)
    assert (answer.verdict, answer.saw.endswith("it listens on ports 22 and 80")) == ("yes", True)


def test_units_and_ports_that_differ_only_warn() -> None:
    old = "fwupd.service loaded failed failed Firmware\n"
    new = "● srv-a\\x2db.mount loaded failed failed /srv/a-b\n"
    degraded: Programs = {**LINUX, "systemctl is": (1, "degraded\n"), "systemctl list": (0, old)}
    (answer,) = answers(degraded, {**degraded, "systemctl list": (0, old + new), "grep": (0, HEADER + SSH)})
    assert levels(answer) == [("copy-units-failed", "warning"), ("copy-ports-closed", "warning")]
    assert answer.findings[0].details == "failed in vm:9000: srv-a\\x2db.mount"
    assert answer.findings[1].details == "closed in vm:9000: TCP 80"


@pytest.mark.parametrize("state", ["starting", "maintenance"])
def test_a_copy_that_has_not_booted_does_not_pass_for_lack_of_failed_units(state: str) -> None:
    (units,) = answers(LINUX, {**LINUX, "systemctl is": (1, state)})
    assert levels(units) == [("copy-units-failed", "warning")]


@pytest.mark.parametrize(
    "programs",
    [{}, {"systemctl": (1, "offline\n"), "grep": (2, "")}, {"": CannotRun("Command guest-exec has been disabled")}],
)
def test_a_guest_without_the_means_is_not_checked(programs: Programs) -> None:
    assert [answer.verdict for answer in answers(programs, programs)] == ["not_there"]


@pytest.mark.parametrize("shell", [CannotRun("it has no /bin/sh"), (127, "")], ids=["no shell", "no listing"])
def test_a_guest_whose_processes_we_cant_read_is_like_one_that_runs_no_programs(shell: Output) -> None:
    observer = fake_observer(inside=lambda sid, node: system(sid, {**LINUX, "/bin/sh": shell}))
    offer = read_offer(observer, WEB.sid, "n2")
    assert (offer.is_from_inside, offer.from_network, offer.ports) == (False, True, set())


FORBIDDEN: Programs = {"": AgentForbids("Command guest-exec has been disabled")}


@pytest.mark.parametrize("copy", [COMMAND, replace(COPY, file="/etc/machine-id")])
def test_a_check_that_the_agent_forbids_has_one_finding(copy: RestoredCopy) -> None:
    (answer,) = answers(FORBIDDEN, FORBIDDEN, copy)
    assert (answer.verdict, levels(answer)) == ("cant_tell", [("agent-runs-no-programs", "unknown")])


@pytest.mark.parametrize(
    ("programs", "verdict", "warning", "waited"),
    [
        ({**LINUX, "systemctl is": [(1, ""), (1, "starting"), (1, "degraded")]}, "yes", None, 2),
        ({"systemctl": (1, "starting")}, "no", "copy-boot-unfinished", 600),
        ({"systemctl": (1, "maintenance")}, "no", "copy-boot-unfinished", 0),
        ({"systemctl": (1, "offline")}, "not_there", None, 60),
        ({}, "not_there", None, 0),
        (FORBIDDEN, "no", "agent-runs-no-programs", 0),
    ],
)
def test_the_end_of_a_boot_is_awaited_only_if_it_can_be_seen(programs, verdict, warning, waited) -> None:
    observer = fake_observer(inside=lambda sid, node: system(sid, programs))
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    began = observer.site.clock.now().mono
    answer = boot_ends(replace(COPY, patience=600)).ask(observer)
    assert (answer.verdict, levels(answer)) == (verdict, [(warning, "warning")] if warning else [])
    assert (observer.site.clock.now().mono - began) / 1e9 == pytest.approx(waited, abs=2)


def test_a_timers_job_that_fails_in_the_copy_is_no_lost_service() -> None:
    original = {**LINUX, "systemctl list": (0, "certbot.service loaded inactive dead Certbot\n")}
    failed = "certbot.service loaded failed failed Certbot\n"
    (answer,) = answers(original, {**LINUX, "systemctl is": (1, "degraded"), "systemctl list": (0, failed)})
    assert answer.verdict == "yes"


def test_the_ports_show_the_boot_of_a_guest_without_systemd() -> None:
    (answer,) = answers({**SHELL, "grep": LINUX["grep"]}, {"grep": [(0, HEADER + SSH), LINUX["grep"]]})
    assert answer.verdict == "yes"


@pytest.mark.parametrize(("ping", "error"), [(None, CannotRun), (ReplyLost("node n1 is unreachable"), ReplyLost)])
def test_a_vm_without_env_is_no_dead_node(ping: Exception | None, error: type[Exception]) -> None:
    agent = fake(Agent, sid="vm:101", node="n1", is_windows=False, run=ReplyLost("596"), ping=ping)
    with pytest.raises(error):
        guest_system.system_state(agent, SOON)


def test_ports_are_read_from_this_kernel() -> None:
    def run(words: tuple[str, ...]) -> ProgramResult:
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        return ProgramResult(done.returncode, done.stdout, done.stderr, NOW, NOW)

    here = fake(Inside, sid="ct:1", node="n1", run=run)  # type: ignore[type-abstract]
    with socket.socket() as server, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        server.bind(("127.0.0.1", 0))
        datagrams.bind(("127.0.0.1", 0))
        tcp = Socket(TCP, *server.getsockname())
        udp = Socket(UDP, *datagrams.getsockname())
        assert tcp not in linux_sockets(here, SOON, with_owners=False).sockets
        server.listen()
        listening = linux_sockets(here, SOON, with_owners=False)
    assert {tcp, udp} <= listening.sockets
    assert tcp.port in listening.dynamic


# --- Windows ----------------------------------------------------------------------------------------------------------

NETSTAT = (
    "\r\nAktive Verbindungen\r\n\r\n  Proto  Lokale Adresse         Remoteadresse          Status\r\n"
    "  TCP    0.0.0.0:445            0.0.0.0:0              ABH\x99REN\r\n"
    "  TCP    0.0.0.0:49664          0.0.0.0:0              ABH\x99REN\r\n"
    "  TCP    192.0.2.5:3389         192.0.2.9:50211        HERGESTELLT\r\n"
    "  TCP    [::]:1433              [::]:0                 ABH\x99REN\r\n"
    "  UDP    0.0.0.0:123            *:*\r\n"
)


def test_windows_has_ports_in_any_language_and_no_units() -> None:
    (answer,) = answers({"netstat": (0, NETSTAT)}, {"netstat": (0, NETSTAT)}, windows=True)
    assert (answer.verdict, answer.saw.endswith("it listens on ports 445, 1433 and 49664")) == ("yes", True)


def test_windows_on_a_standby_has_booted_with_its_last_port_and_not_when_we_stop_waiting() -> None:
    programs: Programs = {"netstat": [(0, NETSTAT.replace("1433", "445"))] * 30 + [(0, NETSTAT)]}
    observer = fake_observer(inside=lambda sid, node: system(sid, programs, windows=True))
    observer.keep_looking = lambda: None  # type: ignore[method-assign]
    began = observer.site.clock.now().mono
    boot = await_boot(observer, replace(COPY, patience=600))
    assert (boot.finding, boot.checked, boot.at) == (None, "it listens on ports 445 and 1433", began + 30 * SECOND)


@pytest.mark.parametrize(("byte", "verdict"), [("AB ", "yes"), ("cd", "no")])
def test_windows_hashes_with_certutil(byte: str, verdict: str) -> None:
    def certutil(byte: str) -> Programs:
        return {"certutil": (0, f"SHA256-Hash von C:\\a:\r\n{byte * 32}\r\nCertUtil: -hashfile\r\n")}

    assert answers(certutil("ab"), certutil(byte), replace(COPY, file="C:\\a"), windows=True)[0].verdict == verdict


def test_a_linux_path_is_not_looked_for_on_windows() -> None:
    programs = {"certutil -hashfile C:": (0, f"{'ab' * 32}\r\n"), "": AssertionError("a Linux path")}
    assert answers(programs, programs, replace(COPY, file="/etc/os-release"), windows=True)[0].verdict == "yes"


def system_files(digits: str) -> Programs:
    """Return a guest whose system files have these checksums, one digit each. A dash is a missing file."""
    return {
        f"sha256sum {path}": (1, "") if digit == "-" else (0, f"{digit * 64}  {path}")
        for path, digit in zip(LINUX_FILES, digits, strict=True)
    }


@pytest.mark.parametrize(
    ("original", "restored", "verdict"),
    [
        pytest.param(system_files("12345"), system_files("12345"), "yes", id="the same"),
        pytest.param(system_files("12399"), system_files("12345"), "yes", id="updated since"),
        pytest.param(system_files("-2--5"), system_files("-2--5"), "yes", id="small system"),
        pytest.param(system_files("12345"), system_files("67845"), "not_there", id="another guest"),
        pytest.param(system_files("12345"), system_files("----5"), "not_there", id="lost files"),
        pytest.param(system_files("-----"), system_files("-----"), "not_there", id="no such files"),
        pytest.param({"": CannotRun("guest-exec has been disabled")}, {}, "not_there", id="blocked"),
    ],
)
def test_system_files_can_prove_a_restore_but_never_fail_it(original, restored, verdict) -> None:
    """The original has migrated to n3 meanwhile."""
    guests = {(COPY.sid, "n1"): restored, (WEB.sid, "n3"): original}
    observer = fake_observer(
        cluster=dict(guests=rows(WEB.sid, node="n3")), inside=lambda sid, node: system(sid, guests[sid, node])
    )
    assert ask(same_content(COPY).ask, observer).verdict == verdict


@pytest.mark.parametrize(
    ("ended", "status"),
    [({"exitcode": -2147024894}, 0x80070002), ({"signal": -1073741819}, 0xC0000005), ({"signal": 9}, 137)],
)
def test_exit_codes_of_windows_have_a_sign(ended: dict[str, int], status: int) -> None:
    agent = Agent("vm:101", "n1", fake_api(get=reply({"exited": 1, **ended})))
    assert agent.ended(7, SOON) == (status, "", "")


@pytest.mark.parametrize(("name", "error"), [("mswindows", NoShell), ("debian", CannotRun)])
def test_a_canary_on_windows_says_that_it_is_not_available(name: str, error: type[Exception]) -> None:
    missing = ProtocolError("Agent error: Failed to execute helper program (No such file or directory)", status=500)
    api = fake_api(get=reply({"result": {"id": name}}), post=missing)
    canary = Canary(Agent("vm:101", "n1", api), "/var/tmp", "0a1b2c3d")
    with pytest.raises(CannotRun) as raised:
        canary.start(SOON)
    assert raised.type is error
    if error is NoShell:
        canary.stop(SOON)  # nothing of ours is left in it
    else:
        with pytest.raises(CannotRun):
            canary.stop(SOON)


# --- which backup, in which order -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("startup", "order"), [("order=2,up=30", 2), ("down=5,order=10", 10), ("3", 3), ("up=30", math.inf), ("", math.inf)]
)
def test_guests_without_a_start_order_are_last(startup: str, order: float) -> None:
    assert start_order(startup) == order


@pytest.mark.parametrize(("taken", "node"), [({"n1": 1, "n3": 2}, "n3"), ({"n1": 1, "n2": 1}, "n2"), ({}, "n2")])
def test_a_file_in_a_local_folder_is_restored_where_it_is(taken: dict[str, int], node: str) -> None:
    def every(node: str) -> tuple[Backup, ...]:
        own = [Backup("local:backup/x", "vm:101", taken[node], 1, "", "", False)] if node in taken else []
        return (Backup("local:backup/y", "vm:102", 9, 1, "", "", False), *own)

    folder: Any = fake(Defined, on=True)
    site = fake_site(backups=dict(shared=False, every=every), storages=dict(defined={"pbs1": folder}))
    assert site.backups is not None
    assert node_with_newest(site, site.backups, "vm:101", "n2") == node


def test_no_restore_begins_once_the_budget_is_used_up() -> None:
    observer = fake_observer()
    budget = Budget(observer, 600)
    for _ in range(2):
        end = budget.begin()
        observer.site.clock.sleep(400)
        end()
        observer.site.clock.sleep(3600)  # other tests don't count
    with pytest.raises(pytest.skip.Exception, match=r"^not applicable: backup\.restore\.budget"):
        budget.begin()
