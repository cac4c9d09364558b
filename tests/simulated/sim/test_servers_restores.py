"""Restores by the simulated REST API: what each call needs, changes and refuses; and the backup server's login."""

import socket
from typing import Any, cast
from urllib.parse import quote

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.backup.restored_guests import RestoredGuests, dead_man
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.sim.servers.api_routes import ApiError, Call, find
from pytest_pveha.sim.servers.facts import NodeFacts
from pytest_pveha.sim.servers.https_server import HttpRequest, Reply
from pytest_pveha.sim.servers.pbs_api import PbsServer
from pytest_pveha.sim.world.access import TOKEN
from pytest_pveha.sim.world.restore_access import refusal
from tests.support.fake_site import reply
from tests.support.servers_kit import PlayingGate, shell, small_site, told

USER = "pveha@pve!run"
RESTORE = {"vmid": "9000", "storage": "local-lvm", "unique": "1", "tags": "ours", "net0": "virtio,link_down=1"}


class Bench:
    """A small site whose guests are backed up, asked at pve1."""

    def __init__(self, **changes: Any) -> None:
        self.world = small_site(backup={"storage": "pbs1"}, **changes)
        self.gate = PlayingGate(self.world)
        self.archive = f"pbs1:backup/{self.world.pbs.snapshots[0].name}"

    def ask(self, method: str, path: str, **params: str) -> Any:
        """The call's answer; its refusal as the proxy would tell it."""
        route, parts = find(method, path, self.world.spec.version)
        if refusal := route.refused(self.world.access, parts):
            raise refusal
        node = self.world.nodes[parts.get("node", "pve1")]
        return route.function(Call(NodeFacts(self.world, node), USER, params), **parts)

    def restore(self) -> str:
        """A restore to 9000 on pve1 has begun; the task."""
        return str(self.ask("POST", "/nodes/pve1/qemu", archive=self.archive, **RESTORE))


@pytest.mark.parametrize(
    "lacking", ["VM.Allocate", "Datastore.AllocateSpace", "VM.Backup", "VM.Config.Options", "VM.Config.Network"]
)
def test_a_restore_needs_each_privilege(lacking: str) -> None:
    """Without one of them it is a 403 that names it, and nothing is made."""
    bench = Bench(token_lacks=[lacking])
    with pytest.raises(ApiError, match=rf"Permission check failed \(.*, {lacking}\)") as refused:
        bench.restore()
    assert refused.value.status == 403
    assert 9000 not in bench.world.guests


def test_a_restore_fails_for_what_the_backup_has() -> None:
    """Once its configuration is read the task ends with the right that is missing, or with what root alone may."""
    bench = Bench(token_lacks=["SDN.Use"])
    upid = bench.restore()
    bench.gate.play(90)
    status = bench.ask("GET", f"/nodes/pve1/tasks/{upid}/status")["exitstatus"]
    assert "Permission check failed (/sdn/zones/localnetwork/vmbr0, SDN.Use)" in status
    container = {"rootfs": "local-lvm:subvol-102-disk-0", "unprivileged": "1"}
    everything = Bench().world.access
    assert refusal(everything, container, "9.2") == ""
    assert refusal(everything, container | {"mp0": "/srv,mp=/srv"}, "9.2").endswith("is only possible for root")
    assert refusal(everything, {"hostpci0": "0000:3b:00.0,pcie=1"}, "9.2").startswith("only root can set 'hostpci0'")
    lacking = Bench(token_lacks=["Sys.Modify"]).world.access
    privileged = container | {"unprivileged": "0"}
    assert refusal(lacking, privileged, "9.2") == "Permission check failed (/, Sys.Modify)"
    assert refusal(lacking, privileged, "8.4.21") == ""


def test_roles_on_a_guests_path_go_with_it() -> None:
    """Destroyed and made anew under its number, it has what holds above (pve-access-control, remove_vm_access)."""
    bench = Bench()
    bench.world.access.roles["PVEVMAdmin"] = frozenset({"VM.Allocate"})
    bench.restore()
    bench.gate.play(90)
    for who in (TOKEN, TOKEN.partition("!")[0]):
        bench.world.access.grant("/vms/9000", who, "PVEVMAdmin")
    assert not bench.world.access.may("/vms/9000", "VM.Audit")
    bench.ask("DELETE", "/nodes/pve1/qemu/9000")
    bench.gate.play(10)
    assert bench.world.access.may("/vms/9000", "VM.Audit")


