"""``pveha assess`` on the replies of a real control plane, Proxmox VE 9.1.9 on three nodes, in several states.

The file has each state's replies as far as they differ from the healthy cluster's.
"""

import json
from copy import deepcopy
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from pytest_pveha.base.clock import SECOND, LiveClock
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.cli.assess import text
from pytest_pveha.cli.assess.assessment import Assessment, assess_cluster
from pytest_pveha.cli.assess.page import page
from pytest_pveha.cli.assess.ways_in import as_root, by_token
from pytest_pveha.handles.wire import pve_api
from pytest_pveha.handles.wire.piped_shell import LocalMachine, PipedShell
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.handles.wire.tls import Trust
from tests.simulated.cli.assess.assess_kit import codes, silent

RECORDED = json.loads((Path(__file__).parent / "recorded" / "api-pve-9.1.9.json").read_text())
STATES = [state for state in RECORDED if state != "version"]
NOT_RECORDED: dict[str, Any] = {
    "/access/permissions?path=%2F": {"/": {"Sys.Audit": 1, "VM.Audit": 1, "Datastore.Audit": 1}},
    "/cluster/config/qdevice": {},
    "/cluster/replication": [],
    "/cluster/tasks": [],
    "/storage": [{"storage": "local", "type": "dir", "content": "iso", "path": "/var/lib/vz"}],
}
"""What such a cluster says, where the recording has no reply. Any other such request is refused to the token."""


@cache
def assessed(state: str) -> Assessment:
    replies = {path: {"status": 200, "data": data} for path, data in NOT_RECORDED.items()}
    replies |= RECORDED["healthy"] | RECORDED[state]

    def call(line: object, method: str, path: str, params: dict[str, Any]) -> Any:
        assert method == "GET"
        if path.endswith("/ceph/status"):
            raise pve_api._Refused(500, "binary not installed: /usr/bin/ceph-mon")
        reply = replies.get(f"{path}?{urlencode(params)}".rstrip("?"), {"status": 403, "reason": "not recorded"})
        if reply["status"] != 200:
            raise pve_api._Refused(reply["status"], reply["reason"])
        return reply["data"]

    clock = LiveClock()
    status = replies["/cluster/ha/status/manager_status"]["data"]
    stamps = [status["manager_status"]["timestamp"], *(lrm["timestamp"] for lrm in status["lrm_status"].values())]
    clock.began = max(stamps) * SECOND - clock.now().mono
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pve_api._Connection, "call", call)
        trust = Trust(fingerprints=("00:" * 31 + "00",))
        with by_token(("recorded.invalid", 8006), "look@pve!only", lambda: "unused", trust, clock) as way:
            return assess_cluster(way, silent)


@pytest.mark.parametrize("state", ["healthy", "with-rule"])
def test_a_healthy_cluster_has_only_the_warnings_of_its_defaults(state: str) -> None:
    result = assessed(state)
    assert (result.verdict, result.checked.untold) == ("warning", {})
    assert codes(result, "warning") >= {"corosync-one-link", "shutdown-policy"}
    assert result.single_points == ["link 0 fails"]


@pytest.mark.parametrize(
    ("state", "failures"),
    [
        ("maintenance-n3", {"lrms"}),
        ("after-loss-25s", {"quorate"}),
        ("after-loss-90s-fencing", {"quorate"}),
        ("after-recovery", {"quorate"}),
        ("isolated-n3-as-it-sees-itself", {"quorate"}),
    ],
)
def test_a_cluster_in_trouble_fails(state: str, failures: set[str]) -> None:
    assert codes(assessed(state), "fail") == failures


def test_what_a_wrong_clock_could_explain_only_warns_without_a_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    """The LRM of a member is silent, or its clock is behind: only SSH could tell."""
    path = "/cluster/ha/status/manager_status"
    reply = deepcopy(RECORDED["healthy"][path])
    reply["data"]["lrm_status"]["n2"]["timestamp"] -= 300
    monkeypatch.setitem(RECORDED, "silent-lrm", {path: reply})
    assert "lrms" in codes(assessed("silent-lrm"), "warning")


@pytest.mark.parametrize("state", STATES)
def test_every_state_has_all_forms(state: str) -> None:
    """Each node has its row in all of them. During an outage they have the situation instead, and no test as a step."""
    result = assessed(state)
    assert bool(result.situation) is state.startswith(("after", "isolated"))
    for form in ("\n".join(text.page(result, 100)), page(result), json.dumps(result.to_json())):
        assert {part in form for part in ("n1 fails", "n2 fails", "n3 fails", "pveha run")} == {not result.situation}
        assert result.situation is None or result.situation.headline in form
        assert "qm unlock" not in form


def test_what_a_real_pvesh_printed_is_understood(monkeypatch: pytest.MonkeyPatch) -> None:
    """Status, output and errors of pvesh on Proxmox VE 9.2.11, whose nodes have no Ceph and no HA groups."""
    printed = json.loads((Path(__file__).parent / "recorded" / "pvesh-pve-9.2.11.json").read_text())
    clock = LiveClock()
    manager = json.loads(printed["pve1: /cluster/ha/status/manager_status"][1])["manager_status"]
    clock.began = manager["timestamp"] * SECOND - clock.now().mono

    def started(shell: PipedShell, words: list[str], seconds: float) -> CommandResult:
        asked = f"{shell.who[:4]}: {' '.join([words[2], *words[5:]])}"
        if words[2].endswith("/extractconfig"):  # not recorded: each backup is its guest's own
            config = "name: web\n" if "qemu" in asked else "hostname: dns\n"
            printed[asked] = [0, json.dumps(config), ""]
        if asked not in printed:
            raise Unreachable("not recorded")
        status, out, err = printed[asked]
        return CommandResult(status, out.encode(), err.encode(), clock.now(), clock.now())

    monkeypatch.setattr(PipedShell, "_started", started)
    monkeypatch.setattr(clock, "sleep", lambda seconds: None)
    monkeypatch.setattr(PipedShell, "open", lambda shell: None)
    with as_root("pve1", LocalMachine(), clock) as way:
        result = assess_cluster(way, silent)
    assert (codes(result, "fail"), codes(result, "warning")) == (set(), {"shutdown-policy", "backups-unverifiable"})
    assert {"Failover capacity", "HA master", "HA rules", "Recent backups"} <= set(result.checked.passed)
    assert result.forecast is not None
    assert {guest.name: guest.nodes for row in result.forecast.rows[:3] for guest in row.guests} == {
        "dns": ("pve1",),
        "web": ("pve1",),
    }
    assert result.single_points == ["storage shared fails"]
