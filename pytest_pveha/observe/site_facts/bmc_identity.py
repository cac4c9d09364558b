"""Make sure that a BMC belongs to the node before any power command: swapped cables would cut another machine's power.

The node's operating system reads the identity of its own board, and the BMC at the inventory's address gives its own.
One match is enough, one contradiction refuses, and what two nodes have in common is no match.

The identity of this machine is needed for the interlock: it must not go down with what it breaks.
"""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from uuid import UUID

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.bmc import LAN_CHANNELS, PowerOnly, sockets
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import BmcIdentity, Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.reachable import responding

BMC = 20.0
"""Seconds that a BMC may take for one request. Most need 0.3 to 2, and slow ones 8."""

_MAC = re.compile(r"^MAC Address\s*:\s*([0-9A-Fa-f:]{17})\s*$", re.MULTILINE)
_GUID = re.compile(r"^System GUID\s*:\s*([0-9A-Fa-f-]{32,36})\s*$", re.MULTILINE)
"""ipmitool (1.8.19) prints it without dashes if it is no UUID of any version."""
_IN_BAND = {
    "mac": (("ipmitool", "lan", "print"), _MAC),
    "guid": (("ipmitool", "mc", "guid"), _GUID),
    "uuid": (("cat", "/sys/class/dmi/id/product_uuid"), re.compile(r"^([0-9A-Fa-f-]{36})\s*$")),
    "serial": (("cat", "/sys/class/dmi/id/product_serial"), re.compile(r"^\s*(\S(?:.{0,98}\S)?)\s*$")),
}
"""How a node reads each part of its board's identity."""
_UUID = "system UUID"
_SERIAL = "serial number"
_WEAK_KINDS = frozenset({_UUID, _SERIAL})
"""A board and its BMC may differ in these. Then another match decides."""
_UNNUMBERED = re.compile(
    r"to be filled.*|default string|system serial number|not (specified|available|applicable)|none|n/?a|unknown|"
    r"o\.?e\.?m\.?|0?123456789\d*|[0x.\- ]*",
    re.IGNORECASE,
)
"""Serial numbers of boards whose maker never gave them one."""
_NOBODY = ("00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff", "00:00:00:00:00:00")
"""Identities of boards that were never given one. They match nothing."""


def own_bmc(observer: Observer, node: Node) -> Answer:
    """Say whether the BMC at the inventory's address is this node's own, or may be used without that proof."""
    if node.bmc is None:
        return cant_tell(f"node {node.name} has no BMC in the inventory")
    if (other := _at_the_same_address(observer, node)) is not None:
        return no(f"the inventory gives {node.name} and {other.name} one and the same BMC, by two names; one is wrong")
    if isinstance(node.bmc, PowerOnly):
        return _shown_by_the_cut(node, node.bmc)  # it tells no identity, so only a power cut shows whose it is
    of_bmc = node.bmc.identity(observer.site.clock.deadline(BMC))
    matches, refusal = _matches(
        node, of_bmc, _with_mac_of_reached_port(observer, node, of_bmc, in_band(observer, node))
    )
    if refusal is not None:
        return refusal
    other_node_by_kind = _also_matching_others(observer, node, of_bmc, matches)
    if unique := [text for kind, text in matches.items() if kind not in other_node_by_kind]:
        return yes(f"{node.name}'s own BMC: {unique[0]}")
    if confirmed := node.bmc_identity.confirmed_by:
        return yes(f"{node.name}'s own BMC: confirmed by {confirmed}")
    if other_node_by_kind:
        sharers = "; ".join(f"{kind}: {name} has the same" for kind, name in other_node_by_kind.items())
        return cant_tell(
            f"the BMC of {node.name} shares all that identifies it ({sharers}), so it may be either's; compare them by "
            f"hand and write nodes.{node.name}.bmc.identity.confirmed_by"
        )
    return _incomparable(node)


def compared(node: Node, bmc: Mapping[str, str], seen: Mapping[str, str]) -> Answer:
    """Say whether the identifiers that a ``bmc`` reports match those ``seen`` on this node's board.

    Unlike ``own_bmc``, it doesn't check whether they also match another node.
    """
    if isinstance(node.bmc, PowerOnly):
        return _shown_by_the_cut(node, node.bmc)  # it tells no identity, so only a power cut shows whose it is
    texts, refusal = _matches(node, bmc, seen)
    if refusal is not None:
        return refusal
    if texts:
        return yes(f"{node.name}'s own BMC: {next(iter(texts.values()))}")
    if confirmed := node.bmc_identity.confirmed_by:
        return yes(f"{node.name}'s own BMC: confirmed by {confirmed}")
    return _incomparable(node)


