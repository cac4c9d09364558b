"""How nodes transfer guests to each other, including HA's guests: SSH as root, over the migration network.

Source: pve-cluster, SSHInfo.pm and pvecm.pm (mtunnel); the option ``migration`` of datacenter.cfg(5).
"""

import re
from collections.abc import Collection, Mapping

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.network import nic_load
from pytest_pveha.handles.network.underlying_nics import wiring
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, ending_by, piped, quote
from pytest_pveha.handles.wire.ssh import CommandResult

CONNECTS = "5"
"""Seconds that a node may take to accept a connection."""
BULK = "65536"
"""Bytes to send: enough for packets of full size, like those that carry a guest's memory."""
HANGS = "8"
"""Seconds after which the bytes count as lost."""
_ENDED = 124
"""Exit status of timeout(1) if it had to end the command."""
_LIMIT = re.compile(r"(\w+)=(\d+(?:\.\d+)?)")
_FORWARDING = {
    "AllowTcpForwarding": ("yes", "all", "local"),
    "AllowStreamLocalForwarding": ("yes", "all", "local"),
    "DisableForwarding": ("no",),
    "PermitOpen": ("any",),
}
"""The values with which sshd forwards a connection to a Unix socket. It applies its limits for TCP to those too."""
_ADDRESS = re.compile(r"ip: '(?P<ip>[0-9A-Fa-f.:]+)'\n")


def network(cluster: Cluster, deadline: Deadline | None = None) -> str:
    """Return the network for migrations as a CIDR; empty if it is the cluster's own."""
    options = cluster.options(deadline, "migration").get("migration", "")
    return options.get("network", "") if isinstance(options, dict) else ""


def is_tunnelled(cluster: Cluster) -> bool:
    """Return whether a VM's memory goes through a socket that SSH forwards (qemu-server 9, QemuMigrate.pm)."""
    options = cluster.options(None, "migration").get("migration", "")
    kind = options.get("type") if isinstance(options, dict) else options
    return kind != "insecure"


def limit(cluster: Cluster, deadline: Deadline | None = None) -> float:
    """Return the bytes per second to which the datacenter's ``bwlimit`` holds each migration; 0 for no limit.

    The API leaves this option a property string, in KiB/s (pve-cluster 9.1, DataCenterConfig.pm; datacenter.cfg(5)).
    """
    parts: dict[str, str] = dict(_LIMIT.findall(str(cluster.options(deadline, "bwlimit").get("bwlimit", ""))))
    return 1024 * float(parts.get("migration", parts.get("default", "0")))


def link_speed(node: Node, cidr: str, own: str) -> float:
    """Return the Mbit/s of the node's NIC for migrations; 0 if it reports none.

    Of a bond, the fastest member counts, because one connection uses one member.

    Args:
        cidr: the migration network; if it is empty, migrations use the node's address ``own``.
    """
    wired = wiring(node)
    link = wired.link_in(cidr) if cidr else wired.addresses.get(own, "")
    return max((nic_load.speed(node, nic) for nic in sorted(nic_load.nics(wired, link))), default=0.0)


def address(node: Node, cidr: str, deadline: Deadline | None = None) -> str:
    """Return the address at which the node accepts guests over this network, as the node reports it.

    Always names the network, as a migration does: without it ``pvecm`` fails with an error of its own (pve-cluster 6.1
    to 9.1.6, pvecm.pm: ``cfs_read_file`` isn't imported).

    ProtocolError, with PVE's words, if the node has no address in that network.
    """
    words = ("pvecm", "mtunnel", "--migration_network", cidr, "--get_migration_ip")
    output = node.command(deadline, *ending_by(deadline), *words)
    if match := _ADDRESS.fullmatch(output):
        return match["ip"]
    raise ProtocolError(f"node {node.name}: `pvecm mtunnel` printed {output.strip()[:100]!r}, expected an address")


def known_by_file(node: Node, deadline: Deadline | None = None) -> bool:
    """Return whether the cluster has a file with that node's host keys. If so, SSH uses no other file."""
    return _has_found(node, node.ssh.run(quote("test", "-f", _keys(node.name)), deadline=deadline))


def all_known_by_file(asked: Node, names: Collection[str]) -> dict[str, bool]:
    """Return ``known_by_file`` of each of these nodes. One request is enough, because all nodes share /etc/pve."""
    results = asked.run_each([quote("test", "-f", _keys(name)) for name in names])
    return {name: _has_found(asked, result) for name, result in zip(names, results, strict=True)}


def _has_found(node: Node, test: CommandResult) -> bool:
    if test.exit_status not in (0, 1):
        raise ProtocolError(f"node {node.name}: `test` ended with status {test.exit_status}")
    return test.exit_status == 0


