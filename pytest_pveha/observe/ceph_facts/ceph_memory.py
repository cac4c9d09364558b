"""What is remembered of Ceph from one question to the next."""

from pytest_pveha.base.clock import SECOND


class CephMemory:
    """Which nodes answered for Ceph last, and since when its OSD map is known to be the present one."""

    def __init__(self) -> None:
        self._mute: set[str] = set()
        self._epoch = self._since = self._asked = 0

    def heard(self, node: str, *, answered: bool) -> None:
        """The node was asked about Ceph."""
        (self._mute.discard if answered else self._mute.add)(node)

    def is_mute(self, node: str) -> bool:
        """Whether the node had no answer when it was asked last."""
        return node in self._mute

    def saw_map(self, epoch: int, asked: int, answered: int) -> None:
        """The OSD map had that epoch, between these moments (mono ns)."""
        if epoch != self._epoch:
            self._epoch = epoch
            self._since = answered
        self._asked = asked

    def unchanged_for(self, epoch: int) -> float:
        """For how many seconds the OSD map is known to have that epoch."""
        return max(0, self._asked - self._since) / SECOND if epoch == self._epoch else 0.0
