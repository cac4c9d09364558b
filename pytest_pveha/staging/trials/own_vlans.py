"""The VLANs that guests tag themselves, although their configuration doesn't name them. Only reads.

On a Linux bridge, a NIC without ``tag`` and ``trunks`` may use every VLAN (pve-common, Network.pm, tap_plug).
"""

from collections.abc import Collection, Iterable, Mapping

from pytest_pveha.handles.guests.guest_devices import Hardware, hardware, nics
from pytest_pveha.handles.network import learned_vlans
from pytest_pveha.handles.network.learned_vlans import LearnedVlans
from pytest_pveha.handles.node import Node
from pytest_pveha.staging.trials.survey import TrialSurvey
from pytest_pveha.terms.guest_id import GuestId


def with_own_vlans(
    survey: TrialSurvey,
    guests: Mapping[str, Hardware],
    homes: Mapping[str, str],
    announced: Iterable[tuple[str, Collection[str]]] = (),
    *,
    listens: bool = False,
) -> dict[str, Hardware]:
    """Return the guests' hardware as if ``trunks`` listed the VLANs in which their nodes have heard them.

    A bridge forgets a guest that moves or is silent, so the VLANs of the run's plan and of its trials count too.

    Args:
        announced: the name of each network of the plan, with its guests.
        listens: whether to take the seconds that bridges need which aren't VLAN aware.
    """
    known = [*announced, *((result.subject, result.guests) for result in survey.earlier if result.what == "network")]
    open_nics = {sid: _open_nics(survey, guests[sid], node) for sid, node in homes.items()}
    nodes = sorted({homes[sid] for sid, keys in open_nics.items() if keys})

    def read(node: Node) -> LearnedVlans:
        bridges = {
            (sid, key): bridge for sid in homes if homes[sid] == node.name for key, bridge in open_nics[sid].items()
        }
        on_plain_ones = [nic for nic, bridge in bridges.items() if survey.wiring[node.name].is_plain(bridge)]
        vlans = learned_vlans.read(node) if len(on_plain_ones) < len(bridges) else {}
        if on_plain_ones and listens:
            vlans |= survey.tagged_on(node, on_plain_ones)
        return vlans

    learned = survey.site.nodes.named(nodes).each(read) if nodes else {}
    completed = dict(guests)
    for sid, node in homes.items():
        config = dict(guests[sid].config)
        for key, bridge in open_nics[sid].items():
            heard = learned[node].get((str(GuestId.of(sid).number), key), set())
            vlans = (heard | _known_vlans(known, sid, bridge)) - {survey.wiring[node].untagged_vlan(bridge)}
            if vlans:
                config[key] += f",trunks={';'.join(map(str, sorted(vlans)))}"
                completed[sid] = hardware(config)
    return completed


def _open_nics(survey: TrialSurvey, guest: Hardware, node: str) -> dict[str, str]:
    """Return the key and the bridge of each NIC that may use every VLAN."""
    wiring = survey.wiring.get(node)
    if wiring is None:
        return {}
    bridges = {}
    for key, nic in nics(guest.config).items():
        names_its_vlans = nic.link.vlan or nic.trunks
        if nic.is_connected and not names_its_vlans and wiring.kind(nic.link.bridge) == "bridge":
            bridges[key] = nic.link.bridge
    return bridges


def _known_vlans(networks: Iterable[tuple[str, Collection[str]]], sid: str, bridge: str) -> set[int]:
    """Return the guest's VLANs on that bridge, among networks that are named as ``NicLink`` names them."""
    vlans = set()
    for name, guests in networks:
        its_bridge, _, vlan = name.partition(" VLAN ")
        if sid in guests and its_bridge == bridge and vlan.isdecimal():
            vlans.add(int(vlan))
    return vlans
