"""The layer of Ceph's mons, managers and placement groups, on which recovery, OSDs and reports stand."""

from pytest_pveha.sim.world.ceph.core import CephCore
from pytest_pveha.sim.world.ceph.groups import Groups
from pytest_pveha.sim.world.ceph.io import Io
from pytest_pveha.sim.world.ceph.mons import Managers, Mons
from pytest_pveha.sim.world.ceph.wires import Wires


class CephMap(CephCore):
    """The parts that need nothing but ``CephCore`` and each other; ``Ceph`` makes them."""

    network: Wires
    mons: Mons
    managers: Managers
    io: Io
    groups: Groups
