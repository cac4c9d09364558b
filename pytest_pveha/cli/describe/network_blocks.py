"""Describe the networks, the quorum device and the BMCs."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address, ip_interface
from typing import Any, NamedTuple

from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.cli.describe.draft import Draft, Machine
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.handles.bmc import LAN_CHANNELS
from pytest_pveha.handles.cluster.cluster import FFSPLIT
from pytest_pveha.handles.fence_path import NO_SUCH_TOOL
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.wire.first_contact import certificate, speaks_ipmi
from pytest_pveha.handles.wire.pve_api import api_path

IPMI_PORT = 623
REDFISH_PORT = 443
IPMI_DEVICE = "/dev/ipmi0"
"""A node with a BMC has it (ipmitool(1), OPEN INTERFACE)."""
QNETD_PORT = "5403"
_NO_RESPONSE = "this machine gets no response from it"
_LAN = re.compile(r"^(IP Address|Subnet Mask|MAC Address)\s*: (\S+)\s*$", re.MULTILINE)
"""Lines of ``ipmitool lan print``."""
_CEPH = re.compile(r"^\s*(public|cluster)[ _]network\s*=\s*(\S+)\s*$", re.MULTILINE)
"""Lines of ceph.conf with one network."""


def quorum_device(source: Source, draft: Draft) -> None:
    """Describe the quorum device: GET /cluster/config/qdevice (pve-cluster, API2/ClusterConfig.pm)."""
    with draft.reading("quorum_device"):
        device = source.object("/cluster/config/qdevice")
        if not device.values:
            return
        host, _, port = device.word("QNetd host").rpartition(":")  # an IPv6 address has no brackets there
        draft.put("quorum_device", "host", value=host)
        if port != QNETD_PORT:
            draft.put("quorum_device", "port", value=int(port))
        algorithm = "ffsplit" if device.word("Algorithm") == FFSPLIT else "lms"
        draft.put("quorum_device", "algorithm", value=algorithm)


def networks(source: Source, draft: Draft) -> None:
    """Describe the corosync links, and the networks of Ceph, guests and migrations."""
    with draft.reading("networks"):
        _corosync(source, draft)
        if draft.get("ceph") is not None:
            for kind, network in _CEPH.findall(_ceph_conf(source, draft)):
                _network(draft, f"ceph_{kind}", network)
        hardware = [source.hardware[sid] for sid in source.tested() if sid in source.hardware]
        bridges = Counter(bridge for devices in hardware for bridge in devices.bridges)
        if bridges:
            (bridge, _), *_ = bridges.most_common(1)
            guess = "" if len(bridges) == 1 else "most HA guests use it"
            draft.put("networks", "guest", "interface", value=bridge, guess=guess)
        migration = source.cluster.options(source.deadline(), "migration").get("migration")
        if isinstance(migration, dict) and migration.get("network"):
            _network(draft, "migration", migration["network"])


def _network(draft: Draft, name: str, text: str) -> None:
    """Describe a network by one of its addresses and the prefix; Ceph's may have several."""
    try:
        draft.put("networks", name, "cidr", value=str(ip_interface(text).network))
    except ValueError:
        draft.lack("networks", line=f"{name}: {{cidr: NETWORK}}")


def _ceph_conf(source: Source, draft: Draft) -> str:
    """Return ceph.conf, as the first node that has Ceph shows it: GET /nodes/{node}/ceph/cfg/raw."""
    refusal = SiteError("no node shows ceph.conf")
    for name in draft.get("nodes"):
        path = api_path("nodes", name, "ceph", "cfg", "raw")
        try:
            return str(source.api.get(path, deadline=source.deadline()).value)
        except SiteError as error:
            refusal = error
    raise refusal


def _corosync(source: Source, draft: Draft) -> None:
    """Put the network of each corosync link into the draft. If no node shows its prefix, guess /24."""
    links_by_node = source.cluster.link_addresses(source.deadline())
    try:
        subnets = source.any_node(lambda node: _subnets(node, source))
    except SiteError:
        subnets = {}
    for link in sorted(set().union(*links_by_node.values())):
        addresses = [node_links[link] for node_links in links_by_node.values() if link in node_links]
        read_subnet = next((subnets[address] for address in addresses if address in subnets), "")
        try:
            cidr = read_subnet or str(ip_interface(f"{ip_address(addresses[0])}/24").network)
        except ValueError:  # corosync.conf may have host names
            draft.lack("networks", line=f"corosync{link}: {{cidr: NETWORK}}")
            continue
        guess = "" if read_subnet else "the length of the prefix"
        draft.put("networks", f"corosync{link}", "cidr", value=cidr, guess=guess)


def _subnets(node: Node, source: Source) -> dict[str, str]:
    """Return the network of each of the node's addresses, by ``ip -j -d addr show`` (ip-address(8))."""
    text = node.command(source.deadline(), "ip", "-j", "-d", "addr", "show")
    try:
        rows = [row for link in json.loads(text) for row in link.get("addr_info", ())]
        return {row["local"]: str(ip_interface(f"{row['local']}/{row['prefixlen']}").network) for row in rows}
    except ValueError, TypeError, KeyError, AttributeError:
        raise ProtocolError(f"node {node.name}: `ip -j -d addr show` printed {text.strip()[:80]!r}") from None