def refusals(node: Node, ways: Mapping[str, tuple[str, bool]]) -> dict[str, str]:
    """Try the SSH login of a migration to each other node. Return why each fails; an empty text if it works.

    Changes nothing. A VM's migration reads the first line that the login prints (pve-guest-common 6.0.2, PVE/Tunnel.pm,
    fork_ssh_tunnel), so a greeting makes it fail. Where a switch port accepts only smaller packets than the cards send,
    the login itself may still work: OpenSSH's packets fit into 2000 bytes, not into 1500 (seen with 9.2).

    Args:
        ways: each other node → its address, and whether /etc/pve has a file with its host keys.
    """
    lines = [_login(other, at, by_file=by_file) for other, (at, by_file) in ways.items()]
    return dict(zip(ways, map(_why_login_failed, node.run_each(lines) if lines else ()), strict=True))


def refusals_and_forwarding(
    node: Node, ways: Mapping[str, tuple[str, bool]], own_address: str
) -> tuple[dict[str, str], list[str]]:
    """Check in one request what would block migrations from and to this node. Return two results.

    The first maps each other node to why an SSH login there fails; an empty text if it works. The second has a sentence
    for each setting of this node's sshd that forbids forwarding a socket. sshd is asked about each peer, because a
    Match block may allow the nodes what it forbids others (sshd(8), -C). An sshd that prints no settings forbids
    nothing.

    ``ways`` maps each other node to its address, and to whether /etc/pve has a file with its host keys.
    """
    logins = []
    sshd_queries = []
    for other, (address_there, by_file) in ways.items():
        logins.append(_login(other, address_there, by_file=by_file))
        connection = f"user=root,host={address_there},addr={address_there},laddr={own_address},lport=22"
        sshd_queries.append(quote("/usr/sbin/sshd", "-T", "-C", connection))
    results = node.run_each([*logins, *sshd_queries]) if ways else []
    forbidden = set()
    for result in results[len(logins) :]:
        if setting := _forbidding_setting(result.stdout.decode(errors="replace")):
            forbidden.add(f"the sshd of {node.name} has `{setting}`, but a live migration needs a forwarded socket")
    return dict(zip(ways, map(_why_login_failed, results[: len(logins)]), strict=True)), sorted(forbidden)


def _forbidding_setting(settings: str) -> str | None:
    for name, allowing in _FORWARDING.items():
        line = re.search(rf"^{name} (.+)$", settings, re.IGNORECASE | re.MULTILINE)
        if line and line[1] not in allowing:
            return f"{name} {line[1]}"
    return None


def ssh_to(other: str, at: str, *more: str, by_file: bool) -> tuple[str, ...]:
    """Return the words by which a node logs in to another at that address, with ``more`` options of ssh_config(5)."""
    options = ["BatchMode=yes", f"ConnectTimeout={CONNECTS}", "UpdateHostKeys=no", f"HostKeyAlias={other}", *more]
    if by_file:
        options += [f"UserKnownHostsFile={_keys(other)}", "GlobalKnownHostsFile=none"]
    return "ssh", "-e", "none", *(word for option in options for word in ("-o", option)), f"root@{at}"


def _login(other: str, at: str, *, by_file: bool) -> ShellLine:
    sent = quote("head", "-c", BULK, "/dev/zero")
    taken = quote("timeout", HANGS, *ssh_to(other, at, by_file=by_file), "wc", "-c")
    return piped(sent, taken)


def _why_login_failed(result: CommandResult) -> str:
    """Return why a test login to another node shows that a migration would fail; empty if it worked.

    The login pipes ``BULK`` bytes into ``wc -c`` there, under ``timeout``. So it must print exactly that number.
    """
    if result.exit_status == 0:
        answer = result.stdout.decode(errors="replace").strip()
        if answer != BULK and answer.endswith(BULK):
            greeting = answer.removesuffix(BULK).split("\n")[0].strip()[:60]
            return (
                f"the login shell there prints {greeting!r} before what a command says, and a VM's migration takes "
                "that for its answer (`got strange reply from tunnel`); let ~/.bashrc there greet terminals alone: "
                "[ -t 1 ] || return"
            )
        return "" if answer == BULK else f"of {BULK} bytes {answer.split(chr(10))[-1] or 'an unknown number'} arrived"
    if result.exit_status == _ENDED:
        return f"{BULK} bytes do not arrive in {HANGS} s; packets of full size get lost where an MTU is too small"
    answer = result.stderr.decode(errors="replace").strip().split("\n")[-1].strip()
    return answer[:100] or f"ssh ended with status {result.exit_status}"


def _keys(node: str) -> str:
    return f"/etc/pve/nodes/{node}/ssh_known_hosts"
