"""A plan shows only what is due, unless its run could do more, or later runs rely on it."""

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.run.planning.preview import Preview
from tests.unit.acceptance.conftest import Lab
from tests.unit.acceptance.test_completeness import CONSENT


@pytest.mark.parametrize(
    ("proposed", "standing", "may_narrow"),
    [
        ({}, None, True),
        ({}, "sat 22:00-04:00 UTC", False),
        ({"faults": ("power", "maintenance")}, None, False),
        ({"targets": ("all",)}, None, False),
    ],
)
def test_a_standing_or_wider_consent_needs_the_whole_plan(
    tmp_path, proposed: dict[str, Any], standing: str | None, may_narrow: bool
) -> None:
    lab = Lab(tmp_path)
    lab.blocks["consent"] = CONSENT | {"targets": ["pve1"]}
    preview: Any = object.__new__(Preview)
    preview._inventory, preview._findings = lab.inventory(), SimpleNamespace(gaps={})
    preview._proposes_consent = True
    preview._standing_window = standing
    preview._proposal = SimpleNamespace(**{"targets": ("pve1",), "faults": ("power",)} | proposed)
    assert preview.may_narrow is may_narrow
