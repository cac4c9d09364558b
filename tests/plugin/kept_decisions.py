"""A pytest plugin that writes a plan's decisions, by their codes, into the file that DECISIONS names."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

from pytest_pveha.planning.decision import Decision, Knowledge

KINDS = ("refused", "doubts", "predicted", "skipped")


def pytest_configure(config: Any) -> None:
    foresee = Knowledge.foresee

    def keeping(known: Knowledge, tests: Any) -> dict[str, Decision]:
        decisions = foresee(known, tests)
        codes = {
            test: {kind: [one.code for one in getattr(decision, kind)] for kind in KINDS}
            for test, decision in decisions.items()
        }
        Path(os.environ["DECISIONS"]).write_text(json.dumps(codes))
        return decisions

    Knowledge.foresee = keeping  # type: ignore[assignment,method-assign]
    config.add_cleanup(lambda: setattr(Knowledge, "foresee", foresee))
