"""Hyper-converged Ceph: through PVE's REST API, and through the ``ceph`` command on a node.

It may import what ``handles`` may.
"""

from pytest_pveha.handles.ceph.api import Ceph, CephDaemons
from pytest_pveha.handles.ceph.status import CephStatus, serves

__all__ = ["Ceph", "CephDaemons", "CephStatus", "serves"]
