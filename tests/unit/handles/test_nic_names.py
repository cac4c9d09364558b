"""Whether the next boot finds a node's NICs by the names that its network is configured with.

A real shell runs the check's commands on a folder of files. ``ip`` and ``udevadm`` print prepared replies.
"""

import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_pveha.handles.network.nic_names import cards
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.answer import Answer
from pytest_pveha.readiness.boot import finds_cards
from tests.support.fake_site import fake_node, fake_observer, printed

COMMANDS = """
ip() { cat links; }
setpriv() { shift 3; unprivileged=1; "$@"; }
udevadm() {
    for last; do :; done
    if [ "$2" = net_setup_link ] && [ -z "$unprivileged" ]; then : > asked-as-root; fi
    cat "$2.${last##*/}"
}
"""
NETWORK = "/etc/network/interfaces"
SOURCED = "/etc/network/interfaces.d"
RULES = "/etc/udev/rules.d/70-a.rules"
LINK = "/etc/systemd/network/10-a.link"
PIN = "/usr/local/lib/systemd/network"
DEFAULT = "/usr/lib/systemd/network/99-default.link"
USB = "/usr/lib/systemd/network/73-usb-net-by-mac.link"
MAC = "00:00:5e:00:53:1a"
OTHER_MAC = "00:00:5e:00:53:22"
RULE = f'SUBSYSTEM=="net", ACTION=="add", ATTR{{address}}=="{MAC}", NAME="lan0"\n'
BY_PATH = "[Match]\nPath=pci-0000:04:00.0\n[Link]\nName=lan0\n"


