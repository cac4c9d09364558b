"""Addresses inside of a site, and how this machine reaches them behind a port forwarder."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.base.whole_files import read_whole
from pytest_pveha.inventory.values import host_port

Place = tuple[str, int]
"""A host and a port."""


@dataclass(frozen=True, slots=True)
class Forwards:
    """The port forwards of a site. Without any, every address is reached directly; otherwise only those listed."""

    places: Mapping[Place, Place] = field(default_factory=dict)

    def to(self, host: str, port: int) -> Place | None:
        """Return where this machine reaches that port of the site; None if it isn't forwarded."""
        return self.places.get((host, port)) if self.places else (host, port)

    @classmethod
    def read(cls, path: Path) -> Forwards:
        """Read a file with lines ``INSIDE:PORT HERE:PORT``.

        Raises:
            UsageError: the file can't be read, or has another line.
        """
        try:
            lines = read_whole(path).decode("utf-8-sig").splitlines()
        except (OSError, UnicodeDecodeError) as error:
            why = error.strerror if isinstance(error, OSError) else "it is no text"
            raise UsageError(f"{path}: cannot be read: {why}") from None
        places = {}
        for number, line in enumerate(lines, 1):
            if not line.strip() or line.startswith("#"):
                continue
            try:
                inside, here = (host_port(word, 0) for word in line.split())
            except ValueError:
                raise UsageError(
                    f"{path}:{number}: isn't a port forward; expected two addresses, like 10.0.0.11:22 127.0.0.1:2211"
                ) from None
            places[inside] = here
        if not places:
            raise UsageError(f"{path}: has no forward; expected lines like 10.0.0.11:22 127.0.0.1:2211")
        return cls(places)
