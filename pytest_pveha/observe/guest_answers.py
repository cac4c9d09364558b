"""Whether guests answer, by the probes of the test that is under way."""

from typing import Protocol

from pytest_pveha.handles.guests.guest import Guest


class Probes(Protocol):
    """Probes that are asked again and again, each about one subject, such as a guest."""

    @property
    def alive(self) -> bool:
        """Whether any probe is being asked."""

    def good_since(self, subject: str, /) -> int | None:
        """Since which question (mono ns) all probes of the subject answered well; None while one does not."""

    def silent(self, subject: str, /) -> bool:
        """Whether a probe of the subject did not answer last."""


class SlowAnswers(Probes, Protocol):
    """Probes that take more than a connect."""

    def trouble(self, subject: str, /) -> str:
        """What was seen instead of an answer; empty if it was only silence."""

    def failing_since(self, subject: str, /) -> int | None:
        """Since when (mono ns) a probe of the subject fails on this machine; None if none does."""


class GuestAnswers:
    """The answers to a test's probes, for conditions. Between tests no guest is probed."""

    def __init__(self) -> None:
        self._connects: Probes | None = None
        self._slow: SlowAnswers | None = None
        self.by_port_alone: set[str] = set()
        """Guests whose agent this test doesn't ask, and that have no other slow probe."""

    def begin(self, connects: Probes, slow: SlowAnswers) -> None:
        """Answer with this test's probes from now on."""
        self._connects = connects
        self._slow = slow
        self.by_port_alone = set()

    def end(self) -> None:
        """Forget the test's probes."""
        self._connects = self._slow = None

    @property
    def alive(self) -> bool:
        """Whether any probe is being asked."""
        return any(probes is not None and probes.alive for probes in (self._connects, self._slow))

    def good_since(self, guest: Guest) -> int | None:
        """Since when (mono ns) all probes of the guest have answered well; None while one does not."""
        since = [probes.good_since(guest.sid) for probes in self._of(guest)]
        good = [moment for moment in since if moment is not None]
        return max(good) if good and len(good) == len(since) else None

    def silent(self, guest: Guest) -> bool:
        """Whether a probe of the guest did not answer last. A probe that could not be asked says nothing."""
        return any(probes.silent(guest.sid) for probes in self._of(guest))

    def trouble(self, guest: Guest) -> str:
        """What the slow probes saw instead of an answer; empty if it was only silence."""
        return self._slow.trouble(guest.sid) if self._slow is not None else ""

    def failing_since(self, guest: Guest) -> int | None:
        """Since when (mono ns) a slow probe of the guest fails on this machine; None if none does."""
        return self._slow.failing_since(guest.sid) if self._slow is not None else None

    def _of(self, guest: Guest) -> list[Probes]:
        slowly = guest.asked_slowly and guest.sid not in self.by_port_alone
        wanted = (self._connects if guest.probes else None, self._slow if slowly else None)
        return [probes for probes in wanted if probes is not None]
