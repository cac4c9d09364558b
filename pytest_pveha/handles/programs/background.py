"""A part of the programs that stay in the background, and take orders on an abstract Unix socket."""

import os
import socket
import struct


def require_own_user(channel: socket.socket) -> None:
    """Raise PermissionError if the other end belongs to another user. An abstract socket has no file mode."""
    _, user, _ = struct.unpack("3i", channel.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    if user != os.geteuid():
        raise PermissionError("another user has the socket")


def detach() -> bool:
    """Fork, and return True in the new process, which outlives the SSH session."""
    if os.fork():
        return False
    os.setsid()
    for stream in range(3):
        os.dup2(os.open(os.devnull, os.O_RDWR), stream)
    return True
