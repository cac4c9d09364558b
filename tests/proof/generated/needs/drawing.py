"""Draw a small lived-in site whose guests need each other, and slow each other's boots.

One or two HA guests are name servers, which most guests ask, and a quarter of the running VMs have no agent. All of
that has its own random streams, and comes on top of what ``lived_in_site`` draws. Each site has backups, because only a
copy can show a need. Quick boots of nodes and a smaller database save CPU time. With so few guests, the nodes would be
very small, so most get more memory.
"""

from collections.abc import Collection, Sequence
from random import Random

from tests.proof.generated import lived_in_site
from tests.proof.generated.healthy_site import Block, Site, weighted
from tests.proof.generated.lived_in_site import DATABASE, LivedInSite

OUTSIDE = ("192.0.2.50", "198.51.100.7")
"""Machines that don't fail with a node, such as a NAS."""
_FORWARDER = "203.0.113.53"
_DNS: tuple[Block, ...] = ({"port": 53}, {"port": 53, "protocol": "udp"})
_OF_ONE_NODE = frozenset({"usb0", "hostpci0", "serial0", "sata5"})
_LARGEST_DISK = 250
_NEWER_SERVICES: dict[str, Block] = {
    "udp": {"port": 161, "protocol": "udp"},
    "worker": {"port": 0},
    "docker": {"port": 8081, "held_by": "docker"},
    "high port": {"port": 50000},
    "random port": {"port": 55000, "random_port": True},
    "not enabled": {"port": 9100, "starts": "by hand"},
}
_STARTED_BY_HAND: tuple[Block, ...] = (
    {"port": 9100, "starts": "by hand"},
    {"port": 9100, "starts": "in a session"},
    {"port": 0, "held_by": "docker", "starts": "by hand"},
)


def draw(seed: int) -> LivedInSite:
    drawn = lived_in_site.draw(seed, counts=(8, 16))
    site = drawn.site
    site.blocks.setdefault("backup", {"storage": "backups"})
    site.simulator.setdefault("backup", {"space": f"{2 * sum(drawn.disks.values())} GiB"})
    site.simulator["boot_seconds"] = 60
    gib = int(site.simulator["node_memory"].split()[0]) * Random(f"more memory {seed}").choice((1, 1.5, 2))
    site.simulator["node_memory"] = f"{round(gib)} GiB"
    site.simulator["boots_slow_down"] = Random(f"crowded boots {seed}").choice((0.0, 0.1, 0.25, 0.5))
    name_servers = _name_servers(site, Random(f"name servers {seed}"))
    _needs(site, name_servers, Random(f"needs {seed}"))
    _harmless_requests(site, Random(f"harmless requests {seed}"))
    _lookups(site, [server["id"] for server in name_servers], Random(f"lookups {seed}"))
    _newer_services(site, Random(f"newer services {seed}"))
    _agents(site, Random(f"agents {seed}"))
    return LivedInSite(site, {sid: min(gib, _LARGEST_DISK) for sid, gib in drawn.disks.items()})


def _name_servers(site: Site, chance: Random) -> list[Block]:
    """Let one or two HA guests serve names in place of their applications. They may share a node."""
    candidates = [guest for guest in site.kept_running if guest["name"] != DATABASE]
    servers = chance.sample(candidates, min(len(candidates), chance.choice((1, 2))))
    for number, server in enumerate(servers, start=1):
        server["name"] = f"ns{number}"
        server["services"] = [dict(service) for service in _DNS]
        server["also_asks"] = [_FORWARDER]
    return servers


def _lookups(site: Site, servers: Sequence[str], chance: Random) -> None:
    """Nine in ten guests ask the name servers, as these ask each other. Most of their services find needs by name."""
    for guest in site.running:
        if guest["id"] not in servers and chance.random() < 0.1:
            continue
        others = [server for server in servers if server != guest["id"]]
        guest["also_asks"] = list(dict.fromkeys([*others, *guest.get("also_asks", ())]))
        for service in guest.get("services", ()):
            if service.get("needs") and others and chance.random() < 2 / 3:
                service["name_servers"] = others


def _agents(site: Site, chance: Random) -> None:
    vms = [guest for guest in site.running if guest["id"].startswith("vm:")]
    without = chance.sample(vms, int(len(vms) / 4 + chance.random()))
    for vm in vms:
        vm["agent"] = vm not in without


def _needs(site: Site, name_servers: Sequence[Block], chance: Random) -> None:
    """Two in five applications get a need. They need only guests before them in a drawn order, so none is circular."""
    (database,) = (guest for guest in site.guests if guest["name"] == DATABASE)
    others = [guest for guest in site.kept_running if guest is not database and guest not in name_servers]
    chance.shuffle(others)
    earlier = [database]
    for guest in others:
        if chance.random() < 0.4:
            service = {"port": 8443, "needs": _machines(site, guest, earlier, chance), "late": chance.choice((0, 5))}
            service |= {"gives_up": True} if chance.random() < 0.25 else {"retry": chance.choice((1, 2, 5, 15, 30))}
            guest.setdefault("services", []).append(service)
        earlier.append(guest)


def _machines(site: Site, guest: Block, earlier: Sequence[Block], chance: Random) -> list[str]:
    """Return what the guest asks for, one after the other."""
    candidates = {
        "on its node": [other for other in earlier if other["node"] == guest["node"]],
        "on another node": [other for other in earlier if other["node"] != guest["node"]],
        "with a need of its own": [other for other in earlier if needs_of(other)],
        "without HA": [other for other in site.running if _could_join_ha(other)],
    }
    machines = {kind: [other["id"] for other in guests] for kind, guests in candidates.items() if guests}
    machines["outside"] = list(OUTSIDE)
    weights = {"on its node": 4, "on another node": 3, "with a need of its own": 3, "without HA": 1.5, "outside": 1.5}
    kinds = [weighted(chance, {kind: weights[kind] for kind in machines}) for _ in range(chance.choice((1, 1, 1, 2)))]
    return list(dict.fromkeys(chance.choice(machines[kind]) for kind in kinds))


def _could_join_ha(guest: Block) -> bool:
    return not (guest["ha"] or needs_of(guest)) and can_fail_over(guest["storage"], guest.get("settings", {}))


def can_fail_over(storage: str, settings: Collection[str]) -> bool:
    return not storage.startswith("local") and _OF_ONE_NODE.isdisjoint(settings)


def needs_of(guest: Block) -> list[str]:
    needs: list[str] = []
    for service in guest.get("services", ()):
        asked = service.get("needs", [])
        needs += [asked] if isinstance(asked, str) else asked
    return needs


def _harmless_requests(site: Site, chance: Random) -> None:
    """Some guests ask for updates, or send their metrics to another guest."""
    for guest in site.kept_running:
        if chance.random() < 0.3:
            neighbour = chance.choice([other["id"] for other in site.running if other is not guest])
            guest.setdefault("also_asks", []).append(chance.choice((neighbour, "203.0.113.80")))


def _newer_services(site: Site, chance: Random) -> None:
    for guest in site.kept_running:
        if chance.random() < 0.3:
            service = chance.choice(list(_NEWER_SERVICES.values()))
            is_linux = not guest.get("settings", {}).get("ostype", "").startswith("w")
            if service.get("starts") == "by hand" and is_linux:
                service = Random(f"started by hand {guest['id']} {guest['name']}").choice(_STARTED_BY_HAND)
            guest.setdefault("services", []).append({**service, "late": chance.choice((0, 0, 10, 30))})
