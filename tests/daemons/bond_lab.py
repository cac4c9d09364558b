"""A Debian node whose guests and whose own address go over a real bond, with the switch in a namespace of its kernel.

Run as a program with ``INVENTORY SECONDS``, it lets the bad member carry alone as a run does, to be killed.
"""

import sys
from collections.abc import Mapping, Sequence
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from clusters import CLOCK, Cluster, eventually
from debian_node import DebianNode, be_patient
from lab import AMPLE, Lab, Machine

from pytest_pveha.faults.bond_member_alone import BondMemberAlone
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.handles import programs
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.guests.guest_devices import NicLink
from pytest_pveha.handles.network import bonds, underlying_nics
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import load
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.run.preparation.cables import run_fault
from pytest_pveha.staging.provision.own_guest import OwnGuest
from pytest_pveha.staging.trials.cables import Pulses, cables_of, try_members
from pytest_pveha.staging.trials.networks import GuestNetwork, Port
from pytest_pveha.staging.trials.trial_run import TrialRun
from tests.support.fake_site import fake_observer

NODE = "bonded"
PEER = "peer"
ADDRESS = "10.77.0.41"
RUN = "cab1e5aa"
BAD = "eno3"
GOOD = "eno4"
"""With all members, every frame takes the good one. For LACP the MAC addresses see to that: the hash ``layer2`` is the
XOR of their last bytes and the EtherType (Documentation/networking/bonding.rst)."""
NETWORKS = [
    GuestNetwork(
        NicLink("vmbr0", vlan),
        9000,
        {},
        {NODE: Port(f"02:00:00:00:{vlan:02}:01", 9000), PEER: Port(f"02:00:00:00:{vlan:02}:03", 9000)},
    )
    for vlan in (0, 20, 30)
]

_ONCE = """set -e
for space in switch bonded peer; do ip netns add $space; done
ip -n switch link add name fabric up type bridge vlan_filtering 1 mcast_snooping 0
ip link add vmbr0 address "$1" up type bridge vlan_filtering 1 mcast_snooping 0
for n in 3 4; do ip link add eno$n mtu 9000 type veth peer name p$n mtu 9000 netns switch; done
for vlan in 00 20 30; do
    ip link add tap$vlan mtu 9000 master vmbr0 up type veth peer name n$vlan address 02:00:00:00:$vlan:01 netns bonded
    ip -n switch link add tap$vlan mtu 9000 master fabric up \\
        type veth peer name n$vlan address 02:00:00:00:$vlan:03 netns peer
    if [ $vlan != 00 ]; then
        for where in "" "-n switch"; do
            bridge $where vlan del dev tap$vlan vid 1
            bridge $where vlan add dev tap$vlan vid $vlan pvid untagged
        done
    fi
done
ip link set eth0 netns switch
ip -n switch link set eth0 master fabric up
ip address add "$2"/24 dev vmbr0
"""
_WIRE = """ip link del bond0; ip -n switch link del lag
set -e
ip link add bond0 mtu 9000 type bond mode "$1" miimon 100
for n in 3 4; do ip link set eno$n down; ip link set eno$n master bond0; ip -n switch link set p$n down nomaster; done
ports="p3 p4"
if [ "$1" = 802.3ad ]; then
    ip -n switch link add lag mtu 9000 type bond mode 802.3ad miimon 100
    for port in $ports; do ip -n switch link set $port master lag; done
    ports=lag
fi
for port in $ports; do
    ip -n switch link set $port mtu 9000 master fabric up
    bridge -n switch vlan add dev $port vid 20-30
done
ip link set bond0 master vmbr0 up
bridge vlan add dev bond0 vid 20-30
until [ "$1" = 802.3ad ] || ip link set bond0 type bond active_slave eno4; do sleep 1; done
touch /run/wired-"$1"
"""


class OneNode(Cluster):
    """Only its inventory and its SSH are used; corosync doesn't run."""

    debian: DebianNode

    def _machine(self, name: str, addresses: Mapping[str, str]) -> Machine:
        self.debian = DebianNode(self.lab, name, {"mgmt": addresses["mgmt"]}, self._key)
        return self.debian

    def _conf(self) -> str:
        return ""


