"""A year of Proxmox's updates. All but ``draw`` runs in the site's process.

By its changelog, pve-manager had a release in each of the 14 months to August 2026. The other shares are guesses.
"""

import re
from collections.abc import Sequence
from random import Random

from pytest_pveha.sim.world.model import Node
from pytest_pveha.sim.world.world import World
from tests.proof.generated.histories import changes

KERNEL = "proxmox-kernel"
_KERNELS = 4
_SHARES = {
    "qemu-server": 0.9,
    "proxmox-widget-toolkit": 0.7,
    "pve-docs": 0.6,
    "pve-container": 0.6,
    "libpve-common-perl": 0.6,
    "proxmox-backup-client": 0.6,
    "libpve-storage-perl": 0.5,
    "pve-qemu-kvm": 0.4,
    "pve-ha-manager": 0.4,
    "libpve-network-perl": 0.3,
    "libpve-access-control": 0.3,
    "libpve-rs-perl": 0.3,
    "pve-cluster": 0.25,
    "librbd1": 0.25,
    "systemd": 0.25,
    "libpve-guest-common-perl": 0.2,
    "pve-edk2-firmware": 0.2,
    "openssh-server": 0.2,
    "ifupdown2": 0.15,
    "corosync": 0.1,
}
"""The share of the months in which each package has a release."""

Release = tuple[str, ...]
"""The packages that get another version."""

_published: list[Release] = []
_booted: dict[str, int] = {}
"""How many releases each node had installed when it last booted."""


def draw(seed: int) -> list[Release]:
    """Return twelve releases, of which four have a kernel."""
    chance = Random(f"releases {seed}")
    with_kernel = chance.sample(range(12), _KERNELS)
    releases = []
    for month in range(12):
        packages = ["pve-manager", *(package for package, share in _SHARES.items() if chance.random() < share)]
        if month in with_kernel:
            packages.append(KERNEL)
        releases.append(tuple(packages))
    return releases


def subscribe(world: World) -> None:
    """Let each update of a node install the next release. Its kernel runs after the node's next boot."""
    first_kernel = world.kernel_of(next(iter(world.nodes.values())))

    def packages(first: dict[str, str], node: Node) -> dict[str, str]:
        installed = _published[: changes.updates_of(node)]
        return first | {package: _version(first[package], package, installed) for package in _SHARES}

    def pending(none: tuple[str, ...], node: Node) -> tuple[str, ...]:
        return tuple(sorted(set().union(*_published[changes.updates_of(node) :])))

    def kernel(releases: int) -> str:
        return _version(first_kernel, KERNEL, _published[:releases])

    changes.take_updates(world)
    world.points.replace("package_versions", packages)
    world.points.replace("pending_packages", pending)
    world.points.replace("running_kernel", lambda first, node: kernel(_booted.get(node.name, 0)))
    world.points.replace("kernels", lambda running, node: tuple({*running, kernel(changes.updates_of(node))}))
    world.points.on("node_booted", _boot)


def publish(world: World, release: Release) -> None:
    _published.append(release)


def install_everywhere(world: World) -> None:
    """Update all nodes without this tool. The owner's own migrations and reboots aren't played."""
    changes.upgrade(world)
    for node in world.nodes.values():
        _boot(node)


def _boot(node: Node) -> None:
    _booted[node.name] = changes.updates_of(node)


def _version(first: str, package: str, installed: Sequence[Release]) -> str:
    """Return the first version, with its last number raised for each of these releases that has the package."""
    steps = sum(package in release for release in installed)
    return re.sub(r"\d+(?=\D*$)", lambda number: str(int(number[0]) + steps), first)
