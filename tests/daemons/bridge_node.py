"""A network namespace that plays a node for the programs in closed networks, with files and guest tools of its own."""

import secrets
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from clusters import CLOCK
from lab import AMPLE, tool

from pytest_pveha.handles.backup import closed_network
from tests.support.fake_site import fake_node, printed

NODE = "192.0.2.1"
MOUNTS = """
set -e
mount --bind "$0/etc" /etc
mount --bind "$0/cgroup" /sys/fs/cgroup
mount --bind "$0/meminfo" /proc/meminfo
PATH="$0/bin:$PATH" exec sh -c "$1"
"""
"""``ip netns exec`` gives each command mounts of its own, so these hide the machine's files only from that command."""
GUEST_TOOL = """#!/bin/sh
echo "${0##*/} $*" >>"${0%/bin/*}/stopped"
ip link del "veth$2i0"
"""


class PlayedNode:
    """A node with a production bridge, and another machine on that."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack = stack
        self.folder = folder
        for name in ("etc/pve/local/qemu-server", "etc/pve/local/lxc", "cgroup", "bin"):
            (folder / name).mkdir(parents=True)
        for name in ("qm", "pct"):
            (folder / "bin" / name).write_text(GUEST_TOOL)
            (folder / "bin" / name).chmod(0o755)
        (folder / "meminfo").touch()
        self.set_available(60 * 1024)
        self.space, self.other = self.namespace(), self.namespace()
        self.node = fake_node("pve1", ssh=self._ssh)
        self.ip(self.space, f"link add name vmbr0 up type bridge; addr add {NODE}/24 dev vmbr0")
        self.ip(self.space, f"link add name eno1 up master vmbr0 type veth peer name eth0 netns {self.other}")
        tool("sysctl", "-w", "net.ipv4.ip_forward=1", within=self.space)
        self.ip(self.other, "link set eth0 up; addr add 192.0.2.53/24 dev eth0")

    def namespace(self) -> str:
        space = f"br-test-{secrets.token_hex(4)}"
        tool("ip", "netns", "add", space)
        self._stack.callback(tool, "ip", "netns", "delete", space)
        return space

    def add_bridge(self, name: str) -> None:
        closed_network.create(self.node, name, 1500, CLOCK.deadline(AMPLE), vlan_aware=False, forwards=False)
        self._stack.callback(tool, *closed_network.removal(name), within=self.space, check=False)

    def set_available(self, mebibytes: int) -> None:
        """Overwrite the file in place, because it is mounted, and never leave it empty."""
        with (self.folder / "meminfo").open("r+") as file:
            file.write(f"MemTotal:       {64 << 20:9} kB\nMemAvailable:   {mebibytes << 10:9} kB\n")

    def spawn(self, space: str, *words: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(["ip", "netns", "exec", space, *words], stdout=subprocess.PIPE, text=True)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def _ssh(self, command: str, input: bytes | None = None) -> object:
        line = command.replace("python3", sys.executable, 1)
        words = ["ip", "netns", "exec", self.space, "sh", "-c", MOUNTS, str(self.folder), line]
        done = subprocess.run(words, input=input or b"", capture_output=True, timeout=AMPLE, check=False)
        return printed(done.stdout.decode(), done.returncode, done.stderr.decode())

    @staticmethod
    def ip(space: str, commands: str) -> None:
        for command in commands.split("; "):
            tool("ip", "-n", space, *command.split())
