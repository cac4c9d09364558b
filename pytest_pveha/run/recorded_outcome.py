"""How a test or an event ended, as the journal has it."""

from dataclasses import dataclass
from typing import Protocol

import pytest

from pytest_pveha.base.errors import HealFailed, PvehaError, RuledOut
from pytest_pveha.scenario.unsuitable_site import as_skip
from pytest_pveha.terms.finding import Finding, carried_by


@dataclass(frozen=True, slots=True)
class Ending:
    """Outcome, class of the error, and reason."""

    outcome: str
    error: str | None
    reason: str
    findings: tuple[Finding, ...] = ()
    """What the error carries."""

    @classmethod
    def of(cls, error: BaseException | None, why: str = "") -> Ending:
        """Describe the error; ``why`` is the reason for an interruption if it is known."""
        if error is None:
            return cls("passed", None, "")
        if isinstance(error, KeyboardInterrupt):
            outcome = "interrupted"
            reason = why or str(error) or "a signal ended the run"
        else:
            outcome = "skipped" if isinstance(error, pytest.skip.Exception) else "failed"
            reason = str(error) or type(error).__name__
        notes = "; ".join(getattr(error, "__notes__", []))
        findings = carried_by(error)
        if notes:
            reason = f"{reason} ({notes})"
            if findings:
                findings = (*findings[:-1], findings[-1].noting(notes))
        return cls(outcome, class_name(error), reason, findings)


def class_name(error: BaseException) -> str:
    """Return the name of the error's class as the journal has it."""
    return "Skipped" if isinstance(error, pytest.skip.Exception) else type(error).__name__


class Finishing(Protocol):
    """A run, as far as ``finish`` needs it."""

    def finish(self) -> None: ...


def finish(run: Finishing, error: BaseException | None) -> BaseException | None:
    """Heal the site after a test or an event, and return what it ends with.

    A site that cannot be healed outweighs any other error. A fault that the site's design rules out skips its test.
    """
    if isinstance(error, RuledOut):
        error = as_skip(error)
    try:
        run.finish()
    except HealFailed as dirty:
        if error is not None:
            dirty.add_note(f"before that: {error}")
        return dirty
    except PvehaError as trouble:
        return error or trouble
    return error
