"""Ask whether a node responds, or anything at several addresses."""

import errno
import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.handles.network.port_probe import knock, learn
from pytest_pveha.handles.node import Node

Place = tuple[str, int]

_FROM_THE_PEER = (0, errno.ECONNREFUSED, errno.ECONNRESET)
"""Results of a connect that come from the other machine. All others come from the network, or from this machine."""

_LOGIN = 5.0
"""Seconds for a login and one command."""


def responding(clock: Clock, node: Node, patience: float = 1.0) -> list[Place]:
    """Return the address at which the node responds, as a list that is empty if the node is silent.

    We connect only to the API's port, because fail2ban and sshd count a connection to SSH without a login as an attack.
    Where a firewall may hide that port from us, its silence proves nothing, so we also try to log in.

    Raises:
        Unreachable: its name cannot be resolved.
    """
    # the first is the API's
    api = list(node.addresses[:1])
    ssh = list(node.addresses[1:])
    if answering(clock, api, patience):
        node.shows_api_port = True
        return api
    if ssh and not node.shows_api_port and _sshd_responds(clock, node):
        return ssh
    return []


def try_api_ports(clock: Clock, nodes: Iterable[Node]) -> None:
    """Learn which nodes show their API's port while they are up. Seeing such a node's silence then needs no login."""
    for node in nodes:
        with suppress(Unreachable):
            node.shows_api_port = bool(answering(clock, node.addresses[:1]))


def _sshd_responds(clock: Clock, node: Node) -> bool:
    try:
        node.boot_id(clock.deadline(_LOGIN))
    except SiteError as error:  # only a running node refuses a login
        return not isinstance(error, Unreachable)
    return True


def answering(clock: Clock, places: Sequence[Place], patience: float = 1.0) -> list[Place]:
    """Return the places at which anything answers within ``patience`` seconds. A refusal is an answer.

    Raises:
        Unreachable: a name cannot be resolved, so that no answer would prove nothing.
    """
    connecting: dict[int, tuple[socket.socket, Place]] = {}
    answered = []
    for host, port in places:
        if why := learn(host, port):  # resolves the name
            raise Unreachable(f"whether anything responds at {host}:{port} cannot be told: {why}")
        if (attempt := knock(clock, host, port)) is None:
            continue
        sock, code = attempt
        if code == errno.EINPROGRESS:
            connecting[sock.fileno()] = (sock, (host, port))
            continue
        sock.close()
        if code in _FROM_THE_PEER:
            answered.append((host, port))
    ports = {fd: port for fd, (_, (_, port)) in connecting.items()}
    decided = clock.connected(ports, clock.now().mono + round(patience * SECOND)) if ports else set()
    for fd, (sock, place) in connecting.items():
        if fd in decided and sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in _FROM_THE_PEER:
            answered.append(place)
        sock.close()
    return [place for place in places if place in answered]
