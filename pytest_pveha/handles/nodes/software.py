"""What an update of a node changes: packages, kernel, firmware, watchdog driver, names of NICs, new errors.
And which programs a node lacks.

The paths are those of the kernel's DMI and watchdog classes (Documentation/ABI/testing/sysfs-class-watchdog).
"""

import json
import re
from collections.abc import Collection
from contextlib import suppress
from typing import Any, Final

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.json_reply import JsonObject, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.handles.nodes.logs import kinds_of_lines
from pytest_pveha.handles.shell import ShellLine, quote
from pytest_pveha.handles.shell_reading import Reading, printed, succeeds, whatever_printed
from pytest_pveha.handles.wire import redaction
from pytest_pveha.terms.packages import Program
from pytest_pveha.terms.versions import version_numbers
from pytest_pveha.terms.watched_packages import ALL_LINKS, NIC_NAME, NICS, PACKAGES

_WEEK: Final = 7 * 86400
_MOST_LINES: Final = 500
_MOST_KINDS: Final = 50
_CONTROLLER: Final = re.compile(r"^\S+ (?:02\w\w|0c04|01(?!08)\w\w): (\w{4}:\w{4})", re.MULTILINE)
"""A NIC, or a controller of Fibre Channel or of disks, by its class in pci.ids. NVMe drives don't count."""


def _errors(seconds: int) -> ShellLine:
    span = (f"--since=-{_WEEK}s", "-n", str(_MOST_LINES))
    return quote("timeout", str(seconds), "journalctl", "-o", "short-unix", "--no-pager", "-p", "err", *span)


_INSTALLED = whatever_printed("dpkg-query", "-W", "-f", "${Package} ${Version}\\n")
_WITH_PLUGINS = whatever_printed("dpkg-query", "-S", "/usr/share/perl5/PVE/Storage/Custom")
"""The packages with files in the folder from which Proxmox loads storage plugins (pve-storage, PVE/Storage.pm)."""
_KERNEL = printed("uname", "-r")
_FIRMWARE = printed("cat", "/sys/class/dmi/id/bios_version")
_MODEL = printed("cat", "/sys/class/dmi/id/product_name")
_PROCESSORS = printed("grep", "^model name", "/proc/cpuinfo")
_DEVICES = printed("lspci", "-n")  # pve-manager depends on pciutils
_LINKS = printed("ip", "-j", "-d", "link", "show")
_ERRORS: Reading[str] = Reading(_errors, lambda node, result: result.stdout.decode(errors="replace"))


def installed(node: Node) -> dict[str, str]:
    """Return the version of each package that the node has. Raises SiteError."""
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
    of_hardware = (_FIRMWARE, *watchdog.READINGS, _MODEL, _PROCESSORS, _DEVICES, _LINKS)
    replies = node.ask_all(deadline, _INSTALLED, _WITH_PLUGINS, _KERNEL, *of_hardware, _ERRORS)
    versions: dict[str, Any] = {"packages": _watched(replies.of(_INSTALLED), replies.of(_WITH_PLUGINS))}
    for name, reading in (("kernel", _KERNEL), ("firmware", _FIRMWARE)):
        with suppress(ProtocolError):
            versions[name] = replies.of(reading).strip()
    if driver := watchdog.named_in(replies):
        versions["watchdog"] = driver
    with suppress(ProtocolError, ValueError):
        links = some_rows(json.loads(replies.of(_LINKS)), f"node {node.name}: its links")
        versions[NICS] = " ".join(sorted(link.word("ifname") for link in links if _is_nic(link)))
        versions[ALL_LINKS] = versions[NICS]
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


def _watched(listing: str, plugin_owners: str) -> dict[str, str]:
    """Return the versions of the packages that a recovery depends on. ``plugin_owners`` is like "a, b: /path"."""
    watched = PACKAGES.union(plugin_owners.partition(": ")[0].split(", "))
    return {name: version for name, version in _packages(listing).items() if name in watched or name.endswith("-dkms")}


def _is_nic(link: JsonObject) -> bool:
    """Return whether a row of ``ip -j -d link show`` is a physical NIC.

    Like Proxmox, we take an Ethernet link without a kind, or go by its name (pve-common, Network/Interfaces.pm). The
    name counts only for InfiniBand and for the veth of a node that is a container, because a VNet may have any name.
    """
    if kind := link.part("linkinfo").word("info_kind", ""):
        return kind in ("veth", "ipoib") and bool(NIC_NAME.fullmatch(link.word("ifname")))
    return link.word("link_type", "") in ("ether", "infiniband")


def _packages(listing: str) -> dict[str, str]:
    rows = [line.split(" ") for line in listing.splitlines()]
    return {row[0]: row[1] for row in rows if len(row) == 2 and row[1]}


def missing_programs(node: Node, programs: Collection[Program], deadline: Deadline | None = None) -> list[Program]:
    """Return those of the programs that the node lacks. That takes one request. Raises SiteError."""
    readings = {name: succeeds("command", "-v", name) for program in programs for name in program.names}
    answers = node.ask_all(deadline, *readings.values())
    return [program for program in programs if not any(answers.of(readings[name]) for name in program.names)]
