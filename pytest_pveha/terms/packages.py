"""Programs that we run on nodes, their Debian packages, and our own extras."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

FENCE_PACKAGE = "fence-agents-NAME (such as fence-agents-pve; before Debian 13: fence-agents)"
"""On Debian 13, fence-agents 4.16.0-3 depends on every agent, and pulls gigabytes."""


def extra_advice(extra: str) -> str:
    """Return how to install one of this package's extras. The package is installed from a clone."""
    return (
        f'In your clone of pytest-pveha, run: uv tool install --with-executables-from pytest ".[{extra}]" '
        f'(in a virtual environment: pip install ".[{extra}]")'
    )


@dataclass(frozen=True, slots=True, order=True)
class Program:
    """A program that is neither part of Proxmox VE nor of an essential package of Debian."""

    name: str
    package: str = ""
    """Empty if we don't know it."""
    instead: tuple[str, ...] = ()
    """Other programs, each of which does as well."""

    @property
    def names(self) -> tuple[str, ...]:
        return (self.name, *self.instead)

    def __str__(self) -> str:
        return " or ".join(self.names)


CURL: Final = Program("curl", "curl")
IP: Final = Program("ip", "iproute2")
IPMITOOL: Final = Program("ipmitool", "ipmitool")
PACKET_FILTER: Final = Program("nft", "nftables", instead=("iptables",))
PGREP: Final = Program("pgrep", "procps")
PKILL: Final = Program("pkill", "procps")
SYSTEMD_RUN: Final = Program("systemd-run", "systemd")
TC: Final = Program("tc", "iproute2")

PROGRAMS: Final = (CURL, IP, IPMITOOL, PACKET_FILTER, PGREP, PKILL, SYSTEMD_RUN, TC)


def program_named(name: str) -> Program:
    """Return that program, with its package if we know it."""
    return next((program for program in PROGRAMS if program.name == name), Program(name))


def install_command(packages: Iterable[str]) -> str:
    return f"apt-get install {' '.join(sorted(set(packages)))}"


def install_lines(packages: Mapping[str, Collection[str]]) -> list[str]:
    """Return one command that installs what any of these nodes lacks, with its heading; nothing if none does."""
    if not (nodes := [name for name, lacking in packages.items() if lacking]):
        return []
    command = install_command(package for name in nodes for package in packages[name])
    return [f"The tests need more packages. Run this as root on {', '.join(nodes)}:", f"  {command}"]
