"""Files, folders and devices of the node that a guest's configuration names, whichever setting names them.

Sources: qemu-server 9.2.6 (QemuServer.pm, config_to_command; Memory.pm; RNG.pm), pve-container 6.1.10 (LXC/Config.pm,
the permitted ``lxc`` keys), lxc.container.conf(5), qemu(1).
"""

import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.terms.property_strings import main_value

_LXC_FILES = re.compile(r"lxc\.(?:include|seccomp\.profile|mount\.fstab)")
"""Keys whose value is a file of the node that LXC reads."""
_LXC_COMMANDS = re.compile(r"lxc\.hook\.(?:pre-start|pre-mount|mount|autodev)")
"""Keys whose value is a shell command on the node. If it fails, the container doesn't start."""
_SHELLS = frozenset({"sh", "bash", "dash"})
_OPERANDS_MUST_EXIST = frozenset({"chown", "chgrp", "chmod", "setfacl"})
_SHELL_SYNTAX = re.compile(r"[;|&<>$`*?\[{(]")
_NO_INPUT_OPTIONS = frozenset({"D", "pidfile", "qmp", "monitor", "debugcon", "trace", "append", "name", "mem-path"})
"""Options of QEMU whose argument is a file that QEMU creates, or a text for the guest."""
_CREATE_THEIR_FILE = frozenset({"file", "pty", "wav", "filter-dump"})
"""Back ends and objects of QEMU that create their file."""
_NEEDS_NO_PEER = re.compile(r"server(?:=(?:on|yes|true))?|reconnect(?:-ms)?=[1-9]\d*")
"""QEMU creates such a socket, or starts without it."""
_PATH = re.compile(
    r"(?:(?:file|(?:file\.)?filename|path|romfile|sysfsdev|hostdevice|evdev|script|helper|vhostdev|dir|data|server)="
    r"(?:file:(?://)?|fat:(?:\w+:)*|unix:)?|unix:)?(/.+)"
)
"""A part of an argument that names something for QEMU to open."""
_SYSTEM = (
    "/dev/", "/proc/", "/sys/", "/run/", "/var/run/", "/tmp/", "/etc/", "/lib/", "/usr/bin/", "/usr/lib/",
    "/usr/share/", "/usr/src/",
)  # fmt: skip
"""Each node has its own of these, and no guest keeps its data there."""
_VOLATILE = ("/run/", "/var/run/", "/tmp/", "/dev/shm/", "/sys/bus/mdev/")
"""What is here is gone after a boot, so a hook may create it before each start."""
_EVERYWHERE = frozenset(
    {"/dev/net/tun", "/dev/fuse", "/dev/kvm", "/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"}
)
"""Devices that the kernel of every node has."""
_PASSED_THROUGH = re.compile(r"vfio-pci,.*\bhost=|usb-host\b")
_PCI_ADDRESS = re.compile(
    r"(?:(?P<domain>[0-9a-f]{4,}):)?(?P<slot>[0-9a-f]{2}:[0-9a-f]{2})(?:\.(?P<function>[0-9a-f]))?"
)


@dataclass(frozen=True, slots=True)
class HostPath:
    """A path of the node that a guest needs to start."""

    path: str
    setting: str
    data: bool = False
    """Whether the guest may keep data there."""
    optional: bool = False
    """Whether the guest starts without it. It then matters only if the guest uses it now."""
    by_hook: bool = False
    """Whether a hook of the guest may create it at the start, so that its absence tells nothing."""
    is_bound: bool = False
    """Whether it is mounted into a container."""


def host_paths(config: Mapping[str, str], raw: Iterable[tuple[str, str]] = ()) -> tuple[HostPath, ...]:
    """Return the paths of its node that the guest needs.

    Args:
        config: the guest's settings.
        raw: a container's own lines for LXC, such as ``lxc.mount.entry``.
    """
    lines = list(raw)
    early_hooks = [value for key, value in lines if key in ("lxc.hook.pre-start", "lxc.hook.pre-mount")]
    hooks = "\n".join([config.get("hookscript", ""), *early_hooks]).strip()
    paths = [*_of_settings(config), *_of_arguments(config.get("args", ""), hooked=bool(hooks))]
    for key, value in lines:
        paths += _of_lxc(key, value, hooks)
    return tuple(dict.fromkeys(paths))


