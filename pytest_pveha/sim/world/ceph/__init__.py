"""The simulated Ceph: mons, managers, OSDs, placement groups and their effect on clients.

It may import only ``sim``.
"""

from pytest_pveha.sim.world.ceph.cluster import Ceph
from pytest_pveha.sim.world.ceph.model import FLAGS, Group, Mon, Osd, Pool

__all__ = ["FLAGS", "Ceph", "Group", "Mon", "Osd", "Pool"]
