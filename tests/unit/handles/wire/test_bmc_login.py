"""A refused login is not tried again, whoever wants to."""

import pytest

from pytest_pveha.base.clock import SECOND, Instant, LiveClock
from pytest_pveha.handles.wire.bmc_login import AGAIN, Login, LoginRefused, RefusedLogins


class Hand(LiveClock):
    """A clock set by hand."""

    time = 0

    def now(self) -> Instant:
        return Instant(self.time, self.time)


def test_one_account_has_one_memory() -> None:
    """Two machines behind one BMC have one account; another user, port or password is another login."""
    refusals = RefusedLogins(Hand())
    secrets = ["wrong"]
    one, other = (Login("bmc", 443, "pveha", lambda: secrets[0], refusals) for _ in range(2))
    one.password()
    assert "BMCs lock an account" in str(one.refused("No"))
    for login in (one, other):
        with pytest.raises(LoginRefused, match=r"^No; no login is tried again with this password"):
            login.password()
    for address, port, user in (("bmc", 443, "root"), ("bmc", 623, "pveha"), ("bmc2", 443, "pveha")):
        assert Login(address, port, user, lambda: "wrong", refusals).password() == "wrong"
    secrets[0] = "right"
    assert other.password() == "right"


def test_a_password_that_was_good_is_tried_once_more_later() -> None:
    """Healing may need it, and the BMC may have lost its directory for a while; one that never was good stays out."""
    clock = Hand()
    refusals = RefusedLogins(clock)
    good, bad = (Login("bmc", 443, user, lambda: "secret", refusals) for user in ("good", "bad"))
    for login in (good, bad):
        login.password()
        if login is good:
            login.accepted()
        login.refused("No")
    clock.time = AGAIN - SECOND
    with pytest.raises(LoginRefused):
        good.password()
    clock.time = AGAIN
    assert good.password() == "secret"
    with pytest.raises(LoginRefused):
        bad.password()
    good.refused("No")
    with pytest.raises(LoginRefused):
        good.password()
