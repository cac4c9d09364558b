"""The blocks about guests and their objectives: guests, services, objectives, waivers."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from pytest_pveha.inventory.base import Block
from pytest_pveha.inventory.values import (
    Address,
    Argv,
    Day,
    Duration,
    GuestFolder,
    GuestIdText,
    Label,
    NodeName,
    Pool,
    Port,
    PositiveDuration,
    Slug,
    Tag,
    Url,
)


def _within(least: float, most: float) -> AfterValidator:
    def check(seconds: float) -> float:
        if not least <= seconds <= most:
            raise ValueError(f"is {seconds:g} s; expected {least:g} s to {most:g} s")
        return seconds

    return AfterValidator(check)


ProbeTimeout = Annotated[PositiveDuration, _within(0.1, 60)]
ProbePeriod = Annotated[PositiveDuration, _within(0.1, 30)]


class TcpProbe(Block):
    """Good if a TCP connection is accepted."""

    host: Address | None = None
    """Address of the guest."""
    port: Port
    """The application's port. Don't use port 22: up to ten connections a second make OpenSSH 9.8 and later (Debian 13)
    block the address. MySQL and MariaDB do so after 100 (`max_connect_errors`), so ask them with a `command`."""
    timeout: ProbeTimeout | None = None
    """How long a connection may take, if 0.9 s aren't enough. The port is then asked once a second."""


class HttpProbe(Block):
    """Good if a GET is answered with the expected status."""

    url: Url
    """Address of the page."""
    expect: Annotated[int, Field(ge=100, le=599)] = 200
    """The expected status."""
    contains: Label | None = None
    """Text that the first 256 KiB of the page must contain, in UTF-8."""
    timeout: ProbeTimeout | None = None
    """How long connection and answer may take together. Only the GETs then time the guest. Default: 0.9 s for a
    connection, and 3.5 s for a GET."""
    every: ProbePeriod = 2.0
    """Time between two GETs."""


class CommandProbe(Block):
    """Good if a program on the test machine says so."""

    run: Argv
    """The program and its arguments. It runs in the inventory's folder, without the inventory's secrets."""
    expect: Annotated[tuple[Annotated[int, Field(ge=0, le=125)], ...], Field(min_length=1)] | None = None
    """The exit statuses that mean "works", such as `[0, 1]` for a Monitoring Plugin that may warn. Default: 0."""
    contains: Label | None = None
    """Text that its output must contain."""
    timeout: ProbeTimeout = 3.0
    """How long it may take. It is then killed, and the answer is bad."""
    every: ProbePeriod = 1.0
    """Time between two starts. A call never starts before the last one has ended."""


class IcmpProbe(Block):
    """Good if a ping is answered."""

    host: Address
    """Address of the guest."""


class Probe(Block):
    """One way to see from outside that a guest answers; exactly one of the keys."""

    tcp: TcpProbe | None = None
    """Good if a TCP connection is accepted."""
    http: HttpProbe | None = None
    """Good if the port accepts connections and a GET returns the expected status."""
    command: CommandProbe | None = None
    """Good if a program on the test machine ends with status 0, such as `pg_isready`. Simulated clusters don't run it,
    and ask a simulated page instead."""
    icmp: IcmpProbe | None = None
    """Good if a ping every 2 s is answered. Simulated clusters don't support it."""
    agent: Literal[True] | None = None
    """Asks the QEMU guest agent every 4 s, or runs a command in a container. Add a `tcp`, `http` or `command`
    probe, which then times the guest: an agent's replies are coarse, and stop while the API hangs."""
    process: Literal[True] | None = None
    """Asks the guest's node every 4 s whether its process runs. For a guest without an agent that this machine can't
    reach: a test doesn't measure its boot, and the run warns of that."""

    @property
    def kind(self) -> str:
        """``tcp``, ``http``, ``command``, ``icmp``, ``agent`` or ``process``."""
        return next(name for name in type(self).model_fields if getattr(self, name) is not None)

    @property
    def text(self) -> str:
        """The text that the answer must contain; empty if any will do."""
        asked = self.http or self.command
        return (asked.contains or "") if asked else ""


