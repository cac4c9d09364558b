"""Our reading of a bridged mesh, against the real kernel and Open vSwitch in network namespaces.

With ``PVEHA_RECORD=FOLDER``, the nodes' replies are kept there, as those in ``tests/unit/recorded/bridged_mesh``.
"""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.ssh import CommandResult
from tests.support.ceph_mesh import ADDRESS, Needed, needed_nodes
from tests.support.fake_site import fake_node, printed

pytestmark = pytest.mark.daemons

NODES = ("n1", "n2", "n3")
TRIANGLE = (("n1", "n2"), ("n1", "n3"), ("n2", "n3"))
SETTLE = 3.0
"""Seconds after which each bridge has heard its neighbours, with a hello time of 1 or 2 s."""


class Lab:
    """Namespaces with one bridge each. Those in ``NODES`` have an address of Ceph on it."""

    def __init__(self, kind: str, folder: Path) -> None:
        self._kind = kind
        self._folder = folder
        self._spaces: dict[str, str] = {}
        self._daemons: list[subprocess.Popen[bytes]] = []

    def _words(self, name: str, line: str) -> list[str]:
        folders = [f"OVS_{use}DIR={self._folder / name}" for use in ("RUN", "DB", "LOG")]
        return ["ip", "netns", "exec", self._spaces[name], "env", *folders, "sh", "-c", line]

    def sh(self, name: str, *lines: str) -> None:
        subprocess.run(self._words(name, " && ".join(lines)), check=True)

    def add(self, name: str, *, priority: int = 32768, has_tree: bool = True) -> None:
        self._spaces[name] = f"pveha-bridged-{os.getpid()}-{name}"
        subprocess.run(["ip", "netns", "add", self._spaces[name]], check=True)
        if self._kind == "stp":
            settings = f"stp_state {has_tree:d} priority {priority} hello_time 100 forward_delay 200"
            self.sh(name, f"ip link add name vmbr1 type bridge {settings}")
        else:
            self._start_open_vswitch(name)
            settings = f"rstp_enable={str(has_tree).lower()} other_config:rstp-priority={priority}"
            self.sh(name, f"ovs-vsctl -t 30 add-br vmbr1 -- set Bridge vmbr1 datapath_type=netdev {settings}")
        self.sh(name, "ip link set dev lo up", "ip link set dev vmbr1 up")
        if name in NODES:
            self.sh(name, f"ip addr add {ADDRESS[name]}/24 dev vmbr1")

    def _start_open_vswitch(self, name: str) -> None:
        (self._folder / name).mkdir()
        self.sh(
            name, "ovsdb-tool create $OVS_DBDIR/conf.db ${OVS_PKGDATADIR:-/usr/share/openvswitch}/vswitch.ovsschema"
        )
        server = "exec ovsdb-server -vconsole:off --remote=punix:$OVS_RUNDIR/db.sock"
        self._daemons.append(subprocess.Popen(self._words(name, server)))
        self.sh(name, "ovs-vsctl -t 30 --retry --no-wait init")
        self._daemons.append(subprocess.Popen(self._words(name, "exec ovs-vswitchd -vconsole:off")))

    def _attach(self, name: str, port: str) -> None:
        line = f"ip link set dev {port} master vmbr1" if self._kind == "stp" else f"ovs-vsctl add-port vmbr1 {port}"
        self.sh(name, line, f"ip link set dev {port} up")

    def cable(self, near: str, far: str) -> None:
        self.sh(near, f"ip link add name to-{far} type veth peer name to-{near} netns {self._spaces[far]}")
        self._attach(near, f"to-{far}")
        self._attach(far, f"to-{near}")

    def unused_port(self, name: str) -> None:
        self.sh(name, "ip link add name unused type veth peer name nowhere")
        self._attach(name, "unused")

    def needed(self, case: str) -> Needed:
        time.sleep(SETTLE)
        replies: dict[str, dict[str, str]] = {name: {} for name in NODES}

        def node(name: str) -> Node:
            def run(command: str) -> CommandResult:
                done = subprocess.run(self._words(name, command), capture_output=True, check=False)
                replies[name][command] = done.stdout.decode()
                return printed(done.stdout, done.returncode, done.stderr)

            return fake_node(name, ssh=run)

        needed = needed_nodes(map(node, NODES))
        if folder := os.environ.get("PVEHA_RECORD"):
            Path(folder, f"{self._kind}-{case}.json").write_text(json.dumps(replies, indent=1) + "\n")
        return needed

    def close(self) -> None:
        for daemon in reversed(self._daemons):
            daemon.terminate()
            daemon.wait()
        for space in self._spaces.values():
            subprocess.run(["ip", "netns", "delete", space], check=True)


@pytest.fixture(params=["stp", "rstp"])
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    if request.param == "rstp" and not shutil.which("ovs-vswitchd"):
        pytest.skip("needs the package openvswitch-switch")
    made = Lab(request.param, tmp_path_factory.mktemp("ovs"))
    yield made
    made.close()


def test_a_dead_cable_makes_the_third_node_needed(lab: Lab) -> None:
    lab.add("n1", priority=4096)
    lab.add("n2")
    lab.add("n3")
    for near, far in TRIANGLE:
        lab.cable(near, far)
    lab.unused_port("n1")
    assert lab.needed("whole") == {}
    lab.sh("n2", "ip link set dev to-n3 down")
    assert lab.needed("dead-cable") == {"n1": [("n2", "n3")]}


@pytest.mark.parametrize(("case", "priority"), [("root-switch", 0), ("lower-switch", 61440), ("plain-switch", None)])
def test_no_node_on_a_switch_is_needed(lab: Lab, case: str, priority: int | None) -> None:
    lab.add("switch", priority=priority or 0, has_tree=priority is not None)
    for name in NODES:
        lab.add(name)
        lab.cable(name, "switch")
    lab.unused_port("n2")
    lab.unused_port("n3")
    assert lab.needed(case) == {}
