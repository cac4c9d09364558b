"""Describe the HA guests: their tiers, and how to see from outside that they answer."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from ipaddress import ip_address
from itertools import chain, product
from typing import Any

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import PvehaError, SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.cli.describe.applications import Proposal, proposal
from pytest_pveha.cli.describe.draft import Draft
from pytest_pveha.cli.describe.forwards import Place
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.yaml_text import in_line
from pytest_pveha.handles.cluster.cluster import Rules
from pytest_pveha.handles.json_reply import JsonObject, some_rows
from pytest_pveha.handles.network.port_probe import knock
from pytest_pveha.handles.network.used_servers import reported
from pytest_pveha.handles.wire.ping import pinged
from pytest_pveha.handles.wire.pve_api import api_path
from pytest_pveha.terms.guest_id import GuestId

PORTS = (443, 80, 8443, 8080, 5432, 3306, 1433, 6379, 389, 636, 445, 25, 993, 53, 3389, 8000, 3000, 9000)
"""Ports of usual applications, in the order of preference. Not port 22: fail2ban and OpenSSH 9.8 block addresses
that don't log in."""
MOST_COMMANDS = 20
MOST_PAGES = 100
"""Probes of applications that are written. Many more would slow this machine down, which looks like an outage."""
_KNOCKING = 2.0
_PINGING = 2.0
"""Seconds for answers."""
_MAC = re.compile(r"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}")
GOLD = "gold"
SILVER = "silver"

_PORTS_AT_ONCE = 256


def guests(source: Source, draft: Draft) -> None:
    """Put each guest that HA keeps running into the draft, with its name, tier, preferred node and tried probes."""
    with draft.reading("guests"):
        tested = source.tested()
        name_counts = Counter(source.guests[sid].name for sid in tested)
        addresses = {sid: sorted(_addresses(source, sid), key=_first_v4) for sid in tested}
        open_ports = _listening(source, addresses)  # guest → each port, with where this machine reaches it
        tried = in_parallel(tested, lambda sid: proposal(open_ports[sid], source.clock))
        proposals = affordable({sid: found for sid, found in tried.items() if found})
        preferred_nodes = _homes(source.ha)
        for sid in tested:
            if name_counts[source.guests[sid].name] == 1 and source.guests[sid].name:
                draft.put("guests", sid, "name", value=source.guests[sid].name)
            _tier(source, draft, sid)
            if sid in preferred_nodes:
                draft.put("guests", sid, "preferred_node", value=preferred_nodes[sid])
            first_open = next((place for _, place in open_ports[sid]), None)
            _probes(source, draft, sid, addresses[sid], first_open, proposals.get(sid))


def _listening(source: Source, addresses: Mapping[str, list[str]]) -> dict[str, list[tuple[int, Place]]]:
    """Return each guest's open ports in the order of ``PORTS``, each with the place at which we reach it."""
    reached = {}
    for address, port in product(chain.from_iterable(addresses.values()), PORTS):
        if (place := source.access.forwards.to(address, port)) is not None:
            reached[address, port] = place
    answering = _open_ports(reached.values(), source.clock, _KNOCKING)
    listening: dict[str, list[tuple[int, Place]]] = {sid: [] for sid in addresses}
    for sid, guest_addresses in addresses.items():
        for port, address in product(PORTS, guest_addresses):
            if reached.get((address, port)) in answering:
                listening[sid].append((port, reached[address, port]))
    return listening


def as_rules(draft: Draft, *, keep_list: bool) -> None:
    """Add ``find_guests`` to the draft, by whose rules each run finds the HA guests and their tiers itself.

    Unless ``keep_list``, the list of guests then keeps only the containers that are probed over the network.
    """
    draft.put("find_guests", "tier", value=GOLD)
    if draft.get("objectives", "tiers", SILVER):
        draft.put("find_guests", "rules", value=[{"replicated": True, "tier": SILVER}])
    if keep_list:
        return
    for sid, guest in draft.data.pop("guests", {}).items():
        # A container's shell responds before its services do, so only a probe from outside can time its boot.
        is_probed_from_outside = any(probe.keys() - {"agent", "process"} for probe in guest.get("probes", ()))
        if GuestId.of(sid).is_container and is_probed_from_outside:
            if "name" in guest:
                draft.put("guests", sid, "found_as", value=guest["name"])
            draft.put("guests", sid, "probes", value=guest["probes"])


