"""What a planted defect is: one function with ``@defect``, which has everything that belongs to it."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pytest_pveha.sim.defects.site import Site


@dataclass(frozen=True, slots=True)
class Catch:
    """A test that must notice a defect, and how."""

    test: str
    """``FILE::TEST[CASE]``, from the project's folder. Without a case every case of it."""
    verdict: str
    cause: str = ""
    """A regular expression for the reason, in defects that were written before findings had codes."""
    site: str = ""
    """Where it shows: a site of ``tests/proof/mutants/sites.py``; none = the default site."""
    long: bool = False
    """Whether its run takes long: the proof plays it, not every test run."""
    rule: str = ""
    """The rule of the interlock that refuses because of it, where one does."""
    left: str = ""
    """A regular expression for all that differs after the run, because the defect is there for good."""
    finds: str = ""
    """The code of a finding that the test must have."""
    naming: tuple[str, ...] = ()
    """Names and quotes from the site that this finding must have, in its subject, fields or details."""

    def found_in(self, test: Mapping[str, Any]) -> bool:
        """Return whether that test of a verdict.json has the finding."""
        facts = " ".join(
            f"{found['subject']} {found['fields']} {found['details']}"
            for found in test["findings"]
            if found["code"] == self.finds
        )
        named = bool(facts) and all(name in facts for name in self.naming) if self.finds else True
        return named and re.search(self.cause, test["reason"]) is not None


@dataclass(frozen=True, slots=True)
class Defect:
    """One way to be wrong."""

    name: str
    meaning: str
    how_it_comes_about: str
    plant: Callable[[Site], None]
    """Changes a site that is about to begin."""
    catches: tuple[Catch, ...] = ()
    """The first is the test that was written for it."""

    @property
    def described(self) -> dict[str, Any]:
        """What the site's record says about it. One from a user's file isn't ``shipped``."""
        shipped = self.plant.__module__.startswith(f"{__package__}.")
        return {"name": self.name, "shipped": shipped, "catches": [asdict(catch) for catch in self.catches]}

    @property
    def caught_by(self) -> str:
        """The file of the test that must catch it; empty where none is named."""
        return self.catches[0].test.partition("::")[0] if self.catches else ""

    @property
    def verdict(self) -> str:
        """That test's verdict."""
        return self.catches[0].verdict if self.catches else ""


def defect(
    meaning: str,
    how_it_comes_about: str = "",
    *,
    caught_by: str = "",
    verdict: str = "",
    cause: str = "",
    site: str = "",
    long: bool = False,
    rule: str = "",
    left: str = "",
    finds: str = "",
    naming: tuple[str, ...] = (),
    also: Iterable[Catch] = (),
) -> Callable[[Callable[[Site], None]], Defect]:
    """Make the decorated function a defect, called as the function with hyphens.

    Args:
        meaning: what is wrong.
        how_it_comes_about: why real sites have it.
        caught_by: the test that must catch it; this and the next eight are fields of ``Catch``.
        also: further tests that must.
    """
    first = [Catch(caught_by, verdict, cause, site, long, rule, left, finds, naming)] if caught_by else []

    def made(function: Callable[[Site], None]) -> Defect:
        name = function.__name__.replace("_", "-")
        return Defect(name, meaning, how_it_comes_about, function, (*first, *also))

    return made


def defects_in(namespace: Mapping[str, Any]) -> dict[str, Defect]:
    """The defects that a module defines, by name."""
    return {value.name: value for value in namespace.values() if isinstance(value, Defect)}