def bmcs(source: Source, draft: Draft) -> None:
    """Put each node's BMC into the draft, as ``ipmitool lan print`` shows it, and their network if they share one.

    For a node without a usable BMC, note its hypervisor and UUID, from which a fence agent is proposed later.
    """
    subnets: set[str] = set()
    for name, node in source.nodes.items():
        with draft.reading("nodes", name, "bmc"):
            has_bmc = True
            has_tool = True
            default_channel = ""
            trouble = ""
            try:
                default_channel = node.command(source.deadline(), "ipmitool", "lan", "print")
            except ProtocolError as error:
                has_bmc = has_ipmi_device(node, source)
                has_tool = error.status != NO_SUCH_TOOL
                trouble = str(error) if has_tool else "ipmitool isn't installed there"
            channel = _best_channel(source, node, default_channel) if has_bmc and has_tool else None
            if channel is None:
                if has_bmc and trouble:
                    draft.unread["nodes", name, "bmc"] = trouble
                hypervisor = _output_of(node, source, "systemd-detect-virt", "--vm")  # fails on hardware
                uuid = _output_of(node, source, "cat", "/sys/class/dmi/id/product_uuid")
                draft.without_bmc[name] = Machine(hypervisor, uuid, has_bmc)
                continue
            _bmc(source, draft, name, channel)
            lan = channel.lan
            with suppress(ValueError):
                subnets.add(str(ip_interface(f"{lan['IP Address']}/{lan.get('Subnet Mask')}").network))
    if len(subnets) == 1:
        draft.put("networks", "bmc", "cidr", value=subnets.pop())


def has_ipmi_device(node: Node, source: Source) -> bool:
    """Return whether the node's kernel has found a BMC."""
    return bool(_output_of(node, source, "ls", IPMI_DEVICE))


def _output_of(node: Node, source: Source, *words: str) -> str:
    """Return the command's output; empty if it fails."""
    try:
        return node.command(source.deadline(), *words).strip()
    except ProtocolError:
        return ""


class _Channel(NamedTuple):
    """A LAN channel of a BMC: its lines of ``ipmitool lan print``, and the inventory's keys that lead to it."""

    lan: dict[str, str]
    block: dict[str, Any]
    guess: str


def _best_channel(source: Source, node: Node, default_channel: str) -> _Channel | None:
    """Return the first LAN channel that responds to this machine, else the first that has an address."""
    silent: dict[str, _Channel] = {}
    for text in _lan_settings(source, node, default_channel):
        lan = dict(_LAN.findall(text))
        address = lan.get("IP Address", "0.0.0.0")
        if address == "0.0.0.0" or address in silent:
            continue
        channel = _tried(source, lan)
        if channel.guess != _NO_RESPONSE:
            return channel
        silent[address] = channel
    return next(iter(silent.values()), None)


def _lan_settings(source: Source, node: Node, first: str) -> Iterator[str]:
    yield first
    with suppress(SiteError):  # a channel that hangs must not cost us those before it
        for number in LAN_CHANNELS:
            yield _output_of(node, source, "ipmitool", "lan", "print", str(number))


def _tried(source: Source, lan: dict[str, str]) -> _Channel:
    """Find out whether the channel speaks IPMI or HTTPS with this machine."""
    address = lan["IP Address"]
    forwards = source.access.forwards
    ipmi = forwards.to(address, IPMI_PORT)
    redfish = forwards.to(address, REDFISH_PORT)
    if ipmi is not None and speaks_ipmi(*ipmi, seconds=2):
        return _Channel(lan, _address_keys(*ipmi, usual_port=IPMI_PORT), "")
    with suppress(SiteError):
        if redfish and (pin := certificate(*redfish, source.clock, source.clock.deadline(5))):
            block = {"driver": "redfish", **_address_keys(*redfish, usual_port=REDFISH_PORT), "fingerprint": pin}
            return _Channel(lan, block, "it responds by HTTPS, and not by IPMI")
    return _Channel(lan, {"address": address}, _NO_RESPONSE)


def _address_keys(host: str, port: int, *, usual_port: int) -> dict[str, Any]:
    return {"address": host} if port == usual_port else {"address": host, "port": port}


def _bmc(source: Source, draft: Draft, name: str, channel: _Channel) -> None:
    """Put the node's BMC into the draft, and mark the keys that are guesses."""
    lan, block, guess = channel
    access = source.access
    login = {"user": access.bmc_user or "pveha", "password": access.bmc_password}
    draft.put("nodes", name, "bmc", value={**block, **login})
    if not access.bmc_user:
        draft.guesses["nodes", name, "bmc", "user"] = "a user who may switch power"
    if guess:
        guessed_key = "driver" if "driver" in block else "address"
        draft.guesses["nodes", name, "bmc", guessed_key] = guess
    if "MAC Address" in lan:
        draft.put("nodes", name, "bmc", "identity", "mac", value=lan["MAC Address"])
