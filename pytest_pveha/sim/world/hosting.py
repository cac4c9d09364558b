"""The layer of what runs on a cluster: units, storages and guests."""

from pytest_pveha.sim.world.canaries import Canaries
from pytest_pveha.sim.world.cluster import Cluster
from pytest_pveha.sim.world.guests import GuestActs
from pytest_pveha.sim.world.replication import Replication
from pytest_pveha.sim.world.storages import Storages
from pytest_pveha.sim.world.systemd import Systemd


class Hosting(Cluster):
    """The parts that need a ``Cluster``, and that HA, power and Ceph act on; ``World`` makes them."""

    systemd: Systemd
    replication: Replication
    storages: Storages
    canaries: Canaries
    guest_acts: GuestActs
