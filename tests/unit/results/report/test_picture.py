"""The picture of a failover keeps its labels apart and inside, whatever the times are."""

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_pveha.results.report.picture import WIDTH, Bar, Lane, Mark, _extent, draw

SECONDS = st.floats(1, 7200)


@pytest.mark.slow
@given(fenced=SECONDS, restart=st.floats(0, 600), boot=st.floats(0, 3600), rto=SECONDS)
def test_no_mark_covers_another_or_leaves_the_picture(fenced, restart, boot, rto):
    marks = [
        Mark(0, "power cut"),
        Mark(fenced, "fenced: 12 min 16 s"),
        Mark(fenced + restart, "restarted: 12 min 26 s"),
    ]
    drawn = draw([Lane("web", (Bar(0, fenced + restart + boot, "down"),), rto)], marks)
    flags = [label for label in drawn.labels if label.y < drawn.boxes[0].y]
    assert len(flags) >= len(marks)
    assert all(_extent(flag)[0] >= 0 and _extent(flag)[1] <= WIDTH for flag in flags)
    for first, second in combinations(sorted(flags, key=_extent), 2):
        assert first.y != second.y or _extent(first)[1] <= _extent(second)[0]


def test_a_bar_gets_the_longest_label_that_fits():
    labels = ("down, and back after 3 min", "3 min")
    drawn = draw(
        [Lane(name, (Bar(0, end, "down", labels),)) for name, end in (("a", 300), ("b", 40), ("c", 2))], [Mark(0, "")]
    )
    assert [label.text for label in drawn.labels if label.text in labels and label.look == "text"] == list(labels)
