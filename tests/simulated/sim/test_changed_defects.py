"""A simulated site that still runs doesn't keep a defect that the inventory no longer has."""

import json
import os
from pathlib import Path

import pytest

from pytest_pveha.handles.sim_client.process import start_or_attach
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.logbook.open_runs import open_runs
from tests.support.one_run import small_site

pytestmark = pytest.mark.slow


def with_defects(folder: Path, *defects: str) -> InventoryFile:
    path = folder / "site.yml"
    path.write_text(json.dumps(small_site(defects=defects)))
    return load(path)


@pytest.mark.parametrize(
    ("defects", "must_heal", "is_kept"), [(["slow-recovery"], False, True), ([], True, True), ([], False, False)]
)
def test_only_a_healed_site_with_other_defects_starts_anew(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, defects: list[str], *, must_heal: bool, is_kept: bool
) -> None:
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path / "state"))
    planted = with_defects(tmp_path, "slow-recovery")
    site = first = start_or_attach(planted)
    try:
        if must_heal:
            open_runs(planted.key, os.environ).add(tmp_path)
        site = start_or_attach(with_defects(tmp_path, *defects))
        assert (site.pid == first.pid) is is_kept
    finally:
        site.stop()
