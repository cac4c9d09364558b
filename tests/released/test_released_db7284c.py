"""What only users of db7284c have: a watched update, forecasts in the store, `assess --json`, and an isolated node."""

import json
from pathlib import Path

import pytest
from releases import SITES, killed, lost, shape, unpack

from pytest_pveha.faults import packet_filter
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.results.history import history
from pytest_pveha.run.forecast.track_record import TrackRecord, measured, track_record
from tests.simulated.cli.commands.cli_kit import Shell
from tests.support.signer import vouched_for

RELEASE = Path(__file__).with_name("db7284c")
QUICK, WATCH = RUNS = ("aa6f5da1", "33069517")


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with the inventory, allowed_signers, assess.json and reports/."""
    return unpack(RELEASE / "run.tar.xz", tmp_path)


@pytest.mark.slow
def test_a_watched_update_is_verified_judged_and_reported(shell: Shell, site: Path) -> None:
    (run,) = site.glob(f"reports/*/*-{WATCH}")
    assert shell.pveha("verify", run, vouched_for(run)).code == 0
    done = shell.pveha("judge", "--print", run)
    assert (done.code, json.loads(done.out)["verdict"]) == (0, "accepted (watched, simulated)")
    assert shell.pveha("report", run).code == 0


@pytest.mark.slow
def test_both_runs_count_for_the_forecast_with_or_without_their_store(site: Path) -> None:
    reports = site / "reports"
    (name, cluster) = SITES[RELEASE.name]
    found = history(reports, name, cluster, simulated=True)
    assert ([run.run for run in found.runs], found.uncounted) == (list(RUNS), ())
    assert track_record(found) == TrackRecord(held=1, checked=1)
    assert measured(found) != measured(history(reports, "another-site", cluster, simulated=True))
    (reports / name / ".history.sqlite").unlink()
    assert history(reports, name, cluster, simulated=True) == found


@pytest.mark.slow
def test_an_assessment_keeps_its_keys(shell: Shell, site: Path) -> None:
    done = shell.pveha("assess", "site.yml", "--json")
    assert list(lost(shape(json.loads((site / "assess.json").read_bytes())), shape(json.loads(done.out)))) == []


def test_a_killed_isolation_is_healed(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node is a member again, by that version's inventory, journal and register; then nothing is left to heal."""
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, shell.environment[name])
    entry = killed(RELEASE, shell.place, Path(shell.environment["PVEHA_STATE"]))
    (journal,) = shell.place.glob("reports/*/*/journal.jsonl")
    (left,) = open_faults(read(journal))
    site = start(load(shell.place / "site.yml"))

    def members(*, isolate: bool) -> set[str]:
        clock = site.clock()
        clock.sleep(10)
        reached = connect(site.inventory, clock)
        if isolate:
            traffic = packet_filter.TrafficFilter(tuple(left.params["addresses"]))
            packet_filter.add(reached.nodes["pve2"], left.params["tag"], traffic, deadline=clock.deadline(10))
            clock.sleep(20)
        online = reached.cluster.membership(at=reached.cluster.endpoints[0]).online
        reached.close()
        clock.close()
        return {name for name in online if online[name]}

    try:
        assert members(isolate=True) == {"pve1"}
        done = shell.pveha("heal", "site.yml")
        assert done.code == 0, done.out + done.err
        assert done.lines[0].startswith("healing isolation-1 ")
        assert members(isolate=False) == {"pve1", "pve2"}
        assert not entry.exists()
    finally:
        site.stop()
