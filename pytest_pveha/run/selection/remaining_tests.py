"""What a run has left to prove, and the command that continues it."""

import os
import shlex
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import pytest

from pytest_pveha.logbook.stored_files import stored_verdict
from pytest_pveha.terms.verdicts import UNCOUNTED

OPTION: Final = "--pveha-continue"
CONSENT_FILE: Final = "PVEHA_CONSENT_FILE"
"""The variable that names a file for the consent that ``pveha plan`` may offer to write, and the step after that."""
TYPED: Final = "PVEHA_TYPED"
"""The variable in which ``pveha`` tells pytest the command that starts the run."""


def left(verdict: Mapping[str, Any]) -> dict[str, str]:
    """Return the tests of a verdict.json that count and weren't accepted, each with its verdict.

    A rejected one is among them, because the tests that it has cancelled are only safe once it passes.
    """
    return {test["id"]: test["verdict"] for test in verdict["tests"] if test["verdict"] not in ("accepted", *UNCOUNTED)}


def left_by(run: Path, site: str) -> set[str]:
    """Return the ids of the tests that the run in that folder has left.

    Raises:
        pytest.UsageError: the folder has no verdict of that site.
    """
    try:
        verdict = stored_verdict(run)
        tests = left(verdict)
        other = verdict["site"]
    except OSError, ValueError, LookupError, TypeError:
        raise pytest.UsageError(
            f"{OPTION} {run}: that folder has no readable verdict.json; name a run's folder, such as reports/latest"
        ) from None
    if other != site:
        raise pytest.UsageError(f"{OPTION} {run}: that run tested the cluster {other}, not {site}")
    return set(tests)


def command(arguments: Sequence[str], run: Path) -> str:
    """Return the typed command with ``--pveha-continue=RUN`` in place of any earlier one.

    Args:
        arguments: pytest's arguments, which count if ``pveha`` didn't start the run.
    """
    words = shlex.split(os.environ.get(TYPED, "")) or ["pytest", *arguments]
    kept = []
    for previous, word in pairwise(["", *words]):
        names_an_earlier_run = previous == OPTION or word.partition("=")[0] == OPTION
        if not names_an_earlier_run:
            kept.append(word)
    only_failed = "--lf" in kept or "--last-failed" in kept
    if only_failed and not any(word.startswith(("--lfnf", "--last-failed-")) for word in kept):
        kept += ["--lfnf", "none"]  # otherwise --lf selects every test once no failure is left
    return shlex.join([*kept, f"{OPTION}={run}"])
