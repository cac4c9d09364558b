"""What the API tells of the cluster, read from captured replies (PVE 9.1.9) and from what other versions answer."""

from collections.abc import Mapping
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import Deadline, Instant, LiveClock
from pytest_pveha.base.errors import ProtocolError, Unreachable
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster.cluster import Cluster, GuestRow
from pytest_pveha.handles.wire.pve_api import Endpoint, PveApi, Reply
from tests.support.fake_site import SOON, fake_api, reply

MIGRATED = ProtocolError("n1 answered: 500 cannot index groups: ha groups have been migrated to rules", status=500)
ABSENT = ProtocolError("n1 answered: 501 Method 'GET /cluster/ha/rules' not implemented", status=501)
FENCING = {"type": "fencing", "status": "armed (CRM watchdog active)", "armed-state": "armed"}
LRM = {"type": "lrm", "status": "n1 (active, watchdog active, Sun Nov 22 07:49:56 2026)"}
OLD_LRM = {"type": "lrm", "status": "n1 (active, Sun Nov 22 07:49:56 2026)"}
RULE = {
    "digest": "0d158862ecec74a9e0d67f0da660f6b8b66cbd8a", "nodes": "n1:1,n2:2", "order": 1, "resources": "vm:101",
    "rule": "pin101", "type": "node-affinity",
}  # fmt: skip
RESOURCES = [{"digest": "8c7d", "max_relocate": 1, "sid": "vm:101", "state": "started", "type": "vm"}]


class Hasty(LiveClock):
    """Real time, and what has passed beside it (ns)."""

    passed = 0

    def now(self) -> Instant:
        now = super().now()
        return Instant(now.mono + self.passed, now.utc + self.passed)


class Api:
    """Answers each path with what it was given; an error is raised."""

    def __init__(self, answers: Mapping[str, Any], endpoint: str = "n1") -> None:
        self._answers = answers
        self._endpoint = endpoint

    def get(self, path: str, /, **_: Any) -> Reply:
        now = LiveClock().now()
        value = self._answers[path]
        if isinstance(value, Exception):
            raise value
        return Reply(value, self._endpoint, now, now)


def cluster(**answers: Any) -> Cluster:
    return Cluster(cast("PveApi", Api({f"/cluster/{path.replace('__', '/')}": answers[path] for path in answers})))


def soon() -> Any:
    return LiveClock().deadline(5)


def rules(**answers: Any) -> Any:
    return cluster(**{"ha__resources": RESOURCES, "ha__rules": [], "ha__groups": MIGRATED, **answers}).ha_rules(soon())


def test_rules_and_groups_by_version() -> None:
    """PVE 9 has rules and no groups, PVE 8 the other way round; what is no configuration is left out."""
    nine = rules(ha__rules=[RULE])
    assert nine.groups is None
    assert nine.rules == {"pin101": {"nodes": "n1:1,n2:2", "resources": "vm:101", "type": "node-affinity"}}
    assert nine.resources == {"vm:101": {"max_relocate": "1", "state": "started", "type": "vm"}}
    eight = rules(ha__rules=ABSENT, ha__groups=[{"group": "g", "nodes": "n2", "type": "group"}])
    assert (eight.rules, eight.groups) == (None, {"g": {"nodes": "n2", "type": "group"}})


def without_groups() -> tuple[Cluster, dict[str, Any]]:
    """Return a cluster that has said that it has no groups, and its answers. Those now include a group."""
    answers = {"/cluster/ha/resources": RESOURCES, "/cluster/ha/rules": [], "/cluster/ha/groups": MIGRATED}
    nine = Cluster(cast("PveApi", Api(answers)))
    assert nine.ha_rules().groups is None
    answers["/cluster/ha/groups"] = [{"group": "g", "nodes": "n2"}]
    return nine, answers


def test_version_9_is_asked_for_groups_only_once() -> None:
    nine, answers = without_groups()
    answers["/cluster/ha/groups"] = AssertionError("it was asked again")
    assert nine.ha_rules().groups is None


@pytest.mark.parametrize(
    "sign", [{"/cluster/ha/rules": ABSENT}, {"/cluster/ha/resources": [{**RESOURCES[0], "group": "g"}]}]
)
def test_a_new_group_of_a_half_upgraded_cluster_is_found(sign: dict[str, Any]) -> None:
    """An older node answers, or a resource uses the group."""
    mixed, answers = without_groups()
    answers |= sign
    assert mixed.ha_rules().groups == {"g": {"nodes": "n2"}}


def test_an_unused_group_is_found_before_a_rule_is_created() -> None:
    mixed, _ = without_groups()
    assert not mixed.takes_rules()
    assert mixed.ha_rules().groups == {"g": {"nodes": "n2"}}


