"""How a guest is asked whether it responds."""

from pytest_pveha.staging.moves import liveness
from tests.simulated.staging.moves.night_kit import HOME, Night, guest


def test_a_container_that_has_moved_since_the_last_question_is_asked_on_its_new_node(monkeypatch):
    monkeypatch.setattr(liveness, "_pings", lambda *_: ())
    night = Night(guest(201, kind="ct"))
    learned = liveness.learn(night.observer, "ct:201", HOME)
    night.empty()
    assert night.where(201) != HOME
    assert learned.missing() == ""
    night.sim.kill_guest(night.world.guests[201])
    assert learned.missing() == "its agent"
