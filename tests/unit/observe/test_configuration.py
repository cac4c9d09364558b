"""What is configured, before and after a fault, and who changed it."""

import json
import re
import subprocess
from copy import deepcopy
from dataclasses import replace
from typing import Any

import pytest

from pytest_pveha.base.errors import ProtocolError, Unreachable
from pytest_pveha.handles.cluster import configuration as files
from pytest_pveha.handles.cluster.cluster import RecentTask
from pytest_pveha.handles.cluster.configuration import MOUNTED, OTHER, RUNS, SAME, digests
from pytest_pveha.handles.shell_reading import Answers, Reading
from pytest_pveha.observe import audits
from pytest_pveha.observe.audits import as_found
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration
from pytest_pveha.observe.state.configuration import changes, compare, in_words, is_loss, unread
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.terms.requests import ChangeRequest
from pytest_pveha.terms.tasks import ChangeKind
from pytest_pveha.terms.who_changed import Change
from tests.support.fake_site import SOON, fake, fake_node, fake_observer, printed

GUEST = """/etc/pve/nodes/{node}/qemu-server/101.conf:#notes
/etc/pve/nodes/{node}/qemu-server/101.conf:memory: {memory}
/etc/pve/nodes/{node}/qemu-server/101.conf:{more}
/etc/pve/nodes/{node}/qemu-server/101.conf:
/etc/pve/nodes/{node}/qemu-server/101.conf:[{section}]
/etc/pve/nodes/{node}/qemu-server/101.conf:memory: 4096
"""


def guest(node: str = "n1", memory: int = 2048, more: str = "cores: 1", section: str = "snap") -> dict[str, str]:
    """The digests of a guest's file, with a section at its end that gives it 4096 MiB."""
    return digests(GUEST.format(node=node, memory=memory, more=more, section=section))["vm:101"]


def test_a_guest_is_compared_wherever_it_lies() -> None:
    """Locks and snapshots come and go, and a change that waits for the next start is made by a recovery."""
    assert guest() == guest("n2")
    assert guest() != guest(memory=1024)
    assert guest(more="") == guest(more="lock: backup") == guest(more="parent: snap")
    assert guest(section="PENDING") == guest(memory=4096)


def test_the_options_of_a_disk_are_compared_apart_from_its_volume() -> None:
    was = guest(more="scsi0: a:vm-101-disk-0,discard=on,size=8G")
    moved = guest(more="scsi0: b:vm-101-disk-1,discard=on,format=raw,size=8G")
    unsafe = guest(more="scsi0: a:vm-101-disk-0,cache=unsafe,discard=on,size=8G")
    assert [[key for key in was if was[key] != now[key]] for now in (moved, unsafe)] == [["scsi0"], ["scsi0 (options)"]]


def test_a_moved_guest_turns_its_replication_round() -> None:
    """Source and target of its job are exchanged, and nothing else."""
    path = "/etc/pve/replication.cfg"
    job = f"{path}:local: 101-0\n{path}:\ttarget {{}}\n{path}:\tschedule {{}}\n"
    assert digests(job.format("n2", "*/5")) != digests(job.format("n2", "*/15"))
    assert digests(job.format("n2", "*/5")).keys() == {"replication.cfg"}


@pytest.mark.parametrize(
    ("file", "before", "after", "words"),
    [
        ("nodes/n1/qemu-server/101.conf", "memory: 2048", "memory: 512", "memory differs (2048 → 512)"),
        ("nodes/n1/qemu-server/101.conf", "name: a", "name: a|onboot: 0", "onboot is new (none → 0)"),
        ("nodes/n1/qemu-server/101.conf", "cipassword: old", "cipassword: new", "cipassword differs"),
        ("storage.cfg", "nas: a|\tapi_key old", "nas: a|\tapi_key new", "nas: a differs"),
        ("storage.cfg", "nas: a|\tapi_key old", "nas: a|\tapi_key new|\tdisable", "nas: a differs (none → disable)"),
        (
            "datacenter.cfg",
            "ha: shutdown_policy=migrate",
            "keyboard: de",
            "ha is gone (shutdown_policy=migrate → none)",
        ),
        ("datacenter.cfg", "http_proxy: http://a:old@p", "http_proxy: http://a:new@p", "http_proxy differs"),
        ("corosync.conf", "  token: 3000|  key: old", "  token: 1000|  key: new", "(token: 3000 → token: 1000)"),
        ("firewall/cluster.fw", "enable: 1 # secret", "enable: 0|a|b", "differs (enable: 1 → enable: 0, a, …)"),
    ],
)
def test_a_change_shows_its_values_unless_they_may_be_secret(file: str, before: str, after: str, words: str) -> None:
    """The journal gets digests only, and these still compare equal."""
    found, now = (
        {"files": {}, **digests("".join(f"/etc/pve/{file}:{line}\n" for line in text.split("|")))}
        for text in (before, after)
    )
    assert in_words(changes(found, now)[0]).endswith(words)
    stored = json.loads(json.dumps(deepcopy(found)))
    assert all(re.fullmatch(r"[0-9a-f]{8}(\+secret)?", value) for part in stored.values() for value in part.values())
    assert not changes(stored, found)


