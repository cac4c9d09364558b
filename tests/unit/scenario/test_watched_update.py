"""A watched update fails if it leaves a guest stopped."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_pveha.scenario.watched_update import Update


@pytest.mark.parametrize(
    ("status", "verdict", "levels"),
    [("running", "yes", []), ("stopped", "no", ["fail"]), ("deleted", "yes", []), ("unknown", "cant_tell", [])],
)
def test_a_guest_without_probes_must_run_again(status: str, verdict: str, levels: list[str]) -> None:
    update = MagicMock(_running={"vm:101": "pve1"}, _probed=SimpleNamespace(sids=[]))
    observer = MagicMock()
    observer.site.cluster.guests.return_value = (
        {} if status == "deleted" else {"vm:101": SimpleNamespace(status=status)}
    )
    answer = Update._still_run(update, observer)
    assert (answer.verdict, [finding.level for finding in answer.findings]) == (verdict, levels)
