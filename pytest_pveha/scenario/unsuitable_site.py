"""Skip a test whose fault the live site isn't built for."""

from typing import NoReturn

import pytest

from pytest_pveha.base.errors import RuledOut
from pytest_pveha.terms.finding import Finding, carried_by, carrying, in_words
from pytest_pveha.terms.left_out import RULED_OUT


def rule_out(why: str) -> NoReturn:
    """Skip the test as not applicable. The record names this reason."""
    raise as_skip(RuledOut(why))


def reason_of(error: RuledOut) -> Finding:
    """Return why the test of that fault is not applicable."""
    return next(iter(carried_by(error)), RULED_OUT(why=str(error)))


def as_skip(error: RuledOut) -> BaseException:
    """Return the skip that ends the test of that fault."""
    return skip_for(reason_of(error))


def skip_for(*reasons: Finding) -> BaseException:
    """Return the skip that ends a test for the worst of these reasons: not proven, or not applicable."""
    worst = [why for why in reasons if why.verdict != RULED_OUT.verdict] or reasons
    return carrying(pytest.skip.Exception(f"{worst[0].verdict}: {in_words(worst)}"), *worst)