def affordable(proposals: Mapping[str, Proposal]) -> dict[str, Proposal]:
    """Return the proposed probes, limited to as many commands and pages as this machine can ask regularly.

    Further ones get a condition (``but``), so the inventory only mentions them in a comment.
    """
    remaining = {"command": MOST_COMMANDS, "http": MOST_PAGES}
    kept = {}
    for sid, proposed in proposals.items():
        (kind,) = proposed.probe
        remaining[kind] -= not proposed.but  # one with a condition isn't run, so it doesn't count
        kept[sid] = (
            proposed if proposed.but or remaining[kind] >= 0 else replace(proposed, but="if this machine can take more")
        )
    return kept


def _addresses(source: Source, sid: str) -> frozenset[str]:
    """Return the addresses of the guest's network cards: those in its configuration, and those that it reports."""
    try:
        macs_and_ips = source.cluster.guest_addresses(sid, source.guests[sid].node, source.deadline())
    except SiteError:
        return frozenset()
    macs = {address for address in macs_and_ips if _MAC.fullmatch(address)}
    try:
        cards = _cards(source, sid)
    except SiteError:  # without an agent a VM reports none
        cards = []
    # a guest's own bridges, like docker0, have addresses that lead elsewhere from here
    real_cards = [
        card for card in cards if (card.word("hardware-address", "") or card.word("hwaddr", "")).lower() in macs
    ]
    return (macs_and_ips - macs).union(*(reported(dict(card.values)) for card in real_cards))


def _cards(source: Source, sid: str) -> list[JsonObject]:
    """Return the network cards that a running guest reports."""
    kind, number = GuestId.of(sid)
    below = ("qemu", number, "agent", "network-get-interfaces") if kind == "vm" else ("lxc", number, "interfaces")
    path = api_path("nodes", source.guests[sid].node, *below)
    reply = source.api.get(path, deadline=source.deadline()).value
    return some_rows(reply.get("result") if isinstance(reply, dict) else reply, f"GET {path}")


def _first_v4(address: str) -> tuple[int, str]:
    return ip_address(address).version, address


def _tier(source: Source, draft: Draft, sid: str) -> None:
    """Guess the guest's tier: silver, which is then defined too, if its disks are only replicated; otherwise gold."""
    disks = source.disks_of(sid)
    is_replicated = any(job.vmid == GuestId.of(sid).vmid for job in source.jobs.values())
    if is_replicated and not all(disk.shared for disk in disks):
        draft.put("guests", sid, "tier", value=SILVER, guess="its disks are replicated, not shared")
        max_age = draft.get("replication", "max_age") or "30 min"
        tier: dict[str, Any] = {"rto": "10 min", "rpo": max_age}
        draft.put("objectives", "tiers", SILVER, value=tier, guess="what you promise for guests on replicated disks")
    else:
        draft.put("guests", sid, "tier", value=GOLD, guess="how much it matters")


