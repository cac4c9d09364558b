"""Find the guests that a failover cuts off, because they use a bridge that doesn't lead out of their node."""

from collections.abc import Mapping, Sequence
from functools import cached_property

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest_devices import NicLink
from pytest_pveha.handles.network.underlying_nics import wiring
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.terms.lists import listed


class PrivateBridges:
    """What the HA guests of ``lost`` reach over its bridges without a port: each other, and the node itself.

    Args:
        recovered: each guest that HA would restart → the nodes on which it may do so.
    """

    def __init__(self, state: ClusterState, lost: str, recovered: Mapping[str, Sequence[str]]) -> None:
        self._state = state
        self._lost = lost
        self._recovered = recovered

    def why_cut_off(self, sid: str) -> str | None:
        """Return what the guest may no longer reach after a failover, or why we can't tell, as a clause."""
        if sid not in self._recovered:
            return None
        try:
            for link in sorted(self._links(sid)):
                if link.bridge in self._private and (why := self._parted(sid, link) or self._without_node(sid, link)):
                    return why
        except SiteError as error:
            return f"we couldn't read whether its bridges lead out of {self._lost} ({error})"
        return None

    def _parted(self, sid: str, link: NicLink) -> str | None:
        neighbours = [other for other in self._recovered if other != sid and link in self._links(other)]
        parted = sorted(self._state.names[other] for other in neighbours if not self._stay_together(sid, other))
        if not parted:
            return None
        return (
            f"it shares {link} with {listed(parted)}, that bridge has no link out of {self._lost}, and HA may start "
            "them on different nodes; keep them together with a positive resource affinity rule, or connect the "
            "bridge on all nodes"
        )

    def _stay_together(self, sid: str, other: str) -> bool:
        nodes = {*self._recovered[sid], *self._recovered[other]}
        return len(nodes) == 1 or other in self._state.ha.partners.get(sid, ())

    def _without_node(self, sid: str, link: NicLink) -> str | None:
        addresses = self._addresses(self._lost, link.bridge)
        if not addresses:
            return None
        for node in self._recovered[sid]:
            if lacking := sorted(addresses - self._addresses(node, link.bridge)):
                return (
                    f"it reaches {self._lost} at {lacking[0]} on {link.bridge}, and {node} lacks that address; give "
                    f"{link.bridge} that address and the same routing on each node"
                )
        return None

    def _links(self, sid: str) -> set[NicLink]:
        hardware = self._state.hardware(sid)
        return {nic.link for nic in hardware.nics if nic.is_connected} if hardware else set()

    def _addresses(self, node: str, bridge: str) -> frozenset[str]:
        return wiring(self._state.site.nodes[node]).addresses_on(bridge)

    @cached_property
    def _private(self) -> frozenset[str]:
        return guest_process.unconnected(self._state.site.nodes[self._lost])
