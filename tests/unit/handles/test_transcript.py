"""Calls reach logging, the list of changes and the full transcript, and secrets reach none of them."""

import base64
import json
import logging
import stat
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha import cli
from pytest_pveha.base.clock import SECOND, Instant, LiveClock
from pytest_pveha.base.errors import Unreachable, UsageError
from pytest_pveha.handles import change_log
from pytest_pveha.handles.ceph.scratch_image import ScratchImage
from pytest_pveha.handles.change_log import ChangeLog
from pytest_pveha.handles.driver import Place
from pytest_pveha.handles.guests.agent import Agent, Container
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire import transcript, transcript_file
from pytest_pveha.handles.wire.bmc_login import RefusedLogins
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Reply, Trust
from pytest_pveha.handles.wire.ssh import CommandResult, Ssh, SshTarget
from pytest_pveha.handles.wire.transcript_secrets import safe_reply
from pytest_pveha.inventory import SecretRef

PLANTED = "Zx9Qv7Lm"


class HandClock(LiveClock):
    seconds = 0

    def now(self) -> Instant:
        return Instant(self.seconds * SECOND, self.seconds * SECOND)


class ForeignPdu:
    def switch(self, to: str) -> None:
        pass


class Bench:
    """Real clients that send nothing. Each request takes two seconds, and gets ``status`` and ``reply``."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock = HandClock()
        self.deadline = self.clock.deadline(10_000)
        self.status = 0
        self.reply: Any = ""
        self.changes = folder / "changes.log"
        self.full = folder / "full.log"
        self.on_disk_when_sent = ""
        self.ssh = Ssh(SshTarget("pve1", "127.0.0.1"), self.clock)
        self.api = PveApi([Endpoint("pve1", "127.0.0.1")], "a@pve!b", str, Trust(fingerprints=("0" * 64,)), self.clock)
        self.node = Node("pve1", self.ssh, None, self.clock, (), bmc_address=("bmc1", 623))
        self.node.pdu = ForeignPdu()
        monkeypatch.setattr(self.ssh, "_once", self._command)
        monkeypatch.setattr(self.api, "_connect_anew", lambda *_: (self.api._connection_to(0), 0))
        monkeypatch.setattr(self.api, "_send", lambda *_: Reply(self.reply, "pve1", self.clock.now(), self.clock.now()))
        self.log = self.new_log()

    def new_log(self) -> ChangeLog:
        log = ChangeLog(SimpleNamespace(nodes=[self.node], clock=self.clock), "a test")
        log.write_to(self.changes)
        return log

    def _command(self, *_: object, reads: bool) -> CommandResult:
        self.on_disk_when_sent = self.changes.read_text() if self.changes.is_file() else ""
        self.clock.seconds += 2
        if isinstance(self.reply, Exception):
            raise self.reply
        return CommandResult(self.status, self.reply.encode(), b"", self.clock.now(), self.clock.now())

    def listed(self, kind: str = "CHANGE") -> list[str]:
        """Close the list, and return its requests of that kind."""
        assert self.log.close() == []
        lines = [line for line in self.changes.read_text().splitlines() if f"Z {kind} " in line]
        return [line.partition(": ")[2].partition(" -> ")[0] for line in lines]

    def written(self) -> str:
        return self.changes.read_text() + self.full.read_text()


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Iterator[Bench]:
    caplog.set_level(logging.DEBUG, "pytest_pveha.transcript")
    bench = Bench(tmp_path, monkeypatch)
    with transcript_file.writing(bench.full, "test"):
        yield bench
    bench.log.close()


def test_a_call_is_logged_with_time_target_result_and_duration(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    bench.ssh.run("hostname")
    bench.ssh.run("reboot", acts=True)
    assert [(record.levelname, record.message) for record in caplog.records] == [
        ("DEBUG", "1970-01-01T00:00:00.000Z read ssh pve1: hostname -> exit 0 (2.000 s)"),
        ("INFO", "1970-01-01T00:00:02.000Z CHANGE ssh pve1: reboot -> exit 0 (2.000 s)"),
    ]


def test_changes_are_listed_at_any_log_level_and_good_reads_are_not(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.CRITICAL, "pytest_pveha.transcript")
    bench.api.get("/version")
    bench.api.query("/nodes/pve1/qemu/101/agent/ping")
    bench.node.disk.read("/etc/hosts")
    bench.api.put("/cluster/ha/resources/vm:101", deadline=bench.deadline, state="stopped")
    bench.node.pdu.switch("off")
    bench.node.units.stop("corosync", bench.deadline)
    assert bench.listed() == [
        "PUT /cluster/ha/resources/vm:101 state=stopped",
        "ForeignPdu.switch off",
        "systemctl stop corosync",
    ]
    assert bench.listed("read") == []
    assert {stat.S_IMODE(path.stat().st_mode) for path in (bench.changes, bench.full)} == {0o600}


def test_creating_and_removing_an_image_in_ceph_are_changes(bench: Bench) -> None:
    image = ScratchImage("vms", "pveha-0123abcd-ceph-load-1", "/run/load")
    image.start(bench.node, bench.deadline)
    image.exists(bench.node, bench.deadline)
    image.remove(bench.node, bench.deadline)
    _, started, removed = bench.listed()
    assert "python3 -I - start" in started
    assert "rbd rm" in removed


def test_a_change_is_on_disk_before_it_is_sent_and_stays_if_its_reply_is_lost(bench: Bench) -> None:
    bench.reply = Unreachable("the link died")
    with pytest.raises(Unreachable):
        bench.ssh.run("reboot", acts=True)
    assert "CHANGE ssh pve1: reboot" in bench.on_disk_when_sent
    assert bench.listed() == ["reboot"]
    assert "FAILED: the link died" in bench.changes.read_text()


def test_repeats_are_folded_unless_a_pause_separates_two_changes(bench: Bench) -> None:
    bench.status = 1
    bench.reply = "no quorum"
    for pause in (0, 10, 10, 600):
        bench.clock.seconds += pause
        bench.ssh.run("touch x", acts=True)
        bench.ssh.run(f"timeout {pause} pvecm status")
    assert bench.listed() == ["touch x", "touch x"]
    assert bench.listed("read") == ["timeout 0 pvecm status"]
    text = bench.changes.read_text()
    assert (text.count("(3 times"), text.count("(4 times"), text.count("| no quorum")) == (1, 1, 3)


def test_only_failed_reads_have_a_limit(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "MOST_FAILED_READS", 2)
    bench.status = 1
    for number in range(5):
        bench.ssh.run(f"cat {number}")
        bench.ssh.run(f"rm {number}", acts=True)
    assert (len(bench.listed()), len(bench.listed("read"))) == (5, 2)


def test_a_heal_keeps_what_the_run_has_listed(bench: Bench) -> None:
    bench.ssh.run("break", acts=True)
    bench.log.close()
    bench.log = bench.new_log()
    bench.ssh.run("repair", acts=True)
    assert bench.listed() == ["break", "repair"]


def test_the_list_names_model_and_firmware_of_a_bmc(bench: Bench) -> None:
    identities = [{"manufacturer": "674", "product": "256", "firmware": "2.65"}]
    bench.node.bmc = SimpleNamespace(identity=lambda deadline: identities.pop())
    bench.log.ask_other_bmcs()
    assert identities  # a run that needs no BMC logs in to none
    with transcript.Call(bench.clock, "ipmi", "BMC bmc1:623", "Get Chassis Status") as call:
        call.answered("ok")
    bench.log.ask_other_bmcs()
    bench.log.ask_other_bmcs()  # a BMC that is known isn't asked again
    bench.log.close()
    assert "pve1: BMC bmc1:623: manufacturer Dell, model 256, firmware 2.65\n" in bench.changes.read_text()


def test_a_full_disk_stops_no_change_and_its_gap_is_closed_later(bench: Bench) -> None:
    for path in (bench.changes, bench.full):
        path.unlink()
        path.symlink_to("/dev/full")
    with transcript_file.writing(bench.full, "heal"):
        assert bench.ssh.run("repair", acts=True).exit_status == 0
    bench.changes.unlink()
    assert bench.listed() == ["repair"]


def test_a_list_that_cannot_be_written_only_warns(bench: Bench) -> None:
    bench.log.write_to(bench.full / "no folder" / "changes.log")
    bench.ssh.run("repair", acts=True)
    assert len(bench.log.close()) == 1


@pytest.mark.parametrize(
    "reply",
    [
        "cipassword: two SECRET",
        "#the root login is SECRET\ncores: 2",
        "/etc/pve/nodes/pve1/qemu-server/101.conf:#SECRET",
        "args: -fw_cfg name=opt/x,string=SECRET",
        "lxc.environment: DB=SECRET",
        "\tapi_key SECRET",
        "\twpa-psk SECRET",
        "\t\tpassword_in: SECRET",
        "//nas/x /mnt cifs username=a,pass=SECRET 0 0",
        "http_proxy: http://me:a@SECRET@proxy:3128",
        "PBS_PASSWORD='a SECRET' backup",
        "12.5 pve1 qm[7]: update VM 101: -cipassword SECRET",
        "12.5 pve1 qm[7]: update VM 101: -description login SECRET",
        "12.5 pve1 sudo[7]: me : COMMAND=/bin/tool SECRET",
        "ipmitool -H bmc -P SECRET power status",
        "Authorization: Bearer SECRET",
        f"mount with AQSECRET{'A' * 28}==",
        "-----BEGIN OPENSSH PRIVATE KEY-----\nSECRET\n-----END OPENSSH PRIVATE KEY-----",
        '{"description": "SECRET", "lxc": [["lxc.environment", "A=SECRET"]], "encryption-key": "SECRET"}',
        'a warning\n[{"key": "cipassword", "pending": "SECRET"}]',
        '{\n "Oem": {"SNMP": {"CommunityString": "SECRET"}, "Password": "SECRET"}\n}',
        '"#SECRET\\ncores: 2"',
    ],
)
def test_a_sites_secret_in_a_reply_is_written_nowhere(bench: Bench, reply: str) -> None:
    bench.status, bench.reply = 1, reply.replace("SECRET", PLANTED)
    bench.ssh.run("cat file")
    if reply.startswith(("{", '"')):
        bench.reply = json.loads(bench.reply)
        bench.api.get("/config")
    assert "    | " in bench.changes.read_text()
    assert PLANTED not in bench.written()


def test_processes_lose_their_arguments_and_keep_their_guest() -> None:
    listed = f"   7   60 /usr/bin/kvm -id 101 -name {PLANTED}\n   8   5 backup {PLANTED}\n"
    assert (
        safe_reply(listed, "ps -eww -o pid=,etimes=,args=") == "   7   60 /usr/bin/kvm -id 101 ***\n   8   5 backup ***"
    )


@pytest.mark.parametrize(
    "reply",
    [
        "  token: 3000",
        "Permission denied (publickey).",
        "Host key verification failed.",
        '{"token": "3000", "content": "images"}',
    ],
)
def test_what_explains_a_failure_stays(reply: str) -> None:
    assert safe_reply(reply, "") == reply


def test_a_reply_cannot_forge_a_line_or_steer_the_terminal(bench: Bench) -> None:
    bench.reply = "\x1b[2J\r\nforged"
    bench.ssh.run("cat file")
    assert bench.full.read_text().endswith("    | \\x1b[2J\\r\n    | forged\n")


def test_a_bmcs_password_is_blanked_before_its_first_use(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PVEHA_BMC_PASSWORD", "Kq4Wn8Rt")
    Place("pve1", Path(), bench.clock, RefusedLogins(bench.clock)).secret(SecretRef.parse("env:PVEHA_BMC_PASSWORD"))
    bench.reply = "before Kq4Wn8Rt after"
    bench.ssh.run("cat file")
    assert "| before *** after" in bench.written()


def test_no_input_and_nothing_of_a_guests_file_is_written(bench: Bench, caplog: pytest.LogCaptureFixture) -> None:
    content = base64.b64decode(PLANTED)  # guests get and send it in base64
    replies = {
        Agent("vm:101", "pve1", bench.api): {
            "content": PLANTED,
            "pid": 7,
            "exited": 1,
            "exitcode": 0,
            "out-data": PLANTED,
        },
        Container("ct:102", "pve1", {"pve1": bench.node}): PLANTED,
    }
    for guest, reply in replies.items():
        bench.reply = reply
        guest.read("/etc/shop.conf")
        guest.write("/etc/shop.conf", content, bench.deadline)
        assert guest.run(bench.deadline, "client", PLANTED, input=PLANTED).out == PLANTED
    assert bench.node.host.check_output("cat /rpool/subvol-102-disk-0/etc/shop.conf") == PLANTED
    bench.reply = ""
    bench.node.disk.write("/var/lib/pveha/login", PLANTED, bench.deadline)
    assert PLANTED not in bench.written() + caplog.text
    assert len(bench.listed()) == 6


@pytest.mark.parametrize("name", ["site.yml", "missing/t.log", "run/t.log", "."])
def test_a_transcript_damages_no_other_file(tmp_path: Path, name: str) -> None:
    (tmp_path / "run").mkdir()
    for file in ("site.yml", "run/MANIFEST", "run/journal.jsonl"):
        (tmp_path / file).write_text("mine")
    with pytest.raises(UsageError), transcript_file.writing(tmp_path / name, "check"):
        pass
    assert [path.read_text() for path in tmp_path.rglob("*") if path.is_file()] == ["mine"] * 3


@pytest.mark.parametrize(
    "line",
    ["run s.yml -x --transcript t", "--transcript=t check s.yml", "update s.yml --transcript t -- a --transcript u"],
)
def test_the_option_may_stand_anywhere_before_the_users_command(line: str) -> None:
    assert cli.parsed(line.split()).transcript == Path("t")


def test_an_unexpected_error_points_to_the_transcript(tmp_path: Path) -> None:
    options = cli.parsed(["check", "s.yml"])
    options.run = lambda options: int(PLANTED)
    with pytest.raises(ValueError, match="--transcript FILE"):
        cli._run(options)
    options.transcript = tmp_path / "t.log"
    with pytest.raises(ValueError, match=str(options.transcript)):
        cli._run(options)
    assert "ValueError" in options.transcript.read_text()
    assert PLANTED not in options.transcript.read_text()


def test_replies_of_which_we_need_only_a_few_fields_are_left_out(bench: Bench) -> None:
    bench.reply = f"Any Field : {PLANTED}"
    bench.ssh.run("ipmitool lan print 2")
    bench.ssh.run("pvesh get /access/users --output-format json")
    bench.reply = [{"keys": PLANTED}]
    bench.api.get("/access/users", full=True)
    bench.api.get("/storage")
    assert PLANTED not in bench.written()
    bench.api.get("/nodes/pve1/storage")
    assert PLANTED in bench.written()


def ended_task(kind: str, status: str, began: int = 100) -> dict[str, Any]:
    task = {"upid": f"UPID:pve1:{began}:{kind}:101:", "node": "pve1", "type": kind, "id": "101", "status": status}
    return task | {"starttime": began, "endtime": began + 2}


def task_lines(bench: Bench, *tasks: dict[str, Any]) -> list[str]:
    """Read these tasks twice, and return what the list of changes says about the ends of tasks."""
    bench.reply = list(tasks)
    for _ in range(2):
        bench.api.get("/cluster/tasks")
    return [line.partition(" TASK ")[2] for line in bench.changes.read_text().splitlines() if " TASK " in line]


def test_a_failed_task_is_listed_with_the_end_of_its_log(bench: Bench) -> None:
    ours = ended_task("qmigrate", "migration aborted")
    bench.reply = ours["upid"]
    bench.api.post("/nodes/pve1/qemu/101/migrate", deadline=bench.deadline)
    assert task_lines(bench, ours, ended_task("vzdump", "job errors")) == [
        f"pve1: qmigrate 101 ({ours['upid']}, 2 s) -> FAILED: migration aborted"
    ]
    bench.reply = [{"n": 1, "t": "ERROR: failed to start DBus VMState service"}]
    bench.api.get(f"/nodes/pve1/tasks/{ours['upid']}/log")
    bench.log.close()
    assert "    | ERROR: failed to start DBus" in bench.changes.read_text()
    assert "-> ok" not in bench.changes.read_text()


@pytest.mark.parametrize("path", ["/cluster/ha/resources/vm:101/migrate", "/nodes/pve1/qemu/101/migrate"])
def test_a_migration_that_we_asked_of_ha_is_listed_with_its_own_end(bench: Bench, path: str) -> None:
    queueing = ended_task("hamigrate", "OK")
    bench.clock.seconds = 100
    bench.reply = queueing["upid"] if path.startswith("/nodes") else None
    bench.api.post(path, deadline=bench.deadline)
    earlier = ended_task("qmigrate", "OK", 50)
    ours = ended_task("qmigrate", "migration aborted", 115)
    migrations = [line for line in task_lines(bench, ours, queueing, earlier) if "qmigrate" in line]
    assert migrations == [f"pve1: qmigrate 101 ({ours['upid']}, 2 s) -> FAILED: migration aborted"]


def test_a_task_whose_end_we_did_not_see_is_named(bench: Bench) -> None:
    bench.reply = "UPID:pve1:1:qmstart:101:"
    bench.api.post("/nodes/pve1/qemu/101/status/start", deadline=bench.deadline)
    bench.log.close()
    assert bench.reply in bench.changes.read_text().partition("## Reads")[0]