class Guest(Block):
    """A VM or container that matters."""

    id: GuestIdText
    """The id that `ha-manager status` shows."""
    name: Label | None = None
    """Its name in reports."""
    found_as: Label | None = None
    """With `find_guests`, the entry applies only while HA runs the guest under this name. `pveha init` writes it,
    because Proxmox VE gives a retired guest's number to the next one."""
    tier: Slug = ""
    """The objectives that apply, from `objectives.tiers`. Required without `find_guests`."""
    probes: tuple[Probe, ...] = ()
    """How to see from outside that the guest answers."""
    ha: bool = True
    """Set it to `false` for a guest that is meant to run without HA, such as a member of a service. It may go down
    with its node, and is probed. No test is about it, and its tier doesn't apply."""
    starts_alone: bool = False
    """Declares that its services start without other guests. A restart then proves it without a copy."""
    preferred_node: NodeName | None = None
    """Where the guest should run."""
    canary: bool = False
    """Declares a guest that exists for tests. The run writes into it and may restart it."""
    canary_folder: GuestFolder = "/var/tmp"
    """Where the run writes. Choose the disk whose writes matter."""


class GuestRule(Block):
    """What applies to the guests that meet all of `tag`, `pool` and `replicated`. Without those, it applies to all."""

    tag: Tag | None = None
    """Selects the guests with this tag."""
    pool: Pool | None = None
    """Selects the guests in this resource pool, or in one inside it. The API token needs `Pool.Audit` there."""
    replicated: bool | None = None
    """Selects the guests with a replication job, or those without one."""
    tier: Slug | None = None
    """Their tier."""
    ha: bool | None = None
    """`true`: one that runs without HA is a failure. `false`: no test is about them."""

    @property
    def selectors(self) -> list[str]:
        """Tag and pool, as a consent writes them."""
        return [f"{kind}:{value}" for kind, value in (("tag", self.tag), ("pool", self.pool)) if value]


class FindGuests(Block):
    """How the guests that each run finds on the cluster are treated."""

    tier: Slug
    """The tier of a guest for which neither a rule nor `guests` names one."""
    rules: tuple[GuestRule, ...] = ()
    """Exceptions. For `tier` and for `ha`, the first matching rule that has the key decides."""


class Service(Block):
    """Something that several guests provide at one address."""

    members: Annotated[tuple[GuestIdText, ...], Field(min_length=2)]
    """Two or more of `guests`, with or without HA."""
    needs: Literal["one", "majority"] = "one"
    """How many members must run: `majority` for etcd, Galera and others with a quorum."""
    probes: tuple[Probe, ...] = ()
    """How to ask the address that its users use. Keys as in `guests`, except `agent` and `process`."""
    rto: PositiveDuration
    """Longest downtime after a fault, and after its heal."""

    @property
    def needed(self) -> int:
        """The number of members that must run."""
        return 1 if self.needs == "one" else len(self.members) // 2 + 1


class Tier(Block):
    """The objectives of the guests of one tier."""

    rto: PositiveDuration
    """Longest time without an answer after a failure."""
    rpo: Duration = 0.0
    """Longest span of confirmed writes that may be lost."""
    write_stall: PositiveDuration = 60.0
    """Longest time that a write may hang while storage fails over."""
    restore_rpo: PositiveDuration | None = None
    """Greatest age of the backup that a restore starts from. An older one is rejected."""


class TierOverride(Block):
    """Other objectives of a tier for one scenario; omitted ones stay as in the tier."""

    rto: PositiveDuration | None = None
    """Replaces the tier's `rto`."""
    rpo: Duration | None = None
    """Replaces the tier's `rpo`."""
    write_stall: PositiveDuration | None = None
    """Replaces the tier's `write_stall`."""


