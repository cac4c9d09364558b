"""The parts of a stored verdict and snapshot as typed values. They are parsed here, and nowhere else."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache
from typing import Any, Final, NamedTuple

from pytest_pveha.judge import caveats, shown_on_nodes
from pytest_pveha.judge.records import mapping, text
from pytest_pveha.observe.state.settings import UNKNOWN
from pytest_pveha.results.history import plain
from pytest_pveha.run.selection.waivers import PACKAGE
from pytest_pveha.terms import figures
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.ha_defaults import without_defaults
from pytest_pveha.terms.requests import NODE, OPTION, POOL

Json = Mapping[str, Any]


@cache
def same_id(test: str) -> str:
    """Return the id that a test has in a clone, in an installation and in a campaign alike."""
    return plain(test).removeprefix(PACKAGE)


def function(test: str) -> str:
    """Return a test's id without its target."""
    return test.partition("[")[0]


def short_id(test: str) -> str:
    """Return a test's id without its file."""
    return test.rpartition("::")[2]


class Outcome(StrEnum):
    """The verdict about a run, a test, a claim or a guest's forecast."""

    DIRTY = "dirty"
    REJECTED = "rejected"
    INVALID = "invalid"
    INCONCLUSIVE = "inconclusive"
    NOT_PROVEN = "not proven"
    ACCEPTED = "accepted"
    NOT_APPLICABLE = "not applicable"
    WAIVED = "waived"
    WARNING = "warning"
    IN_PART = caveats.IN_PART
    NOT_SHOWN = caveats.NOT_SHOWN
    NOT_TESTED = "not tested"
    STALE = "stale"

    @classmethod
    def of(cls, stored: str) -> Outcome:
        """Parse a verdict without the words in its parentheses. An unknown one is inconclusive."""
        try:
            return cls(stored.partition(" (")[0])
        except ValueError:
            return cls.INCONCLUSIVE

    @property
    def is_failure(self) -> bool:
        return self in (Outcome.DIRTY, Outcome.REJECTED)

    @property
    def is_left_out(self) -> bool:
        return self in (Outcome.NOT_APPLICABLE, Outcome.WAIVED)


@dataclass(frozen=True, slots=True)
class Claim:
    """A measurement with its bounds and its objective."""

    measure: str
    subject: str
    outcome: Outcome
    low: float | None
    high: float | None
    objective: float | None
    unit: str
    stored: Json = field(compare=False, repr=False)
    """For ``terms.figures``, which puts it into words."""

    @classmethod
    def from_json(cls, row: Json) -> Claim:
        outcome = Outcome.of(row["verdict"])
        return cls(row["measure"], row["subject"], outcome, row["low"], row["high"], row["objective"], row["unit"], row)

    @property
    def is_minimum(self) -> bool:
        return figures.direction(self.stored) == "at_least"

    @property
    def at_worst(self) -> float:
        return float("inf") if self.high is None else self.high

    def may_miss(self, limit: float) -> bool:
        """Return whether any part of the measured interval lies beyond the limit."""
        if self.is_minimum:
            return self.low is None or self.low < limit
        return self.at_worst > limit


class ListedTest(NamedTuple):
    """A test in one of the lists with which a journal begins."""

    id: str
    title: str
    reason: str
    stored_finding: Json

    @classmethod
    def from_json(cls, row: Json) -> ListedTest:
        test = same_id(text(row.get("id")))
        return cls(test, text(row.get("title")), text(row.get("reason")), mapping(row.get("finding")))

    @property
    def code(self) -> str:
        """The code of the reason for which the run left it out."""
        return text(self.stored_finding.get("code"))

    @property
    def finding(self) -> Finding:
        return Finding.from_json(self.stored_finding)