def test_no_file_is_no_answer() -> None:
    """/etc/pve is empty where pmxcfs does not run."""
    with pytest.raises(ProtocolError):
        digests("")


FOUND = {
    "files": {},
    "node n1": {files.COROSYNC: SAME, "/srv": MOUNTED, "cron.service": RUNS},
    "node n2": {"/mnt/pve/vault (options)": files.USUAL, "/etc/hosts": "a"},
    "pool rbd": {"size": "3", "min_size": "2", "crush_rule": "0"},
    "HA resources": {"vm:101": "d"},
    "vm:101": {"memory": "a", "scsi0": "b"},
    "storage.cfg": {"nfs: vault": "c"},
}


@pytest.mark.parametrize(
    ("part", "now", "loss"),
    [
        ("node n1", {files.COROSYNC: OTHER}, True),
        ("node n1", {"/srv": None}, True),
        ("node n1", {"cron.service": files.ENABLED}, True),
        ("node n1", {"new.service": RUNS}, False),
        ("node n2", {"/mnt/pve/vault (options)": "soft"}, True),
        ("node n2", {"/mnt/pve/vault (options)": None}, False),
        ("node n2", {"/etc/hosts": "b"}, False),
        ("pool rbd", {"min_size": "1"}, True),
        ("pool rbd", {"min_size": "3"}, False),
        ("pool rbd", {"crush_rule": "1"}, True),
        ("node n1", {"/srv": files.READ_ONLY}, True),
        ("HA resources", {"vm:101": None}, False),
        ("vm:101", {"memory": "x"}, False),
        ("storage.cfg", {"nfs: vault": None}, False),
    ],
)
def test_what_is_worse(part: str, now: dict[str, str | None], loss: bool) -> None:
    """A node or pool that lost something is worse. Of files only the difference is known."""
    after = {item: state for item, state in ({**FOUND[part], **now}).items() if state is not None}
    (change,) = changes(FOUND, {**FOUND, part: after})
    assert is_loss(change) is loss


def test_a_change_is_held_against_one_test() -> None:
    """The next one begins with the site as it is. A node that can't be read stays as it was found."""
    now = {**FOUND, "vm:101": {"memory": "x"}, "pool rbd": {}, "node n1": {files.COROSYNC: SAME, "cron.service": RUNS}}
    del now["storage.cfg"], now["node n2"]
    left = configuration.for_next_test(FOUND, now)
    assert (changes(left, now), left["node n2"]) == ([], FOUND["node n2"])


def test_a_guest_that_is_gone_is_a_change_and_a_new_one_is_none() -> None:
    """Nor is a new HA resource. The next test begins without the guest."""
    now = {part: items for part, items in FOUND.items() if part != "vm:101"}
    now |= {"vm:102": {"memory": "a"}, "HA resources": {"vm:101": "d", "vm:102": "d"}}
    assert [in_words(change) for change in changes(FOUND, now)] == ["vm:101: the file is gone"]
    assert changes(configuration.for_next_test(FOUND, now), now) == []


def test_what_cannot_be_read_is_not_compared() -> None:
    """It is named instead. A pool that is gone is a change."""
    assert changes(FOUND, {}) == []
    assert unread(FOUND, {}) == ["node n1", "node n2", "HA resources", "the cluster's files", "pools"]
    now = {part: items for part, items in FOUND.items() if part != "HA resources"}
    assert changes(FOUND, now) == []
    assert all(is_loss(change) for change in changes(FOUND, {**now, "pool new": {}} | {"pool rbd": {}}))


