"""Ports that refuse connections, whatever else runs on this machine."""

import atexit
import socket


def closed_port(host: str = "127.0.0.1") -> int:
    """Return a TCP port on which nobody listens. The kernel gives it to no other program until this process ends.

    A test may listen on it for a while with ``socket.create_server``.
    """
    reserved = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    atexit.register(reserved.close)
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind((host, 0))
    return int(reserved.getsockname()[1])


def closed_endpoints() -> list[str]:
    """Return two API endpoints that refuse connections."""
    return [f"127.0.0.1:{closed_port()}", f"127.0.0.1:{closed_port()}"]
