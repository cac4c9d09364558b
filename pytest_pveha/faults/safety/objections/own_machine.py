"""Whether this machine would outlive the fault, could watch it, and may undo it."""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from ipaddress import ip_address

from pytest_pveha.base.errors import SiteError
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.safety.objections.codes import ObjectionKind, Objections, objection
from pytest_pveha.faults.safety.objections.guests import hit
from pytest_pveha.faults.safety.objections.survey import FaultSurvey
from pytest_pveha.faults.safety.objections.words import only
from pytest_pveha.handles.cluster.access import HOW
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.node import ADDRESSES, VOTES, WAY
from pytest_pveha.observe.site_facts.bmc_identity import own_marks
from pytest_pveha.terms.finding import literal
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.lists import or_nobody

WHAT_FOR = {
    "Sys.Audit": "to see the cluster",
    "VM.Audit": "to see every guest",
    "Sys.Console": "to have HA bring its services back",
    "VM.PowerMgmt": "to start a guest again that ran",
    "Sys.PowerMgmt": "to have a node go down in good order",
    "VM.Migrate": "to move guests without HA off the node under test",
    "VM.Allocate": "to make a guest from a backup, and to take it away",
    "VM.Backup": "to read a guest's backup",
    "VM.Config.Network": "to keep a copy's links down",
    "VM.Config.Options": "to keep a copy from starting by itself",
    "VM.Config.Disk": "to see whether a copy's disks are gone",
    "Datastore.AllocateSpace": "to make a copy's disks",
    "Datastore.Audit": "to see the guests' disks",
    "Mapping.Audit": "to see the devices that a guest uses",
    "Mapping.Use": "to make a guest with that device",
    "SDN.Use": "to plug a copy into the guest's bridge, its link down",
    "Sys.Modify": "to make a privileged container",
    "VM.GuestAgent.Audit": "to ask a guest's agent whether it responds",
    "VM.GuestAgent.Unrestricted": "to run programs in canaries and restored copies",
}
"""Privileges that our API token needs for our calls, by the REST schema (PVE 8.4 and 9)."""

AGENT_ASKED = "VM.GuestAgent.Audit|VM.GuestAgent.Unrestricted|VM.Monitor"
AGENT_USED = "VM.GuestAgent.Unrestricted|VM.Monitor"
"""Any one of these is enough, as PVE writes it: VM.Monitor before PVE 9, the others since (API2/Qemu/Agent.pm)."""


class OwnSurvey(FaultSurvey):
    """Where we are, which nodes we reach, and what our API token may do."""

    @cached_property
    def controller_guest(self) -> str | None:
        """The guest of this cluster in which this process runs; None if it runs elsewhere."""
        if not self.proxmox:
            return None
        # guests of a node that is lost already were compared before it was
        on_members = {sid: guest for sid, guest in self.guests.items() if guest.node in self.online}
        # a mark is a MAC address or a UUID, which both a guest's configuration and this machine show
        identities = self.site.cluster.guest_identities(self.deadline, on_members)
        our_marks = own_marks()
        return next((sid for mark, sid in sorted(identities.items()) if mark in our_marks), None)

    @cached_property
    def api_answered(self) -> frozenset[str]:
        """Nodes whose own API responds: the one that we use, and one outside each set of nodes that may be lost."""
        sides = self.reach.sides or (self.reach.nodes,)
        return frozenset({self.membership.local}).union(*(self._api_outside(side) for side in sides))

    @cached_property
    def ssh_answered(self) -> frozenset[str]:
        return frozenset(self.readings(VOTES)) | frozenset(self.readings(WAY))

    @cached_property
    def seen_from(self) -> Mapping[str, str]:
        """Node → the address from which it sees us come over SSH."""
        return {node: way.seen_from for node, way in self.readings(WAY).items()}

    @cached_property
    def addresses(self) -> Mapping[str, frozenset[str]]:
        """Node → its own addresses, without loopback, which every machine has."""
        # the node's interfaces, and the address at which our SSH connection arrives there
        listed = self.readings(ADDRESSES)
        connections = self.readings(WAY)
        by_node = {}
        for node in self.members():
            addresses = set(listed.get(node.name, ()))
            if node.name in connections:
                addresses.add(connections[node.name].at)
            by_node[node.name] = frozenset(address for address in addresses if not ip_address(address).is_loopback)
        return by_node

    @cached_property
    def privileges(self) -> Mapping[str, Mapping[str, bool]]:
        """Path of the access control → what our token may do there, and whether also on all paths below."""
        return self.site.cluster.privileges_on((path for path, _ in needs(self.guests, self.reach)), self.guests)

    def _api_outside(self, lost: frozenset[str]) -> frozenset[str]:
        """Return the first node outside ``lost`` whose own API responds, as a set; empty if none does."""
        for endpoint in self.site.cluster.endpoints:
            if endpoint in lost:
                continue
            with suppress(SiteError):
                local = self.site.cluster.membership(self.deadline(), at=endpoint).local
                if local and local not in lost:
                    return frozenset({local})
        return frozenset()


