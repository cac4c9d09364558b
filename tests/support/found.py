"""What tests assert of a verdict instead of its sentences."""

from collections.abc import Mapping
from typing import Any


def codes(test: Mapping[str, Any]) -> list[str]:
    """Return the codes of the findings of a test in verdict.json, causes first."""
    return [finding["code"] for finding in test["findings"]]


def subjects(test: Mapping[str, Any], code: str) -> list[str]:
    """Return the subjects of its findings with that code."""
    return [finding["subject"] for finding in test["findings"] if finding["code"] == code]
