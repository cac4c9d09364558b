"""The layer of the cluster: what makes nodes one cluster."""

from pytest_pveha.sim.world.bonds import Bonds
from pytest_pveha.sim.world.core import Core
from pytest_pveha.sim.world.corosync import Corosync
from pytest_pveha.sim.world.files import NodeFiles
from pytest_pveha.sim.world.network import Network
from pytest_pveha.sim.world.pmxcfs import Pmxcfs
from pytest_pveha.sim.world.switches import Switches


class Cluster(Core):
    """The parts that need nothing but ``Core`` and each other; ``World`` makes them."""

    pmxcfs: Pmxcfs
    files: dict[str, NodeFiles]
    switches: Switches
    bonds: Bonds
    network: Network
    corosync: Corosync
