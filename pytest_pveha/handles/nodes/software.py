"""What an update of a node changes: packages, kernel, firmware, watchdog driver, names of network cards, new errors.

The paths are those of the kernel's DMI and watchdog classes (Documentation/ABI/testing/sysfs-class-watchdog).
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Final

from pytest_pveha.clock import Deadline
from pytest_pveha.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.logs import kinds_of_lines
from pytest_pveha.handles.nodes.watchdog import IDENTITY
from pytest_pveha.handles.shell import ShellLine, quote
from pytest_pveha.handles.shell_reading import Reading, printed
from pytest_pveha.handles.wire import redaction
from pytest_pveha.terms.versions import version_numbers
from pytest_pveha.terms.watched_packages import PACKAGES

_WEEK: Final = 7 * 86400
_MOST_LINES: Final = 500
_MOST_KINDS: Final = 50
_MADE_BY_PROXMOX: Final = re.compile(r"lo|tap.*|veth.*|fw(?:br|ln|pr).*|vmbr.*|bond\d+|dummy.*|wg.*|vxlan.*|.*[.@].*")
_CONTROLLER: Final = re.compile(r"^\S+ (?:02\w\w|0c04|01(?!08)\w\w): (\w{4}:\w{4})", re.MULTILINE)
"""A NIC, or a controller of Fibre Channel or of disks, by its class in pci.ids. NVMe drives don't count."""
_CARD: Final = re.compile(r"^\d+: (\S+?):.*link/(?:ether|infiniband)", re.MULTILINE)


def _whatever(*words: str) -> Reading[str]:
    """Return a reading of a command's output, whatever its status."""
    line = quote(*words)
    return Reading(lambda _: line, lambda node, result: result.stdout.decode(errors="replace"))


def _errors(seconds: int) -> ShellLine:
    span = (f"--since=-{_WEEK}s", "-n", str(_MOST_LINES))
    return quote("timeout", str(seconds), "journalctl", "-o", "short-unix", "--no-pager", "-p", "err", *span)


_INSTALLED = _whatever("dpkg-query", "-W", "-f", "${Package} ${Version}\\n", *PACKAGES)  # fails if one is missing
_KERNEL = printed("uname", "-r")
_FIRMWARE = printed("cat", "/sys/class/dmi/id/bios_version")
_WATCHDOG = printed("cat", IDENTITY)
_MODEL = printed("cat", "/sys/class/dmi/id/product_name")
_PROCESSORS = printed("grep", "^model name", "/proc/cpuinfo")
_DEVICES = printed("lspci", "-n")  # pve-manager depends on pciutils
_LINKS = printed("ip", "-o", "link", "show")
_ERRORS: Reading[str] = Reading(_errors, lambda node, result: result.stdout.decode(errors="replace"))


def installed(node: Node) -> dict[str, str]:
    """Return the version of each watched package that the node has. Raises SiteError."""
    return _packages(node.ask_all(None, _INSTALLED).of(_INSTALLED))


def for_migrations(node: Node) -> list[tuple[int, ...]]:
    """Return the versions of the node's QEMU, qemu-server, pve-manager and running kernel. Raises SiteError."""
    replies = node.ask_all(None, _INSTALLED, _KERNEL)
    versions = _packages(replies.of(_INSTALLED))
    packages = [versions.get(name, "") for name in ("pve-qemu-kvm", "qemu-server", "pve-manager")]
    return [version_numbers(version) for version in (*packages, replies.of(_KERNEL))]


def read(node: Node, deadline: Deadline | None = None) -> dict[str, Any]:
    """Return what the node runs, in one session. What it doesn't say is missing.

    ``packages`` is a dict of versions, ``errors`` a list of the kinds of errors in its log of the last week, and every
    other value a few words.

    Raises:
        SiteError: the node doesn't answer.
    """
    replies = node.ask_all(
        deadline, _INSTALLED, _KERNEL, _FIRMWARE, _WATCHDOG, _MODEL, _PROCESSORS, _DEVICES, _LINKS, _ERRORS
    )
    versions: dict[str, Any] = {"packages": _packages(replies.of(_INSTALLED))}
    for name, reading in (("kernel", _KERNEL), ("firmware", _FIRMWARE), ("watchdog", _WATCHDOG)):
        with suppress(ProtocolError):
            versions[name] = replies.of(reading).strip()
    with suppress(ProtocolError):
        links = _CARD.findall(replies.of(_LINKS))
        versions["network cards"] = " ".join(sorted(name for name in links if not _MADE_BY_PROXMOX.fullmatch(name)))
    with suppress(ProtocolError):
        processor = replies.of(_PROCESSORS).partition("\n")[0].partition(":")[2]
        controllers = " ".join(sorted(set(_CONTROLLER.findall(replies.of(_DEVICES)))))
        versions["hardware"] = "; ".join(part.strip() for part in (replies.of(_MODEL), processor, controllers))
    versions["errors"] = kinds_of_lines(redaction.scrub(replies.of(_ERRORS)))[:_MOST_KINDS]
    return versions


def every_version(node: Node) -> dict[str, str]:
    """Return the version of every package, and of the running ``kernel``. Raises SiteError."""
    everything = printed("dpkg-query", "-W", "-f", "${Package} ${Version}\\n")
    replies = node.ask_all(None, everything, _KERNEL)
    return {**_packages(replies.of(everything)), "kernel": replies.of(_KERNEL).strip()}


def unfinished_packages(node: Node) -> list[str]:
    """Return the packages that dpkg has begun to install or remove, and hasn't finished (dpkg(1)). Raises SiteError."""
    states = printed("dpkg-query", "-W", "-f", "${Package} ${Status}\\n")
    rows = [line.split() for line in node.ask_all(None, states).of(states).splitlines()]
    return [row[0] for row in rows if row and row[-1] not in ("installed", "config-files", "not-installed")]


def pending_packages(node: Node) -> int:
    """Return how many packages a full upgrade would install, by the lists that the node has. Raises SiteError.

    Proxmox refreshes the lists daily (pve-daily-update.timer). With ``-s``, apt takes no lock and changes nothing.
    """
    simulation = printed("apt-get", "-s", "dist-upgrade")
    return sum(line.startswith("Inst ") for line in node.ask_all(None, simulation).of(simulation).splitlines())


def _packages(listing: str) -> dict[str, str]:
    rows = [line.split(" ") for line in listing.splitlines()]
    return {row[0]: row[1] for row in rows if len(row) == 2 and row[1]}
