"""Files, folders and devices of the node that a guest's configuration names, whichever setting names them.

Sources: qemu-server 9.2.6 (QemuServer.pm, config_to_command; Memory.pm; RNG.pm), pve-container 6.1.10 (LXC/Config.pm,
the permitted ``lxc`` keys), lxc.container.conf(5), qemu(1).
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.storages import mounts

_INSIDE = ("lxc.init.", "lxc.environment", "lxc.hook.start", "lxc.rootfs.", "lxc.apparmor.raw", "lxc.devtty")
"""Keys whose paths are inside the container."""
_WRITTEN = ("lxc.log.", "lxc.console.")
"""Keys whose files LXC creates."""
_CREATED = frozenset({"-D", "-pidfile", "-qmp", "-monitor", "-debugcon"})
"""Options of QEMU whose argument names a file or socket that QEMU creates."""
_PATH = re.compile(r"(?:^|=|file://|:(?!//))(/.+)")
"""A path in a part of QEMU's arguments. What follows the scheme of another URL is none."""
_PASSED_THROUGH = re.compile(r"vfio-pci,.*\bhost=|usb-host\b")
_ELSEWHERE = frozenset({"nfs", "nfs4", "cifs", "ceph", "ocfs2", "gfs2", "tmpfs"})
"""File systems that keep no data on a disk of the node. So do those of FUSE: pmxcfs, GlusterFS, sshfs."""


@dataclass(frozen=True, slots=True)
class HostPath:
    """A path of the node that a guest needs to start."""

    path: str
    setting: str
    data: bool = False
    """Whether the guest may write there."""


def host_paths(config: Mapping[str, str], raw: Iterable[tuple[str, str]] = ()) -> tuple[HostPath, ...]:
    """Return the paths of its node that the guest needs.

    Args:
        config: the guest's settings.
        raw: a container's own lines for LXC, such as ``lxc.mount.entry``.
    """
    named = [*_of_settings(config), *_of_arguments(config.get("args", ""))]
    for key, value in raw:
        named += _of_lxc(key, value)
    return tuple(dict.fromkeys(named))


def passed_through(arguments: str) -> list[str]:
    """Return the node's devices that QEMU's extra arguments pass through."""
    return [word for word in _words(arguments) if _PASSED_THROUGH.match(word)]


def _of_settings(config: Mapping[str, str]) -> Iterator[HostPath]:
    """Yield what the node's kernel must offer for a setting, by the file that shows it."""
    if config.get("numa") == "1":
        for key in sorted(key for key in config if re.fullmatch(r"numa\d+", key)):
            bound = re.search(r"\bhostnodes=([\d;-]+)", config[key])
            for number in sorted(_numbers(bound[1])) if bound else ():
                yield HostPath(f"/sys/devices/system/node/node{number}", key)
    if cores := _numbers(config.get("affinity", "")):  # taskset(1) only fails if none of them exists
        yield HostPath(f"/sys/devices/system/cpu/cpu{min(cores)}", "affinity")
    if "/dev/hwrng" in config.get("rng0", ""):
        yield HostPath("/dev/hwrng", "rng0")
    if re.match(r"(?:type=)?virtio-gl\b", config.get("vga", "")):
        yield HostPath("/dev/dri/renderD128", "vga")
    if config.get("amd-sev"):
        yield HostPath("/dev/sev", "amd-sev")


def _numbers(text: str) -> set[int]:
    """Return the numbers of a list like ``0,5,8-11`` (or with ``;``)."""
    numbers = set[int]()
    for part in re.split("[,;]", text):
        if match := re.fullmatch(r"(\d+)(?:-(\d+))?", part.strip()):
            numbers |= set(range(int(match[1]), int(match[2] or match[1]) + 1))
    return numbers


def _words(arguments: str) -> list[str]:
    try:
        return shlex.split(arguments)
    except ValueError:  # PVE doesn't start such a guest anywhere
        return []


def _of_arguments(arguments: str) -> Iterator[HostPath]:
    """Yield the files that QEMU's extra arguments name, without those that QEMU creates."""
    words = _words(arguments)
    for before, word in zip(["", *words], words, strict=False):
        parts = word.split(",")
        created = before in _CREATED or {"server", "server=on"} & {*parts} or word.startswith(("file:", "file,"))
        for part in parts if not created else ():
            if not part.startswith(("logfile=", "mem-path=")) and (match := _PATH.search(part)):
                yield HostPath(match[1], "args")


def _of_lxc(key: str, value: str) -> Iterator[HostPath]:
    """Yield the paths that a line for LXC names outside of the container."""
    if key == "lxc.mount.entry":  # as in fstab(5): source, target, type, options
        source, _, _, options = [*value.split(), "", "", "", ""][:4]
        words = set(options.split(","))
        if source.startswith("/"):
            written = bool(words & {"bind", "rbind"}) and "ro" not in words
            if written or "optional" not in words:
                yield HostPath(source, key, written)
    elif not key.startswith((*_INSIDE, *_WRITTEN)):
        for word in value.split():
            if word.startswith("/"):
                yield HostPath(word, key)


def exists(node: Node, path: str, deadline: Deadline) -> bool:
    """Return whether that node has the path. ProtocolError if we may not look."""
    result = node.ssh.run(quote("ls", "-d", "--", path), deadline=deadline, reads=True)
    # ls(1) ends with 1 or 2 if a path is missing
    if result.exit_status not in (0, 1, 2) or b"ermission denied" in result.stderr:
        errors = result.stderr.decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node.name}: `ls` ended with status {result.exit_status}: {errors}")
    return result.exit_status == 0


def on_own_disk(node: Node, path: str, deadline: Deadline) -> bool:
    """Return whether the path's data is on a disk of that node, by what is mounted there."""
    if path.startswith(("/dev/", "/proc/", "/sys/", "/run/")):
        return False
    above = [
        mount
        for mount in mounts(node.command(deadline, "cat", "/proc/mounts"))
        if f"{path.rstrip('/')}/".startswith(f"{mount.target.rstrip('/')}/")
    ]
    kind = max(above, key=lambda mount: len(mount.target)).type if above else ""
    return kind not in _ELSEWHERE and not kind.startswith("fuse")