def passed_through(arguments: str) -> list[str]:
    """Return the node's devices that QEMU's extra arguments pass through."""
    return [word for word in _words(arguments) if _PASSED_THROUGH.match(word)]


def pci_addresses(config: Mapping[str, str]) -> dict[str, str]:
    """Return the full address of each PCI device that a VM takes without a mapping, with its setting.

    An address without a function means all functions, so the first must exist.
    """
    named = [(main_value(config[key], "host"), key) for key in _numbered_keys(config, "hostpci")]
    for word in passed_through(config.get("args", "")):
        if word.startswith("vfio-pci"):
            named.append((word.partition("host=")[2].partition(",")[0], "args"))
    addresses = {}
    for hosts, setting in named:
        for match in filter(None, map(_PCI_ADDRESS.fullmatch, hosts.lower().split(";"))):
            addresses[f"{match['domain'] or '0000'}:{match['slot']}.{match['function'] or '0'}"] = setting
    return addresses


def holds_data(folder: str) -> bool:
    """Return whether a guest may keep its data in that folder of the node."""
    return not f"{folder}/".startswith(_SYSTEM)


def _of_settings(config: Mapping[str, str]) -> Iterator[HostPath]:
    """Yield the devices and sysfs files that a node must have for the guest's devices, NUMA nodes and pinned cores."""
    yield from _container_devices(config)
    yield from _vm_devices(config)
    if config.get("numa") == "1":
        yield from _numa_nodes(config)
    if cores := _numbers(config.get("affinity", "")):  # taskset(1) only fails if none of them exists
        yield HostPath(f"/sys/devices/system/cpu/cpu{min(cores)}", "affinity")
    if "/dev/hwrng" in config.get("rng0", ""):
        yield HostPath("/dev/hwrng", "rng0")
    if re.match(r"(?:type=)?virtio-gl\b", config.get("vga", "")):
        yield HostPath("/dev/dri/renderD128", "vga")
    if config.get("amd-sev"):
        yield HostPath("/dev/sev", "amd-sev")


def _numbered_keys(config: Mapping[str, str], prefix: str) -> list[str]:
    """Return the settings that consist of ``prefix`` and a number, such as ``dev0`` and ``dev1``."""
    return sorted(filter(re.compile(rf"{prefix}\d+").fullmatch, config))


def _container_devices(config: Mapping[str, str]) -> Iterator[HostPath]:
    """Yield the devices that the settings ``devN`` give to a container, without those that every node has."""
    for key in _numbered_keys(config, "dev"):
        for part in config[key].split(","):
            path = part.removeprefix("path=")
            if path.startswith("/dev/") and path not in _EVERYWHERE:
                yield HostPath(path, key)


def _vm_devices(config: Mapping[str, str]) -> Iterator[HostPath]:
    """Yield the ports and PCI devices without which a VM doesn't start (config_to_command; PCI.pm, parse_hostpci).

    QEMU starts without a USB device, and waits until it is plugged in (USB.pm, print_usbdevice_full).
    """
    for key in _numbered_keys(config, "(?:serial|parallel)"):
        if config[key].startswith("/dev/"):
            yield HostPath(config[key], key)
    for address, setting in pci_addresses(config).items():
        yield HostPath(f"/sys/bus/pci/devices/{address}", setting)


def _numa_nodes(config: Mapping[str, str]) -> Iterator[HostPath]:
    """Yield the sysfs folder of each NUMA node to which the settings ``numaN`` bind a VM."""
    for key in _numbered_keys(config, "numa"):
        if bound := re.search(r"\bhostnodes=([\d;-]+)", config[key]):
            for number in sorted(_numbers(bound[1])):
                yield HostPath(f"/sys/devices/system/node/node{number}", key)


def _numbers(text: str) -> set[int]:
    """Return the numbers of a list like ``0,5,8-11`` (or with ``;``)."""
    numbers = set[int]()
    for part in re.split("[,;]", text):
        if match := re.fullmatch(r"(\d+)(?:-(\d+))?", part.strip()):
            numbers |= set(range(int(match[1]), int(match[2] or match[1]) + 1))
    return numbers


def _words(arguments: str) -> list[str]:
    try:
        return shlex.split(arguments) if arguments else []  # few guests have any, and shlex is slow to set up
    except ValueError:  # PVE doesn't start such a guest anywhere
        return []


