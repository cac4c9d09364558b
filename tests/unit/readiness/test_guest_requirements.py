"""What an HA guest needs of each node that may run it, besides its disks."""

import json
from unittest.mock import ANY

import pytest

from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.processor_types import LEVELS, needed_features
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.readiness.guest_requirements import needs
from tests.support.fake_site import fake_node, fake_observer, printed

LINKS = """\
1: lo: <LOOPBACK,UP,LOWER_UP> mtu 65536 qdisc noqueue state UNKNOWN mode DEFAULT group default qlen 1000
2: eth0@if6: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue master vmbr0 state UP mode DEFAULT group default
4: vmbr0: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue state UP mode DEFAULT group default qlen 1000
"""
HOOK = "local:snippets/h.sh"
VOLUMES = f"""\
Volid               Format  Type      Size VMID
{HOOK} snippet snippets  17
"""
"""As a PVE 9.2 node prints both."""


PULLED = LINKS.replace("UP,LOWER_UP> mtu 1500 qdisc noqueue master", "NO-CARRIER,UP> mtu 1500 qdisc noqueue master")
GUESTS = """\
8: tap102i0: <BROADCAST,MULTICAST,PROMISC,UP,LOWER_UP> mtu 1500 qdisc fq_codel master vmbr0 state UNKNOWN mode DEFAULT
9: fwpr103p0@fwln103i0: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue master vmbr0 state UP mode DEFAULT
"""


def mount(kind: str, source: str, options: str = "rw", target: str = "/mnt/docs", root: str = "/") -> dict[str, str]:
    return {"target": target, "source": source, "fstype": kind, "fsroot": root, "options": options}


OWN_DISK = mount("ext4", "/dev/sda3", target="/")


def node(
    name: str,
    *bridges: str,
    hook: bool = False,
    links: str = LINKS,
    path: str = "",
    mounts: tuple[dict[str, str], ...] = (OWN_DISK,),
    leads_to: str = "",
) -> Node:
    """Return a node that has these bridges besides vmbr0, that path on these mounts, and perhaps the hook script."""
    links += "".join(f"{at}: {each}: <BROADCAST,UP> mtu 1500\n" for at, each in enumerate(bridges, 5))
    volumes = VOLUMES if hook else VOLUMES.split("\n")[0] + "\n"

    def output(*words: str) -> str:
        known = {"ip": links, "findmnt": json.dumps({"filesystems": mounts}), "realpath": f"{leads_to or words[-1]}\n"}
        return known.get(words[0], volumes)

    return fake_node(
        name,
        ssh=lambda command: printed(status=0 if command.split()[-1] == path else 2),
        command=output,
        own_addresses=frozenset({f"192.0.2.{name[1:]}"}),
    )


PROCESSORS = {"n1": (32, LEVELS["x86-64-v4"] | {"rtm"}), "n2": (8, LEVELS["x86-64-v2-AES"])}
MACHINES = {"n1": frozenset({"pc-q35-9.2", "pc-q35-10.1"}), "n2": frozenset({"pc-q35-9.2"})}


def asked(config: dict[str, str], *nodes: Node, strict: str = "", lxc: tuple[str, ...] = ()) -> tuple[str, str]:
    """The answer where vm:101 has that configuration, and a strict rule binds it to those nodes, if any.

    A warning is told by its code.
    """
    rule = {"type": "node-affinity", "resources": "vm:101", "nodes": strict, "strict": "1"}
    rules = Rules({"r": rule} if strict else {}, None, {"vm:101": {}})
    cluster = dict(
        ha_rules=rules,
        hardware=hardware(config, [line.partition(": ")[::2] for line in lxc]),
        processor=lambda node: PROCESSORS[node],
        machines=lambda node: MACHINES[node],
        mapped=lambda kind: {
            "pci": {"gpu": {"n1": ["0000:01:00.0"]}},
            "dir": {"logs": {name: ["/srv/logs"] for name in PROCESSORS}},
            "usb": {"key": {name: ["1-2"] for name in PROCESSORS}},
        }[kind],
        broken_mappings=lambda kind, node: frozenset({"key"} if (kind, node) == ("usb", "n2") else ()),
    )
    answer = needs.ask(fake_observer(nodes=nodes, cluster=cluster))
    if [found.level for found in answer.findings] == ["warning"]:
        return answer.findings[0].code, answer.findings[0].details
    code = {"no": "needs", "cant_tell": "token-lacks-right"}.get(answer.verdict)
    assert [(found.code, found.subject) for found in answer.findings] == ([(code, "vm:101")] if code else [])
    return answer.verdict, answer.findings[0].details if code == "needs" else answer.saw


