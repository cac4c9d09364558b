"""The time that a run has left."""

from pytest_pveha.hooks.time_left import TimeLeft


def test_a_wait_that_the_estimate_did_not_foresee_counts_until_its_end() -> None:
    time_left = TimeLeft()
    time_left.ahead = 200.0
    time_left.begin(0.0, 200.0, owed=0.0)
    assert time_left.seconds(300.0, 0.0) == 60
    assert time_left.seconds(300.0, 0.0, test_ends=700.0) == 60 + 400
    assert time_left.seconds(10.0, 0.0, test_ends=100.0) == 60 + 190
