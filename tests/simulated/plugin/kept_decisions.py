"""A pytest plugin that writes a plan's decisions, by their codes, into the file that DECISIONS names."""

import json
import os
from pathlib import Path
from typing import Any

from pytest_pveha.run.planning.decision import Decision, DecisionFacts


def pytest_configure(config: Any) -> None:
    foresee = DecisionFacts.foresee

    def keeping(known: DecisionFacts, tests: Any) -> dict[str, Decision]:
        decisions = foresee(known, tests)
        rows = [decision.row(test).to_json() for test, decision in decisions.items()]
        Path(os.environ["DECISIONS"]).write_text(json.dumps(rows))
        return decisions

    DecisionFacts.foresee = keeping  # type: ignore[assignment,method-assign]
    config.add_cleanup(lambda: setattr(DecisionFacts, "foresee", foresee))