@pytest.mark.parametrize(
    "config",
    [{"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0,firewall=1"}, {"net0": "virtio=BC:24:11:00:00:01"}, {}],
)
def test_what_every_node_has_is_no_trouble(config: dict[str, str]) -> None:
    """A card without a bridge goes through the node itself."""
    assert asked(config, node("n1"), node("n2"))[0] == "yes"


def test_a_bridge_that_one_node_lacks_is_named() -> None:
    """Containers name theirs alike; where a strict rule keeps the guest away nothing is lacking."""
    config = {"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0", "net1": "name=eth1,bridge=vmbr9,type=veth"}
    nodes = (node("n1", "vmbr9"), node("n2"))
    assert asked(config, *nodes) == ("no", "it needs bridge vmbr9, missing on n2")
    assert asked(config, *nodes, strict="n1")[0] == "yes"


def test_a_hook_script_that_one_node_lacks_is_named() -> None:
    """On a local storage each node has its own copy, or none."""
    config = {"hookscript": HOOK}
    assert asked(config, node("n1", hook=True), node("n2", hook=True))[0] == "yes"
    assert asked(config, node("n1", hook=True), node("n2")) == (
        "no",
        f"it needs hook script {HOOK}, missing on n2",
    )


SOCKET = "/run/vfs/512-media.sock"
VIRTIOFS = {"args": f"-chardev socket,id=fs0,path={SOCKET} -device vhost-user-fs-pci,chardev=fs0,tag=media"}


def test_a_socket_that_the_hook_script_may_create_is_no_obstacle() -> None:
    """It exists only where the VM runs. Without a hook script, nothing creates it."""
    nodes = node("n1", hook=True, path=SOCKET), node("n2", hook=True)
    verdict, saw = asked(VIRTIOFS | {"hookscript": HOOK}, *nodes)
    assert verdict == "yes"
    assert SOCKET in saw
    assert asked(VIRTIOFS, *nodes) == ("no", f"it needs {SOCKET} (args), missing on n2")
    assert asked({"args": "-kernel /srv/own", "hookscript": HOOK}, *nodes)[0] == "no"


CHGRP = 'lxc.hook.pre-start: sh -c "chgrp 100993 /dev/dri/card2"'
MOUNT = "lxc.mount.entry: {} mnt/a none bind,{}create=dir"


@pytest.mark.parametrize(
    ("lines", "first", "second", "verdict"),
    [
        ((MOUNT.format("/dev/serial/by-path", "optional,"),), "", "", "yes"),
        ((MOUNT.format("/dev/serial/by-path", "optional,"),), "/dev/serial/by-path", "", "device-stays-behind"),
        ((MOUNT.format("/srv/mail", "optional,"),), "", "", "yes"),
        ((MOUNT.format("/srv/mail", "optional,"),), "/srv/mail", "/srv/mail", "data-stays-behind"),
        ((MOUNT.format("/dev/ttyUSB0", ""),), "", "", "no"),
        ((MOUNT.format("/dev/net/tun", ""),), "/dev/net/tun", "/dev/net/tun", "yes"),
        ((MOUNT.format("/dev/ppp", ""), "lxc.hook.pre-start: modprobe ppp_generic"), "/dev/ppp", "", "yes"),
        ((CHGRP,), "/dev/dri/card2", "/dev/dri/card2", "yes"),
        ((CHGRP,), "/dev/dri/card2", "", "no"),
    ],
)
def test_lines_for_lxc_fail_only_if_the_start_fails(
    lines: tuple[str, ...], first: str, second: str, verdict: str
) -> None:
    """``first`` and ``second`` are the paths that the container's node and the other node have."""
    assert asked({}, node("n1", path=first), node("n2", path=second), lxc=lines)[0] == verdict