class InTime(StrEnum):
    YES = "yes"
    NO = "no"
    MAYBE = "maybe"
    ONLY_AGENT = "agent"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Forecast:
    """A run's answer to "Would it come back?" for one guest."""

    sid: str
    name: str
    ha: bool
    outcome: Outcome
    in_time: InTime
    nodes: tuple[str, ...]
    """Where HA would start it."""
    why: str
    """Why it would or may stay down, as a clause."""
    doubt: str
    """A failure of that run that concerns the guest."""
    shown: Mapping[str, str]
    """What it needs on those nodes → whether that was seen to work."""
    is_timed: bool
    latest: float | None
    """The most seconds until it would respond; None if it would stay down."""
    rto: float | None
    uses: tuple[str, ...] | None
    """Its networks and storages; None if the run didn't record them."""
    stored: Json = field(compare=False, repr=False)

    @classmethod
    def from_json(cls, row: Json) -> Forecast:
        return cls(
            sid=row["guest"],
            name=row["name"],
            ha=row["ha"],
            outcome=Outcome.of(row["result"]),
            in_time=InTime(row["in_time"]),
            nodes=tuple(row["nodes"]),
            why=row["why"],
            doubt=row["doubt"],
            shown=row["shown"],
            is_timed=row["boot"] is not None,
            latest=row["expected"][1] if row["expected"] else None,
            rto=row["rto"],
            uses=tuple(row["uses"]) if "uses" in row else None,
            stored=row,
        )

    def to_json(self) -> dict[str, Any]:
        return {**self.stored, "result": self.outcome.value, "in_time": self.in_time.value, "shown": dict(self.shown)}

    @property
    def unseen(self) -> list[str]:
        return [need for need, outcome in self.shown.items() if outcome != shown_on_nodes.PASSED]

    def untried(self, uses: Iterable[str]) -> list[str]:
        """Return those of the networks and storages that the guest didn't use yet."""
        return [used for used in uses if self.uses is not None and used not in self.uses]


class Topic(StrEnum):
    """A kind of setting that a proof can depend on. The value is its name for people."""

    SHUTDOWN_POLICY = "HA's shutdown policy"
    SCHEDULER = "HA's scheduler"
    MIGRATION = "the datacenter option migration"
    FENCING = "the datacenter option fencing"
    WORKERS = "the datacenter option max_workers"
    COROSYNC = "corosync.conf"
    WATCHDOG = "the watchdog of"
    CEPH = "ceph.conf"
    CEPH_POOL = "the redundancy of Ceph's pool"
    BACKUP_STORAGE = "the definition of storage"


class Setting(NamedTuple):
    topic: Topic
    subject: str = ""

    def __str__(self) -> str:
        return f"{self.topic} {self.subject}".rstrip()


_OPTIONS: Final = {
    Topic.SHUTDOWN_POLICY: ("ha", "shutdown_policy="),
    Topic.SCHEDULER: ("crs", "ha="),
    Topic.MIGRATION: ("migration", ""),
    Topic.FENCING: ("fencing", ""),
    Topic.WORKERS: ("max_workers", ""),
}
"""Topic → the datacenter option, and how its relevant parts begin."""
_WATCHDOG_FILE: Final = "/etc/default/pve-ha-manager"


def settings_of(settings: Mapping[str, str], configuration: Mapping[str, Mapping[str, str]]) -> dict[Setting, str]:
    """Return the value or digest of each setting that a snapshot has read. A default is empty."""
    values = {}
    for topic, (option, prefix) in _OPTIONS.items():
        value = settings.get(OPTION + option, UNKNOWN)
        if value != UNKNOWN:
            parts = [part for part in without_defaults(OPTION + option, value) if part.startswith(prefix)]
            values[Setting(topic)] = " ".join(sorted(parts)).removeprefix(prefix)
    for part, items in configuration.items():
        if part in (Topic.COROSYNC, Topic.CEPH) and "" in items:
            values[Setting(Topic(part))] = str(items[""])
        elif part.startswith(NODE) and _WATCHDOG_FILE in items:
            values[Setting(Topic.WATCHDOG, part.removeprefix(NODE))] = str(items[_WATCHDOG_FILE])
        elif part.startswith(POOL):
            values[Setting(Topic.CEPH_POOL, part.removeprefix(POOL))] = str(sorted(items.items()))
    for section, digest in configuration.get("storage.cfg", {}).items():
        values[Setting(Topic.BACKUP_STORAGE, section.partition(": ")[2])] = str(digest)
    return values
