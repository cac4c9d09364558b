"""A heal touches only the cluster that its run has broken."""

from pathlib import Path

import pytest

from pytest_pveha.base.errors import HealFailed
from pytest_pveha.logbook.journal import Journal
from pytest_pveha.logbook.kinds import SnapshotLine
from pytest_pveha.logbook.open_runs import OpenRuns
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.staging.healing.heal_run import heal
from pytest_pveha.staging.moves.changes import line_of
from pytest_pveha.staging.moves.held_settings import hold, ignored_by_ha
from tests.simulated.staging.moves.night_kit import HOME, Night, guest


def test_the_journal_of_another_cluster_undoes_nothing(tmp_path: Path) -> None:
    """HA ignores a VM here, too, and the other cluster's run would give a VM with that number back to HA."""
    night = Night(guest(110, ha=True))
    ignored = ignored_by_ha(night.site, "vm:110", HOME)
    with Journal(tmp_path / "journal.jsonl", night.site.clock) as journal:
        SnapshotLine("found", take(night.observer).to_json() | {"cluster": "another"}).write_to(journal.write)
        line_of(ignored).write_to(journal.write)
    hold(night.site, ignored)

    with pytest.raises(HealFailed, match="that run broke cluster another"):
        heal(tmp_path, night.site, OpenRuns(tmp_path / "register"), by="", within=60, tell=print)
    assert night.resource("vm:110")["state"] == "ignored"
