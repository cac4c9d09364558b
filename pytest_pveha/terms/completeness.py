"""What a complete acceptance needs, how far a site has come, and what to do next.

``acceptance/completeness.py`` decides this from the site's runs. Rules: docs/how-to/sign-an-acceptance.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any, Final

TEST: Final = "test"
"""One of the classic tests."""
NODE: Final = "node"
GUEST: Final = "guest"
OTHER: Final = "other"
"""Any other test or step that ran and wasn't accepted."""

PROVEN: Final = "proven"
MISSING: Final = "not proven yet"
FAILED: Final = "failed"
UNPROVABLE: Final = "can't be proven here"
EXCEPTED: Final = "accepted without proof"


@dataclass(frozen=True, slots=True)
class AcceptanceCriterion:
    """One thing that a complete acceptance needs."""

    kind: str
    id: str
    """Such as ``power-cut``, ``pve2`` or ``vm:100``."""
    name: str
    state: str
    why: str = ""
    """Whole sentences. If it is proven, they name the limits of that proof."""

    @property
    def is_settled(self) -> bool:
        return self.state in (PROVEN, EXCEPTED)


@dataclass(frozen=True, slots=True)
class NextStep:
    """Something to do next: a text that ends in a colon, and the commands to type."""

    text: str
    commands: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Completeness:
    """A site's way to a complete acceptance."""

    requirements: tuple[AcceptanceCriterion, ...]
    steps: tuple[NextStep, ...]
    """In their order; none if the acceptance is complete."""
    attestation: str
    """The sentence above the signatures."""
    until: str | None = None
    """The last day on which a complete acceptance holds; None if only an update ends it."""

    @property
    def is_complete(self) -> bool:
        return bool(self.requirements) and all(one.is_settled for one in self.requirements)

    @property
    def open(self) -> list[AcceptanceCriterion]:
        """The requirements without a proof, also those that the signer accepts."""
        return [one for one in self.requirements if one.state != PROVEN]

    def of(self, kind: str) -> list[AcceptanceCriterion]:
        return [one for one in self.requirements if one.kind == kind]

    def count(self, kind: str) -> tuple[int, int]:
        """Return how many requirements of that kind are proven, and how many there are."""
        states = [one.state for one in self.of(kind)]
        return states.count(PROVEN), len(states)

    def to_json(self) -> dict[str, Any]:
        return {
            "complete": self.is_complete,
            "requirements": [asdict(one) for one in self.requirements],
            "steps": [{"text": step.text, "commands": list(step.commands)} for step in self.steps],
            "attestation": self.attestation,
            "until": self.until,
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Completeness:
        return cls(
            tuple(AcceptanceCriterion(**row) for row in data["requirements"]),
            tuple(NextStep(row["text"], tuple(row["commands"])) for row in data["steps"]),
            data["attestation"],
            data["until"],
        )
