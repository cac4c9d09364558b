"""Probe a guest through its node: a VM's agent, a command in a container, or only the guest's process."""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from pytest_pveha.base.errors import AuthRefused, ProtocolError, SiteError
from pytest_pveha.base.passes import awaiting_answers
from pytest_pveha.handles.guests.agent import THAW_POLL, AgentAway, Inside
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.site import Site
from pytest_pveha.observe.busy_agents import despite_freeze, is_explained
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.guest_id import GuestId

EVERY: Final = 4
"""Seconds between two questions to a guest: seldom enough for the API, and often enough to see an outage of five
seconds."""
AGENT_TIMEOUT: Final = 3.7
"""Seconds for an answer."""
_BUSY: Final = "its agent may be busy with a replication or a task, such as a backup or a migration"


class _ByItsNode(ABC):
    """Asks a guest's node about it. If that can't be asked the guest isn't silent, unless the cluster has lost the
    node."""

    what: str
    every = EVERY
    timeout = None

    def __init__(self, observer: Observer, sid: str) -> None:
        self._observer = observer
        self._node = ""
        self.subject = sid
        self.name = f"{self.what}:{sid}"

    def begin_on(self, node: str) -> None:
        """Let the first question go to that node, which the cluster has just named."""
        self._node = node

    @abstractmethod
    def _trouble(self, node: str) -> str:
        """Return what is wrong with the guest on that node; empty if nothing is."""

    def ask(self) -> tuple[str, str]:
        """Return ``good``, ``bad`` or ``unknown``, and what was seen. A guest on a lost node is ``bad``."""
        node = ""
        try:
            node = self._node or self._observer.site.cluster.guests()[self.subject].node
            trouble = self._trouble(node)
        except (SiteError, KeyError) as error:
            self._node = ""  # the guest may have moved
            if isinstance(error, AgentAway) or self._lost(node):
                return "bad", ""
            return "unknown", self._why(error)
        self._node = "" if trouble else node
        return "bad" if trouble else "good", trouble

    def _why(self, error: Exception) -> str:
        """Return the API's error, with any privilege that our token lacks; empty if the API did not answer.

        The privilege: qemu-server 9.2.6 and 8.4.10 (API2/Qemu/Agent.pm).
        """
        if isinstance(error, KeyError):
            return f"the API does not show {self.subject} to our token; give it VM.Audit on {_path(self.subject)}"
        if isinstance(error, AuthRefused) and isinstance(self, AgentProbe):
            return f"{error} It needs VM.GuestAgent.Audit (VM.Monitor before PVE 9) on {_path(self.subject)}"
        if isinstance(error, AgentAway):
            return error.reason
        return str(error) if isinstance(error, ProtocolError | AuthRefused) else ""

    def _lost(self, node: str) -> bool:
        """Whether a quorate cluster says that the guest's node is offline. Without quorum a node calls all others
        offline."""
        site = self._observer.site
        try:
            membership = site.cluster.membership()
        except SiteError:
            return False
        return membership.quorate and membership.online.get(node) is False