def test_groups_are_asked_for_until_the_upgrade_has_made_rules_of_them() -> None:
    answers = {"/cluster/ha/resources": RESOURCES, "/cluster/ha/rules": ABSENT, "/cluster/ha/groups": []}
    upgraded = Cluster(cast("PveApi", Api(answers)))
    assert upgraded.ha_rules().groups == {}
    answers |= {"/cluster/ha/rules": [], "/cluster/ha/groups": [{"group": "g"}]}
    assert upgraded.ha_rules().groups == {"g": {}}
    answers |= {"/cluster/ha/rules": [RULE], "/cluster/ha/groups": MIGRATED}
    assert (upgraded.ha_rules().groups, upgraded.takes_rules()) == (None, True)


def test_another_error_is_not_taken_for_absence() -> None:
    """A server that fails has not said that there are no rules."""
    with pytest.raises(ProtocolError, match="got timeout"):
        rules(ha__rules=ProtocolError("n1 answered: 500 got timeout", status=500))


def test_only_strict_rules_bind() -> None:
    """A preference is no limit; a strict rule and a restricted group are, unless disabled."""
    assert rules(ha__rules=[RULE]).candidates() == {}
    assert rules(ha__rules=[{**RULE, "strict": 1}]).candidates() == {"vm:101": frozenset({"n1", "n2"})}
    assert rules(ha__rules=[{**RULE, "strict": 1, "disable": 1}]).candidates() == {}
    grouped = [{**RESOURCES[0], "group": "g"}]
    group = {"group": "g", "nodes": "n2:3", "restricted": 1}
    eight = rules(ha__rules=ABSENT, ha__groups=[group], ha__resources=grouped)
    assert eight.candidates() == {"vm:101": frozenset({"n2"})}


@pytest.mark.parametrize(
    ("rows", "armed"),
    [
        ([LRM, FENCING], True),
        ([LRM, {**FENCING, "armed-state": "standby"}], True),
        ([LRM, {**FENCING, "armed-state": "disarming"}], False),
        ([LRM, {**FENCING, "armed-state": "disarmed"}], False),
        ([LRM], None),  # no master, so nobody says
        ([OLD_LRM], True),  # before it could be disarmed
        ([], None),
    ],
)
def test_armed_disarmed_or_not_known(rows: list[dict[str, Any]], armed: bool | None) -> None:
    """Where the version should say it and does not, it is not known; older versions are always armed."""
    assert cluster(ha__status__current=rows).armed(soon()) is armed


def test_what_our_token_may() -> None:
    """A privilege that is not passed on is one all the same, and a path with none has none."""
    api = Api({"/access/permissions": {"/vms/101": {"VM.Audit": 1, "VM.PowerMgmt": 0, "VM.Clone": None}}})
    found = Cluster(cast("PveApi", api))
    assert found.privileges("/vms/101", soon()) == {"VM.Audit": True, "VM.PowerMgmt": False}
    assert found.privileges("/", soon()) == {}


def test_who_answers_and_who_is_in_maintenance() -> None:
    """The node that answered is the one it calls local; a request for maintenance counts before it is followed."""
    rows = [
        {"type": "cluster", "name": "c", "quorate": 1},
        {"type": "node", "name": "n1", "online": 1, "local": 0},
        {"type": "node", "name": "n2", "online": 1, "local": 1},
    ]
    api = Api({"/cluster/status": rows}, endpoint="n2")
    assert Cluster(cast("PveApi", api)).membership(soon()).local == "n2"
    status = {
        "quorum": {"node": "n1", "quorate": "1"},
        "manager_status": {
            "timestamp": 1795335000,
            "node_status": {"n1": "online", "n2": "maintenance", "n3": "online", "n4": "online"},
            "node_request": {"n3": {"maintenance": 1}},
        },
        "lrm_status": {"n4": {"mode": "maintenance", "state": "maintenance", "timestamp": 1}},
    }
    manager = cluster(ha__status__manager_status=status).manager(soon())
    assert manager.maintenance == {"n2", "n3", "n4"}


def test_a_service_whose_guest_is_gone_hides_no_other() -> None:
    """Its configuration was taken away by hand: the service stays, on no node, until somebody removes it."""
    services = {
        "vm:101": {"state": "started", "node": "n1", "uid": "a"},
        "vm:999": {"state": "request_start", "node": None, "uid": "b"},
    }
    status = {
        "quorum": {"node": "n1", "quorate": 1},
        "manager_status": {"master_node": "n1", "timestamp": 1, "node_status": {}, "service_status": services},
        "lrm_status": {},
    }
    found = cluster(ha__status__manager_status=status).manager(soon()).services
    assert {sid: (one.state, one.node) for sid, one in found.items()} == {
        "vm:101": ("started", "n1"),
        "vm:999": ("request_start", "?"),
    }


