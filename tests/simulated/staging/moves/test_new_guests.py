"""A node is also emptied of the guests that others start there during its evacuation."""

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.sim.world.replacement import replace_guest
from tests.simulated.staging.moves.night_kit import HOME, Night, guest

RUNNER = 111


def replace_runner(night: Night) -> None:
    replace_guest(night.sim, night.world.guests[RUNNER], "new", "ci@pve")


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [5, 15, 25, 45])
def test_a_guest_that_is_replaced_during_the_evacuation_leaves_too(seconds: int) -> None:
    night = Night(guest(110), guest(RUNNER))
    night.sim.after(seconds, lambda: replace_runner(night))
    night.empty()
    assert night.world.guests[RUNNER].name == "new"
    assert night.where(RUNNER) not in (HOME, None)
    assert night.end() == []
    assert (night.where(110), night.where(RUNNER)) == (HOME, HOME)
    assert set(night.harm) <= {("moved-unseen", f"vm:{RUNNER}")}, "only the warning about a guest that still boots"


@pytest.mark.slow
def test_a_guest_that_others_bring_back_twice_stays_unless_it_is_a_new_one() -> None:
    night = Night(guest(RUNNER))

    def bring_back() -> None:
        night.world.requests.migrate(RUNNER, HOME, "ci@pve")
        night.site.clock.sleep(90)

    night.empty()
    bring_back()
    night.empty()
    bring_back()
    replace_runner(night)
    night.site.clock.sleep(120)
    night.empty()
    assert night.where(RUNNER) != HOME
    bring_back()
    with pytest.raises(PreflightRefused, match="doesn't stay empty"):
        night.empty()