def _probes(
    source: Source, draft: Draft, sid: str, addresses: list[str], first_open: Place | None, proposed: Proposal | None
) -> None:
    """Put a guest's probes into the draft: its application, a port or a ping, its agent, or else only its process.

    ``proposed`` is the probe of an application that was recognised. With a condition (``but``), it is only mentioned.
    """
    probes: list[dict[str, Any]] = []
    guess = ""
    if first_open is not None:
        host, port = first_open
        probes.append({"tcp": {"host": host, "port": port}})
        guess = "the first open port of a usual application"
    elif echo := next((address for address in addresses if _echoes(source, address)), None):
        probes.append({"icmp": {"host": echo}})
        guess = "no port of a usual application is open; name the port that its users need"
    if proposed is not None and not proposed.but:
        replaces_port_probe = proposed.alone and proposed.place == first_open
        probes = [proposed.probe] if replaces_port_probe else [*probes, proposed.probe]
        guess = f"{proposed.application} answers there"
        if "command" in proposed.probe:
            guess += f"; the machine that runs the tests needs {proposed.probe['command']['run'][0]}"
    if _agent_answers(source, sid):
        probes.append({"agent": True})
    if not probes:
        probes.append({"process": True})
        guess = "no port or agent responds, so only its process is observed; name the port that its users need"
    elif not guess:
        guess = "it has no open port that this machine reaches; name the port that its users need"
    if proposed is not None and proposed.but:
        guess += f". To ask {proposed.application}, add {in_line(proposed.probe)} {proposed.but}"
    draft.put("guests", sid, "probes", value=probes, guess=guess)


def _echoes(source: Source, address: str) -> bool:
    if source.access.forwards.places:  # a port forwarder forwards no pings
        return False
    try:
        return pinged(address, source.clock, source.clock.deadline(_PINGING))
    except PvehaError:
        return False


def _agent_answers(source: Source, sid: str) -> bool:
    """Return whether a VM's guest agent answers. A container needs none."""
    if GuestId.of(sid).is_container:
        return True
    path = api_path("nodes", source.guests[sid].node, "qemu", GuestId.of(sid).number, "agent", "ping")
    try:
        source.api.query(path, deadline=source.deadline())
    except SiteError:
        return False
    return True


def _homes(ha: Rules) -> dict[str, str]:
    """Return the node that an HA rule or group prefers for a guest, for guests that return to it by themselves."""
    node_list_by_sid: dict[str, str] = {}  # nodes with their priorities, as in "pve1:2,pve2:1"
    for rule in ha.followed.values():
        if rule.get("type") == "node-affinity":
            node_list_by_sid |= dict.fromkeys(rule.get("resources", "").split(","), rule.get("nodes", ""))
    for sid, resource in ha.resources.items():
        group = (ha.groups or {}).get(resource.get("group", ""))
        if group is not None and group.get("nofailback") not in ("1", "true"):
            node_list_by_sid[sid] = group.get("nodes", "")
    return {
        sid: home
        for sid, nodes in node_list_by_sid.items()
        if (home := _best(nodes)) and ha.resources.get(sid, {}).get("failback", "1") != "0"
    }


def _best(nodes: str) -> str:
    """Return the only node with the highest priority of ``n1:2,n2``; empty if there are several."""
    priorities = {node: int(priority or 0) for node, _, priority in (word.partition(":") for word in nodes.split(","))}
    best = [node for node, priority in priorities.items() if priority == max(priorities.values())]
    return best[0] if len(best) == 1 else ""


def _open_ports(places: Iterable[Place], clock: Clock, seconds: float) -> frozenset[Place]:
    """Return the places that accept a connection within that time. Each is tried once."""
    wanted = list(dict.fromkeys(places))
    found = set[Place]()
    for start in range(0, len(wanted), _PORTS_AT_ONCE):
        found |= _knock_at_once(wanted[start : start + _PORTS_AT_ONCE], clock, seconds)
    return frozenset(found)


def _knock_at_once(places: list[Place], clock: Clock, seconds: float) -> set[Place]:
    """Connect to all these places at the same time, and return those that accept within ``seconds``."""
    tried = {place: knock(clock, *place) for place in places}
    sockets = {place: attempt[0] for place, attempt in tried.items() if attempt is not None}
    try:
        port_by_descriptor = {sock.fileno(): port for (_, port), sock in sockets.items()}
        decided = clock.connected(port_by_descriptor, clock.now().mono + round(seconds * SECOND))
        return {
            place for place, sock in sockets.items() if sock.fileno() in decided and decided[sock.fileno()].connected
        }
    finally:
        for sock in sockets.values():
            sock.close()