def _shown_by_the_cut(node: Node, device: PowerOnly) -> Answer:
    """Allow a device that tells no identity: faults/power.py checks which machine it switched."""
    return yes(f"{device.program} can't tell whose power it switches; a cut must show that it is {node.name}'s")


class _Comparison(NamedTuple):
    """An identifier, such as the MAC address, as the BMC and the node's board report it."""

    kind: str
    of_bmc: str
    of_board: str
    same: bool

    def in_words(self, node: str) -> str:
        note = _otherwise_written(self.of_bmc, self.of_board) if self.same else ""
        return f"{self.kind}: the BMC says {self.of_bmc}, {node} has {self.of_board}{note}"


def _matches(node: Node, bmc: Mapping[str, str], seen: Mapping[str, str]) -> tuple[dict[str, str], Answer | None]:
    """Check that the BMC and the node's board report the same identifiers.

    Return kind → description for those that match, and a "no" if the BMC is another node's; otherwise None.
    """
    compared = _compared(bmc, node.bmc_identity, seen)
    matches = {pair.kind: pair.in_words(node.name) for pair in compared if pair.same}
    contradictions = [pair for pair in compared if not pair.same]
    hard = [pair for pair in contradictions if pair.kind not in _WEAK_KINDS]
    # a differing UUID or serial number refuses only if nothing else matches
    if hard or (contradictions and not matches):
        reasons = "; ".join(pair.in_words(node.name) for pair in hard or contradictions)
        return matches, no(f"the BMC reached is not {node.name}'s own: {reasons}")
    return matches, None


def _incomparable(node: Node) -> Answer:
    return cant_tell(
        f"neither MAC nor GUID of {node.name}'s BMC can be compared (ipmitool on the node? a blank identity?); compare "
        f"them by hand and write nodes.{node.name}.bmc.identity (mac, guid or confirmed_by)"
    )


def _compared(bmc: Mapping[str, str], declared: BmcIdentity, seen: Mapping[str, str]) -> list[_Comparison]:
    """Compare each identifier that both the BMC and the node's board have, unless one side has only a placeholder.

    The inventory's ``declared`` values override those ``seen`` on the node. A BMC may report several GUIDs; if one of
    them equals the declared GUID, that one is compared.
    """
    pairs = []
    for kind, of_bmc, of_board in (
        ("MAC address", bmc.get("mac"), declared.mac or seen.get("mac")),
        ("GUID", _bmc_guid(bmc, declared.guid), declared.guid or seen.get("guid")),
        (_UUID, bmc.get("uuid") or bmc.get("guid"), seen.get("uuid")),
        (_SERIAL, bmc.get("serial"), seen.get("serial")),
    ):
        if of_bmc is None or of_board is None or not _usable(of_bmc) or not _usable(of_board):
            continue
        same = _plain(of_bmc) == _plain(of_board) if kind in ("MAC address", _SERIAL) else _same_uuid(of_bmc, of_board)
        if not same and kind == _UUID and "uuid" not in bmc:
            continue  # IPMI's GUID of the system may be the board's UUID, and may be another number
        pairs.append(_Comparison(kind, of_bmc, of_board, same))
    return pairs


def _bmc_guid(bmc: Mapping[str, str], declared: str | None) -> str | None:
    """Return the BMC's GUID that equals ``declared``; otherwise its system GUID, which `ipmitool mc guid` shows."""
    if declared is None:
        return bmc.get("guid")
    guids = [bmc[key] for key in ("guid", "device_guid", "uuid") if key in bmc]
    return next((guid for guid in guids if _same_uuid(guid, declared)), guids[0] if guids else None)


def _also_matching_others(
    observer: Observer, node: Node, bmc: Mapping[str, str], matches: Iterable[str]
) -> dict[str, str]:
    """Return kind → node for each of ``matches`` that also fits another node, as with cloned boards."""
    other_node_by_kind: dict[str, str] = {}
    others = observer.site.nodes - {node} if matches else Nodes(())
    dead = {other.name for other in others if _is_dead(observer, other)}
    boards = others.each(lambda other: {} if other.name in dead else in_band(observer, other))
    for other in others:
        for kind, _, _, same in _compared(bmc, other.bmc_identity, boards[other.name]):
            if same and kind in matches:
                other_node_by_kind.setdefault(kind, other.name)
    return other_node_by_kind


