"""The codes of objections, and what kind of cause each has."""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final

from pytest_pveha.terms.finding import Code, Finding, define

Objections = Iterator[Finding]


class ObjectionKind(Enum):
    """What an objection is about. Each refuses the fault; readiness tests and plans tell them apart."""

    SITE = auto()
    """The site's configuration or state, which stays until somebody changes it."""
    PASSING = auto()
    """Work that ends by itself, such as a backup."""
    RUN = auto()
    """The run's own consent, privileges or place. The site may be healthy."""
    UNKNOWN = auto()
    """A question without an answer."""


CAUSES: Final[dict[str, ObjectionKind]] = {}
"""The code of each objection → its kind of cause."""


def objection(name: str, headline: str, remedy: str, cause: ObjectionKind = ObjectionKind.SITE) -> Code:
    """Define the code of an objection."""
    CAUSES[name] = cause
    return define(name, headline, remedy, "unsafe")


def cause_of(finding: Finding) -> ObjectionKind:
    """Return the kind of an objection's cause. A finding of a readiness check is about the site."""
    return CAUSES.get(finding.code, ObjectionKind.SITE)
