"""The content of acceptance.json. The names of the fields are its keys."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass
from datetime import date, timedelta
from functools import cached_property
from math import ceil
from typing import Any, Final, TypedDict

from pytest_pveha.acceptance.sealed_runs import SourceRun
from pytest_pveha.acceptance.stored_ids_and_settings import Json
from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.judge.stored_tests import Claim
from pytest_pveha.logbook.evidence import timestamp
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.results.report.stored_run import ComparedFigure
from pytest_pveha.results.report.verdict_values import ClassicTest
from pytest_pveha.terms.completeness import Completeness, Kind
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.lists import listed
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.verdicts import Outcome

FORMAT: Final = 1


class Stamp(TypedDict):
    run: str | None
    at: str | None


def stamp(run: SourceRun | None) -> Stamp:
    """Return the fields of ``OfRun``."""
    return {"run": run.id, "at": run.began.isoformat()} if run else {"run": None, "at": None}


@dataclass(frozen=True, kw_only=True)
class OfRun:
    """A row that names its run, and when that began. Without a run, it is about the inventory as it is now."""

    run: str | None = None
    at: str | None = None

    @property
    def day(self) -> str:
        return (self.at or "")[:10]


@dataclass(frozen=True)
class ResultRow(OfRun):
    id: str
    verdict: Outcome
    reason: str
    code: str = ""
    findings: Sequence[Finding] = ()
    caveat: str = ""
    targets: Sequence[str] = ()
    test_guests: bool = False
    stale: str = ""
    remark: str = ""
    """Why it counts although there is a newer result."""
    since: str = ""
    """Why a rejection no longer counts."""
    reservations: Sequence[str] = ()
    """Why its title may say more than its pass has shown: a warning, or a figure without a limit or a value."""


@dataclass(frozen=True, kw_only=True)
class ClassicRow(ClassicTest, OfRun):
    test_guests: bool
    checked: str
    """What was checked in the restored copy."""
    test: str = ""
    """The id of the test that has its figure."""
    oldest_backup: Claim | None = None
    """Of the restores that count."""
    slower_before: Claim | None = None
    """The slowest restore that a change has reopened and no run has repeated, if it took longer than ``claim``."""


@dataclass(frozen=True)
class ProofRow(OfRun):
    kind: Kind
    requirement: str
    test: str | None
    faults: Sequence[str]
    targets: Sequence[str]
    as_master: bool
    claim: Claim | None
    settings: Sequence[str]


@dataclass(frozen=True)
class GuestRow:
    forecast: GuestRecovery
    since: str
    """The oldest run that it rests on."""
    in_newest_run: int | None = None
    """Its longest recovery in the verdict of the newest run. Only that verdict stores it."""

    def to_json(self) -> dict[str, Any]:
        """Return the row with its keys in the order of a verdict."""
        stale = self.forecast.stale
        row: dict[str, Any] = json.loads(json.dumps(self.forecast.row().to_json(), sort_keys=True))
        return row | ({"since": self.since} if stale is None else {"stale": stale})


@dataclass(frozen=True)
class Forecasts(OfRun):
    failovers: Json
    guests: Sequence[GuestRow]


@dataclass(frozen=True)
class StandbyGuest(OfRun):
    guest: str
    tier: str
    step: int | None
    rpo: Claim | None
    rto: Claim | None
    checked: Sequence[str]
    alone: str
    """Why the drill restored it without the others."""
    remarks: Sequence[str]


@dataclass(frozen=True)
class Takeovers:
    first_site: str
    guests: Sequence[StandbyGuest]
    unproven: str


@dataclass(frozen=True)
class NodeRow(OfRun):
    node: str
    stale: str
    software_by: Sequence[str] = ()
    """The other nodes whose loss has proven its present software."""
    older_times: Sequence[ProofRow] = ()
    """Its last pass of each classic test that no longer counts, such as one from before an update."""


@dataclass(frozen=True)
class ScenarioRow(OfRun):
    """A scenario that applies to the site. Its run is the one that failed, or the oldest one that its proof needs."""

    id: str
    name: str
    state: str
    why: str = ""
    until: str | None = None
    """The last day on which the proof counts. None without one, and for a check that the record has asked itself."""


@dataclass(frozen=True)
class Question:
    id: str
    name: str
    word: str
    note: str


@dataclass(frozen=True)
class Relaxed(OfRun):
    objective: str
    old: float | None
    new: float | None
    unit: str


@dataclass(frozen=True)
class Lowered(OfRun):
    code: str
    reason: str
    in_force: bool


@dataclass(frozen=True)
class WaiverRow:
    test: str
    reason: str
    owner: str
    expires: str
    in_force: bool


@dataclass(frozen=True)
class AcceptedGap:
    """An exception: a person has accepted one requirement without proof, for one reason."""

    kind: Kind
    id: str
    name: str
    identity: str
    """What tells a guest from others under its number; empty if that is unknown."""
    reason: str
    given: str
    """The day on which the person gave it."""

    @classmethod
    def from_json(cls, row: Json) -> AcceptedGap:
        given = str(date.fromisoformat(row["given"]))
        return cls(Kind(row["kind"]), row["id"], row["name"], row["identity"], row["reason"], given)

    @property
    def last_day(self) -> date:
        """The 365th day, counting the one on which it was given."""
        return date.fromisoformat(self.given) + timedelta(days=364)


@dataclass(frozen=True)
class AcceptedFigures:
    """A person has accepted all figures that were worse after one run. Later ones are compared with those."""

    last_run: str
    """That run's folder."""
    given: str
    """The day on which the person did."""
    figures: str
    """In words."""