def test_what_is_made_is_changed_and_destroyed() -> None:
    """Its number is taken at once; locked nothing is done to it; a wrong digest changes nothing; then it goes."""
    bench = Bench()
    upid = bench.restore()
    assert bench.ask("GET", "/cluster/nextid") == "100"
    with pytest.raises(ApiError, match="Parameter verification failed"):
        bench.ask("GET", "/cluster/nextid", vmid="9000")
    with pytest.raises(ApiError, match="already exists on node 'pve1'"):
        bench.restore()
    with pytest.raises(ApiError, match=r"VM is locked \(create\)"):
        bench.ask("PUT", "/nodes/pve1/qemu/9000/config", onboot="0")
    bench.gate.play(90)
    assert bench.ask("GET", f"/nodes/pve1/tasks/{upid}/status")["exitstatus"] == "OK"
    config = bench.ask("GET", "/nodes/pve1/qemu/9000/config")
    with pytest.raises(ApiError, match="detected modified configuration"):
        bench.ask("PUT", "/nodes/pve1/qemu/9000/config", onboot="1", digest="0")
    bench.ask("PUT", "/nodes/pve1/qemu/9000/config", delete="serial0", digest=config["digest"])
    assert "serial0" not in bench.ask("GET", "/nodes/pve1/qemu/9000/config")
    with pytest.raises(ApiError, match="only root can set 'lock' config"):
        bench.ask("PUT", "/nodes/pve1/qemu/9000/config", delete="lock")
    bench.ask("DELETE", "/nodes/pve1/qemu/9000", purge="1")
    bench.gate.play(10)
    with pytest.raises(ApiError, match="does not exist"):
        bench.ask("GET", "/nodes/pve1/qemu/9000/config")


def test_a_stopped_task_leaves_a_lock_that_root_takes_away() -> None:
    """By the shell of its node: while the restore runs nobody gets at it, afterwards root does."""
    bench = Bench()
    upid = bench.restore()
    bench.gate.play(5)
    assert "got timeout" in shell(bench.gate, "qm unlock 9000").err
    bench.ask("DELETE", f"/nodes/pve1/tasks/{upid}")
    bench.gate.play(5)
    assert "lock: create" in told(bench.gate, "cat /etc/pve/nodes/pve1/qemu-server/9000.conf")
    listed = "pvenode task list --source all --vmid 9000 --typefilter qmrestore --userfilter pveha@pve"
    assert upid in told(bench.gate, listed)
    assert told(bench.gate, f"{listed} --since 99999999999") == ""
    assert told(bench.gate, "qm unlock 9000 && qm destroy 9000 --purge 1 --destroy-unreferenced-disks 1") == ""
    assert 9000 not in bench.world.guests
    assert bench.world.restores.volumes == {}


def test_a_task_of_a_token_is_listed_in_two_ways() -> None:
    """While it runs ``user`` has the token, too; afterwards that is ``tokenid``. The filter reads the same field.

    Source: pve-manager 8.4.21 and 9.2.11, PVE/API2/Tasks.pm and Cluster.pm.
    """
    bench = Bench()
    upid = bench.restore()

    def rows(path: str, **params: str) -> list[tuple[str, str | None]]:
        told = bench.ask("GET", path, **params)
        found = told if isinstance(told, list) else told.data
        return [(row["user"], row.get("tokenid")) for row in found if row["upid"] == upid]

    whole = (USER, None)
    apart = ("pveha@pve", "run")
    assert rows("/nodes/pve1/tasks") == []  # the archive alone, where nobody asks for more
    assert rows("/nodes/pve1/tasks", source="all") == rows("/nodes/pve1/tasks", source="active") == [whole]
    assert rows("/nodes/pve1/tasks", source="all", userfilter=USER) == [whole]
    assert rows("/cluster/tasks") == [apart]
    bench.gate.play(90)
    assert rows("/nodes/pve1/tasks", source="all") == rows("/cluster/tasks") == [apart]
    assert rows("/nodes/pve1/tasks", source="all", userfilter=USER) == []
    assert rows("/nodes/pve1/tasks", source="all", userfilter="PVEHA@pve") == [apart]
    assert rows("/nodes/pve1/tasks", typefilter="restore") == []
    status = bench.ask("GET", f"/nodes/pve1/tasks/{upid}/status")
    assert (status["user"], status["tokenid"]) == apart


class Asking:
    """The API as the product asks it, without a wire."""

    user = USER

    def __init__(self, bench: Bench) -> None:
        self._bench = bench

    def get(self, path: str, /, *, deadline: Any, **params: Any) -> Any:
        """What the site answers."""
        told = self._bench.ask("GET", path, **{name: str(value) for name, value in params.items()})
        return reply(told if isinstance(told, list | dict | str) else told.data)


