"""A label in the picture of a failover stays readable."""

import pytest

from pytest_pveha.results.report.picture import Bar, Lane, Mark, draw

LONG = "calculated, not proven: may take 12 min 28 s"


@pytest.mark.parametrize(
    ("rto", "text", "is_behind_tick"), [(60, LONG, True), (360, "late", False), (720, LONG, False)]
)
def test_the_tick_of_an_rto_crosses_no_label(rto: float, text: str, is_behind_tick: bool) -> None:
    picture = draw([Lane("erp", (Bar(0.0, 748.0, "calculated", (LONG, "late")),), rto)], [Mark(0.0, "power cut")])
    (tick,) = picture.limits
    (label,) = (label for label in picture.labels if label.text in (LONG, "late"))
    assert (label.text, label.x > tick.x) == (text, is_behind_tick)
