"""What Proxmox VE 9.3 does with guests' identities and numbers (pve-guest-common: GuestIdentity.pm, GuestID.pm)."""

from base64 import b32encode

from pytest_pveha.sim.world import versions
lazy from pytest_pveha.sim.world.cluster import Cluster
lazy from pytest_pveha.sim.world.core import Core
lazy from pytest_pveha.sim.world.model import Guest, Node


def _kept_by(world: Core, node: Node) -> bool:
    return versions.has(world.version_of(node), versions.IDENTITY)


def written(world: Core, guest: Guest) -> None:
    """Update the guest's identity after a configuration write: 9.3 adds it, and older releases drop it."""
    if not _kept_by(world, world.nodes[guest.config_node]):
        guest.identity = ""
    elif not guest.identity:
        uid = b32encode(world.rng("identities").randbytes(15)).decode().lower()[:20]
        guest.identity = f"rtime={world.utc() * 1000:.0f},uid={uid}"


def shown(guest: Guest, config: dict[str, str]) -> dict[str, str]:
    """Return the configuration with the guest's own identity, in place of one from its template or backup."""
    if not guest.identity:
        return config
    others = [part for part in config.get("meta", "").split(",") if part.partition("=")[0] not in ("", "rtime", "uid")]
    return config | {"meta": ",".join([*others, guest.identity])}


def refused_target(world: Core, guest: Guest, node: Node, target: Node) -> str:
    """Return why the node doesn't even begin this migration; empty if it does."""
    if _kept_by(world, node) and not _kept_by(world, target) and (guest.identity or guest.kind == "ct"):
        needs = "keeping the guest identity requires 9.2.33 or newer"
        return f"node '{target.name}' runs Proxmox VE {world.version_of(target)}, {needs} - upgrade the node first"
    return ""


def refused_number(world: Cluster, node: Node, vmid: int) -> str:
    """Return why ``next-id`` refuses that number; empty if it doesn't. The words about the range are ours."""
    option = world.pmxcfs.store.options.get("next-id", {})
    if not (_kept_by(world, node) and option.get("enforce")):
        return ""
    if not option.get("lower", 100) <= vmid < option.get("upper", 10**6):
        return f"guest ID {vmid} is outside of the enforced range"
    return f"guest ID {vmid} was used before" if option.get("unique") and vmid in world.used_numbers else ""


def reserve(world: Core, guest: Guest) -> None:
    """Give a new guest its number, and its identity."""
    world.guests[guest.vmid] = guest
    written(world, guest)
    if guest.identity:
        world.used_numbers.add(guest.vmid)
