"""Count what a process sends to its site: ``pytest -p benchmarks.counted``, or ``python -m benchmarks.counted``.

It writes a JSON object to the file that ``PVEHA_COUNTED`` names. ``PVEHA_LATENCY`` delays every API request and SSH
command by so many seconds of the site's time.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

from pytest_pveha.clock import SECOND
from pytest_pveha.passes import awaiting_answers
from pytest_pveha.wire.pve_api import PveApi
from pytest_pveha.wire.ssh import Ssh

LATENCY = float(os.environ.get("PVEHA_LATENCY", 0))
COUNTED: Counter[str] = Counter()
MOMENTS: list[int] = []
"""When each request began and ended, by the site's clock."""


def _count(of: type, method: str, kind: str) -> None:
    sends = getattr(of, method)

    def counted(self: Any, *words: Any, **named: Any) -> Any:
        COUNTED[kind] += 1
        MOMENTS.append(self._clock.now().mono)
        if LATENCY:
            with awaiting_answers():
                self._clock.sleep(LATENCY)
        try:
            return sends(self, *words, **named)
        finally:
            MOMENTS.append(self._clock.now().mono)

    setattr(of, method, counted)


_count(Ssh, "_send", "SSH commands")
_count(PveApi, "_exchange", "API requests")


def pytest_unconfigure() -> None:
    """Write the counts, the site's time from the first request to the last answer, and this process's CPU time."""
    seconds = {"site": (max(MOMENTS, default=0) - min(MOMENTS, default=0)) / SECOND, "cpu": time.process_time()}
    Path(os.environ["PVEHA_COUNTED"]).write_text(json.dumps({**COUNTED, **seconds}))


if __name__ == "__main__":
    from pytest_pveha.cli import main

    code = main(sys.argv[1:])
    pytest_unconfigure()
    sys.exit(code)
