"""A destructive run without a seal takes the place of the last result in status, metrics and the page of all sites."""

import fcntl
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_pveha.acceptance.overview import known_standings
from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.cli.commands.status import table
from pytest_pveha.results.history.folder import read_folder
from pytest_pveha.results.overview.index import page, write_index
from pytest_pveha.results.overview.metrics import write_metrics
from pytest_pveha.results.overview.site import OpenRun, SiteStatus
from tests.support.journal_builder import Entry, chained, fault, run_open
from tests.unit.results.overview.test_overview import NOW, standing

LATER = "20260531T220000Z-r1"
CUT = fault("plan", type="PowerCut", params={"node": "pve1"})
HEALED = Entry("note", {"text": "", "healed": True}, None)


def unsealed(reports: Path, name: str, *entries: Entry) -> Path:
    write_index(reports, [standing()], NOW)
    journal = reports / "berlin" / name / "journal.jsonl"
    journal.parent.mkdir()
    journal.write_bytes(b"".join(line.encode() + b"\n" for line in chained([run_open(), *entries])))
    return journal


@pytest.mark.parametrize(
    ("name", "entries", "found"),
    [
        (LATER, [CUT], OpenRun(LATER, "dirty")),
        (LATER, [CUT, HEALED], OpenRun(LATER, "not proven")),
        pytest.param(LATER, [], None, id="it only looked"),
        pytest.param("20260101T220000Z-r1", [CUT], None, id="a later test was sealed"),
    ],
)
def test_a_crashed_run_is_found(tmp_path: Path, name: str, entries: list[Entry], found: OpenRun | None) -> None:
    unsealed(tmp_path, name, *entries)
    assert [site.open_run for site in known_standings(tmp_path)] == [found]


def test_a_run_is_open_from_its_beginning_to_its_seal(tmp_path: Path) -> None:
    journal = unsealed(tmp_path, LATER, CUT)
    with journal.open("rb") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert known_standings(tmp_path)[0].open_run == OpenRun(LATER, OpenRun.RUNNING)
        with pytest.raises(EvidenceError, match="still running"):
            read_folder(journal.parent)
    journal.with_name("MANIFEST").touch()
    assert known_standings(tmp_path)[0].open_run is None


@pytest.mark.parametrize(("state", "verdict"), [("dirty", "dirty"), (OpenRun.RUNNING, "accepted")])
def test_no_older_result_stands_for_it(tmp_path: Path, state: str, verdict: str) -> None:
    """Only the metrics keep the last verdict while the run is going, because alerts depend on it."""
    site = replace(standing(), open_run=OpenRun(LATER, state))
    assert SiteStatus.from_json(site.to_json()) == site
    assert "accepted" not in table([site], NOW)[1]
    assert LATER in page([site], NOW)
    write_metrics(tmp_path / "m.prom", [site], NOW)
    ones = [line for line in (tmp_path / "m.prom").read_text().splitlines() if line.endswith(" 1.0")]
    assert [line.partition("{")[0] for line in ones] == ["pveha_verdict", "pveha_open_run"]
    assert f'verdict="{verdict}"' in ones[0]
