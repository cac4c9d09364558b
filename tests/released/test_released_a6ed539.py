"""What only users of a6ed539 have: a run that spared production, an acceptance record, and an emptied node."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from releases import SITES, copy_suites, keep_proofs, killed, lost, shape, unpack

from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.whose_turn import agenda
from pytest_pveha.inventory import load
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.results.history import history
from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.plugin.plugin_kit import Bench

RELEASE = Path(__file__).with_name("a6ed539")
QUICK = "fe5af9bc"
KILLED = "2015481f"
RUN = f"reports/office/20261230T013747Z-{QUICK}"
RECORD = "reports/office/acceptance/20261230T014502Z"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with the inventory, allowed_signers and reports/."""
    return unpack(RELEASE / "run.tar.xz", tmp_path)


@pytest.mark.parametrize("folder", [RUN, RECORD], ids=["run", "record"])
def test_run_and_record_are_verified(shell: Shell, site: Path, folder: str) -> None:
    done = shell.pveha("verify", site / folder, "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")


@pytest.mark.slow
def test_the_run_counts_in_a_new_record(shell: Shell, site: Path) -> None:
    """The new record rests on it, gives the classic tests the same verdicts, and keeps the keys of the old one."""
    keep_proofs(site / "site.yml")
    done = shell.pveha("acceptance", "site.yml")
    assert done.code == 6, done.out + done.err  # a quick run leaves nodes unproven
    old = site / RECORD
    (new,) = set(old.parent.glob("2*")) - {old}
    assert QUICK in (new / "SOURCES").read_text(encoding="utf-8")
    then, now = (json.loads((folder / "acceptance.json").read_bytes()) for folder in (old, new))
    assert [test["verdict"] for test in now["classic"]] == [test["verdict"] for test in then["classic"]]
    assert list(lost(shape(then), shape(now))) == []


@pytest.mark.slow
def test_the_run_counts_for_its_node_with_or_without_the_store(site: Path) -> None:
    reports = site / "reports"
    (name, cluster) = SITES[RELEASE.name]
    found = history(reports, name, cluster, simulated=True)
    assert ([run.run for run in found.runs], found.uncounted) == ([QUICK], ())
    assert {proof.cell.subject for proof in found.proofs} == {"pve1"}
    status = read_status(reports, load(site / "site.yml"), None, datetime.now(UTC))
    assert agenda(status).node_turns == {"pve1": 2, "pve2": 0, "pve3": 0}
    (reports / name / ".history.sqlite").unlink()
    assert history(reports, name, cluster, simulated=True) == found


@pytest.mark.slow
def test_a_killed_run_is_judged_and_taken_off_the_register(shell: Shell) -> None:
    """Its simulated site is gone, and the fault and the test guests with it."""
    entry = killed(RELEASE, shell.place, Path(shell.environment["PVEHA_STATE"]))
    (journal,) = shell.place.glob("reports/*/*/journal.jsonl")
    assert [(left.type, left.params) for left in open_faults(read(journal))] == [("PowerCut", {"node": "pve1"})]
    done = shell.pveha("judge", "--print", journal.parent)
    assert (done.code, json.loads(done.out)["verdict"]) == (0, "dirty")
    assert shell.pveha("heal", "site.yml").lines[-1] == "healed: 1 run"
    assert not entry.exists()


@pytest.mark.slow
def test_a_killed_run_keeps_new_faults_away(bench: Bench) -> None:
    killed(RELEASE, bench.project, Path(bench.env["PVEHA_STATE"]))
    copy_suites(bench.project)
    refused = bench.pytest("--inventory=site.yml", "-m", "destructive", "suites/nodes/test_power_loss.py")
    assert refused.code != 0
    assert "pveha heal" in refused.text
    assert KILLED in refused.text