@pytest.mark.parametrize(
    ("config", "first", "second", "verdict"),
    [
        ({"usb0": "host=067b:2303"}, "", "", "yes"),
        ({"serial0": "/dev/ttyS0"}, "/dev/ttyS0", "/dev/ttyS0", "yes"),
        ({"serial0": "/dev/ttyUSB0"}, "/dev/ttyUSB0", "", "no"),
        ({"hostpci0": "3b:00"}, "/sys/bus/pci/devices/0000:3b:00.0", "", "no"),
        ({"mp0": "/srv/files,mp=/files"}, "/srv/files", "", "no"),
        ({"mp0": "/srv/files,mp=/files"}, "/srv/files", "/srv/files", "data-stays-behind"),
        ({"mp0": "/srv/files,mp=/files,ro=1"}, "/srv/files", "/srv/files", "yes"),
    ],
)
def test_devices_and_bind_mounts_fail_only_if_the_start_fails(
    config: dict[str, str], first: str, second: str, verdict: str
) -> None:
    assert asked(config, node("n1", path=first), node("n2", path=second))[0] == verdict


DOCS = "/mnt/docs/team"
SHARED = {"mp0": f"{DOCS},mp=/files,shared=1"}
NAS = mount("nfs4", "nas:/docs", "rw,addr=192.0.2.40")
AUTOMOUNT = mount("autofs", "systemd-1")
CEPHFS = mount("ceph", "10.0.0.1:6789,10.0.0.2:6789:/", "rw,mds_namespace=cephfs")


@pytest.mark.parametrize(
    ("first", "second", "verdict"),
    [
        (NAS, NAS, "yes"),
        (NAS, OWN_DISK, "data-stays-behind"),
        (OWN_DISK, NAS, "data-stays-behind"),
        (OWN_DISK, OWN_DISK, "data-stays-behind"),
        (NAS, AUTOMOUNT, "data-stays-behind"),
        (NAS, mount("nfs", "192.0.2.40:/docs/", "rw,addr=192.0.2.40"), "yes"),
        (NAS, mount("nfs4", "NAS:/docs", "rw,addr=192.0.2.41"), "yes"),
        (NAS, mount("nfs4", "nas:/docs/team", target=DOCS), "yes"),
        (NAS, mount("nfs4", "nas:/", target="/mnt"), "yes"),
        (NAS, mount("nfs4", "nas:/films"), "share-unconfirmed"),
        (NAS, mount("nfs4", "nas2:/docs", "rw,addr=192.0.2.41"), "share-unconfirmed"),
        (mount("nfs4", "[fd00::1]:/docs"), mount("nfs4", "nas:/docs", "addr=fd00::1"), "yes"),
        (mount("nfs4", "localhost:/docs"), mount("nfs4", "localhost:/docs"), "share-unconfirmed"),
        (mount("nfs4", "n2:/mnt/docs", "addr=192.0.2.2"), OWN_DISK, "yes"),
        (OWN_DISK, mount("nfs4", "n1:/mnt/docs", "addr=192.0.2.1"), "yes"),
        (mount("nfs4", "nas:/mnt/docs", "addr=192.0.2.40"), OWN_DISK, "data-stays-behind"),
        (mount("cifs", "//nas/Docs", "addr=192.0.2.40"), mount("smb3", "//192.0.2.40/docs"), "yes"),
        (CEPHFS, mount("ceph", "admin@8a5e.cephfs=/", "rw,mon_addr=10.0.0.2:3300/10.0.0.3:3300"), "yes"),
        (CEPHFS, mount("ceph", "10.0.0.1:/", "mds_namespace=cephfs", DOCS, root="/team"), "yes"),
        (CEPHFS, mount("ceph", "10.0.0.1:/", "mds_namespace=other"), "share-unconfirmed"),
        (mount("ocfs2", "/dev/sdb") | {"uuid": "1f"}, mount("ocfs2", "/dev/sdc") | {"uuid": "1f"}, "yes"),
        (mount("ocfs2", "/dev/sdb") | {"uuid": "1f"}, mount("ocfs2", "/dev/sdb") | {"uuid": "2e"}, "share-unconfirmed"),
        (mount("fuse.mergerfs", "a:b"), mount("fuse.mergerfs", "a:b"), "share-unconfirmed"),
        (mount("tmpfs", "tmpfs"), mount("tmpfs", "tmpfs"), "yes"),
    ],
)
def test_a_shared_folder_must_be_the_same_on_both_nodes(
    first: dict[str, str], second: dict[str, str], verdict: str
) -> None:
    """``shared=1`` is only the owner's word."""
    said, details = asked(SHARED, node("n1", path=DOCS, mounts=(first,)), node("n2", path=DOCS, mounts=(second,)))
    assert said == verdict
    assert verdict == "yes" or DOCS in details