_OUTSIDE = "Run the tests from a machine outside the cluster"
INSIDE = objection(
    "run-inside-cluster", "the tests run in {subject}, a guest of the cluster under test", _OUTSIDE, ObjectionKind.RUN
)


def controller(survey: OwnSurvey, reach: Reach) -> Objections:
    if survey.controller_guest is not None:
        yield INSIDE(survey.controller_guest)


BLIND = objection(
    "no-survivor-responds",
    "no node that would be left responds over {protocol}, so we could neither watch nor undo the fault",
    "Repair {protocol} access to the other nodes, or add their addresses to the inventory",
)


def sight(survey: OwnSurvey, reach: Reach) -> Objections:
    """Object unless we reach a surviving node by the API, and one by SSH."""
    if not survey.online - reach.nodes:
        return  # all nodes are lost: that is for the votes to judge, and the BMCs still answer
    for protocol, answered in (("API", survey.api_answered), ("SSH", survey.ssh_answered)):
        if not answered - reach.nodes:
            yield BLIND(
                only(reach.nodes), f"only {or_nobody(answered)} responded" if answered else "", protocol=protocol
            )


ROUTE_UNKNOWN = objection(
    "route-unknown",
    "we can't tell whether our connection to {subject} runs through another node",
    "Check that `printenv SSH_CONNECTION` works over SSH on {subject}",
    ObjectionKind.UNKNOWN,
)
ROUTE_LOST = objection(
    "route-through-victim",
    "our connection to {node} runs through {subject} ({address}), so we could neither watch nor undo its loss",
    f"{_OUTSIDE}, without a node as jump host",
    ObjectionKind.RUN,
)


def way(survey: OwnSurvey, reach: Reach) -> Objections:
    """Object if a survivor sees our SSH come from a victim's address. That victim is our jump host, or this machine."""
    for node in sorted((survey.ssh_answered & survey.online) - reach.nodes):
        if (address := survey.seen_from.get(node)) is None:
            yield ROUTE_UNKNOWN(node)
        for lost in sorted(reach.nodes):
            if address in survey.addresses.get(lost, ()):
                yield ROUTE_LOST(lost, node=node, address=address)


NO_PRIVILEGE = objection(
    "token-lacks-privilege",
    "our API token lacks {privilege} on {paths}, which it needs {purpose}",
    f"The token needs {{privilege}}; {literal(HOW)}",
    ObjectionKind.RUN,
)


def privileges(survey: OwnSurvey, reach: Reach) -> Objections:
    if survey.proxmox:
        for privilege, paths in _missing(survey.privileges, needs(survey.guests, reach)).items():
            yield NO_PRIVILEGE(privilege=_called(privilege), paths=paths, purpose=_purpose(privilege))


def needs(guests: Mapping[str, GuestRow], reach: Reach) -> frozenset[tuple[str, str]]:
    """Return the (path, privilege) pairs that our API token needs to watch, to inject the fault, and to heal."""
    paths_of_hit_guests = {f"/vms/{GuestId.of(guest.sid).number}" for guest in hit(guests, reach)}
    always = {("/", "Sys.Audit"), ("/vms", "VM.Audit"), ("/", "Sys.Console")}
    return reach.act.privileges | always | {(path, "VM.PowerMgmt") for path in paths_of_hit_guests}


def lacking(held: Mapping[str, Mapping[str, bool]], needed: frozenset[tuple[str, str]]) -> str:
    """Say which needed (path, privilege) pairs our API token lacks, what for, and what to type; empty if none."""
    wanted = "; ".join(
        f"{_called(privilege)} on {', '.join(paths)} ({_purpose(privilege)})"
        for privilege, paths in _missing(held, needed).items()
    )
    return f"our API token has not {wanted}; {HOW}" if wanted else ""


def _missing(held: Mapping[str, Mapping[str, bool]], needed: frozenset[tuple[str, str]]) -> dict[str, list[str]]:
    """Return each privilege that is lacking, with its paths. Of several with ``|`` between them one is enough.

    Args:
        held: path → privilege → whether it propagates to the paths below.
        needed: pairs of a path and a privilege.
    """
    missing: dict[str, list[str]] = {}
    for path, privilege in sorted(needed):
        propagation = [held.get(path, {}).get(name) for name in privilege.split("|")]  # None: not held at all
        # on /vms it must also hold on the paths below: a guest that the API hides from us could fall unnoticed
        if all(propagates is None or (path == "/vms" and not propagates) for propagates in propagation):
            missing.setdefault(privilege, []).append(path)
    return dict(sorted(missing.items()))


def _purpose(privilege: str) -> str:
    return WHAT_FOR[privilege.partition("|")[0]]


def _called(privilege: str) -> str:
    """Return the weakest sufficient privilege, by its names in both versions of PVE."""
    least, _, others = privilege.partition("|")
    return f"{least} (VM.Monitor before PVE 9)" if "VM.Monitor" in others else least
