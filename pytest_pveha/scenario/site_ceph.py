"""The fixture ``ceph``: hyper-converged Ceph, its OSDs on each node, and what its maps predict of a loss.

Ask before a fault. Where nothing could be proven, the answer skips the test and says why.
"""

from collections.abc import Iterable

import pytest

from pytest_pveha.base.clock import Deadline
from pytest_pveha.faults.ceph_load import LoadTerms
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.ceph.api import PoolSize
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.node import Node
from pytest_pveha.inventory import Inventory
from pytest_pveha.observe.observer import Observer
from pytest_pveha.scenario.ceph import Outlook, osds_on, outlook
from pytest_pveha.scenario.unsuitable_site import rule_out
from pytest_pveha.terms.handle_arguments import methods_take_handles


@methods_take_handles
class SiteCeph(Ceph):
    """Ceph by the API of the cluster, and by its own tools on the nodes."""

    def __init__(self, observer: Observer, inventory: Inventory | None = None) -> None:
        super().__init__(observer.site.ceph._api)
        self._observer = observer
        self._inventory = inventory

    @property
    def load(self) -> LoadTerms:
        """What the inventory says about a load on a scratch image; for ``faults.ceph_load``."""
        return LoadTerms.of(self._inventory)

    def pools(self, nodes: Iterable[str] = (), deadline: Deadline | None = None) -> dict[str, PoolSize]:
        """Return the pools by name."""
        return super().pools(nodes or self._observer.site.cluster.online_nodes(), deadline)

    def osds_of(self, node: Node) -> tuple[OsdDaemon, ...]:
        """Return the OSDs on this node that are up and in; skip the test if there are none."""
        osds = osds_on(self._observer, node)
        if not osds:
            pytest.skip(f"not applicable: no OSD that is up and in stands on {node.name}")
        return osds

    def loss_of(self, lost: Node | OsdDaemon) -> Outlook:
        """Return what Ceph's maps predict of the loss of one OSD, or of a node with its OSDs and its mon."""
        if isinstance(lost, Node):
            return outlook(self._observer, lost)
        return outlook(self._observer, osds=(lost,))

    def loss_during_work(self, victim: Node, off: Node) -> Outlook:
        """Return what Ceph's maps predict of the loss of ``victim`` while ``off`` is off and nothing is marked out.

        Skips the test if ``victim`` has no OSD, or if Ceph would stop serving data: then the prediction is the finding.
        """
        self.osds_of(victim)
        need_data_without(self._observer, victim, off)
        loss = outlook(self._observer, victim, off, noout=True)
        if loss.told.serves is not True:
            pytest.skip(
                f"not proven: with {off.name} off for work, the loss of {victim.name} would stop Ceph; that is "
                f"foretold, and not tried: {loss.told.in_words}"
            )
        return loss


def need_data_without(observer: Observer, *lost: Node) -> None:
    """Skip the test as not applicable if Ceph outlasts the loss of each of these nodes, but not of all together.

    That is by design in the usual pool, which has three copies and needs two.
    """
    if not observer.site.has_ceph or outlook(observer, *lost).told.serves is not False:
        return
    if all(outlook(observer, node).told.serves for node in lost):
        names = " and ".join(node.name for node in lost)
        rule_out(f"Ceph's pools have the copies to lose one host, and not {names} at the same time")
