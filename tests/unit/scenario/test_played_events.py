"""Two events of one name share their fault only if they take the same steps."""

import runpy
from pathlib import Path

import pytest

from pytest_pveha.scenario import played_events
from pytest_pveha.scenario.destructive_marker import Declared

ORIGINAL = 'PAUSE = "1 min"\n\ndef outage(run):\n    run.hold(PAUSE)\n'


@pytest.mark.parametrize(
    ("copy", "declared", "name"),
    [
        (f"# a copy\n{ORIGINAL}", Declared(), "outage"),
        (f"{ORIGINAL}    run.watch_ceph()\n", Declared(), "outage_2"),
        (ORIGINAL.replace("1 min", "9 min"), Declared(), "outage_2"),
        (ORIGINAL, Declared(site_reset=True), "outage_2"),
    ],
    ids=["unchanged", "another step", "another constant", "another marker"],
)
def test_name_of_a_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, copy: str, declared: Declared, name: str
) -> None:
    monkeypatch.setattr(played_events, "EVENTS", {})

    def register(file: str, text: str, declared: Declared) -> str:
        (tmp_path / file).write_text(text)
        steps = runpy.run_path(str(tmp_path / file))["outage"]
        return played_events.register_event(steps, declared).name

    assert register("original.py", ORIGINAL, Declared()) == "outage"
    assert register("copy.py", copy, declared) == name
    assert register("copy.py", copy, declared) == name
    assert register("original.py", ORIGINAL, Declared()) == "outage"