def test_locks_templates_and_identities() -> None:
    """What holds a guest, whether it is a template, and what its machine can be told by."""
    rows = [{"type": "qemu", "vmid": 101, "node": "n1", "status": "running", "lock": "backup", "template": 1}]
    row = cluster(resources=rows).guests(soon())["vm:101"]
    assert (row.lock, row.template) == ("backup", True)
    config = {
        "net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0",
        "smbios1": "uuid=AABBCCDD-0000-4000-8000-000000000001,base64=1",
        "name": "net0=BC:24:11:00:00:02",
    }
    api = Cluster(cast("PveApi", Api({"/nodes/n1/qemu/101/config": config})))
    guests = {"vm:101": GuestRow("vm:101", "", "n1", "running", None, 1)}
    assert api.guest_identities(soon, guests) == {
        "bc:24:11:00:00:01": "vm:101",
        "aabbccdd-0000-4000-8000-000000000001": "vm:101",
    }


def test_a_thousand_guests_are_told_apart() -> None:
    """Each answers in 25 ms, as one may by way of another node: all of them take longer than one question may."""
    clock = Hasty()

    def get(path: str, /, deadline: Deadline) -> Reply:
        clock.passed += 25_000_000
        if deadline.expired():
            raise Unreachable(f"GET {path}: no API endpoint answered: the deadline has passed")
        number = int(path.split("/")[4])
        return Reply(
            {"net0": f"virtio=BC:24:11:00:{number >> 8:02X}:{number & 255:02X}"}, "n1", clock.now(), clock.now()
        )

    guests = {f"vm:{number}": GuestRow(f"vm:{number}", "", "n2", "running", None, 1) for number in range(100, 1100)}
    api = fake_api(get=get)
    assert len(Cluster(api).guest_identities(lambda: clock.deadline(10), guests)) == 1000


def test_a_container_may_have_a_part_of_a_processor() -> None:
    """One with ``cpulimit: 0.5`` and no cores; it keeps nobody from reading the others."""
    guest = {"type": "lxc", "node": "n1", "status": "running"}
    rows = [
        {"type": "node", "node": "n1", "maxcpu": 8},
        {**guest, "vmid": 101, "maxcpu": 0.5},
        {**guest, "vmid": 102, "type": "qemu", "maxcpu": 4},
    ]
    assert cluster(resources=rows).processors(soon()) == {"n1": 8, "ct:101": 1, "vm:102": 4}


def test_cephs_daemons_by_node() -> None:
    """OSDs are found below their host whatever lies between; a mon on its host, or where its name says."""
    osd = {"type": "osd", "name": "osd.0", "id": "0"}
    host = {"type": "host", "name": "n1", "children": [osd, {**osd, "id": 3}]}
    tree = {"root": {"children": [{"type": "root", "name": "default", "children": [
        {"type": "rack", "name": "r1", "children": [host]}, {"type": "host", "name": "n2", "children": []},
    ]}]}}  # fmt: skip
    mons = [{"name": "n1"}, {"name": "b", "host": "n2"}]
    answers = {"/nodes/n3/ceph/osd": tree, "/nodes/n3/ceph/mon": mons, "/cluster/ceph/metadata": {"osd": [{"id": 3}]}}
    found = Ceph(cast("PveApi", Api(answers))).daemons(["n3"], soon())
    assert (found.osds, found.mons) == ({"n1": (0, 3)}, {"n1": ("n1",), "n2": ("b",)})
    flags = [{"name": "noout", "value": 1}, {"name": "noin", "value": 0}]
    assert Ceph(cast("PveApi", Api({"/cluster/ceph/flags": flags}))).flags(soon()) == {"noout"}
    for path in ("/nodes/n3/ceph/osd", "/nodes/n3/ceph/mon"):
        with pytest.raises(ProtocolError, match=rf"^GET {path}.* expected "):
            Ceph(cast("PveApi", Api({**answers, path: None}))).daemons(["n3"], soon())


