"""The addresses that guests report: a VM by its agent, a container by its network namespace.

Shapes: the REST schema of PVE 9; pve-container, LXC.pm (get_interfaces); QEMU's guest-network-get-interfaces.
"""

import re
from typing import Any

from pytest_pveha.sim.servers.api_agent import AUDIT, answering
from pytest_pveha.sim.servers.api_guests import guest_at
from pytest_pveha.sim.servers.api_registry import Call, route
from pytest_pveha.sim.world.configs import NETWORK, config_of
from pytest_pveha.sim.world.model import Guest

_VM = "/vms/{vmid}"
_MAC = re.compile(r"(?:[0-9A-F]{2}:){5}[0-9A-F]{2}")


@route("GET", "/nodes/{node}/qemu/{vmid}/agent/network-get-interfaces", AUDIT, _VM)
def of_vm(call: Call, node: str, vmid: str) -> dict[str, Any]:
    """Return the VM's network cards, if its agent answers."""
    guest, _ = answering(call, vmid)
    return {"result": _cards(call, guest, "ipv4")}


@route("GET", "/nodes/{node}/lxc/{vmid}/interfaces", ("VM.Audit",), _VM)
def of_container(call: Call, node: str, vmid: str) -> list[dict[str, Any]] | None:
    """Return the container's network cards; None if it doesn't run."""
    guest = guest_at(call, "lxc", vmid)
    if call.node.name not in guest.processes:
        return None
    cards = _cards(call, guest, "inet")
    for card in cards:  # also under the names of older versions
        address = card["ip-addresses"][0]
        card |= {"hwaddr": card["hardware-address"], "inet": f"{address['ip-address']}/{address['prefix']}"}
    return cards


def _cards(call: Call, guest: Guest, family: str) -> list[dict[str, Any]]:
    own = _MAC.search(config_of(call.world, guest).get("net0", ""))
    inside = call.world.network.guest_address(guest.vmid), 16
    probed = [(guest.address, 24)] if guest.address else []
    added: tuple[str, ...] = call.world.points.ask("floating_in_guest", (), guest)
    floating = [(address, 32) for address in added]
    cards = [("lo", "00:00:00:00:00:00", [("127.0.0.1", 8)])]
    cards += [("eth0", own[0].lower(), [inside, *probed, *floating])] if own else []
    for key, setting in sorted(config_of(call.world, guest).items()):
        if NETWORK.fullmatch(key) and key != "net0" and (mac := _MAC.search(setting)):
            cards.append((f"eth{key[3:]}", mac[0].lower(), [(call.world.network.guest_address(guest.vmid, key), 16)]))
    return [
        {
            "name": name,
            "hardware-address": mac,
            "ip-addresses": [
                {"ip-address": ip, "ip-address-type": family, "prefix": prefix} for ip, prefix in addresses
            ],
        }
        for name, mac, addresses in cards
    ]
