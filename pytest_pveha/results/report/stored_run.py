"""A run as all its reports read it: verdict.json and environment.json, parsed once."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from pytest_pveha.judge.recovery import GuestRecovery, recoveries_of
from pytest_pveha.judge.stored_verdict import Verdict
from pytest_pveha.logbook.json_models import Shape, model
from pytest_pveha.results.report.owners_question import Answer
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Completeness, NextStep

Json = Mapping[str, Any]


@model
class Baseline(Shape):
    """The earlier run that a run is compared with."""

    run: str = ""
    finished: str = ""
    timers: float = 0.0
    """Seconds by which Proxmox's timers make recoveries differ."""


@model
class ComparedFigure(Shape):
    of: str = ""
    state: str = ""
    unit: str = ""
    before: float | None = None
    now: float | None = None
    percent: int | None = None
    subjects: Sequence[str] = ()
    """The guests, nodes or roles that have this state. The values are those of the first."""


@model
class RunInTrend(Shape):
    run: str = ""
    finished: str = ""
    figures: Mapping[str, float] = field(default_factory=dict)
    updates: Sequence[str] = ()


@model
class StoredComparison(Shape):
    baseline: Baseline = field(default_factory=Baseline)
    runs: int = 0
    rows: Sequence[ComparedFigure] = ()
    changes: Sequence[str] = ()
    trend: Sequence[RunInTrend] = ()


@model
class FindingsPolicy(Shape):
    """Who remedies findings, and within how many seconds."""

    owner: str = ""
    within: float | None = None


@model
class StoredStep(Shape):
    text: str = ""
    commands: Sequence[str] = ()


@model
class Notice(Shape):
    """Something that needs a person, although it is no part of the verdict."""

    REGRESSION: ClassVar[str] = "regression"
    WARNING: ClassVar[str] = "warning"
    RENEWAL: ClassVar[str] = "renewal"

    kind: str = ""
    """Its value of ``--pveha-fail-on``."""
    text: str = ""
    exit_code: int = 0
    """What an accepted run exits with because of it; 0 unless ``--pveha-fail-on`` names it."""

    @property
    def sentence(self) -> str:
        return words.as_sentence(self.text)


@model
class RecordedScenario(Shape):
    """A row of ``scenarios`` in acceptance.json."""

    id: str = ""
    name: str = ""
    state: str = ""
    why: str = ""
    at: str | None = None
    until: str | None = None


@model
class Environment(Shape):
    """environment.json. An interrupted run has none, so each field may be empty."""

    pveha: str = ""
    cluster: str = ""
    versions: Mapping[str, str] = field(default_factory=dict)
    """Node → its version of Proxmox VE."""
    inventory: str = ""
    inventory_path: str = ""
    guests: Mapping[str, str] = field(default_factory=dict)
    """Id → the name that people use."""
    written: str = ""
    """When the run ended, by the real clock also if the site was simulated."""
    ticket: str = ""
    operator: str = ""
    approver: str = ""
    signer: str | None = None
    timestamp_authority: str = ""
    findings: FindingsPolicy = field(default_factory=FindingsPolicy)
    comparison: StoredComparison | None = None
    completeness: Json | None = None
    next: Sequence[StoredStep] | None = None
    """None if the run stored no steps, as when it was interrupted."""
    record: str = ""
    """The page of the acceptance record that follows the run, as a path from the run's folder."""
    answer: Answer | None = None
    """That record's answer for the owner."""
    regression: str = ""
    """What the site's record says about figures that are worse than before, if there are any."""
    nights_left: int = 0
    """How many more nights the acceptance takes, if the run got ahead and then ran out of time."""
    notices: Sequence[Notice] = ()
    rendered_again: str = ""
    controls: str = ""
    """``pveha report`` adds these two: when it rendered the run, and which law or standard to show."""
    scenarios: Sequence[RecordedScenario] = ()
    scenarios_from: str = ""
    """For that law, it adds the rows of the newest record that rests on the run, and the name of its folder."""

    @property
    def steps(self) -> tuple[NextStep, ...]:
        return tuple(NextStep(step.text, tuple(step.commands)) for step in self.next or ())


@dataclass(frozen=True, slots=True)
class StoredRun:
    """All texts in it are printable."""

    verdict: Verdict
    environment: Environment
    forecasts: Sequence[GuestRecovery]
    completeness: Completeness | None
    """How far the site's acceptance has come with this run; None if the run didn't store that."""

    @classmethod
    def read(cls, verdict: Json, environment: Json | None = None) -> StoredRun:
        """Parse the content of verdict.json and of environment.json, which may be of any version."""
        verdict = words.clean(verdict)
        judged = Verdict.from_json(verdict)
        known = Environment.from_json(words.clean(environment or {}))
        return cls(
            verdict=judged,
            environment=known,
            forecasts=recoveries_of(judged.come_back),
            completeness=Completeness.from_json(known.completeness) if known.completeness else None,
        )
