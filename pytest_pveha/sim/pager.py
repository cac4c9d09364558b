"""Page the simulated operator: ``python -m pytest_pveha.sim.pager SOCKET NODE``, with the message on stdin."""

import marshal
import os
import socket
import sys

STATE = ("PVEHA_STATE", "XDG_STATE_HOME", "HOME")
"""Variables that say whose questions they are: the operator answers as the user who calls."""


def main(address: str, node: str) -> int:
    """Give the operator the message from stdin."""
    environment = {name: os.environ[name] for name in STATE if name in os.environ}
    message = {"op": "page", "node": node, "text": sys.stdin.read(), "environment": environment}
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as conn:
        conn.connect(address)
        conn.send(marshal.dumps(message))
        conn.recv(100)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