def test_a_share_hides_its_automount() -> None:
    nodes = node("n1", path=DOCS, mounts=(NAS,)), node("n2", path=DOCS, mounts=(AUTOMOUNT, NAS))
    assert asked(SHARED, *nodes)[0] == "yes"


def test_a_share_that_is_only_read_is_compared_too() -> None:
    config = {"mp0": f"{DOCS},mp=/files,shared=1,ro=1"}
    assert asked(config, node("n1", path=DOCS, mounts=(NAS,)), node("n2", path=DOCS))[0] == "data-stays-behind"


def test_a_shared_folder_that_is_missing_or_a_link_keeps_the_container_from_starting() -> None:
    home = node("n1", path=DOCS, mounts=(NAS,))
    assert asked(SHARED, home, node("n2")) == ("no", f"it needs {DOCS} (mp0), missing on n2")
    assert asked(SHARED, home, node("n2", path=DOCS, mounts=(NAS,), leads_to="/mnt/docs/other"))[0] == "no"


def test_a_share_that_a_hook_script_may_mount_is_neither_passed_nor_rejected() -> None:
    nodes = node("n1", hook=True, path=DOCS, mounts=(NAS,)), node("n2", hook=True)
    assert asked(SHARED | {"hookscript": HOOK}, *nodes)[0] == "share-unconfirmed"


def test_a_disk_that_is_called_shared_must_be_on_both_nodes() -> None:
    assert asked({"scsi1": "/dev/sdb,shared=1"}, node("n1", path="/dev/sdb"), node("n2"))[0] == "no"
    assert asked({"scsi1": f"{HOOK},shared=1"}, node("n1", hook=True), node("n2"))[0] == "no"
    assert asked({"scsi1": f"{HOOK},shared=1"}, node("n1", hook=True), node("n2", hook=True))[0] == "yes"


def test_a_guest_returns_only_to_a_node_that_has_its_share_again() -> None:
    """A guest that has no share now loses nothing on its way home."""
    site = fake_observer(nodes=(node("n1", path=DOCS), node("n2", path=DOCS, mounts=(NAS,)))).site
    assert len(list(Needs(site).lost_shares(hardware(SHARED), "n2", "n1"))) == 1
    assert not list(Needs(site).lost_shares(hardware(SHARED), "n1", "n2"))


def test_a_file_for_cloud_init_that_one_node_lacks_is_named() -> None:
    """It is read whenever the drive is made, at each start; without such a drive nobody reads it."""
    drive = {"ide2": "vault:vm-101-cloudinit,media=cdrom"}
    config = {"cicustom": f"user={HOOK},network={HOOK}"}
    nodes = node("n1", hook=True), node("n2")
    assert asked({**config, **drive}, *nodes) == ("no", f"it needs cloud-init file {HOOK}, missing on n2")
    assert asked(config, *nodes)[0] == "yes"


def test_a_bridge_without_a_link_is_named() -> None:
    """Its card's cable is out, and guests' own cards lead nowhere; where no node's bridge leads out that is meant."""
    config = {"net0": "virtio=BC:24:11:00:00:01,bridge=vmbr0"}
    pulled = node("n2", links=PULLED + GUESTS)
    assert asked(config, node("n1"), pulled) == ("no", "it needs a link behind bridge vmbr0, missing on n2")
    assert asked(config, node("n1", links=PULLED), pulled)[0] == "yes"


