"""Production stays off its node for restored copies only while all goes as planned."""

import pytest

from tests.simulated.staging.moves.night_kit import HOME, Night, guest


@pytest.mark.parametrize(
    ("lent", "verdict", "goes_home"),
    [(HOME, "accepted", False), (HOME, "rejected", True), ("pve1", "accepted", True), ("", "rejected", False)],
)
def test_guests_return_before_the_restores_unless_their_lent_node_has_passed(lent, verdict, goes_home):
    night = Night(guest(110), lent=lent)
    night.empty()
    night.stage.note_verdict(verdict)
    night.stage.return_unless_lent()
    assert (night.where(110) == HOME) == goes_home