def _of_arguments(arguments: str, *, hooked: bool) -> Iterator[HostPath]:
    """Yield the files that QEMU's extra arguments name, without those that QEMU creates.

    ``hooked`` says whether the guest has a hook, which may create sockets and volatile files before the start.
    """
    words = _words(arguments)
    for previous, word in zip(["", *words], words, strict=False):
        parts = word.split(",")
        option = previous.lstrip("-")
        listens = option == "vnc" and "reverse" not in word
        if (
            option in _NO_INPUT_OPTIONS
            or listens
            or parts[0] in _CREATE_THEIR_FILE
            or any(map(_NEEDS_NO_PEER.fullmatch, parts))
        ):
            continue  # QEMU creates this file or socket itself, or starts without it
        is_socket = parts[0] == "socket" or parts[0].startswith("unix:")
        for match in filter(None, map(_PATH.fullmatch, parts)):
            yield HostPath(match[1], "args", by_hook=hooked and (is_socket or match[1].startswith(_VOLATILE)))


def _of_lxc(key: str, value: str, hooks: str) -> Iterator[HostPath]:
    """Yield the paths that a line for LXC names outside of the container.

    Args:
        hooks: the guest's hook script, and the commands that LXC runs before it mounts anything.
    """
    if key == "lxc.mount.entry":  # as in fstab(5): source, target, type, options
        source, _, _, options = [*value.split(), "", "", "", ""][:4]
        source = source.replace(r"\040", " ")
        mount_options = set(options.split(","))
        is_bound = bool(mount_options & {"bind", "rbind"})
        has_data = is_bound and "ro" not in mount_options and holds_data(source)
        is_optional = "optional" in mount_options
        # the container starts without an optional mount, so that matters only if it has data or devices
        if source.startswith("/") and (has_data or source.startswith("/dev/") or not is_optional):
            by_hook = _made_by(hooks, source)
            yield HostPath(source, key, has_data, optional=is_optional, by_hook=by_hook, is_bound=is_bound)
    elif _LXC_FILES.fullmatch(key) and value.startswith("/"):
        yield HostPath(value, key)
    elif _LXC_COMMANDS.fullmatch(key):
        yield from (HostPath(path, key) for path in _of_command(value) if path.startswith("/"))


def _made_by(hooks: str, path: str) -> bool:
    """Return whether these hooks may create the path."""
    if path.startswith(_VOLATILE):
        return bool(hooks)
    if path.startswith("/dev/"):
        return re.search(r"modprobe|mknod|nvidia-smi", hooks) is not None
    return re.search(rf"\b(?:mkdir|mount|touch|ln)\b.*{re.escape(path)}", hooks) is not None


def _of_command(line: str) -> list[str]:
    """Return the words of a shell command that certainly must exist: its program, a script, the files of ``chown``."""
    # only the first command of a chain with && is certain to run
    is_and_chain = "||" not in line and ";" not in line
    first_command = line.partition("&&")[0] if is_and_chain else line
    words = _words(first_command) or _words(line)
    if not words:
        return []
    program, *operands = words
    name = program.rpartition("/")[2]
    if name in _SHELLS and operands[:1] == ["-c"]:
        return _of_command(" ".join(operands[1:2]))
    if any(map(_SHELL_SYNTAX.search, words)):  # we can't tell what the shell makes of the operands
        if _SHELL_SYNTAX.search(program) or re.search(r"[;|]", line):  # the line may succeed without this program
            return []
        return [program]
    if name in _OPERANDS_MUST_EXIST:
        return [program, *operands]
    return [program, *operands[:1]] if name in _SHELLS else [program]


def exists(node: Node, path: str, deadline: Deadline | None = None) -> bool:
    """Return whether that node has the path. ProtocolError if we may not look."""
    result = node.ssh.run(quote("ls", "-d", "--", path), deadline=deadline, reads=True)
    # ls(1) ends with 1 or 2 if a path is missing
    if result.exit_status not in (0, 1, 2) or b"ermission denied" in result.stderr:
        errors = result.stderr.decode(errors="replace").strip()[:200]
        raise ProtocolError(f"node {node.name}: `ls` ended with status {result.exit_status}: {errors}")
    return result.exit_status == 0
