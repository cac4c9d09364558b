"""Skip a test whose fault the live site isn't built to survive."""

from __future__ import annotations

from typing import NoReturn

import pytest

from pytest_pveha.terms.finding import carrying
from pytest_pveha.terms.left_out import RULED_OUT


def rule_out(why: str) -> NoReturn:
    """Skip the test as not applicable. The owner's question that it belongs to warns, with this reason."""
    raise carrying(pytest.skip.Exception(f"not applicable: {why}"), RULED_OUT(why=why))
