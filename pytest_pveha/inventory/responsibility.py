"""The blocks about responsibility: organisation, consent, evidence."""

from datetime import datetime, timedelta
from typing import Annotated, Any, Final, Literal

from pydantic import BeforeValidator, Field, WithJsonSchema

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.secrets import SecretRef
from pytest_pveha.inventory.values import (
    ClusterName,
    Day,
    FilePath,
    GuestSelector,
    Label,
    Moment,
    NodeDigest,
    NodeName,
    PositiveDuration,
    Url,
)
from pytest_pveha.inventory.window import Window
from pytest_pveha.terms.production import CABLE_TRIALS, GUEST_TRIALS, NETWORK_TRIALS, TEST_GUESTS, Mode
from pytest_pveha.terms.purposes import Purpose, Scope

FaultKind = Literal[
    "power", "process", "network", "quorum", "storage", "guest", "maintenance", "restore", "saturation", "load",
    "test-guests", "guest-trials", "network-trials", "closed-network", "copy-network", "cable-trials",
]  # fmt: skip

CLOSED_NETWORK: Final = "closed-network"
COPY_NETWORK: Final = "copy-network"

FAULT_KINDS: Final[dict[str, str]] = {
    "power": "a node's power, by BMC, PDU or hand",
    "process": "daemons and kernels: stopped, killed, frozen, crashed",
    "network": "links, partitions, switches",
    "quorum": "the quorum device, and scenarios in which the cluster loses quorum",
    "storage": "OSDs, mons, storage servers",
    "guest": "guests: killed, migrated, relocated",
    "maintenance": "clean reboots, maintenance mode, rolling updates",
    "restore": "guests restored beside the originals",
    COPY_NETWORK: "such a copy, running with its original's MAC addresses on temporary, closed bridges",
    CLOSED_NETWORK: "several such copies, or a standby's, running together and reaching only each other",
    "saturation": "the migration and storage networks, filled for some seconds",
    "load": "writes to a scratch image in Ceph, which guests may feel",
    TEST_GUESTS: "test guests, created and removed; production guests, migrated out of their way",
    GUEST_TRIALS: "test guests with production's hardware: booted on each node, migrated, backed up and restored",
    NETWORK_TRIALS: "test guests with new MAC addresses in production's bridges and VLANs",
    CABLE_TRIALS: "each member of an empty node's bonds, carrying alone for some seconds",
}
"""The kinds of fault that consent can grant."""

OPTIONAL_KINDS: Final = frozenset({"saturation"})
"""Kinds whose tests are left out if a consent lacks them, so that an older consent still gives a whole run."""


QUARTER = 90 * 86400.0


class Organisation(Block):
    """What the team must know for the cluster to be safe."""

    runbook: FilePath
    """The runbook for failures. The evidence contains its checksum."""
    acknowledged_by: Label
    """Who knows the runbook."""
    acknowledged_on: Day
    """When they confirmed it."""
    on_call: Label
    """The team to call."""
    revalidate_every: PositiveDuration = QUARTER
    """How often everything must be proven again."""
    findings_owner: Label | None = None
    """Who remedies what a run finds; without it, `on_call`. The report names them with each finding."""
    findings_within: PositiveDuration | None = None
    """How long they have for it. The report names the day."""


class NeverTouch(Block):
    """Targets that no fault may reach, whatever is granted."""

    guests: tuple[GuestSelector, ...] = ()
    """Guests that no fault may reach, not even through their node."""
    nodes: tuple[NodeName, ...] = ()
    """Nodes that no fault may reach."""


def _all_or_list(value: Any) -> Any:
    return (value,) if value == "all" else value


Targets = Annotated[
    tuple[Label, ...],
    BeforeValidator(_all_or_list),
    Field(min_length=1),
    WithJsonSchema({"anyOf": [{"const": "all"}, {"type": "array", "items": {"type": "string"}, "minItems": 1}]}),
]


Bystanders = Annotated[
    tuple[Label, ...],
    BeforeValidator(_all_or_list),
    WithJsonSchema({"anyOf": [{"const": "all"}, {"type": "array", "items": {"type": "string"}}]}),
]


class Approval(Block):
    """A second person's signature under the plan, `pveha approve`; if present, nothing is broken without it."""

    file: FilePath
    """The signature `PLAN.approval`. The plan is in the same folder, as `PLAN`."""
    allowed_signers: FilePath
    """Who may approve, in the format of `ssh-keygen`."""


