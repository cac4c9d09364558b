"""The fixture ``ring``: the times of corosync's membership, and how long a cut may last that must reset no node."""

import pytest

from pytest_pveha.handles.cluster.corosync import Ring
from pytest_pveha.scenario.injection import TRIED


class SiteRing(Ring):
    """The times of one cluster. Ask before a fault: where nothing could be proven, the answer skips the test."""

    __slots__ = ()

    @classmethod
    def like(cls, ring: Ring) -> SiteRing:
        """Return a ``SiteRing`` with the timeouts of ``ring``."""
        return cls(ring.token, ring.device, ring.agreement)

    @property
    def token_ms(self) -> float:
        """The token timeout in milliseconds."""
        return round(1000 * self.token)

    def harmless_cut(self) -> str:
        """Return a duration for a cut that must reset nobody; skip the test if it ends before the token is lost."""
        if self.blip < self.token:
            pytest.skip(
                f"not applicable: a cut of {self.blip:.1f} s ends before the token is lost ({self.token:.1f} s)"
            )
        return f"{self.blip:.1f} s"

    def harmless_loss_of_quorum(self) -> str:
        """Return a duration for a loss of quorum that must reset nobody.

        Skips the test if the cut ends before quorum is lost, or if the short trial before it would last too long.
        """
        duration = self.harmless_cut()
        # ``blip`` is that cut's length, ``forms`` the time until quorum is lost, and TRIED the trial's longest time
        if self.blip < self.forms or not self.harmless(TRIED):
            pytest.skip(
                f"not applicable: a cut of {duration} ends before quorum is lost ({self.forms:.1f} s), or the trial of "
                f"{TRIED:g} s before it is too long (at most {self.undone_by:.1f} s)"
            )
        return duration
