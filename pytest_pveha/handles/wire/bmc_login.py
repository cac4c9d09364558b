"""Logins that BMCs refused. None is tried again: many BMCs lock an account after a few refusals, and healing needs it.

Thresholds of three to five are common (AccountService, AccountLockoutThreshold: 3 on a Supermicro; NVIDIA/libredfish
c094c9e6, tests/mockups).
"""

import hashlib
import os
import threading
from collections.abc import Callable

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import AuthRefused
from pytest_pveha.handles.wire.redaction import Hidden

AGAIN = 120 * SECOND
"""Nanoseconds after which a password that once worked is tried again: the BMC may have lost its directory for a while.
Refusals so far apart lock no account: a Lenovo forgets one after 60 s, a Supermicro after 30 s
(AccountLockoutCounterResetAfter, same source)."""

ONCE = "no login is tried again with this password, because BMCs lock an account after a few refusals"


class LoginRefused(AuthRefused):
    """The BMC refuses this user or password, or did so before and wasn't asked again."""


class RefusedLogins:
    """The logins that the BMCs of a site refused, shared by all clients and threads."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._salt = os.urandom(16)
        self._refused: dict[bytes, tuple[str, int]] = {}
        self._good: set[bytes] = set()

    def check(self, login: bytes) -> None:
        """Raise LoginRefused if the login must not be tried."""
        with self._lock:
            words, at = self._refused.get(login, ("", 0))
            if not words or (login in self._good and self._clock.now().mono - at >= AGAIN):
                return
        raise LoginRefused(words)

    def add(self, login: bytes, words: str) -> None:
        """Remember that the BMC refused the login, with the message for the next attempt."""
        with self._lock:
            self._refused[login] = words, self._clock.now().mono

    def accept(self, login: bytes) -> None:
        """Remember that the BMC accepted the login."""
        with self._lock:
            self._good.add(login)
            self._refused.pop(login, None)

    def login(self, where: str, password: str) -> bytes:
        """Return a key for the login that doesn't reveal the password."""
        return hashlib.blake2b(f"{where}\0{password}".encode(), key=self._salt).digest()


class Login:
    """An account at a BMC.

    Args:
        password: called at each login; the result is kept nowhere.
    """

    def __init__(
        self, address: str, port: int, user: str, password: Callable[[], str], refusals: RefusedLogins
    ) -> None:
        self.user = user
        self._where = f"{address}\0{port}\0{user}"
        self._ask = password
        self._refusals = refusals
        """The site's memory of refused logins. They aren't tried again, because BMCs lock accounts."""
        self._last = b""
        """A salted hash of this account and the password used last: its key in that memory."""

    def password(self) -> Hidden:
        """Return the password, to be used at once. Raises LoginRefused if the BMC refused it before."""
        secret = Hidden(self._ask())
        self._last = self._refusals.login(self._where, secret)
        self._refusals.check(self._last)
        return secret

    def accepted(self) -> None:
        """Remember that the BMC accepted the last password."""
        self._refusals.accept(self._last)

    def refused(self, words: str) -> LoginRefused:
        """Return the error to raise, now and at every later attempt with the same password."""
        text = f"{words}; {ONCE}"
        self._refusals.add(self._last, text)
        return LoginRefused(text)