def test_an_osd_is_where_it_says_whatever_its_bucket_is_called() -> None:
    """Two roots by class have two buckets for each host: who is lost with the node is told by the OSDs themselves."""
    roots = [
        {"type": "root", "name": kind, "children": [
            {"type": "host", "name": f"n1-{kind}", "children": [{"type": "osd", "name": f"osd.{osd}", "id": osd}]}
        ]}
        for osd, kind in enumerate(("ssd", "hdd"))
    ]  # fmt: skip
    answers = {
        "/nodes/n1/ceph/osd": {"root": {"children": roots}},
        "/nodes/n1/ceph/mon": [],
        "/cluster/ceph/metadata": {"osd": [{"id": 0, "hostname": "n1"}, {"id": 1, "hostname": "n1.example"}]},
    }
    assert Ceph(cast("PveApi", Api(answers))).daemons(["n1"], soon()).osds == {"n1": (0, 1)}


def test_a_node_without_ceph_is_not_asked_about_it() -> None:
    """It refuses, and says nothing of the Ceph that others have; where nobody has any, that is said."""
    lacking = ProtocolError("n1 answered x with 500 binary not installed: /usr/bin/ceph-mon", status=500)
    asked: list[str] = []

    def get(path: str, /, at: str | None) -> Reply:
        asked.append(at or "n1")
        if "n2" not in (at, *path.split("/")):
            raise lacking
        now = LiveClock().now()
        return Reply([] if path.endswith(("mon", "flags")) else {"root": {}}, "n2", now, now)

    endpoints = [Endpoint(name, name) for name in ("n1", "n4", "n2")]
    api = fake_api(get=get, endpoints=endpoints, shunned={"n4"})
    ceph = Ceph(api)
    assert ceph.flags(soon()) == frozenset()
    assert asked == ["n1", "n1", "n2"]
    assert ceph.daemons(["n3", "n2"], soon()).osds == {}
    with pytest.raises(ProtocolError, match="binary not installed"):
        ceph.daemons(["n3", "n4"], soon())
    endpoints.pop()
    with pytest.raises(ProtocolError, match="binary not installed"):
        ceph.flags(soon())


def test_what_a_node_can_run() -> None:
    """Its processors by its own word, and what each mapping names there (PVE 9.1.9; official REST schema)."""
    told = {"cpuinfo": {"cores": 2, "cpus": 4, "flags": "fpu sse4_1 avx2", "hvm": "", "model": "x"}}
    one = Cluster(cast("PveApi", Api({"/nodes/n1/status": told})))
    assert one.processor("n1", soon()) == (4, {"fpu", "sse4_1", "avx2"})
    rows = [{"id": "gpu", "map": ["id=10de:1eb8,node=n1,path=0000:3b:00.0", "id=10de:1eb8,node=n-2,path=0000:5e:00"]}]
    assert cluster(mapping__pci=rows).mapped("pci", soon()) == {"gpu": {"n1": ["0000:3b:00.0"], "n-2": ["0000:5e:00"]}}
    types = [{"id": "pc-q35-9.2+pve1", "type": "q35", "version": "9.2+pve1"}]
    machines = Cluster(cast("PveApi", Api({"/nodes/n1/capabilities/qemu/machines": types})))
    assert machines.machines("n1", soon()) == {"pc-q35-9.2+pve1"}


@pytest.mark.parametrize("key", ["checks", "errors"])
def test_a_mapping_without_its_device_is_broken(key: str) -> None:
    """PVE's warnings, as of a node without an entry, are no errors (pve-manager 9.2, API2/Cluster/Mapping)."""
    rows = [
        {"id": "gone", key: [{"severity": "error", "message": "Invalid configuration: not found"}]},
        {"id": "elsewhere", key: [{"severity": "warning", "message": "No mapping for node n1."}]},
        {"id": "there", key: []},
    ]
    assert cluster(mapping__usb=rows).broken_mappings("usb", "n1", soon()) == {"gone"}


@pytest.mark.parametrize(
    ("sid", "version", "has_service", "sent"),
    [("vm:101", "9.2.31", 1, "1"), ("vm:101", "9.2.30", 1, None), ("vm:101", "9.3.1", 0, None),
     ("ct:101", "9.3.1", 1, None)],
)  # fmt: skip
def test_ha_hands_a_vms_connections_over_where_it_can(
    sid: str, version: str, has_service: int, sent: str | None
) -> None:
    replies = {
        "/version": {"version": version},
        "/cluster/resources": [{"type": "qemu", "vmid": 101, "node": "n1", "status": "running"}],
        "/nodes/n1/qemu/101/migrate": {"has-dbus-vmstate": 1},
        "/nodes/n2/capabilities/qemu/migration": {"has-dbus-vmstate": has_service},
    }
    posted: dict[str, str] = {}

    def post(path: str, **params: str) -> Reply:
        posted.update(params)
        return reply(None)

    Cluster(fake_api(get=lambda path: reply(replies[path]), post=post)).migrate(sid, "n2", SOON)
    assert (posted["node"], posted.get("with-conntrack-state")) == ("n2", sent)
