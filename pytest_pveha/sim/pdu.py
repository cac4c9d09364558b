"""The simulated site's PDU as a command: ``python -m pytest_pveha.sim.pdu SOCKET NODE on|off|status``."""

import marshal
import socket
import sys


def main(address: str, node: str, verb: str) -> int:
    """Switch the outlet unless only asked for its state, and print the state."""
    wanted = {"on": True, "off": False, "status": None}[verb]
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as conn:
        conn.connect(address)
        conn.send(marshal.dumps({"op": "mains", "node": node, "on": wanted}))
        sys.stdout.write("on\n" if marshal.loads(conn.recv(1000))["on"] else "off\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
