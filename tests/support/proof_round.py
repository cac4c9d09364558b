"""A round of proofs plays each case once. Its file lets a proof go on where the last one stopped."""

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self


@dataclass
class Round:
    number: int = 1
    done: set[str] = field(default_factory=set)
    """The ids of the cases that this round needn't play again."""
    failed: set[str] = field(default_factory=set)
    """Each proof plays these again until they pass. They don't keep a round from ending."""

    @classmethod
    def read(cls, path: Path) -> Self:
        if not path.exists():
            return cls()
        stored = json.loads(path.read_text(encoding="utf-8"))
        return cls(stored["number"], set(stored["done"]), set(stored["failed"]))

    def write(self, path: Path) -> None:
        stored = {"number": self.number, "done": sorted(self.done), "failed": sorted(self.failed)}
        draft = path.with_suffix(".new")
        draft.write_text(json.dumps(stored, indent=0), encoding="utf-8")
        draft.replace(path)


def advance(path: Path, *, selected: set[str], done: set[str], failed: set[str]) -> str:
    """Add one proof's results to the round in that file, and return a sentence on how far it is."""
    current = Round.read(path)
    current.failed = ((current.failed & selected) - done) | failed
    current.done |= done - failed
    played = current.done | current.failed
    left = selected - played
    said = f"Round {current.number} has played {len(played)} of its {len(played) + len(left)} cases"
    if current.failed:
        said += f", of which {len(current.failed)} failed and will be played again"
    if left:
        current.write(path)
        return f"{said}. The next proof goes on with the other {len(left)}."
    Round(current.number + 1, failed=current.failed).write(path)
    return f"{said}. The next proof begins a new round."