def test_our_restore_is_found_while_it_runs_and_afterwards() -> None:
    """By its token; another token of the same user has none."""
    bench = Bench()
    upid = bench.restore()
    ours = Asking(bench)
    others = Asking(bench)
    others.user = "pveha@pve!ru"
    deadline = LiveClock().deadline(60)

    def found(api: Asking) -> list[tuple[str, str]]:
        restores = RestoredGuests(cast("PveApi", api)).restores("vm:9000", "pve1", 0.0, deadline)
        return [(task.upid, task.ended) for task in restores]

    assert (found(ours), found(others)) == ([(upid, "")], [])
    bench.gate.play(90)
    assert (found(ours), found(others)) == ([(upid, "OK")], [])
    healing = RestoredGuests(cast("PveApi", others)).restores("vm:9000", "pve1", 0.0, deadline, user=USER)
    assert [task.upid for task in healing] == [upid]


@pytest.mark.parametrize("seconds", [5, 90])
@pytest.mark.parametrize("user", [USER, "pveha@pve!ru", "pveha@pve"])
def test_a_node_takes_away_what_that_token_restored(seconds: int, user: str) -> None:
    """Whether the restore was ended in the middle, or had come to its end; what others restored stays."""
    bench = Bench()
    upid = bench.restore()
    bench.gate.play(seconds)
    bench.ask("DELETE", f"/nodes/pve1/tasks/{upid}")
    for line in dead_man("vm:9000", "pve1", "ours", user, 0):
        shell(bench.gate, line)
    assert (9000 in bench.world.guests) is (user != USER)


def test_backups_are_listed_as_their_storage_has_them() -> None:
    """Volume id, time, size and verify state; of one guest where it is asked for; its configuration, too."""
    bench = Bench()
    rows = bench.ask("GET", "/nodes/pve1/storage/pbs1/content", content="backup", vmid="101")
    assert [row["volid"].startswith("pbs1:backup/vm/101/202") for row in rows] == [True] * 3
    assert rows[0]["verification"]["state"] == "ok"
    assert "name: svc1" in bench.ask("GET", "/nodes/pve1/vzdump/extractconfig", volume=bench.archive)
    assert {row["type"] for row in bench.ask("GET", "/storage", type="pbs")} == {"pbs"}
    bench.world.pbs.go()
    assert bench.ask("GET", "/nodes/pve1/storage/pbs1/status")["active"] == 0
    with pytest.raises(ApiError, match="error fetching datastores"):
        bench.ask("GET", "/nodes/pve1/storage/pbs1/content")


def test_each_volume_of_a_guest_is_listed_on_its_own_storage() -> None:
    tpm = "shared:vm-110-disk-2"
    guest = {"vmid": 110, "name": "win", "node": "pve1", "ha": False, "storage": "local-lvm"}
    bench = Bench(guests=[guest | {"settings": [("tpmstate0", f"{tpm},size=4M")]}])
    for storage, volume in (("local-lvm", "local-lvm:vm-110-disk-0"), ("shared", tpm)):
        assert [row["volid"] for row in bench.ask("GET", f"/nodes/pve1/storage/{storage}/content")] == [volume]


def asked(server: PbsServer, method: str, path: str, cookie: str = "", **params: str) -> Reply:
    """What the backup server answers to that."""
    with socket.socket() as sock:
        return server.answer(HttpRequest(method, f"/api2/json{path}", params, "", sock, cookie=cookie))


@pytest.mark.slow
def test_the_backup_server_knows_tickets() -> None:
    """A login gives a ticket, which opens what a token does, for two hours; another one does not."""
    bench = Bench()
    server = PbsServer(bench.gate, None, "pveha@pbs!run", "a-secret-of-16-chars")  # type: ignore[arg-type]
    refused = asked(server, "POST", "/access/ticket", username="pveha@pbs", password="wrong")
    assert (refused.status, bench.gate.parked) == (401, [3.0])
    given = asked(server, "POST", "/access/ticket", username="pveha@pbs", password="a-secret-of-16-chars")
    ticket = given.body.split(b'"ticket":"')[1].split(b'"')[0].decode()
    cookie = f"PBSAuthCookie={quote(ticket)}"
    assert asked(server, "GET", "/admin/datastore", cookie).status == 200
    assert asked(server, "GET", "/admin/datastore/main/groups", cookie).status == 200
    assert asked(server, "GET", "/admin/datastore/main/namespace", cookie).body == b'{"data":[{"ns":""}]}'
    assert asked(server, "GET", "/nodes/localhost/tasks", cookie).status == 200
    assert asked(server, "GET", "/admin/none", cookie).status == 404
    assert asked(server, "GET", "/admin/datastore", "PBSAuthCookie=PBS:other").status == 401
    bench.gate.play(7300)
    assert asked(server, "GET", "/admin/datastore", cookie).status == 401
    server.port.close()
