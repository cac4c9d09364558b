"""A move may go on after the journal's last line, so the advice doesn't say on which node its guest is."""

from pytest_pveha.staging.moves.changes import Moved, Stopped


def test_only_a_guest_that_stays_is_started_on_a_named_node() -> None:
    assert "pve2" in Stopped("ct:102", "pve2", 0.0, stays=True).by_hand
    assert "pve2" not in Stopped("ct:102", "pve2", 0.0).by_hand
    assert "pve1" not in Moved("ct:102", home="pve2", target="pve1", since=0.0).by_hand