@dataclass(frozen=True)
class SignedTimes:
    """What an accepted record promised."""

    folder: str
    last_run: str
    software: Mapping[str, str]
    terms: Mapping[str, Mapping[str, float]]
    """Each proven guest → the name of each term of its time → its seconds."""


@dataclass(frozen=True)
class RecordComparison:
    """How the record compares with the last accepted one from before the update."""

    before: SignedTimes | None
    lead: str
    """The signed time, now and then; empty unless both records prove a guest."""
    figures: Sequence[ComparedFigure]
    changes: Sequence[str]
    """What changed since the worse figures were last as usual."""
    accepted: Sequence[AcceptedFigures]

    @property
    def worse(self) -> list[ComparedFigure]:
        return [row for row in self.figures if row.state == "worse"]


@dataclass(frozen=True)
class EarlierRecord:
    """What a record takes from the one that it continues. inputs.json has it."""

    folder: str
    sha256: str
    """Of its acceptance.json, as at the foot of its pages."""
    last_run: str
    """The folder of its newest run."""
    exceptions: tuple[AcceptedGap, ...]
    software: Mapping[str, str] = field(default_factory=dict)
    states: Mapping[str, str] = field(default_factory=dict)
    """The id of each requirement → its state."""
    concessions: tuple[str, ...] = ()
    """Its relaxed objectives and lowered levels; see ``conceded``."""
    signed: SignedTimes | None = None
    """Its own times, if it was accepted, and no figure was worse."""
    before: SignedTimes | None = None
    """Those that it was compared with."""
    accepted_figures: tuple[AcceptedFigures, ...] = ()

    @classmethod
    def from_json(cls, row: Json) -> EarlierRecord:
        parsed = {
            "exceptions": tuple(map(AcceptedGap.from_json, row["exceptions"])),
            "concessions": tuple(row.get("concessions", ())),
            "signed": SignedTimes(**row["signed"]) if row.get("signed") else None,
            "before": SignedTimes(**row["before"]) if row.get("before") else None,
            "accepted_figures": tuple(AcceptedFigures(**decision) for decision in row.get("accepted_figures", ())),
        }
        return cls(**{**row, **parsed})


@dataclass(frozen=True)
class Continuation:
    """The record that this one continues, and what has happened since."""

    folder: str
    sha256: str
    changes: Sequence[str]
    proven: Sequence[str]
    """The names of the requirements that later runs have proven."""
    needs_signature: bool = True
    """False if that record was complete, and this one concedes nothing more."""


@dataclass(frozen=True)
class Untested:
    id: str
    reason: str


@dataclass(frozen=True)
class LeftOut:
    id: str
    verdict: Outcome
    reason: str


@dataclass(frozen=True)
class UnprovenFault:
    fault: str
    targets: Sequence[str]


@dataclass(frozen=True)
class WarningRow(OfRun):
    code: str
    headline: str
    subject: str = ""
    remedy: str = ""


@dataclass(frozen=True)
class ChangeRow(OfRun):
    change: str


@dataclass(frozen=True)
class GuestRestart:
    """The seconds from a real failure to a guest's next start."""

    sid: str
    at_least: float
    at_most: float | None
    is_failover: bool
    """Whether its node failed alone or was fenced, which are the cases that a record gives a time for."""


@dataclass(frozen=True)
class Incident:
    at: str
    headline: str
    planned: bool
    nodes: Sequence[str]
    rto_missed: Sequence[str]
    during_run: str | None
    folder: str
    restarts: Sequence[GuestRestart] = ()
    """Its HA guests that ran before."""
    late: Sequence[str] = ()
    """Those that kept their RTO as far as we know, but started too late for the time that the record gives them."""

    @property
    def is_unplanned(self) -> bool:
        return not (self.planned or self.during_run)

    @property
    def consequences(self) -> list[str]:
        """Sentences on what became of its HA guests."""
        sentences = []
        if self.rto_missed:
            sentences.append(f"The RTO was missed by {listed(self.rto_missed)}.")
        if self.late:
            sentences.append(f"The signed time was missed by {listed(self.late)}.")
        others = [guest for guest in self.restarts if guest.sid not in (*self.rto_missed, *self.late)]
        if started := {guest.sid: guest.at_most for guest in others if guest.at_most is not None}:
            longest = length(ceil(max(started.values())))
            sentences.append(f"HA started {listed(list(started))} again within {longest}; the logs show no boot.")
        if unseen := [guest.sid for guest in others if guest.at_most is None]:
            sentences.append(f"No line shows the start of {listed(unseen)}.")
        return sentences


