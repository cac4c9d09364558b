"""Fail a simulated storage over, or back: ``python -m pytest_pveha.sim.controller SOCKET STORAGE over|back``."""

import marshal
import socket
import sys


def main(address: str, storage: str, verb: str) -> int:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as conn:
        conn.connect(address)
        conn.send(marshal.dumps({"op": "failover", "storage": storage, "back": verb == "back"}))
        conn.recv(1000)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
