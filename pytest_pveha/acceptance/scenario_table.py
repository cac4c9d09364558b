"""The record's rows about the scenarios: the words of each, and what it needs. ``scenario_rows.py`` decides them.

A row's words say no more than its required needs show.
"""

from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain
from typing import Final

from pytest_pveha.terms.scenarios import FENCE_PATHS, STANDBY_DRILL, WATCHDOG_RESET, scenario_of


class Each(Enum):
    """Whom a need must be shown for."""

    ANY = auto()
    NODE = auto()
    GUEST = auto()
    """Each guest under HA."""
    STORAGE = auto()


class Need:
    """Parts of ``terms.scenarios``, of which one must be shown. An optional need counts only where its test applies."""

    def __init__(self, *parts: str, each: Each = Each.ANY, optional: bool = False) -> None:
        self.parts = parts
        self.each = each
        self.optional = optional


@dataclass(frozen=True, slots=True)
class Scenario:
    """One row. With neither ``needs`` nor ``classic``, the record has a rule of its own for it."""

    id: str
    name: str
    needs: tuple[Need, ...] = ()
    classic: bool = False
    """Whether the classic test with this id proves it."""
    check: str = ""
    """A readiness check. If the record has asked it today, that answer counts instead of the tests."""

    def concerns(self, mark: str) -> bool:
        """Return whether a test with that mark can fail it."""
        return scenario_of(mark) == self.id or mark in chain.from_iterable(need.parts for need in self.needs)


SCENARIOS: Final = (
    Scenario("reboot", "Clean reboot and migration", classic=True),
    Scenario("power-cut", "Power cut, fencing and restart in time", classic=True),
    Scenario("network-loss", "Network loss that cuts a node off", classic=True),
    Scenario(
        "latency",
        "Latency on corosync's links",
        (Need("latency/node"), Need("latency/link", optional=True), Need("latency/rooms", optional=True)),
    ),
    Scenario("osd-failure", "Ceph OSD failure, and the start of its rebuild", classic=True),
    Scenario("rebuild", "Ceph's rebuild to its end", (Need("osd-failure/rebuilt"),)),
    Scenario("restore", "Restore of a real guest from backup, timed", classic=True),
    Scenario("failback", "Failover and failback", classic=True),
    Scenario("fence-command", "Fence command from each node to every other BMC", (Need(FENCE_PATHS),)),
    Scenario("fence-power", "A peer's command cuts each node's power", (Need("fence-command/power", each=Each.NODE),)),
    Scenario("watchdog", "Each node's watchdog resets it", (Need(WATCHDOG_RESET, "watchdog/starved", each=Each.NODE),)),
    Scenario(
        "quorum",
        "Quorum: only one side of a partition goes on",
        (Need("network-loss/minority", "network-loss/without-device", "network-loss/even-split"),),
    ),
    Scenario("even-split", "Two nodes, or two halves: one side wins", (Need("network-loss/even-split"),)),
    Scenario("quorum-device", "Loss of the quorum device", (Need("quorum-device/loss"),)),
    Scenario(
        "shared-storage",
        "Outage of each shared storage server",
        (
            Need("shared-storage/outage", each=Each.STORAGE),
            Need("shared-storage/one-node", optional=True),
            Need("shared-storage/path", optional=True),
            Need("shared-storage/portal", optional=True),
            Need("shared-storage/controller", optional=True),
        ),
    ),
    Scenario("local-storage", "No local disk keeps an HA guest from failing over", check="disks"),
    Scenario(
        "replicated-storage",
        "Start from replicated storage",
        (Need("replicated-storage/failover", "replicated-storage/by-hand"),),
    ),
    Scenario(
        "ceph", "Ceph's size and networks: a lost host, a lost network", (Need("ceph/host"), Need("ceph/network"))
    ),
    Scenario(
        "stretched",
        "Stretched cluster: loss of a room, the link or the tiebreaker",
        (
            Need("stretched/room"),
            Need("stretched/cut", "stretched/one-side"),
            Need("stretched/tiebreaker"),
            Need("stretched/latency", optional=True),
        ),
    ),
    Scenario("second-site", "Manual failover to a second site", (Need("second-site/rooms", STANDBY_DRILL),)),
    Scenario(
        "each-guest",
        "Each HA guest: crash, migration, relocation and lost network",
        (
            Need("each-guest/killed", each=Each.GUEST),
            Need("each-guest/migrated", each=Each.GUEST),
            Need("each-guest/relocated", each=Each.GUEST),
            Need("each-guest/network", each=Each.GUEST),
        ),
    ),
    Scenario("fence-network", "Separate fencing network", (Need("fence-network/check"),), check="fence-network"),
    Scenario("runbook", "Runbook known to the team", (Need("runbook/check"),), check="runbook"),
    Scenario("repetition", "Repetition since the last update, and within a quarter"),
)
