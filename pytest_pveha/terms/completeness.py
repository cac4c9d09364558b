"""What a complete acceptance needs, how far a site has come, and what to do next.

``acceptance/requirements.py`` decides this from the site's runs. Rules: contributing/record.md.
"""

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any


class Kind(StrEnum):
    TEST = "test"
    """One of the classic tests."""
    NODE = "node"
    GUEST = "guest"
    RESTORE = "restore"
    """An HA guest's restore. It is listed only while that guest's backup is missing, too old or incomplete."""
    OTHER = "other"
    """Anything else that speaks against the site: its readiness, or a test or step that wasn't accepted."""


class State(StrEnum):
    PROVEN = "proven"
    MISSING = "not proven yet"
    FAILED = "failed"
    UNPROVABLE = "can't be proven here"
    EXCEPTED = "accepted without proof"


@dataclass(frozen=True, slots=True)
class AcceptanceCriterion:
    """One thing that a complete acceptance needs."""

    kind: Kind
    id: str
    """Such as ``power-cut``, ``pve2`` or ``vm:100``."""
    name: str
    state: State
    why: str = ""
    """Whole sentences. If it is proven, they name the limits of that proof."""

    @classmethod
    def from_json(cls, row: Mapping[str, Any]) -> AcceptanceCriterion:
        return cls(Kind(row["kind"]), row["id"], row["name"], State(row["state"]), row["why"])

    @property
    def is_settled(self) -> bool:
        return self.state in (State.PROVEN, State.EXCEPTED)

    @property
    def label(self) -> str:
        """Its name as part of a sentence."""
        return self.name if self.kind in (Kind.NODE, Kind.GUEST) else f"“{self.name}”"


@dataclass(frozen=True, slots=True)
class NextStep:
    """Something to do next: a text, and the commands to type. If there are any, the text ends in a colon."""

    text: str
    commands: tuple[str, ...]

    @property
    def is_ours(self) -> bool:
        """Whether it has a command of this tool. A repair has none."""
        return any(command.startswith("pveha ") for command in self.commands)

    @property
    def is_exception(self) -> bool:
        """Whether it accepts something without proof."""
        return self.is_ours and any("--accept" in command.split() for command in self.commands)

    @property
    def without_exception(self) -> str:
        """The command of an exception without its last option, so that it only writes a record."""
        return self.commands[-1].rpartition(" --accept ")[0]


@dataclass(frozen=True, slots=True)
class Completeness:
    """A site's way to a complete acceptance."""

    requirements: tuple[AcceptanceCriterion, ...]
    steps: tuple[NextStep, ...]
    """In their order; none if the acceptance is complete."""
    attestation: str
    """The sentences above the signatures."""
    until: str | None = None
    """The last day on which a complete acceptance holds; None if nothing is proven."""

    @property
    def is_complete(self) -> bool:
        return bool(self.requirements) and all(criterion.is_settled for criterion in self.requirements)

    @property
    def open(self) -> list[AcceptanceCriterion]:
        """The requirements without a proof, also those that the signer accepts."""
        return [criterion for criterion in self.requirements if criterion.state is not State.PROVEN]

    def of(self, kind: Kind) -> list[AcceptanceCriterion]:
        return [criterion for criterion in self.requirements if criterion.kind == kind]

    def classic(self, key: str) -> AcceptanceCriterion | None:
        """Return the classic test with that id; None if it doesn't apply."""
        return next((test for test in self.of(Kind.TEST) if test.id == key), None)

    def count(self, kind: Kind) -> tuple[int, int]:
        """Return how many requirements of that kind are proven, and how many there are."""
        states = [criterion.state for criterion in self.of(kind)]
        return states.count(State.PROVEN), len(states)

    def to_json(self) -> dict[str, Any]:
        return {
            "complete": self.is_complete,
            "requirements": [asdict(criterion) for criterion in self.requirements],
            "steps": [{"text": step.text, "commands": list(step.commands)} for step in self.steps],
            "attestation": self.attestation,
            "until": self.until,
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Completeness:
        return cls(
            tuple(map(AcceptanceCriterion.from_json, data["requirements"])),
            tuple(NextStep(row["text"], tuple(row["commands"])) for row in data["steps"]),
            data["attestation"],
            data["until"],
        )