def observer(writes: list[ChangeRequest], tasks: list[RecentTask], monkeypatch: pytest.MonkeyPatch) -> Observer:
    """A site of one node on which these requests and tasks were made."""
    monkeypatch.setattr(files, "writes", lambda *_: writes)
    return fake_observer(nodes=["n1"], guests=(), cluster=dict(recent_tasks=tuple(tasks)))


@pytest.mark.parametrize(
    ("path", "task", "part", "item", "explained"),
    [
        ("/nodes/n1/qemu/101/config", "", "vm:101", "memory", True),
        ("/nodes/n1/qemu/102/config", "", "vm:101", "memory", False),
        ("/nodes/n1/qemu/101/status/start", "", "vm:101", "memory", False),
        ("/nodes/n1/qemu/101/agent/ping", "", "vm:101", "memory", False),
        ("", "qmigrate", "vm:101", "memory", False),
        ("", "qmmove", "vm:101", "scsi0", True),
        ("/nodes/n1/qemu/101", "", "vm:101", "", True),
        ("", "qmdestroy", "vm:101", "", True),
        ("/cluster/ha/resources/vm%3A101", "", "HA resources", "vm:101", True),
        ("/cluster/ha/resources/vm:1101", "", "HA resources", "vm:101", False),
        ("", "hastop", "HA resources", "vm:101", True),
        ("", "qmstop", "HA resources", "vm:101", False),
        ("/nodes/n1/qemu/101/agent/ping", "", "replication.cfg", "local: 101-0", False),
        ("/storage/vault", "", "storage.cfg", "nfs: vault", True),
        ("/cluster/ha/resources/vm:101", "", "storage.cfg", "nfs: vault", False),
        ("/cluster/firewall/rules/1", "", "firewall/cluster.fw", "", True),
        ("/cluster/ha/resources/vm:101/migrate", "", "firewall/cluster.fw", "", False),
        ("/nodes/n1/status", "", "nodes/n1/host.fw", "", False),
        ("/nodes/n1/qemu/101/status/start", "", "firewall/101.fw", "", False),
        ("/nodes/n1/ceph/pool/rbd", "", "pool rbd", "min_size", True),
        ("/nodes/n1/qemu/101/config", "", "node n1", "/srv", False),
        ("/nodes/n1/network/vmbr0", "", "node n1", "/etc/network/interfaces", True),
        ("/nodes/n2/network", "", "node n1", "/etc/network/interfaces", False),
        ("/nodes/n1/hosts", "", "node n1", "/etc/network/interfaces", False),
    ],
)
def test_who_changed_it(
    path: str, task: str, part: str, item: str, explained: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An API request or a task for the same thing explains a change."""
    writes = [ChangeRequest("root@pam", 10.0, path)] if path else []
    tasks = [RecentTask(task, "101", "root@pam")] if task else []
    there = observer(writes, tasks, monkeypatch)
    change = Change(ChangeKind.CONFIGURED, part, item, "2", "1")
    assert (change in configuration.by_whom(there, 5.0, [change])[0]) is explained
    tasks.clear()
    assert (change in configuration.by_whom(there, 5.0, [change])[0]) is explained, "the cluster forgets its tasks"


LOG = """{"data": [{"uid": 9, "time": 20, "pri": 6, "tag": "qm", "pid": 7, "node": "n2", "user": "eve@pam", "msg":
"update VM 102: -cores 2"}, {"uid": 8, "time": 20, "user": "eve@pam", "msg": "starting task UPID:n2:qmstart:102:"}]}"""
JOURNAL = """-- Boot e90689d1dd0a427aa7ed62eb8394103f --
4.9 n1 qm[9]: <root@pam> update VM 100: -cores 2
10.5 n1 qm[9]: <root@pam> update VM 101: -memory 2048 -delete net1,cpu
10.6 n1 qm[9]: <root@pam> end task UPID:n1:0:0:0:qmstart:103:root@pam: OK
"""


@pytest.mark.parametrize(
    ("log", "more"),
    [(LOG, [ChangeRequest("eve@pam", 20.0, "/nodes/localhost/qemu/102/config", frozenset({"cores"}))]), ("{", [])],
)
def test_what_was_typed_is_in_the_journal_and_the_clusters_log(log: str, more: list[ChangeRequest]) -> None:
    """`qm set` leaves neither a task nor an API request. The cluster's log still has it if its node has died."""

    def ask_all(*readings: Reading[Any]) -> Answers:
        said = {"journalctl": JOURNAL, ".clusterlog": log}  # and no access log
        texts = {one: next((text for word, text in said.items() if word in one.line(1)), "") for one in readings}
        return Answers("n1", {one: printed(text) for one, text in texts.items()})

    typed = ChangeRequest("root@pam", 10.5, "/nodes/localhost/qemu/101/config", frozenset({"memory", "net1", "cpu"}))
    assert files.writes(fake_node(ask_all=ask_all), 5.0, SOON) == [typed, *more]


def test_requests_to_guest_agents_stay_on_the_node(tmp_path) -> None:
    """Our probes ping each agent all night. No such request changes the configuration."""
    requests = [
        "POST /api2/json/nodes/n1/qemu/101/agent/ping",
        "POST /api2/json/nodes/n1/qemu/101/agent/exec",
        "GET /api2/json/nodes/n1/qemu/101/config",
        "PUT /api2/extjs/nodes/agent/qemu/101/config",
        "DELETE /api2/json/storage/agent",
    ]
    lines = [f'::1 - eve@pam [02/01/2026:08:00:00 +0000] "{request} HTTP/1.1" 200 13' for request in requests]
    log = tmp_path / "access.log"
    log.write_text("\n".join(lines))
    sent = subprocess.check_output(["sh", "-c", files._lines(str(log)).line(1)], text=True)
    assert sent.splitlines() == lines[3:]


def test_a_request_explains_only_the_settings_that_its_log_line_names() -> None:
    """A request without such a line, as for a container, may have changed any."""
    line = ChangeRequest("eve@pam", 20.0, "/nodes/localhost/qemu/102/config", frozenset({"description"}))
    same = ChangeRequest("eve@pam", 21.0, "/nodes/n1/qemu/102/config")
    others = [replace(same, at=60.0), replace(same, who="jo@pam"), replace(same, path="/nodes/n1/qemu/1102/config")]
    assert files.itemised([same, replace(same, at=45.0), *others, line]) == [*others, line]


@pytest.mark.parametrize(
    ("typed", "item", "explained"),
    [
        ("memory", "memory", True),
        ("memory", "cores", False),
        ("scsi1", "unused0", True),
        ("memory", "scsi0", False),
        ("memory", "smbios1", False),
    ],
)
def test_only_what_was_typed_is_explained(
    typed: str, item: str, explained: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`qm set` logs its options."""
    there = observer(
        [ChangeRequest("root@pam", 10.0, "/nodes/n1/qemu/101/config", frozenset({typed}))], [], monkeypatch
    )
    change = Change(ChangeKind.CONFIGURED, "vm:101", item, "2", "1")
    assert (change in configuration.by_whom(there, 5.0, [change])[0]) is explained


def test_what_others_did_is_reported_with_their_names(monkeypatch: pytest.MonkeyPatch) -> None:
    """What nobody did is either a loss, or unexplained."""
    there = observer([ChangeRequest("eve@pam", 10.0, "/storage/vault")], [], monkeypatch)
    now = {**FOUND, "storage.cfg": {"nfs: vault": "x"}, "vm:101": {"memory": "x", "scsi0": "b"}}
    result = compare(there, FOUND, 5.0, now | {"pool rbd": {**FOUND["pool rbd"], "size": "2"}})
    assert result.theirs == ("storage.cfg: nfs: vault differs (eve@pam)",)
    assert result.unexplained == ("vm:101: memory differs",)
    assert list(result.lost) == ["pool rbd: size: 3 → 2"]


EMPTY = Snapshot("c", True, {}, {}, {}, {}, configured_at=5.0)
INTERFACES = "/etc/network/interfaces"
WARNS = "unexplained-change"
STARTED, STOPPED = (str([("state", state)]) for state in ("started", "stopped"))
SITE = FOUND | {
    "node n1": {**FOUND["node n1"], INTERFACES: "a", "/etc/hosts": "a"},
    "node n2": {**FOUND["node n1"], INTERFACES: "a"},
    "HA resources": {"vm:101": STARTED, "vm:102": STOPPED},
}


def audited(edits: dict[str, Any], monkeypatch: pytest.MonkeyPatch, *, logs: bool = True) -> list[tuple[str, ...]]:
    """Code, level and subject of what the audit finds after a fault on n1. None removes a part or an item."""
    there = observer([], [], monkeypatch)
    now = {
        part: {item: state for item, state in (items | edits.get(part, {})).items() if state is not None}
        for part, items in SITE.items()
        if edits.get(part, {}) is not None
    }

    def writes(*_):
        if not logs:
            raise Unreachable("n1 is silent")
        return []

    monkeypatch.setattr(files, "writes", writes)
    monkeypatch.setattr(configuration, "read", lambda observer, names: now)
    monkeypatch.setattr(as_found, "wait_until", lambda condition, within, observer, every: condition.ask(observer))
    found = replace(EMPTY, configuration=SITE)
    return ask("configuration", fake(audits.Scene, found=found, observer=there, victims={"n1"}))


def ask(name: str, scene: audits.Scene) -> list[tuple[str, ...]]:
    (audit,) = (audit for audit in audits.CLUSTER if audit.name == name)
    return [(found.code, found.level, found.subject) for found in audit.ask(scene).findings]


@pytest.mark.parametrize(
    ("part", "items", "code", "subject"),
    [
        ("node n1", {"/etc/hosts": "b"}, WARNS, "n1"),
        ("node n1", {INTERFACES: "b"}, "lost-with-reboot", "n1"),
        ("node n2", {INTERFACES: "b"}, WARNS, "n2"),
        ("node n1", {"cron.service": files.ENABLED}, "lost-with-reboot", "n1"),
        ("node n2", {"cron.service": None}, WARNS, "n2"),
        ("node n1", {"/srv": None}, "lost-with-reboot", "n1"),
        ("node n2", {"/srv": files.READ_ONLY}, "mount-became-read-only", "n2"),
        ("pool rbd", {"min_size": "1"}, "pool-weakened", "rbd"),
        ("pool rbd", {"crush_rule": "1"}, WARNS, "rbd"),
        ("vm:101", {"memory": "x"}, WARNS, "vm:101"),
        ("vm:101", None, "guest-gone", "vm:101"),
        ("HA resources", {"vm:101": STOPPED}, "taken-out-of-ha", "vm:101"),
        ("HA resources", {"vm:101": None}, "taken-out-of-ha", "vm:101"),
        ("HA resources", {"vm:101": str([("max_restart", "0"), ("state", "started")])}, WARNS, "vm:101"),
        ("HA resources", {"vm:102": None}, WARNS, "vm:102"),
        ("storage.cfg", {"nfs: vault": "x"}, WARNS, "storage.cfg"),
    ],
)
def test_an_unexplained_change_only_warns_unless_it_is_a_certain_loss(part, items, code, subject, monkeypatch) -> None:
    assert audited({part: items}, monkeypatch) == [(code, "warning" if code == WARNS else "fail", subject)]


def test_a_rollout_also_reaches_the_node_that_rebooted(monkeypatch) -> None:
    found = audited({"node n1": {INTERFACES: "b"}, "node n2": {INTERFACES: "b"}}, monkeypatch)
    assert found == [(WARNS, "warning", "n1"), (WARNS, "warning", "n2")]


def test_what_a_request_may_explain_fails_only_if_all_logs_were_read(monkeypatch) -> None:
    """A warning stays a warning."""
    found = audited({"HA resources": {"vm:101": None}, "vm:101": {"memory": "x"}}, monkeypatch, logs=False)
    assert found == [("taken-out-of-ha", "unknown", "vm:101"), (WARNS, "warning", "vm:101")]


def test_a_warning_does_not_hide_that_a_node_cannot_be_read(monkeypatch) -> None:
    found = audited({"node n2": None, "vm:101": {"memory": "x"}}, monkeypatch)
    assert [level for _, level, _ in found] == ["warning", "unknown"]


def test_a_rule_that_somebody_typed_warns_once(monkeypatch) -> None:
    """What a fault may have left still fails, and what can't be read is unknown."""
    before = {"HA rules": "read", "Ceph flags": "nothing", "HA armed": "yes"}
    now = before | {"HA rule pin": "nodes=n1"}
    monkeypatch.setattr(as_found.settings, "of_the_cluster", lambda observer: now)
    found = replace(EMPTY, settings=before)
    scene = fake(audits.Scene, found=found, observer=observer([], [], monkeypatch))
    assert ask("settings", scene) == [(WARNS, "warning", "HA rule pin")]
    assert ask("settings", scene) == []
    now |= {"Ceph flags": "noout", "HA armed": "unknown"}
    assert [row[1:] for row in ask("settings", scene)] == [("fail", "Ceph flags"), ("unknown", "HA armed")]