@pytest.mark.parametrize(
    ("config", "lacks"),
    [
        ({"sockets": "2", "cores": "8", "vcpus": "4"}, "16 processors"),
        (
            {"cores": "8", "cpu": "x86-64-v3"},
            "a processor of type x86-64-v3 (abm, avx, avx2, bmi1, bmi2, f16c, fma, movbe, xsave)",
        ),
        ({"cores": "8", "cpu": "Nehalem,flags=+avx2;-aes"}, "a processor of type Nehalem (avx2)"),
        ({"cores": "8", "cpu": "Nehalem"}, ""),
        (
            {"cores": "8", "cpu": "Broadwell-v2"},
            "a processor of type Broadwell-v2 (abm, avx, avx2, bmi1, bmi2, f16c, fma, movbe, xsave)",
        ),
        ({"machine": "pc-q35-10.1,viommu=intel"}, "machine type pc-q35-10.1"),
        ({"machine": "pc-q35-9.2.pxe"}, ""),
        ({"machine": "pc-q35-2.4"}, ""),  # which n1 doesn't know, either
        ({"machine": "q35"}, ""),
        ({"usb0": "mapping=key"}, "the device of usb mapping key"),
        ({"hostpci0": "mapping=gpu,pcie=1"}, "pci mapping gpu"),
        ({"cores": "8", "cpu": "cputype=x86-64-v2-AES,flags=+pcid"}, ""),
        ({"cores": "8", "cpu": "host"}, ""),
        ({"cores": "16", "rootfs": "vault:subvol-101-disk-0,size=8G"}, ""),
        ({"virtiofs0": "logs,cache=auto"}, ""),
    ],
)
def test_what_keeps_a_guest_from_starting_on_a_smaller_node(config: dict[str, str], lacks: str) -> None:
    """QEMU is not started with more processors than there are, nor with what they cannot do; a container is."""
    told = ("no", f"it needs {lacks}, missing on n2") if lacks else ("yes", ANY)
    assert asked(config, node("n1"), node("n2")) == told


def test_more_processors_than_its_own_node_has_keep_a_guest_from_starting_anywhere() -> None:
    """It runs on with what it had before somebody changed its configuration."""
    lacks = "it needs 64 processors, missing on"
    assert asked({"cores": "64"}, node("n1"), node("n2")) == ("no", f"{lacks} n1; {lacks} n2")


def test_a_mapping_that_is_not_shown_is_no_answer() -> None:
    """PVE leaves out what the token may not see."""
    verdict, saw = asked({"hostpci0": "mapping=other"}, node("n1"))
    assert (verdict, "pci mapping other" in saw) == ("cant_tell", True)


@pytest.mark.parametrize(
    ("cpu", "has", "lacks"),
    [
        ("Skylake-Server", {"avx512f", "rtm", "ssse3"}, {"avx512_vnni"}),
        ("Skylake-Server-noTSX-IBRS", {"avx512f"}, {"rtm"}),
        ("Skylake-Server-v4", {"avx512f"}, {"rtm"}),
        ("Cascadelake-Server-v2", {"avx512_vnni", "rtm"}, set()),
        ("Icelake-Client-noTSX", {"gfni"}, {"rtm"}),
        ("EPYC-IBPB", {"sse4a", "avx2"}, {"clwb", "xop"}),
        ("EPYC-Rome-v4", {"sse4a", "clwb"}, {"avx512f"}),
        ("cputype=EPYC-Genoa,flags=+pdpe1gb", {"avx512f", "pdpe1gb"}, {"rtm"}),
    ],
)
def test_named_types_need_what_their_processors_can_do(cpu: str, has: set[str], lacks: set[str]) -> None:
    """With the variants that later versions of QEMU added."""
    assert has <= needed_features(cpu)
    assert not lacks & needed_features(cpu)


@pytest.mark.parametrize("cpu", ["", "host", "kvm64", "max", "custom-ours", "qemu64,hidden=1"])
def test_other_types_need_nothing(cpu: str) -> None:
    """Every node has them, or nobody knows what they are."""
    assert needed_features(cpu) == frozenset()
