"""A finding is a value: a code, a level, a subject and fields. Its words come from its code, and nobody parses them.

A code is defined once, next to the check, measure or rule that finds it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Flag, auto
from string import Formatter
from typing import Any, Final, Literal, get_args

from pytest_pveha.terms.durations import limit
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.verdicts import UNCOUNTED, WORST_FIRST

Level = Literal["fail", "warning", "unsafe", "unknown"]
"""``fail``: a broken promise. ``warning``: advice or an inference, which changes no verdict. ``unsafe``: a fault was
refused. ``unknown``: something wasn't observed, or wasn't tried."""

LEVELS: Final[tuple[Level, ...]] = get_args(Level)

VERDICTS_OF_FINDINGS: Final = tuple(verdict for verdict in (*WORST_FIRST, *UNCOUNTED) if verdict != "accepted")

_VERDICTS: Final[Mapping[Level, str]] = {
    "fail": "rejected",
    "warning": "rejected",
    "unsafe": "not proven",
    "unknown": "inconclusive",
}

_UNSEEN: Final = "Run “pveha check” to see which node, guest or privilege is out of reach, and repeat the test"


class Premise(Flag):
    """Something that a test relies on, such as a working watchdog. A finding can disprove it."""

    NOTHING = 0
    HEALED = auto()
    POWER_CONTROL = auto()
    WATCHDOG = auto()
    FENCING = auto()
    FAILOVER = auto()
    REBOOT = auto()
    HA = auto()
    CEPH = auto()
    STORAGE = auto()
    PARTS = auto()
    WRITES = auto()
    GUEST = auto()
    TESTED = auto()
    """For findings only: whatever their test has tried."""
    IF_TRIED = auto()
    """For findings only: their other premises count only in a test that has tried them."""


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that a run found."""

    code: str
    level: Level
    verdict: str
    """The verdict that it gives its test, unless its level is ``warning``."""
    headline: str
    remedy: str = ""
    subject: str = ""
    """The guest, node or other part of the site that it is about; empty for the whole site."""
    fields: Mapping[str, Any] = field(default_factory=dict, hash=False)
    """The facts in the headline, as JSON values."""
    details: str = ""
    """What was seen, for people."""

    @property
    def text(self) -> str:
        """Headline and details."""
        return f"{self.headline}: {self.details}" if self.details else self.headline

    @property
    def counts(self) -> bool:
        """Whether it changes a verdict."""
        return self.level != "warning"

    def at(self, level: Level) -> Finding:
        """Return a copy that only warns if ``level`` is "warning", and that counts for the verdict at any other level.

        A dirty site, a fault without an effect and a refusal stay what they are.
        """
        if self.verdict not in ("rejected", "inconclusive"):
            return self
        counting: Level = "fail" if self.verdict == "rejected" else "unknown"
        return replace(self, level="warning" if level == "warning" else counting)

    def noting(self, more: str) -> Finding:
        """Return it with a remark in parentheses after its text."""
        if self.details:
            return replace(self, details=f"{self.details} ({more})")
        return replace(self, headline=f"{self.headline} ({more})")

    def advising(self, remedy: str) -> Finding:
        """Return it with that remedy."""
        return replace(self, remedy=remedy)

    def to_json(self) -> dict[str, Any]:
        """Return its object in journals and in verdict.json."""
        return {
            "code": self.code,
            "level": self.level,
            "verdict": self.verdict,
            "subject": self.subject,
            "fields": dict(self.fields),
            "headline": self.headline,
            "details": self.details,
            "remedy": self.remedy,
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Finding:
        """Read what ``to_json`` wrote. Never raises: a finding with an unknown level or verdict means "can't tell"."""

        def text(key: str) -> str:
            return value if isinstance(value := data.get(key), str) else ""

        level: Any = data.get("level")
        verdict = text("verdict")
        fields = data.get("fields")
        if level not in LEVELS or verdict not in VERDICTS_OF_FINDINGS:
            level = "unknown"
            verdict = "inconclusive"
        return cls(
            text("code"),
            level,
            verdict,
            text("headline") or text("code"),
            text("remedy"),
            text("subject"),
            fields if isinstance(fields, dict) else {},
            text("details"),
        )


@dataclass(frozen=True, slots=True)
class Code:
    """A kind of finding. Calling it makes one."""

    name: str
    headline: str
    """What is wrong, as a sentence without its capital and full stop. It may name ``{subject}`` and fields: a list is
    joined with commas, and ``{within:duration}`` writes seconds as people read them."""
    remedy: str
    """What to do first, as a sentence without its full stop. It may name the same fields."""
    level: Level = "fail"
    verdict: str = ""
    """The verdict that it gives a test, if that isn't the usual one of its level."""
    ends_test: bool = False
    """Whether it ends a test early, so that the rest of the test proves nothing."""
    disproves: Premise = Premise.TESTED
    """What no later test of the run may rely on, if this finding rejects its test."""

    @property
    def adjustable(self) -> bool:
        """Whether a site may raise or lower its level."""
        return self.level in ("fail", "warning") and not self.verdict and not self.ends_test

    @property
    def meaning(self) -> str:
        """The headline with a capital word in place of each field."""
        return _placeholders(self.headline)

    @property
    def advice(self) -> str:
        """The same of the remedy."""
        return _placeholders(self.remedy)

    def __call__(self, subject: str = "", details: str = "", /, **fields: Any) -> Finding:
        return self.shown_as({}, subject, details, fields)

    def shown_as(self, shown: Mapping[str, str], subject: str, details: str, fields: Mapping[str, Any]) -> Finding:
        """Make a finding by filling in headline and remedy. ``shown`` has other words for fields: "5 min" for 300."""
        values = {**fields, "subject": subject, **shown}
        headline, remedy = (_Words().vformat(text, (), values) for text in (self.headline, self.remedy))
        verdict = self.verdict or _VERDICTS[self.level]
        return Finding(self.name, self.level, verdict, headline, remedy, subject, dict(fields), details)

    def unknown(self, headline: str, subject: str = "", details: str = "", /, **fields: Any) -> Finding:
        """Make the finding that we can't tell whether this is wrong. That is a warning if the code is one."""
        return Finding(self.name, "unknown", "inconclusive", headline, _UNSEEN, subject, fields, details).at(self.level)


CODES: Final[list[Code]] = []
"""The codes of all modules that are imported."""


def define(
    name: str,
    headline: str,
    remedy: str,
    level: Level = "fail",
    *,
    verdict: str = "",
    ends_test: bool = False,
    disproves: Premise = Premise.TESTED,
) -> Code:
    """Return a new code, and list it in ``CODES``."""
    CODES.append(Code(name, headline, remedy, level, verdict, ends_test, disproves))
    return CODES[-1]


def literal(text: str) -> str:
    """Return the template that writes exactly this text."""
    return text.replace("{", "{{").replace("}", "}}")


def in_words(findings: Iterable[Finding], most: int = 3) -> str:
    """Return the first findings in one sentence, and how many more there are."""
    return some([finding.text for finding in findings], most)


def some(texts: Sequence[str], most: int = 3) -> str:
    """Return the first different texts in one sentence, and how many more there are."""
    return abridged(dict.fromkeys(texts), most, clauses=True)


def carrying[E: BaseException](error: E, *findings: Finding) -> E:
    """Return the error with these findings. If it ends a test, they are the test's findings."""
    vars(error)["findings"] = findings
    return error


def carried_by(error: BaseException) -> tuple[Finding, ...]:
    """Return the findings that ``carrying`` gave the error."""
    found = vars(error).get("findings")
    return tuple(one for one in found if isinstance(one, Finding)) if isinstance(found, tuple) else ()


def _placeholders(template: str) -> str:
    return "".join(text + (name or "").upper() for text, name, _, _ in Formatter().parse(template))


class _Words(Formatter):
    """Fills a template. A field that an older or damaged journal lacks is written as ``?``."""

    def get_value(self, key: int | str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        return kwargs.get(str(key))

    def format_field(self, value: Any, format_spec: str) -> str:
        if isinstance(value, list | tuple):
            return ", ".join(map(str, value))
        if isinstance(value, int | float) and abs(value) < 1e18:
            return limit(value) if format_spec == "duration" else format(value, format_spec)
        return "?" if value is None else str(value)
