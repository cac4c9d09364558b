"""What the way in which a test ended says about it."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from pytest_pveha.base import errors
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.logbook.kinds import TestClose
from pytest_pveha.terms import left_out
from pytest_pveha.terms.finding import Code, Finding, Premise, define
from pytest_pveha.terms.refusals import CONTINUE


def define_unproven(name: str, headline: str, remedy: str) -> Code:
    """Define the code of a finding that leads to the verdict "not proven"."""
    return define(name, headline, remedy, "unknown", verdict="not proven")


def _failure(name: str, remedy: str) -> Code:
    return define(name, "{message}", remedy, ends_test=True)


def _refusal(name: str, remedy: str) -> Code:
    return define(name, "{message}", remedy, "unsafe")


HEAL: Final = "Run “pveha heal”, and repair by hand what it reports"
"""What to do about a dirty site."""

DIRTY: Final = define("site-dirty", "{message}", HEAL, verdict="dirty")
INTERRUPTED: Final = define_unproven("interrupted", "the test was interrupted ({message})", "Run again")
CUT_OFF: Final = define_unproven(
    "test-cut-off", "the run was cut off during this test", "Run “pveha heal”, then run again"
)
STOPPED: Final = define_unproven("stopped", "{message}", CONTINUE)
NOT_BEGUN: Final = define_unproven("not-begun", "the journal does not say that it was begun", "Run again")
SKIPPED: Final = define_unproven("skipped", "{message}", "Give the test what it lacks, or waive it in the inventory")
REFUSED: Final = _refusal("refused", "Fix what the message names; “pveha plan” shows whether it is gone")
ERROR: Final = define("error", "{error}: {message}", "Fix what the message names, and repeat the test", "unknown")

_FAILED: Final = _failure("assertion-failed", "Read the failed assertion in the test's details")
_NO_EFFECT: Final = "Find out why the fault had no effect, and repeat the test"

_BY_ERROR: Final[Mapping[str, Code]] = {
    "HealFailed": DIRTY,
    "NotMet": _failure("step-failed", "Read the tasks of that time, and the nodes' journals"),
    "HarmSeen": _failure("harm-seen", "Find out what else depends on the part that failed before you test it again"),
    "AssertionError": _FAILED,
    "Failed": _FAILED,
    "NoEffect": define("no-effect", "{message}", _NO_EFFECT, "unknown", verdict="invalid"),
    "WrongMachine": define(
        "wrong-machine",
        "{message}",
        "Correct the labels or the inventory, and repeat the test",
        "unknown",
        verdict="invalid",
        disproves=Premise.POWER_CONTROL,
    ),
    "DeadManFired": define(
        "undone-early", "{message}", "Find out what held the run up, and repeat the test", "unknown", verdict="invalid"
    ),
    **dict.fromkeys(("PreflightRefused", "RuledOut"), REFUSED),
    "UnsafeTarget": _refusal(
        "no-consent", "Run `pveha plan` or `pveha update` with --consent, and put the printed block into the inventory"
    ),
    "SiteDirty": _refusal("not-healed-yet", HEAL),
    "SiteBusy": _refusal("site-busy", "Wait for the other run; “pveha status” shows it"),
    "StopAsked": STOPPED,
    "Unrecorded": define_unproven("unrecorded", "{message}", "Make room in the report folder, and run again"),
    **dict.fromkeys(
        ("UsageError", "InventoryError"),
        define_unproven("wrong-usage", "{message}", "Correct the inventory or the test, and run again"),
    ),
    "Skipped": SKIPPED,
    "Interrupted": INTERRUPTED,
    "KeyboardInterrupt": INTERRUPTED,
}
"""Class of a test's error → its code. Any other error means that we couldn't tell."""

_NOT_RUN: Final = ("Skipped", "Interrupted", "KeyboardInterrupt", "StopAsked")


def _skipped_as(verdict: str, close: TestClose) -> str | None:
    """Return the reason if the test skipped itself with ``VERDICT: reason``."""
    word, colon, reason = close.reason.partition(": ")
    return reason if colon and word == verdict else None


def out_of_scope(test: TestFacts) -> Finding | None:
    """Return the reason if the test skipped itself as "not applicable" before any fault; else None."""
    if not test.closes or test.faults:
        return None
    for close in test.closes:
        if close.outcome != "skipped" or _skipped_as("not applicable", close) is None:
            return None
    first = test.closes[0]
    is_ruled_out = any(finding.code == left_out.RULED_OUT.name for finding in first.findings)
    code = left_out.RULED_OUT if is_ruled_out else left_out.NOT_APPLICABLE
    return code(why=_skipped_as("not applicable", first))


def was_cut_short(test: TestFacts) -> bool:
    """Return whether the test was skipped, refused, interrupted or cut off, which explains all unknown results."""
    if not test.closes:
        return True
    for close in test.closes:
        error = close.error or ""
        if close.outcome in ("skipped", "interrupted") or error in _NOT_RUN:
            return True
        finding = _BY_ERROR.get(error, ERROR)()
        if finding.verdict == "not proven" and not _broke_something(test):  # such as a refusal before the fault
            return True
    return False


def findings(test: TestFacts) -> list[Finding]:
    """Return the findings about the test's beginning and end."""
    found = []
    if not test.opened:
        found.append(NOT_BEGUN())
    if not test.closes:
        found.append(CUT_OFF())
    for close in test.closes:
        found += _of_close(test, close)
    return found


def _broke_something(test: TestFacts) -> bool:
    return any(fault.was_injected for fault in test.faults)


def _of_close(test: TestFacts, close: TestClose) -> list[Finding]:
    """Return the findings of a test's end: those that its error carries, or else one for the error's class."""
    outcome = close.outcome
    error = close.error or ""
    message = _skipped_as("not proven", close) or close.reason or "no reason was given"
    # before a fault, SiteDirty only refuses to begin; after one, this test has left the site dirty
    if error == "SiteDirty" and _broke_something(test):
        return [DIRTY(message=message)]
    if outcome == "interrupted":
        return [INTERRUPTED(message=message)]
    if outcome == "passed" and not error:
        return []

    code = _BY_ERROR.get(error, SKIPPED if outcome == "skipped" else ERROR)
    error_name = error or outcome or "it ended"
    general = _error(error_name, message) if code is ERROR else code(message=message)
    if not close.findings:
        return [general]
    # the error's class decides the verdict, whatever it carries
    return [replace(finding, level=general.level, verdict=general.verdict) for finding in close.findings]


def _error(name: str, message: str) -> Finding:
    """Return the finding for an error of that class. Our own messages need no class name before them."""
    finding = ERROR(error=name, message=message)
    return replace(finding, headline=message) if hasattr(errors, name) else finding
