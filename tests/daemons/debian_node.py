"""A lab machine with a kernel of its own: Debian 13 in QEMU, with the real systemd, udev and sshd.

It has what the host's kernel may lack: netem, bonds, VLANs, an iSCSI initiator and multipath. Its CPU is emulated.
"""

import os
import shlex
import shutil
import stat
import subprocess
import sys
import time
import uuid
import zlib
from collections.abc import Mapping
from pathlib import Path

import pytest
from clusters import CLOCK, Cluster, eventually, give_sshd, host_key
from container import dying_with_us
from debian_image import image
from lab import AMPLE, BULK, Lab, Machine, tool

from pytest_pveha.base.clock import READ

TOOLS = ("qemu-system-x86_64", "qemu-img", "busybox", "cpio", "mke2fs", "ssh", "ssh-keygen")
"""What the host needs for such a node."""
BOOTING = 300.0
KERNEL_LINE = (
    "console=ttyS0 quiet panic=1 net.ifnames=0 mitigations=off nokaslr tsc=reliable no_timer_check "
    "cryptomgr.notests init_on_alloc=0 audit=0 lsm=capability systemd.show_status=error norandmaps"
)
"""QEMU reuses translated code only at the same address: ``norandmaps`` makes commands thrice as fast."""
INIT = """#!/bin/busybox sh
/bin/busybox mount -t devtmpfs dev /dev
for module in /early/*.ko; do /bin/busybox insmod $module 2>/dev/null; done
/bin/busybox mount -t ext4 /dev/vda /disk
/bin/busybox cp -a /files/. /disk/
{network}
/bin/busybox mount --move /dev /disk/dev
exec /bin/busybox switch_root /disk /sbin/init
"""


def be_patient(patch: pytest.MonkeyPatch) -> None:
    """Let the product wait a minute for a reply: an emulated CPU on a busy host may need more than ``clock.READ``."""
    for name, module in list(sys.modules.items()):
        if name.startswith("pytest_pveha.") and vars(module).get("READ") is READ:
            patch.setattr(module, "READ", AMPLE)


