"""An OSD as a daemon on a node."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class OsdDaemon:
    """An OSD and the node of its daemon."""

    id: int
    node: str
    up_from: int = 0
    """The epoch of the OSD map since which it had been up when it was read."""

    @property
    def name(self) -> str:
        return f"osd.{self.id}"

    @property
    def unit(self) -> str:
        return osd_unit(self.id)


def osd_unit(osd: int) -> str:
    return f"ceph-osd@{osd}"