def checked(root: Path, files: Mapping[str, str]) -> Answer:
    """Return the check's answer for a node with these files and replies."""
    for path, text in files.items():
        (root / path.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        (root / path.lstrip("/")).write_text(text)

    def run(command: str) -> CommandResult:
        script = COMMANDS + re.sub(r"(?<=[ '])/(?=etc|usr|run|proc|sys)", "./", command)
        done = subprocess.run(["sh", "-c", script], cwd=root, capture_output=True, check=False)
        return printed(re.sub(rb"(?m)^\./", b"/", done.stdout), done.returncode, done.stderr)

    return finds_cards.ask(fake_observer(nodes=[fake_node(ssh=run)]))


def nic(name: str = "enp4s0", *, file: str = DEFAULT, named: str = "", more: str = "", **names: str) -> dict[str, str]:
    """Return the replies about a node's only NIC, to which udev applies that file and gives those names."""
    said = "".join(f"ID_NET_NAME_{policy.upper()}={value}\n" for policy, value in ({"path": "enp4s0"} | names).items())
    return {
        "links": f"1: lo: <UP>\n2: {name}: <UP> mtu 1500\\    link/ether {MAC} brd ff:ff:ff:ff:ff:ff{more}\n",
        f"net_id.{name}": f"ID_NET_NAMING_SCHEME=v257\n{said}",
        f"net_setup_link.{name}": f"ID_NET_LINK_FILE={file}\nID_NET_NAME={named or name}\n" if file else "",
    }


def bridge(port: str = "enp4s0") -> dict[str, str]:
    return {NETWORK: f"auto vmbr0\niface vmbr0 inet static\n\taddress 192.0.2.1/24\n\tbridge-ports {port}\n"}


def pinned(name: str, address: str = MAC) -> dict[str, str]:
    """Return the file that Proxmox's pinning tool writes."""
    return {f"{PIN}/50-pmx-{name}.link": f"[Match]\nMACAddress={address}\nType=ether\n\n[Link]\nName={name}\n"}


BOND = {
    NETWORK: "auto bond0\niface bond0 inet static\n\tbond-slaves nic0 nic1\n",
    "links": nic("nic0")["links"] + f"3: nic1: <UP>\\    link/ether {MAC} brd ff:ff:ff:ff:ff:ff permaddr {OTHER_MAC}\n",
}
FIRST_PIN = f"{PIN}/50-pmx-nic0.link"

KEPT = {
    "unchanged": bridge() | nic(),
    "USB": bridge("enx00005e00531a") | nic("enx00005e00531a", file=USB, mac="enx00005e00531a"),
    "rule commented out": bridge() | nic() | {RULES: f"# no longer wanted\n#{RULE}"},
    "rule in a backup": bridge() | nic() | {f"{RULES}.bak": RULE},
    "rule in upper case": bridge() | nic() | {RULES: RULE.replace(MAC, MAC.upper())},
    "rule on two lines": bridge("lan0") | nic("lan0") | {RULES: RULE.replace(", NAME", ", \\\n  NAME")},
    "rule by slot": bridge("lan0") | nic("lan0") | {RULES: 'KERNELS=="0000:04:00.0", NAME="lan0"\n'},
    "file switched off": bridge() | nic() | {f"{LINK}.off": pinned("nic0")[FIRST_PIN]},
    "file for another NIC": bridge() | nic() | {LINK: BY_PATH},
    "file by path": bridge("lan0") | nic("lan0", file=LINK) | {LINK: BY_PATH},
    "file by the kernel's name": bridge("lan0")
    | nic("lan0")
    | {LINK: "[Match]\nOriginalName=eth0\n[Link]\nName=lan0\n"},
    "earlier file wins": bridge("lan0") | nic("lan0", file=LINK) | {LINK: BY_PATH} | pinned("nic0"),
    "pin for the next boot": bridge("nic0") | nic(file=FIRST_PIN, named="nic0") | pinned("nic0"),
    "configured for the next name": bridge("enp5s0") | nic(path="enp5s0"),
    "pinned bond": nic("nic0", file=FIRST_PIN)
    | nic("nic1", file=FIRST_PIN, named="nic0")
    | BOND
    | pinned("nic0")
    | pinned("nic1", OTHER_MAC),
    "net.ifnames=0": bridge("eth0") | nic("eth0"),
    "alternative name": bridge() | nic("eno1", more="\\    altname enp4s0", onboard="eno1"),
    "file not sourced": bridge() | nic() | {f"{SOURCED}/old": bridge("eno7")[NETWORK]},
}
LOST = {
    "new path": (bridge() | nic(path="enp5s0"), "enp4s0, which will be called enp5s0"),
    "new slot": (bridge() | nic(slot="ens1"), "enp4s0, which will be called ens1"),
    "only net_id answers": (bridge() | nic(file="", path="enp5s0"), "enp4s0, which will be called enp5s0"),
    "rule": (bridge() | nic() | {RULES: RULE}, "enp4s0, which will be called lan0"),
    "rule commented out": (bridge("lan0") | nic("lan0") | {RULES: f"#{RULE}"}, "lan0, which will be called enp4s0"),
    "pin": (bridge() | nic(file="") | pinned("nic0", MAC.upper()), "enp4s0, which will be called nic0"),
    "file by path": (bridge() | nic(file=LINK, named="lan0") | {LINK: BY_PATH}, "enp4s0, which will be called lan0"),
    "pin of a replaced NIC": (bridge("nic0") | nic() | pinned("nic0", OTHER_MAC), "nic0, which no NIC is called"),
    "absent": (bridge("eno7") | nic(), "eno7, which no NIC is called"),
}
UNCERTAIN = {
    "no udev": bridge() | {"links": nic()["links"]},
    "no udev, absent": bridge("eno7") | {"links": nic()["links"]},
    "rule by slot": bridge() | nic() | {RULES: 'KERNELS=="0000:09:00.0", NAME="lan0"\n'},
    "rule with a program": bridge() | nic() | {RULES: RULE.replace('NAME="lan0"', 'PROGRAM="/a", NAME="%c"')},
    "file without a name": bridge() | nic(file=LINK) | {LINK: f"[Match]\nMACAddress={MAC}\n[Link]\nWakeOnLan=magic\n"},
    "other scheme": bridge() | nic(path="enp5s0") | {"/etc/kernel/cmdline": "quiet net.naming-scheme=v252\n"},
}


@pytest.mark.parametrize("case", KEPT)
def test_a_nic_that_keeps_its_name_is_no_obstacle(case: str, tmp_path: Path) -> None:
    answer = checked(tmp_path, KEPT[case])
    assert answer.verdict == "yes"


@pytest.mark.parametrize("case", LOST)
def test_a_bridge_that_loses_its_nic_is_named(case: str, tmp_path: Path) -> None:
    files, lost = LOST[case]
    answer = checked(tmp_path, files)
    assert [(one.level, one.subject, one.details) for one in answer.findings] == [
        ("warning", "n1", f"vmbr0 needs {lost}")
    ]


def test_a_nic_that_is_missing_already_is_no_loss_of_the_next_boot(tmp_path: Path) -> None:
    answer = checked(tmp_path, bridge("eno7") | nic())
    assert [(finding.level, finding.code) for finding in answer.findings] == [("warning", "boot-nic-absent")]


@pytest.mark.parametrize("case", UNCERTAIN)
def test_an_uncertain_name_is_reported_and_blocks_nothing(case: str, tmp_path: Path) -> None:
    answer = checked(tmp_path, UNCERTAIN[case])
    assert [(one.level, one.code) for one in answer.findings] == [("warning", "boot-nic-unknown")]


@pytest.mark.parametrize(
    ("configured", "level"),
    [
        (bridge("eno7"), "fail"),
        (bridge("eno7 enp4s0"), "warning"),
        ({NETWORK: bridge("eno7")[NETWORK] + "\tpost-up ip link set enp4s0 master vmbr0\n"}, "warning"),
    ],
)
def test_a_bridge_that_works_only_by_hand_fails(configured: dict[str, str], level: str, tmp_path: Path) -> None:
    """That needs no prediction: its configured port doesn't exist, and nothing adds the present one at a boot."""
    replies = nic()
    replies["links"] = replies["links"].replace("mtu 1500", "mtu 1500 master vmbr0 ")
    assert [one.level for one in checked(tmp_path, configured | replies).findings] == [level]


STATIC = "auto enp4s0\niface enp4s0 inet static\n\taddress 203.0.113.1/24\n"
OVS = "auto vmbr0\niface vmbr0 inet manual\n\tovs_type OVSBridge\n\tovs_ports {} vlan9\n"
OVS += "iface vlan9 inet static\n\tovs_type OVSIntPort\n\tovs_bridge vmbr0\n"
SDN = (
    "auto vnet\niface vnet\n\tbridge_ports vxlan_vnet ln_vnet\n\tvrf vrf_a\niface vxlan_vnet\n\tvxlan-id 9\n"
    "iface ln_vnet\n\tlink-type veth\nauto vrf_a\niface vrf_a\n\taddress 127.0.0.1/8\n\tvrf-table auto\n"
    "auto wg0\niface wg0 inet static\n\tpre-up ip link add $IFACE type wireguard\n"
)


@pytest.mark.parametrize(
    ("files", "user"),
    [
        ({NETWORK: OVS.format("enp4s0") + "auto enp4s0\niface enp4s0 inet manual\n\tovs_type OVSPort\n"}, "vmbr0"),
        ({NETWORK: "allow-vmbr0 enp4s0\niface enp4s0 inet manual\n\tovs_bridge vmbr0\n\tovs_type OVSPort\n"}, "vmbr0"),
        ({NETWORK: OVS.format("bond0") + "iface bond0 inet manual\n\tovs_type OVSBond\n\tovs_bonds enp4s0\n"}, "bond0"),
        ({NETWORK: "auto enp4s0\niface enp4s0 inet manual\n\tbond-master bond0\n"}, "bond0"),
        ({NETWORK: "auto enp4s0.30\niface enp4s0.30 inet static\n\taddress 10.3.0.1/24\n"}, "enp4s0.30"),
        (
            {NETWORK: "auto enp4s0\niface enp4s0\n\taddress 10.3.0.1/24\n\tpre-up ethtool -K enp4s0 tso off\n"},
            "its own address",
        ),
        ({NETWORK: f"source {SOURCED}/*\n", f"{SOURCED}/storage": STATIC, f"{SOURCED}/sdn": SDN}, "its own address"),
        (
            {
                NETWORK: "source-directory interfaces.d\n",
                f"{SOURCED}/a": STATIC,
                f"{SOURCED}/a.bak": bridge("eno7")[NETWORK],
            },
            "its own address",
        ),
        (
            {NETWORK: "source /etc/a/*.cfg\n", "/etc/a/b.cfg": f"source {NETWORK}\nsource /etc/c\n", "/etc/c": STATIC},
            "its own address",
        ),
    ],
)
def test_a_nic_is_seen_wherever_it_is_configured(files: dict[str, str], user: str, tmp_path: Path) -> None:
    """Links that the network's start makes itself are not missed."""
    answer = checked(tmp_path, files | nic(path="enp4s0np0"))
    assert [one.details for one in answer.findings] == [f"{user} needs enp4s0, which will be called enp4s0np0"]


@pytest.mark.parametrize(("scheme", "as_root"), [("v252", False), ("v257", True)])
def test_an_old_udev_is_asked_without_privileges(scheme: str, as_root: bool, tmp_path: Path) -> None:
    """As root, udev 252 would apply the .link file's MTU and other settings to the NIC."""
    names = {"net_id.enp4s0": f"ID_NET_NAMING_SCHEME={scheme}\nID_NET_NAME_PATH=enp4s0\n"}
    (found,) = checked(tmp_path, bridge() | nic(file=LINK, named="lan0") | names | {LINK: BY_PATH}).findings
    assert found.code == "boot-cards"
    assert (tmp_path / "asked-as-root").exists() is as_root


INTERFACES = """\
# network interface settings; automatically generated by the Proxmox VE web interface
auto lo
iface lo inet loopback

iface eno1 inet manual

auto eno2
iface eno2 inet static
\taddress 10.1.1.1/24
#corosync

iface eno9 inet static
\taddress 10.9.1.1/24
#of a card that was taken out

iface bond0 inet manual
\tbond-slaves enp65s0f0 enp65s0f1
\tbond-mode 802.3ad

auto bond0.30
iface bond0.30 inet static
\taddress 10.3.0.1/24

auto vmbr0
iface vmbr0 inet static
\taddress 10.0.0.1/24
\tbridge-ports eno1
\tbridge-stp off

auto vmbr1
iface vmbr1 inet manual
\tbridge_ports bond0
iface vmbr1 inet6 static
\taddress fd00::1/64

auto vmbr2
iface vmbr2 inet manual
\tbridge-ports none

source /etc/network/interfaces.d/*
"""
"""As the web interface of PVE 9 writes it."""


def test_the_cards_that_a_network_needs() -> None:
    """Cards alone: not bridges, bonds and VLANs, which the network's start makes, nor a card that nothing uses."""
    assert cards(INTERFACES) == {
        "enp65s0f0": "bond0",
        "enp65s0f1": "bond0",
        "eno1": "vmbr0",
        "eno2": "its own address",
    }
    assert cards("iface vmbr7 inet manual\n\tbridge-ports eno7\n") == {}, "nobody starts it"
    assert cards("auto vmbr0\niface vmbr0 inet manual\n bridge-ports glob enp*\n") == {}
    assert cards("") == {}
