"""Lines about one test: its begin and end, what it expects and claims, and its questions to people."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, NamedTuple, Self

from pytest_pveha.logbook.json_models import Omitted, model
from pytest_pveha.logbook.kinds.base import ANSWERS, NEVER, LineData
from pytest_pveha.terms import expectations
from pytest_pveha.terms.finding import Finding


@model
class TestOpen(LineData):
    """A test or an event begins. It is written again when the roles are known."""

    __test__ = False
    KIND = "test.open"

    id: str = ""
    title: str = ""
    roles: Mapping[str, str] = field(default_factory=dict)
    expected_seconds: float | None = None
    event: Omitted[bool] = False
    moves: Omitted[bool] = False
    """Whether it is no test of pytest, but the migrations that empty a node, or those back."""
    trial: Omitted[bool] = False
    """Whether it is no test of pytest, but a trial."""


@model
class EventLine(LineData):
    """The test judges that event."""

    KIND = "event"

    event: str = ""
    guest: Omitted[str] = ""
    """If the event restores several guests: the one whose part this test judges."""

    @property
    def is_sound(self) -> bool:
        return bool(self.event)


@model
class Played(LineData):
    """The event's script has ended."""

    KIND = "played"


@model
class ExpectLine(LineData):
    """An expected condition and its outcome. It came true between ``low`` and ``high``."""

    KIND = "expect"

    condition: str = ""
    within: float | None = None
    outcome: str = ""
    saw: str = ""
    low: int | None = None
    high: int | None = None
    topic: Omitted[str] = ""
    code: Omitted[str] = ""
    findings: Omitted[Sequence[Finding]] = ()
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""

    @classmethod
    def not_there(cls, condition: str, saw: str) -> Self:
        """Return the line about something that the site doesn't have or doesn't report. It decides nothing."""
        return cls(condition, 0.0, "not_there", saw)

    @property
    def general_finding(self) -> Finding:
        """The finding of a wait that wasn't met, if the line has none of its own."""
        make_finding = expectations.not_met if self.outcome == "not_met" else expectations.not_seen
        return make_finding(expectations.NOT_MET, self.condition or "an expectation", self.within, self.saw)

    @property
    def is_sound(self) -> bool:
        return self.outcome in ("met", "not_met", "cant_tell", "not_there")


@model
class ClaimLine(LineData):
    """A measure, with the objective that it must meet."""

    KIND = "claim"

    measure: str = ""
    subject: str = ""
    params: Mapping[str, Any] = field(default_factory=dict)
    op: str = ""
    objective: float | None = None
    unit: str = ""
    default: Omitted[bool] = False
    """Whether the objective is our default, not the site's own."""
    reported: Omitted[bool] = False
    """Whether there is no objective, so that the value is only reported."""
    package: Omitted[str] = ""
    """The package and version of a site's own measure; without a package, ``module`` names it."""
    module: Omitted[str] = ""
    limit_in_test: Omitted[bool] = False
    """Whether the objective is written in the test, so that the inventory can't change it."""
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""


@model
class AuditLine(LineData):
    """The answer of an audit, or of a check that a test asked."""

    KIND = "audit"

    audit: str = ""
    answer: str = ""
    saw: str = ""
    findings: Omitted[Sequence[Finding]] = ()
    only_for: Omitted[str] = ""
    """In an event: the guest whose test alone judges this line."""

    @property
    def is_sound(self) -> bool:
        return self.answer in ANSWERS


@model
class AskLine(LineData):
    """A person is asked to do a step."""

    KIND = "ask"

    step: str = ""
    text: str = ""
    who: str = ""
    within: float | None = None

    @property
    def is_sound(self) -> bool:
        return bool(self.step)


@model
class AnswerLine(LineData):
    """A person answered between two moments."""

    KIND = "answer"

    step: str = ""
    answer: str = ""
    user: str = ""
    way: str = ""
    low: int = 0
    high: int = 0

    @property
    def is_sound(self) -> bool:
        return bool(self.step and self.answer) and self.low <= self.high


@model
class TestClose(LineData):
    """How a test or an event ended."""

    __test__ = False
    KIND = "test.close"

    outcome: str = ""
    error: str | None = None
    """The name of the error's class."""
    reason: str = ""
    findings: Omitted[Sequence[Finding]] = ()


class TaskRecord(NamedTuple):
    """A task of the cluster, which ran between two moments (mono ns). One for several guests has no id."""

    type: str
    id: str
    node: str = ""
    begin: int = 0
    end: int = NEVER


@model
class TasksLine(LineData):
    """The cluster's tasks since the test began."""

    KIND = "tasks"

    tasks: Sequence[TaskRecord] = ()
    took: Sequence[tuple[str, str, float]] = ()
    """Type, id and seconds of each that has ended."""
    failed: Sequence[str] = ()
    """The first three with different errors, in words."""
    failed_migrations: Omitted[Sequence[TaskRecord]] = ()
    """Those of ``tasks`` that are failed migrations; only during an update."""
