"""Find out whether a cluster has Ceph or a SAN, so that their safeguards don't depend on the inventory."""

from functools import cached_property

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.ceph.api import Ceph, has_none
from pytest_pveha.handles.storage.storages import Defined, Storages

_NO_CONFIGURATION = "rados_connect failed - No such file or directory"
"""The error of a Ceph whose packages are left, but not its monitors or keys."""


class SiteParts:
    """Each answer is asked for at its first use, and then kept. SiteError means that the cluster didn't tell."""

    def __init__(self, storages: Storages, ceph: Ceph) -> None:
        self._storages = storages
        self._ceph = ceph

    @cached_property
    def ceph(self) -> bool:
        """Whether the nodes run Ceph. Its clients needn't be storages of Proxmox VE."""
        if any(storage.is_on_own_ceph for storage in self._enabled):
            return True
        try:
            return self._ceph.status().osds > 0
        except ProtocolError as error:
            # Ceph's packages are left, but not its monitors. Believe that only if our token sees any storage at all.
            is_removed = _NO_CONFIGURATION in str(error) and bool(self._enabled)
            if has_none(error) or is_removed:  # ``has_none``: the error says that the node has no Ceph
                return False
            raise

    @cached_property
    def san(self) -> bool:
        """Whether a storage may have several paths."""
        return any(storage.may_be_on_san or storage.is_shared_plugin for storage in self._enabled)

    @cached_property
    def _enabled(self) -> list[Defined]:
        return [storage for storage in self._storages.defined().values() if not storage.disabled]