class Consent(Block):
    """The written, expiring permission to break things on this cluster."""

    destructive: bool
    """`true` allows destructive tests."""
    cluster: ClusterName
    """The cluster that may be broken. Must equal `cluster.name`."""
    node_digest: NodeDigest | None = None
    """Checksum of the node names; destructive tests need it. `pveha check -v FILE` prints it, and so does `printf
    'pve1\\npve2\\npve3' | sha256sum` with the sorted names. A changed node list voids the consent."""
    granted_by: Label
    """Who allows it."""
    ticket: Label
    """The change ticket."""
    purpose: Purpose = "quick"
    """What it is for. `quick` or `acceptance`: the tests of that preset, or some of them. With `acceptance`, a
    command that selects no tests runs that preset. `night`: any tests. `update`: only `pveha update`.
    `update-and-acceptance`: both, and an update then renews the record."""
    own_tests: tuple[Label, ...] = ()
    """For an acceptance: your own destructive tests that may run, such as `test_shop.py::test_failover`.
    `pveha plan` prints this line."""
    scope: Scope | None = None
    """The `--scope` of a run that is wider than the preset `quick`. Without it, or with `all`, any is allowed."""
    not_before: Moment
    """Start of the window."""
    not_after: Moment
    """End of the window. With `window`, the consent's expiry."""
    window: Window | None = None
    """Between those two moments, it applies only in these recurring hours. Over a month, it is a standing consent."""
    faults: Annotated[tuple[FaultKind, ...], Field(min_length=1)]
    """Kinds of fault that are allowed."""
    targets: Targets
    """Nodes, guests and storages that may be hit."""
    storage_cut: PositiveDuration = 30.0
    """Longest time for which a storage server may be cut off."""
    site_reset: bool = False
    """Allows tests that may reset more nodes than their target, up to the whole cluster. Without it a run leaves them
    out and names them, or refuses them if no other is selected. `plan --consent --site-reset` asks for it."""
    combined: bool = False
    """Allows a second fault while the cluster recovers from the first."""
    without_dead_men: bool = False
    """Allows faults that need a BMC although the nodes don't reach the BMCs. If the test machine fails during one, the
    node stays down until you switch it on, or run `pveha heal`."""
    after_first_loss: Literal["ask", "continue"] = "continue"
    """What happens after the first loss of a node, if no earlier run has an accepted one. `ask`: the run asks on its
    terminal whether to go on, and ends without an answer in 15 minutes. A plan proposes that if production crashes."""
    bystanders: Bystanders = ()
    """Guests outside `guests` that may go down with their node. All others protect their node."""
    stay_down: tuple[GuestSelector, ...] = ()
    """HA guests that may stay down until their node is back, because their rules leave them no other node. Any other
    such guest protects its node. `pveha plan` prints this line."""
    production: Mode = "spare"
    """The hardest treatment of production that a run may choose."""
    clean_stops: tuple[GuestSelector, ...] = ()
    """Guests that can't migrate live, and may be restarted or shut down cleanly to empty their node. Any other such
    guest protects its node. `pveha plan` proposes containers, and offers the others."""
    stops_for_memory: tuple[GuestSelector, ...] = ()
    """Guests without HA that may be shut down while any node is tested, if the other nodes lack the memory for its
    guests. The plan offers that."""
    restart_once: tuple[GuestSelector, ...] = ()
    """HA VMs that restart cleanly on another node in place of their live migration, once in each run that empties their
    node. That times their boot without a restore. The plan offers that."""
    max_downtime: PositiveDuration | None = None
    """Longest total downtime of one guest in one run. A node whose tests would exceed it isn't tested."""
    never_touch: NeverTouch = Field(default_factory=NeverTouch)
    """Targets that no fault may reach, whatever else is allowed."""
    approval: Approval | None = None
    """Requires a second signature, under the plan."""

    @property
    def is_standing(self) -> bool:
        """Whether its window recurs for more than a month. A shorter one has the nights of one acceptance."""
        return self.window is not None and self.not_after - self.not_before > timedelta(days=31)

    def opening(self, now: datetime) -> tuple[datetime, datetime]:
        """Return from when until when it applies next, from now on. If it never will, the end isn't the later one."""
        begin = max(now, self.not_before)
        if self.window is None:
            return begin, self.not_after
        opens, closes = self.window.opening(begin)
        return max(begin, opens), min(closes, self.not_after)

    def next_use(self, now: datetime) -> datetime:
        """Return the moment for which to check it: now, or the next opening of a recurring window."""
        begin, end = self.opening(now)
        return begin if self.window is not None and begin < end else now

    def open_until(self, now: datetime) -> datetime:
        """Return when faults must be over. Between two openings of a recurring window, that is now."""
        begin, end = self.opening(now)
        return min(now, end) if self.window is not None and begin > now else end


KeyRef = Annotated[
    SecretRef,
    BeforeValidator(lambda value: value if isinstance(value, SecretRef) else SecretRef.parse_key(value)),
    WithJsonSchema({"type": "string", "minLength": 1}),
]


class TimestampAuthority(Block):
    """An authority that confirms when the evidence existed (RFC 3161)."""

    url: Url
    """Where it answers requests. `http://` suffices, since the reply is signed."""
    ca: FilePath
    """Its certificates in PEM, including the root."""


class Evidence(Block):
    """Who is responsible for the evidence."""

    signing_key: KeyRef | None = None
    """The SSH key that signs the evidence."""
    signer: Label | None = None
    """The identity in the signature, usually an e-mail address. Required with `signing_key`."""
    operator: Label | None = None
    """Who runs the tests."""
    approver: Label | None = None
    """Who accepts the result."""
    timestamp: TimestampAuthority | None = None
    """The authority that confirms when the evidence existed (RFC 3161). The run sends it a checksum only."""