class DebianNode(Machine):
    """A machine whose NICs (eth0, eth1 …) are taps in the lab's switch; it needs one in ``mgmt``.

    Its disk outlives its power. What a test writes to ``path()`` is copied onto the disk at every start.
    """

    def __init__(self, lab: Lab, name: str, addresses: Mapping[str, str], key: Path) -> None:
        self.name = name
        self.namespace = lab.switch
        self.addresses = {network: address.partition("/")[0] for network, address in addresses.items()}
        self._lab = lab
        self._key = key
        self._cidrs = tuple(addresses.values())
        self._image = image()
        self._folder = BULK / lab.name / name
        self._files = self._folder / "initramfs/files"
        self._processes: list[subprocess.Popen[bytes]] = []
        """QEMU, and then the SSH connection that ``run`` uses."""
        for folder in ("etc/ssh", "etc/corosync", "etc/iscsi", "usr/local/bin"):
            (self._files / folder).mkdir(parents=True)
        self.path("/etc/hostname").write_text(f"{name}\n")
        self.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n{self.addresses['mgmt']} {name}\n")
        self.path("/etc/machine-id").write_text(f"{uuid.uuid4().hex}\n")
        self.path("/etc/iscsi/initiatorname.iscsi").write_text(f"InitiatorName=iqn.1993-08.org.debian:01:{name}\n")
        give_sshd(self, key)
        backing = ("-F", "raw", "-b", str(self._image / "disk.raw"))
        tool("qemu-img", "create", "-f", "qcow2", *backing, str(self._folder / "disk.qcow2"))
        for network in addresses:
            tool("ip", "-n", lab.switch, "tuntap", "add", lab.port(name, network), "mode", "tap")
            tool("ip", "-n", lab.switch, "link", "set", lab.port(name, network), "master", network, "up")
        lab.machines[name] = self

    @property
    def running(self) -> bool:
        return bool(self._processes) and self._processes[0].poll() is None

    def start(self) -> None:
        """Boot it, and wait until systemd has started everything."""
        assert not self.running
        self.cut_power()  # the connection of a node that went down by itself
        self._spawn(self.namespace, self._qemu())

        deadline = CLOCK.deadline(BOOTING)

        def answers() -> bool:
            assert self.running, self.console()
            assert not deadline.expired(), self.console()
            if len(self._processes) == 1 or self._processes[1].poll() is not None:
                del self._processes[1:]
                self._spawn(self._lab.machines["controller"].namespace, self._ssh("-M", "-N"))
            return (self._folder / "ssh").exists()

        (self._folder / "known_hosts").write_text(f"{self.addresses['mgmt']} {host_key(self)}\n")
        eventually(answers, 2 * BOOTING)
        state = self.run("systemctl", "is-system-running", "--wait", check=False, within=BOOTING)
        assert state == "running\n", self.run("systemctl", "--failed")
        self._set_clock()

    def _set_clock(self) -> None:
        """The kernel reads its time in whole seconds, and a run refuses nodes that differ by one."""
        ahead = max(float(self.run("date", "+%s.%N")) - time.time() for _ in range(3))  # by the quickest answer
        self.run("date", "--set", f"{-ahead:+.3f} seconds")

    def cut_power(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        self._processes.clear()
        (self._folder / "ssh").unlink(missing_ok=True)

    def press_button(self) -> None:
        raise NotImplementedError("a Debian node has no power button")

    def run(self, *words: str, check: bool = True, within: float = AMPLE) -> str:
        """Return what the command printed there. It goes over ``mgmt``, by OpenSSH and not by the product's client."""
        assert self.running, f"{self.name} has no power"
        controller = self._lab.machines["controller"].namespace
        return tool(*self._ssh(), shlex.join(words), within=controller, check=check, timeout=within)

    def write(self, path: str, content: str) -> None:
        """Write a file on the running node."""
        self.run("sh", "-c", 'printf %s "$2" >"$1"', "sh", path, content)

    def console(self) -> str:
        """Return what QEMU, the kernel and the SSH connection have printed."""
        return (self._folder / "console").read_text(errors="replace")

    def _spawn(self, namespace: str, words: list[str]) -> None:
        self._processes.append(dying_with_us(["ip", "netns", "exec", namespace, *words], self._folder / "console"))

    def _ssh(self, *more: str) -> list[str]:
        return [
            "ssh", "-F", "none", "-S", str(self._folder / "ssh"), "-i", str(self._key), "-o", "BatchMode=yes",
            "-o", f"UserKnownHostsFile={self._folder}/known_hosts", "-o", "KexAlgorithms=curve25519-sha256",
            "-o", "ConnectionAttempts=60", *more, f"root@{self.addresses['mgmt']}",
        ]  # fmt: skip

    def _qemu(self) -> list[str]:
        words = [
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", "qemu64,+rdrand", "-m", "768", "-nodefaults",
            "-no-user-config", "-no-reboot", "-display", "none", "-serial", "stdio",
            "-kernel", str(self._image / "vmlinux"), "-initrd", str(self._initramfs()), "-append", KERNEL_LINE,
            "-drive", f"file={self._folder}/disk.qcow2,if=virtio,cache=unsafe",
        ]  # fmt: skip
        for number, network in enumerate(self.addresses):
            port = self._lab.port(self.name, network)
            mac = "52:54:" + zlib.crc32(port.encode()).to_bytes(4, "big").hex(":")
            words += ["-netdev", f"tap,id=n{number},ifname={port},script=no,downscript=no"]
            words += ["-device", f"virtio-net-pci,netdev=n{number},mac={mac},romfile="]
        return words

    def _initramfs(self) -> Path:
        root = self._files.parent
        if not (root / "init").exists():
            for folder in ("bin", "dev", "disk"):
                (root / folder).mkdir()
            os.mknod(root / "dev/console", stat.S_IFCHR | 0o600, os.makedev(5, 1))
            shutil.copy(shutil.which("busybox") or "", root / "bin")
            shutil.copytree(self._image / "early", root / "early")
            network = "\n".join(
                f"/bin/busybox ip address add {cidr} dev eth{number}; /bin/busybox ip link set eth{number} up"
                for number, cidr in enumerate(self._cidrs)
            )
            (root / "init").write_text(INIT.format(network=network))
            (root / "init").chmod(0o755)
        tool("sh", "-c", 'cd "$1" && find . | cpio -o -H newc --quiet >../initramfs.cpio', "sh", str(root))
        return self._folder / "initramfs.cpio"


class MixedCluster(Cluster):
    """A corosync cluster whose last node is a ``DebianNode``, with NICs in ``more`` networks after the usual three."""

    debian: DebianNode

    def __init__(
        self, lab: Lab, names: tuple[str, ...], first: int, *, key: Path, more: Mapping[str, str] | None = None
    ) -> None:
        self._last = names[-1]
        self._more = dict(more or {})
        super().__init__(lab, names, first, key=key)

    def _conf(self) -> str:
        return super()._conf().replace("to_syslog: no", "to_syslog: yes")  # for the Debian node's journal

    def _machine(self, name: str, addresses: Mapping[str, str]) -> Machine:
        if name != self._last:
            return super()._machine(name, addresses)
        self.debian = DebianNode(self.lab, name, {**addresses, **self._more}, self._key)
        return self.debian

    def _boot(self, machine: Machine) -> None:
        if machine is self.debian:
            machine.start()
            for start in self.at_boot:
                start(machine)
        else:
            super()._boot(machine)

    def run_corosync(self, machine: Machine) -> None:
        if machine is self.debian:
            machine.run("systemctl", "restart", "corosync")
        else:
            super().run_corosync(machine)

    def log(self, name: str) -> str:
        return self.debian.run("cat", "/var/log/corosync/corosync.log") if name == self._last else super().log(name)