class Bench:
    def __init__(self, lab: Lab, key: Path) -> None:
        self.cluster = OneNode(lab, (NODE,), 41, key=key)
        self.machine = self.cluster.debian
        self.node = self.cluster.node(NODE)
        self.machine.path("/usr/local/bin/frames.pl").write_text(programs.text("frames.pl"))
        self.machine.path("/usr/local/bin/once").write_text(_ONCE)
        self.machine.path("/usr/local/bin/wire").write_text(_WIRE)
        self.run = Run(self.node)
        self._lab = lab
        self._mode = ""

    def wire(self, mode: str) -> None:
        """Give the node a healthy bond of that mode. Our own way to it is down meanwhile."""
        if mode != self._mode:
            script = f"sh /usr/local/bin/wire {mode}"
            if not self._mode:
                script = f"sh /usr/local/bin/once {self._own_mac()} {ADDRESS}; {script}"
            self.machine.run("rm", "-f", f"/run/wired-{mode}")
            self.machine.run("systemd-run", "--on-active=1", "sh", "-c", f"({script}) >/dev/console 2>&1")
            eventually(lambda: mode in self.machine.run("ls", "/run", within=2 * AMPLE), 2 * AMPLE, "the bond is made")
            self._mode = mode
        self.machine.run("ip", "netns", "exec", "switch", "nft", "flush", "ruleset")
        eventually(self.is_whole, what="the bond is whole")

    def _own_mac(self) -> str:
        """Return an address with which LACP sends our own packets over the good member."""
        ours = self.machine.run("ip", "neigh", "show", "10.77.0.250").split()[4]
        return f"02:00:00:00:ff:{int(ours[-2:], 16) ^ 1:02x}"

    def is_whole(self) -> bool:
        bond = bonds.bond(self.node, "bond0")
        return all(map(bond.carries, bond.members)) and bond.in_use == ([GOOD] if bond.active else [BAD, GOOD])

    def miscable(self, *drops: str) -> None:
        """Let the bad member's switch port drop what these matches of nftables select. LACP itself still passes."""
        rules = "; ".join(["ether type 0x8809 accept", *(f"{match} drop" for match in drops)])
        chains = [f"chain {hook} {{ type filter hook {hook} device p3 priority 0; {rules}; }}" for hook in _HOOKS]
        self.machine.run("ip", "netns", "exec", "switch", "nft", f"table netdev port {{ {'; '.join(chains)}; }}")

    def trial(self) -> list[Trial]:
        """Run the product's trial. Only its test guests differ: they are network namespaces."""
        (bond,), remains = cables_of(NODE, underlying_nics.wiring(self.node), NETWORKS)
        assert (bond.name, bond.members, bond.is_shared, remains) == ("bond0", [BAD, GOOD], True, [])
        observer = self.run.observer
        parts = SimpleNamespace(
            observer=observer, site=observer.site, may_go=lambda: None, carry_alone=self.run.carry_alone
        )
        trial_run = cast("TrialRun", parts)
        try:
            return list(try_members(trial_run, _InNamespaces(trial_run, bond.networks), NODE, bond))
        finally:
            self.machine.run("sh", "-c", "kill $(ip netns pids bonded) $(ip netns pids peer)")


_HOOKS = ("ingress", "egress")
_numbers = count(1)


class Run:
    """What a run has around a fault, without a cluster."""

    def __init__(self, node: Node) -> None:
        self.observer: Any = fake_observer(
            nodes=[node], clock=CLOCK, cluster={"guests": {}, "shun": None, "shunned": frozenset()}
        )
        self.dead_men = DeadMen(self.observer.site, RUN)

    def carry_alone(self, node: str, bond: bonds.Bond, member: str, seconds: float, *, is_shared: bool) -> None:
        name = f"{BondMemberAlone.kind}-{next(_numbers)}"
        register: Any = SimpleNamespace(opened=lambda: None, stop_asked=lambda: None)
        fault = BondMemberAlone.of(self.dead_men.tag(name), node, bond, member, seconds, is_shared=is_shared)
        run_fault(fault, name, self.observer, register, self.dead_men)


class _InNamespaces(Pulses):
    def __init__(self, trial_run: TrialRun, networks: Sequence[GuestNetwork]) -> None:
        super().__init__(trial_run, networks)
        self._node = trial_run.site.nodes[NODE]

    def _launch(self) -> None:
        self._guests = [OwnGuest(f"vm:{9100 + at}", name, name, "local") for at, name in enumerate((NODE, PEER))]

    def _program(self, guest: OwnGuest, verb: str, *words: str) -> str:
        path = f"/run/{guest.node}"
        deadline = CLOCK.deadline(AMPLE)
        if verb == "report":
            return self._node.command(deadline, "cat", path)
        program = ("perl", "/usr/local/bin/frames.pl", verb, path, *words[1:])
        return self._node.act(deadline, "ip", "netns", "exec", guest.node, *program)


def wait_longer(patch: pytest.MonkeyPatch) -> None:
    be_patient(patch)
    for module in ("safety.dead_man", "bond_member_alone"):
        patch.setattr(f"pytest_pveha.faults.{module}.ACT", 2 * AMPLE)


def main(inventory: Path, seconds: float) -> None:
    wait_longer(pytest.MonkeyPatch())
    node = connect(load(inventory), CLOCK).nodes[NODE]
    Run(node).carry_alone(NODE, bonds.bond(node, "bond0"), BAD, seconds, is_shared=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), float(sys.argv[2]))