class Objectives(Block):
    """The objectives that verdicts compare measurements with."""

    tiers: Annotated[Mapping[Slug, Tier], Field(min_length=1)]
    """Objectives for each tier of guests."""
    scenarios: Mapping[Slug, Mapping[Slug, TierOverride]] = Field(default_factory=dict)
    """Other objectives for one test. The name is the test function's without `test_`, such as
    `power_loss_of_one_node`; `update` is for `pveha watch`."""
    restore_rto: PositiveDuration | None = None
    """Longest time from the request for a restore until the restored guest responds. Without it, that time is only
    measured."""
    alert_within: PositiveDuration | None = None
    """Longest time from a failure until its alert. The block `alerts` needs it."""
    migrate_before_reboot: bool = False
    """Whether HA must migrate guests before their node reboots. A shutdown policy other than `migrate` then fails the
    reboot test; otherwise it is a warning."""
    fence_margin: Duration = 20.0
    """Shortest time between a node's death and the takeover of its guests."""
    slowdown: Annotated[float, Field(ge=1, le=1000)] = 1.5
    """How many times longer writes and answers may take after a recovery; for other guests also during a fault.
    Exceeding it fails a test if you set it; exceeding the default is a warning."""
    rebuild_slowdown: Annotated[float, Field(ge=1, le=1000)] = 3.0
    """How many times longer writes may take while Ceph recovers. Exceeding the default is a warning."""
    rebuild_latency: PositiveDuration | None = None
    """Longest time for 99 of 100 writes of `ceph.load` during a rebuild. Without it, the time is only reported."""
    rebuild_time: PositiveDuration | None = None
    """Longest rebuild of one OSD. Without it, the time is only reported. If it is an estimate, exceeding it is a
    warning."""
    host_rebuild_time: PositiveDuration | None = None
    """Longest rebuild of a whole host. This is always an estimate, so exceeding it is a warning."""
    fence_path: PositiveDuration = 10.0
    """Longest time in which a BMC answers another node. If you set it, the nodes must reach the BMCs. Otherwise a
    slower answer, or a BMC network that is closed to all nodes, is a warning."""
    rtt: PositiveDuration = 0.005
    """Longest round trip between rooms, for 99 of 100 pings."""
    rtt_tiebreaker: PositiveDuration = 0.1
    """The same between nodes and the quorum device. Exceeding the default is a warning."""
    jitter: PositiveDuration = 0.002
    """Greatest mean difference between successive round trips between rooms. Exceeding the default is a warning."""
    packet_loss: Annotated[float, Field(ge=0, le=100)] = 0.0
    """Greatest share of lost pings between rooms. Exceeding the default is a warning."""
    settle: PositiveDuration = 1200.0
    """Longest time after healing until the cluster is as it was before the test. Progress starts it anew."""

    @property
    def failover_rtos(self) -> dict[str, float]:
        """Each tier's RTO for the loss of a node."""
        return {name: self.tier(name, "power_loss_of_one_node").rto for name in self.tiers}

    def tier(self, name: str, scenario: str | None = None) -> Tier:
        """Return the objectives of that tier in that scenario.

        Raises:
            KeyError: there is no such tier. A loaded inventory's guests only have tiers that exist.
        """
        tier = self.tiers[name]
        override = self.scenarios.get(scenario, {}).get(name) if scenario else None
        return tier.model_copy(update=override.model_dump(exclude_none=True)) if override else tier


class ChangedLevel(Block):
    """Another level for the findings with one code."""

    level: Literal["fail", "warning"]
    """`fail` rejects the test; `warning` is shown and changes no verdict."""
    reason: Label
    """Why this cluster needs that level. The report prints it."""


class Waiver(Block):
    """A test that may fail for now, with an owner and an end date."""

    test: Label
    """The test's id, as the report prints it."""
    reason: Label
    """Why it can't pass."""
    owner: Label
    """Who is responsible."""
    expires: Day
    """The last day on which the waiver applies."""
