"""The output of a command on another machine, up to a limit."""

from pytest_pveha.base.errors import ProtocolError

LARGEST_OUTPUT = 64 * 1024 * 1024
"""Most bytes of one output stream."""

CHUNK = 256 * 1024


class Stream:
    """One output stream, bounded."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.data = bytearray()

    def add(self, chunk: bytes) -> None:
        self.data += chunk
        if len(self.data) > LARGEST_OUTPUT:
            raise ProtocolError(f"a command wrote more than {LARGEST_OUTPUT >> 20} MiB to {self._name}")
