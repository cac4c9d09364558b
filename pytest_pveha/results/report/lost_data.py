"""How much data a failover loses, in words. ``run/forecast/lost_data.py`` computes each guest's bound."""

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from pytest_pveha.terms import words
from pytest_pveha.terms.durations import length, limit
from pytest_pveha.terms.lists import listed

_MOST_NAMED: Final = 3


class DataLoss(NamedTuple):
    """One guest's bound, and its RPO."""

    name: str
    seconds: float | None
    """None if no bound is known."""
    rpo: float | None = None

    @property
    def amount(self) -> str:
        """The bound in whole minutes, rounded up; in seconds if only the rounding would exceed the RPO."""
        seconds = self.seconds or 0.0
        rounded = math.ceil(seconds / 60) * 60
        return length(math.ceil(seconds) if self.rpo and seconds <= self.rpo < rounded else rounded)

    @property
    def exceeds_rpo(self) -> bool:
        return bool(self.seconds and self.rpo and self.seconds > self.rpo)

    @property
    def in_short(self) -> str:
        if self.seconds is None:
            return "can't tell"
        return f"up to {self.amount}" if self.seconds else "none"

    @property
    def limit(self) -> str:
        """Its RPO for a table's cell; empty unless it loses something, and has one."""
        return f"{limit(self.rpo)} allowed" if self.seconds and self.rpo else ""

    @property
    def allowed(self) -> str:
        """The same as a sentence."""
        return f"You allow {limit(self.rpo)}." if self.seconds and self.rpo else ""

    @property
    def explained(self) -> str:
        if self.seconds is None:
            return "We can't say how much of its data a failover loses."
        if not self.seconds:
            return "A failover loses nothing that it has saved, because its disks are on shared storage."
        bound = f"A failover may lose up to {self.amount} of its data: replication's interval, and its node's jobs."
        return words.joined(bound, self.allowed)


def sentences(losses: Sequence[DataLoss]) -> str:
    """Return what a failover costs these guests, of which there is at least one."""
    unknown = [loss.name for loss in losses if loss.seconds is None]
    if len(unknown) == len(losses):
        return "We can't say how much data is lost."
    cant_tell = f"We can't say how much data is lost of {listed(unknown, _MOST_NAMED)}." if unknown else ""
    losing = [loss for loss in losses if loss.seconds]
    if not losing:
        return words.joined(cant_tell, "No other saved data is lost." if unknown else "No saved data is lost.")
    greatest = max(losing, key=lambda loss: loss.seconds or 0.0)
    who = listed([loss.name for loss in losing], _MOST_NAMED)
    return words.joined(f"{who} may lose up to {greatest.amount} of data.", _allowed(greatest, losing), cant_tell)


def _allowed(greatest: DataLoss, losing: Sequence[DataLoss]) -> str:
    if all(loss.rpo == greatest.rpo for loss in losing):
        return greatest.allowed
    if beyond := next((loss for loss in losing if loss.exceeds_rpo), None):
        return f"You allow only {limit(beyond.rpo or 0.0)} for {beyond.name}, which may lose {beyond.amount}."
    return f"You allow {limit(greatest.rpo)} for {greatest.name}." if greatest.rpo else ""
