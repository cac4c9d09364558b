"""Probe a guest from inside: a VM by its agent through the API, a container by a command on its node."""

from __future__ import annotations

from typing import Final

from pytest_pveha.errors import AuthRefused, ProtocolError, SiteError
from pytest_pveha.handles.agent import AgentAway, Inside
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.guest_id import GuestId

EVERY: Final = 4
"""Seconds between two questions to a guest: seldom enough for the API, and often enough to see an outage of five
seconds."""
AGENT_TIMEOUT: Final = 3.7
"""Seconds for an answer."""


class AgentProbe:
    """Asks whether a guest answers inside. If it cannot be asked it is not silent, unless the cluster has lost its
    node."""

    what = "agent"
    every = EVERY
    timeout = None

    def __init__(self, observer: Observer, sid: str) -> None:
        self._observer = observer
        self._node = ""
        self._inside: dict[str, Inside] = {}
        """Node → the way into the guest there. It knows whether its last question is still open."""
        self.subject = sid
        self.name = f"agent:{sid}"

    def ask(self) -> tuple[str, str]:
        """Return ``bad`` if the guest did not answer, or the cluster has lost its node; ``unknown`` if it was not
        asked."""
        site, node = self._observer.site, ""
        try:
            node = self._node or site.cluster.guests()[self.subject].node
            if node not in self._inside:
                self._inside[node] = site.inside(self.subject, node)
            self._inside[node].ping(site.clock.deadline(AGENT_TIMEOUT))
        except (AgentAway, SiteError, KeyError) as error:
            self._node = ""  # the guest may have moved
            if isinstance(error, AgentAway) or self._lost(node):
                return "bad", ""
            return "unknown", self._why(error)
        self._node = node
        return "good", ""

    def _why(self, error: Exception) -> str:
        """Return the API's error, with the privilege that our token lacks; empty if the API did not answer.

        The privilege: qemu-server 9.2.6 and 8.4.10 (API2/Qemu/Agent.pm).
        """
        if isinstance(error, KeyError):
            return f"the API does not show {self.subject} to our token; give it VM.Audit on {_path(self.subject)}"
        if isinstance(error, AuthRefused):
            return f"{error} It needs VM.GuestAgent.Audit (VM.Monitor before PVE 9) on {_path(self.subject)}"
        return str(error) if isinstance(error, ProtocolError) else ""

    def _lost(self, node: str) -> bool:
        """Whether a quorate cluster says that the guest's node is offline. Without quorum a node calls all others
        offline."""
        site = self._observer.site
        try:
            membership = site.cluster.membership()
        except SiteError:
            return False
        return membership.quorate and membership.online.get(node) is False


def _path(sid: str) -> str:
    """Return the guest's path in the API's access control."""
    return f"/vms/{GuestId.of(sid).number}"
