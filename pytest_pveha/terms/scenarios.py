"""The names that the mark ``scenario`` takes, and the evidence that each part of a scenario needs.

A test names a part, such as ``watchdog/killed``, or only a scenario, such as ``watchdog``. Any failed test fails its
scenario, but only parts prove it. A mark is a claim: a pass counts only with the part's evidence.
"""

from typing import Final, NamedTuple


class Part(NamedTuple):
    """One thing that a scenario asks for."""

    title: str
    faults: tuple[str, ...] = ()
    """One of these must have taken effect."""
    measures: tuple[str, ...] = ()
    """One of these must have been measured, and have met its objective."""
    check: str = ""
    """The readiness check that the test must have asked."""


POWER_LOSS: Final = "power-cut/one-node"
FAILBACK: Final = "failback/one-node"
RESTORE: Final = "restore/guest"
FENCE_PATHS: Final = "fence-command/paths"
WATCHDOG_RESET: Final = "watchdog/killed"
STANDBY_DRILL: Final = "second-site/standby"
STANDBY_CHECKS: Final = "second-site/ready"

POWER_CUTS: Final = ("power-cut", "mains-cut", "isolation")
_BACK: Final = ("recovery_time", "recovery_in_turn", "downtime")
_STALL: Final = ("write_stall", "storage_stall")

PARTS: Final = {
    "reboot/clean": Part("a clean reboot", ("clean-reboot",), ("downtime", "time_after_return")),
    "reboot/migration": Part("the migration before a reboot", ("clean-reboot",)),
    POWER_LOSS: Part("a node's power loss", POWER_CUTS, ("recovery_time",)),
    "power-cut/mains": Part("a loss of mains power", ("mains-cut",), ("recovery_time",)),
    "power-cut/second-failure": Part("a second failure during a recovery", POWER_CUTS, _BACK),
    "power-cut/while-off": Part("a failure while another node is off", POWER_CUTS, _BACK),
    "network-loss/minority": Part("the cut of a minority", ("partition",), ("both_quorate",)),
    "network-loss/without-device": Part("a cut from peers and quorum device", ("partition",), ("both_quorate",)),
    "network-loss/even-split": Part("an even split", ("partition",), ("both_quorate",)),
    "network-loss/other-cut": Part("a short, idle or one-way cut", ("partition",), ("overlaps",)),
    "network-loss/link": Part("the loss of a corosync link", ("link-loss",), ("membership_changes",)),
    "network-loss/bond": Part("the loss of a bond's member", ("bond-member-loss",), ("membership_changes",)),
    "latency/link": Part("a slow and lossy link", ("slow-network",), ("token_wait",)),
    "latency/node": Part("slow links to one node", ("slow-network",), ("token_wait",)),
    "latency/rooms": Part("slow links between the rooms", ("slow-network",), ("token_wait",)),
    "osd-failure/killed": Part("a killed OSD", ("osd-killed",), ("write_stall", "unserved")),
    "osd-failure/rebuild-starts": Part("the start of a rebuild", ("osd-lost",), ("rebuilt",)),
    "osd-failure/rebuilt": Part("a whole rebuild", ("osd-lost",), ("rebuild_time",)),
    RESTORE: Part("a guest's restore", ("guest-restored",), ("restore_time",)),
    "restore/live": Part("a live restore", ("guest-restored",), ("restore_time",)),
    "restore/tier": Part("a whole tier's restore", ("guest-restored",), ("tier_restore_time",)),
    FAILBACK: Part("a failback", POWER_CUTS, ("recovery_time",)),
    FENCE_PATHS: Part("each node's way to each BMC", measures=("broken_paths",)),
    "fence-command/power": Part("a power cut by a peer", ("power-cut-by-peer",), ("collateral_resets",)),
    WATCHDOG_RESET: Part("a reset by the watchdog", ("daemon-killed",), ("reset_after",)),
    "watchdog/starved": Part("a reset after the LRM hangs", ("daemons-frozen",), ("reset_after_last_feed",)),
    "quorum/pair": Part("a cut between just two nodes", ("partition",), ("overlaps", "membership_changes")),
    "quorum/lost": Part("a loss of quorum on all nodes", ("partition",), ("both_quorate", "overlaps")),
    "quorum-device/loss": Part("the loss of the quorum device", ("qdevice-loss",), ("quorum_losses",)),
    "shared-storage/outage": Part("an outage for all nodes", ("storage-cut",), ("ha_acts",)),
    "shared-storage/one-node": Part("an outage for one node", ("storage-cut",), _STALL),
    "shared-storage/path": Part("the loss of a path", ("storage-path-loss",), _STALL),
    "shared-storage/portal": Part("the loss of a portal", ("storage-path-loss",), _STALL),
    "shared-storage/controller": Part("a controller's failover", ("storage-failover",), _STALL),
    "replicated-storage/failover": Part("HA's failover to a replica", POWER_CUTS, ("recovery_time",)),
    "replicated-storage/by-hand": Part("a start from replicas by hand", POWER_CUTS, ("recovery_time",)),
    "ceph/host": Part("the loss of a host", POWER_CUTS, ("write_stall",)),
    "ceph/network": Part("the loss of a Ceph network", ("ceph-network-cut",), ("write_stall",)),
    "stretched/latency": Part("the latency between the rooms", measures=("round_trip",)),
    "stretched/cut": Part("a cut between the rooms", ("room-cut",), ("both_quorate",)),
    "stretched/room": Part("the loss of a room", ("room-power-cut",), _BACK),
    "stretched/tiebreaker": Part("the loss of the tiebreaker", ("qdevice-loss", *POWER_CUTS), ("quorum_losses",)),
    "stretched/one-side": Part("a room without peers and tiebreaker", ("room-cut",), ("both_quorate",)),
    "second-site/rooms": Part("a manual failover to the other room", ("room-power-cut",), ("recovery_time",)),
    STANDBY_DRILL: Part("the standby's drill", ("guest-restored",), ("takeover_time",)),
    STANDBY_CHECKS: Part("the standby's readiness", measures=("violations",)),
    "each-guest/killed": Part("a crash", ("guest-killed",), ("recovery_time",)),
    "each-guest/migrated": Part("a live migration", ("guest-moved",), ("downtime",)),
    "each-guest/relocated": Part("a relocation", ("guest-moved",), ("downtime",)),
    "each-guest/network": Part("the loss of its network", ("bridge-down",), ("downtime",)),
    "fence-network/check": Part("the check of the fencing network", check="fence-network"),
    "runbook/check": Part("the check of the runbook", check="runbook"),
}


def scenario_of(name: str) -> str:
    """Return ``watchdog`` for ``watchdog/killed``, and for ``watchdog``."""
    return name.partition("/")[0]


NAMES: Final = frozenset({*PARTS, *map(scenario_of, PARTS), "repetition", "readiness", "update"})
"""All that the mark takes. The record has no row for ``readiness`` and ``update``."""
