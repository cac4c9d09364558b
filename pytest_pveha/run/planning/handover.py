"""What a plan hands over to the command ``pveha plan``, which has the terminal and asks the questions."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass


@dataclass(frozen=True, slots=True)
class Handover:
    block: str
    """The proposed consent as YAML."""
    next_step: str
    """What to do once it is written."""
    suffices: bool
    """Whether the run can begin then."""
    short_window: str | None = None
    """The warning that the run may not fit into the consent's window."""

    def dumps(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def loads(cls, text: str) -> Handover:
        return cls(**json.loads(text))