class AgentProbe(_ByItsNode):
    """Asks whether a guest answers inside."""

    what = "agent"

    def __init__(self, observer: Observer, sid: str) -> None:
        super().__init__(observer, sid)
        self._inside: dict[str, Inside] = {}
        """Node → the way into the guest there. It knows whether its last question is still open."""
        self._silent_since: int | None = None
        """When the agent's present silence began (mono ns)."""
        self._is_down = False
        """Whether that silence has counted as an outage. Work that begins later doesn't explain it."""
        self.is_busy = False
        """Whether Proxmox's work explained its last silence."""

    def ask_after_freeze(self) -> tuple[str, str]:
        """Ask the agent, and repeat that until a freeze has ended. This is for callers that ask only once."""
        answer = self.ask()
        with awaiting_answers():  # bypass the read cache, which would repeat the first answer
            while self.is_busy:
                self._observer.site.clock.sleep(THAW_POLL)
                answer = self.ask()
        return answer

    def ask(self) -> tuple[str, str]:
        answer, saw = super().ask()
        self.is_busy = saw == _BUSY
        return answer, saw

    def _trouble(self, node: str) -> str:
        """Ping the guest's agent, and return an empty text if it answers.

        Its silence raises AgentAway, which counts as an outage. While a task or a replication explains the silence,
        it raises ProtocolError instead, which counts as unknown.
        """
        site = self._observer.site
        if node not in self._inside:
            self._inside[node] = site.inside(self.subject, node)
        try:
            self._inside[node].ping(site.clock.deadline(AGENT_TIMEOUT))
        except AgentAway as away:
            if self._silent_since is None:
                self._silent_since = site.clock.now().mono
            if not self._is_down and is_explained(site, self.subject, node, away, self._silent_since):
                raise ProtocolError(_BUSY) from None
            self._is_down = True
            raise
        self._silent_since = None
        self._is_down = False
        return ""


class ProcessProbe(_ByItsNode):
    """Asks whether a guest's process runs. That says nothing about its boot or its application."""

    what = "process"
    _last = "", 0
    """Node and uptime of the last answer."""

    def _trouble(self, node: str) -> str:
        """Return what is wrong: the guest doesn't run, or its uptime fell since the last answer. Empty otherwise."""
        site = self._observer.site
        state = site.cluster.guest_state(self.subject, node, site.clock.deadline(AGENT_TIMEOUT))
        (last_node, last_uptime) = self._last
        self._last = (node, state.uptime)
        if state.status != "running":
            return f"it is {state.status}"
        # HA may restart a guest between two questions
        return "it was restarted" if last_node == node and state.uptime < last_uptime else ""


def locate(site: Site, probes: Iterable[object]) -> None:
    """Tell the probes that ask a node where their guests are. Each would otherwise fetch the list of all guests."""
    by_node = [probe for probe in probes if isinstance(probe, _ByItsNode)]
    if len(by_node) < 2:
        return
    try:
        rows = site.cluster.guests()
    except SiteError:  # each probe then asks, and says why it can't
        return
    for probe in by_node:
        if probe.subject in rows:
            probe.begin_on(rows[probe.subject].node)


def by_process_without_agent(site: Site) -> Site:
    """Return a copy of the site in which a VM is probed by its process if its only probe is an agent it lacks."""
    agent_only = [guest.sid for guest in (*site.guests, *site.without_ha) if guest.agent and not guest.on_network]
    without_agent = set[str]()
    if vms := {sid for sid in agent_only if GuestId.of(sid).is_vm}:
        with suppress(SiteError):  # the readiness checks say why
            for sid, row in site.cluster.guests().items():
                if sid in vms and row.status == "running" and not site.cluster.guest_state(sid, row.node).agent:
                    without_agent.add(sid)

    def probed(guests: Iterable[Guest]) -> Guests:
        return Guests(
            replace(guest, agent=False, process=True) if guest.sid in without_agent else guest for guest in guests
        )

    return (
        replace(site, guests=probed(site.guests), without_ha=tuple(probed(site.without_ha))) if without_agent else site
    )


def lacks_agent(site: Site, sid: str, node: str) -> bool:
    """Return whether it is a VM without a guest agent. Many VMs have the option for one, but nobody installed it."""
    if not GuestId.of(sid).is_vm:
        return False
    state = site.cluster.guest_state(sid, node)
    if not state.agent or state.status != "running":  # only a running VM with the option can be pinged
        return not state.agent
    try:
        despite_freeze(site, sid, node, site.inside(sid, node).ping)
    except SiteError as error:  # any other error says nothing about the guest
        return isinstance(error, AgentAway)
    return False


def _path(sid: str) -> str:
    """Return the guest's path in the API's access control."""
    return f"/vms/{GuestId.of(sid).number}"
