"""Refuse a fault before anything is broken, with a code and a remedy."""

from __future__ import annotations

from pytest_pveha.errors import PreflightRefused
from pytest_pveha.terms.finding import Code, Finding, carrying, define


def reason(name: str, headline: str, remedy: str) -> Code:
    """Define the code of a refusal."""
    return define(name, headline, remedy, "unsafe")


def refusal(why: Finding) -> PreflightRefused:
    """Return the error that refuses the fault for this reason."""
    return carrying(PreflightRefused(why.text), why)