@dataclass(frozen=True)
class RunRow(OfRun):
    folder: str
    verdict: str
    watched: bool
    pveha: str | None
    build: str | None
    manifest_sha256: str
    lines_after_seal: int
    key: str | None


@dataclass(frozen=True)
class ConsentRow(OfRun):
    """The consent of a run that has disturbed the site."""

    recorded: bool
    """False if the run has kept only the ticket."""
    granted_by: str | None = None
    ticket: str | None = None
    not_before: str | None = None
    not_after: str | None = None
    window: str | None = None


@dataclass(frozen=True)
class UnusableRun:
    name: str
    why: str
    verdict: str


@dataclass(frozen=True, kw_only=True)
class Record:
    """The acceptance record. Fields of the type ``Json`` are copies from verdicts, which ``results.report`` words."""

    format: int = FORMAT
    at: str
    pveha: str
    build: str
    site: str
    cluster: str
    simulated: bool
    nodes: Sequence[str]
    unseen_nodes: Sequence[str]
    tested_nodes: Sequence[NodeRow]
    lost_as_master: Sequence[str]
    """The nodes that were lost together with the CRM master, in a test that counts."""
    guests: Mapping[str, str]
    software: Mapping[str, str]
    software_read: str
    unchecked: Sequence[str]
    tickets: Sequence[str]
    consents: Sequence[ConsentRow]
    titles: Mapping[str, str]
    marks: Mapping[str, str] = field(default_factory=dict, metadata={"stored": False})
    """Each test's id without its target → what its mark ``scenario`` names."""
    inventory_sha256: str
    operator: str | None
    approver: str | None
    timestamp_url: str | None
    revalidate_every: float
    verdict: str
    completeness: Completeness
    answer: Answer | None
    rtos: Mapping[str, float]
    """Each HA guest's RTO in the present inventory."""
    rpos: Mapping[str, float]
    """Likewise its RPO, if it has one."""
    test_guests: bool
    classic: Sequence[ClassicRow]
    undescribed: Mapping[str, str]
    """The classic tests that only the inventory leaves out, each with a sentence."""
    proofs: Sequence[ProofRow]
    scenarios: Sequence[ScenarioRow]
    questions: Sequence[Question]
    objections: Sequence[Finding]
    standby: Takeovers | None
    come_back: Forecasts | None
    results: Sequence[ResultRow]
    earlier_rejections: Sequence[ResultRow]
    removed_tests: Sequence[ResultRow]
    relaxed: Sequence[Relaxed]
    lowered: Sequence[Lowered]
    waivers: Sequence[WaiverRow]
    exceptions: Sequence[AcceptedGap]
    """All that the next record carries over, also those whose requirement has another gap now."""
    never_tested: Sequence[Untested]
    unfinished_tests: Sequence[str]
    never_proven: Sequence[UnprovenFault]
    untried_cables: Sequence[str]
    """The nodes that may have a bond whose members no trial that counts has tried one by one."""
    tried_cables: Sequence[str]
    left_out: Sequence[LeftOut]
    stalls: Sequence[Json]
    stops: Sequence[Json]
    downtime: Sequence[Json]
    test_guest_ids: Sequence[str]
    warnings: Sequence[WarningRow]
    reconfigured: Sequence[ChangeRow]
    incidents: Sequence[Incident]
    runs: Sequence[RunRow]
    unusable: Sequence[UnusableRun]
    key: str | None = None
    signer: str | None = None
    continues: Continuation | None = None
    comparison: RecordComparison | None = None

    @property
    def outcome(self) -> Outcome:
        return Outcome.of(self.verdict)

    @property
    def forecasts(self) -> Sequence[GuestRecovery]:
        return [guest.forecast for guest in self.come_back.guests] if self.come_back else ()

    @cached_property
    def newest_results(self) -> dict[str, ResultRow]:
        """Each test's id → its newest result that counts. A test of a role may have one for each node."""
        return {row.id: row for row in sorted(self.results, key=lambda row: row.at or "")}

    def scenario_of(self, test: str) -> str:
        return self.marks.get(without_target(test), "")

    def to_json(self) -> dict[str, Any]:
        content = _fields_as_json(self)
        content[timestamp.ENVIRONMENT_KEY] = content.pop("timestamp_url")
        if self.standby is None:
            del content["standby"]
        return content


def _fields_as_json(row: Any) -> dict[str, Any]:
    stored = [column.name for column in fields(row) if column.metadata.get("stored", True)]
    return {name: _as_json(getattr(row, name)) for name in stored}


def _as_json(value: object) -> object:
    if isinstance(value, Claim | GuestRow | Completeness):
        return value.to_json()
    if isinstance(value, list | tuple):
        return [_as_json(item) for item in value]
    return _fields_as_json(value) if is_dataclass(value) else value
