"""The key ``questions`` of acceptance.json. It repeats the rows about fencing and the runbook."""

from collections.abc import Iterable
from typing import Final

from pytest_pveha.acceptance.stored_record import Question, ScenarioRow

_QUESTIONS: Final = {"fence-command": "fence-paths", "fence-network": "fence-network", "runbook": "runbook"}
"""The id of a scenario → that of its question."""


def questions(rows: Iterable[ScenarioRow]) -> list[Question]:
    return [Question(_QUESTIONS[row.id], row.name, row.state, row.why) for row in rows if row.id in _QUESTIONS]