def _is_dead(observer: Observer, node: Node) -> bool:
    """Return whether the node has left the cluster and doesn't answer. Each command on it would wait ten seconds."""
    if observer.last(f"membership/{node.name}") != "offline" or not node.addresses:
        return False
    return not responding(observer.site.clock, node)


def _at_the_same_address(observer: Observer, node: Node) -> Node | None:
    """Return another node whose BMC has the same address in the inventory, also under another name."""
    if node.bmc_address is None:
        return None
    own_sockets = sockets(*node.bmc_address)
    for other in observer.site.nodes:
        if other.name == node.name or other.bmc_address is None or other.bmc_system != node.bmc_system:
            continue
        if own_sockets & sockets(*other.bmc_address):
            return other
    return None


def in_band(observer: Observer, node: Node) -> dict[str, str]:
    """Read the board's identity on the node itself. What cannot be read is missing."""
    lines = [quote("timeout", round(READ) - 1, *words) for words, _ in _IN_BAND.values()]
    try:
        results = node.run_each(lines)
    except SiteError:
        return {}
    identity = {}
    for (key, (_, pattern)), result in zip(_IN_BAND.items(), results, strict=True):
        if result.exit_status == 0 and (match := pattern.search(result.stdout.decode(errors="replace"))):
            identity[key] = match[1]
    return identity


def _with_mac_of_reached_port(
    observer: Observer, node: Node, bmc: Mapping[str, str], seen: dict[str, str]
) -> dict[str, str]:
    """Return the board's identity ``seen``. If the BMC's MAC address is on another LAN channel, put that one in.

    A BMC may have a port that it shares with the system, and another one. ipmitool shows the first one unless it is
    given a channel (ipmitool(1), lan print; IPMI 2.0 §6.3, channel numbers).
    """
    reported_mac = bmc.get("mac", "")
    is_other_mac = _usable(reported_mac) and _plain(seen.get("mac", reported_mac)) != _plain(reported_mac)
    if node.bmc_identity.mac or not is_other_mac:  # a MAC address in the inventory overrides the board's
        return seen
    for channel in LAN_CHANNELS:
        with suppress(SiteError):
            text = node.command(observer.site.clock.deadline(READ), "ipmitool", "lan", "print", str(channel))
            if (port := _MAC.search(text)) and _plain(port[1]) == _plain(reported_mac):
                return {**seen, "mac": reported_mac}
    return seen


def _usable(value: str) -> bool:
    return bool(value) and value.lower() not in _NOBODY and _UNNUMBERED.fullmatch(value.strip()) is None


def _otherwise_written(guid: str, other: str) -> str:
    """Say why two equal GUIDs look different; empty if they do not."""
    alike = _plain(guid).replace(":", "") == _plain(other).replace(":", "")
    return "" if alike or len(guid) < 32 else " (the same bytes in another order)"


def _plain(value: str) -> str:
    return value.lower().replace("-", ":")


def _same_uuid(guid: str, other: str) -> bool:
    """Whether both texts can be readings of the same sixteen bytes.

    Boards and tools put the bytes in different orders: RFC 4122, SMBIOS (2.6, §7.2.1) and IPMI (2.0, §20.8) each have
    their own, and ipmitool guesses (be11d94, lib/ipmi_mc.c, ipmi_parse_guid).
    """
    try:
        return not _readings(UUID(guid)).isdisjoint(_readings(UUID(other)))
    except ValueError:
        return False


def _readings(guid: UUID) -> frozenset[bytes]:
    """Return the bytes that may have been sent: in the order of RFC 4122, of SMBIOS or of IPMI."""
    return frozenset((guid.bytes, guid.bytes_le, guid.bytes[::-1]))


def own_marks(sys: Path = Path("/sys/class")) -> frozenset[str]:
    """Return what identifies the machine that runs the tests, in lower case: its NICs' MAC addresses and its UUID.

    Often only root may read the UUID. Then the NICs must be enough.
    """
    marks = set()
    for path in [*sys.glob("net/*/address"), sys / "dmi/id/product_uuid"]:
        with suppress(OSError):
            marks.add(path.read_text().strip().lower())
    return frozenset(mark for mark in marks if _usable(mark))
