"""What users have since 7ad88293: a run of the preset `acceptance`, and its complete record."""

import json
import subprocess
from pathlib import Path

import pytest
from releases import keep_proofs, killed, lost, raise_rto, shape, unpack

from pytest_pveha.acceptance.audit.recompute import recompute
from pytest_pveha.logbook.journal import read
from pytest_pveha.logbook.open_runs import open_faults
from pytest_pveha.results.history.folder import read_killed
from tests.simulated.cli.commands.cli_kit import Shell

pytestmark = pytest.mark.slow


@pytest.fixture(params=["7ad88293", "2cbc4469"])
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """The user's folder, with the inventory, allowed_signers and reports/."""
    return unpack(Path(__file__).with_name(request.param) / "run.tar.xz", tmp_path)


def record_in(site: Path) -> Path:
    (record,) = site.glob("reports/office/acceptance/2*")
    return record


def test_the_record_is_verified(shell: Shell, site: Path) -> None:
    done = shell.pveha("verify", record_in(site), "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")


def test_the_run_still_completes_a_record_with_the_same_keys(shell: Shell, site: Path) -> None:
    """These versions compared no service, so their boots prove no guest. All else counts."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site / "key"], check=True)
    keep_proofs(site / "site.yml")
    raise_rto(site / "site.yml")
    old = record_in(site)
    (run,) = site.glob("reports/office/2*")
    done = shell.pveha("acceptance", "site.yml", "--accept", "shop-web,shop-db,mail")
    (new,) = set(old.parent.glob("2*")) - {old}
    assert run.name in (new / "SOURCES").read_text(encoding="utf-8")
    then, now = (json.loads((folder / "acceptance.json").read_bytes()) for folder in (old, new))
    assert (done.code, now["verdict"]) == (0, then["verdict"]), done.out
    assert {exception["kind"] for exception in now["exceptions"]} == {"guest"}
    assert now["continues"]["folder"] == old.name
    again = recompute(new)
    assert (again.findings, [line for line in again.lines if "NOT C" in line]) == ([], [])
    assert shell.pveha("due", "site.yml").code == 0
    # a list that was empty had no keys to lose
    assert [loss for loss in lost(shape(then), shape(now)) if " was None and is " not in loss] == []


@pytest.mark.parametrize("how", [(), ("--no-connect",)])
def test_its_guests_get_the_wait_for_a_lock_that_the_run_did_not_count(shell: Shell, site: Path, how) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site / "key"], check=True)
    keep_proofs(site / "site.yml")
    old = record_in(site)
    done = shell.pveha("acceptance", "site.yml", *how)
    (new,) = set(old.parent.glob("2*")) - {old}
    record = json.loads((new / "acceptance.json").read_bytes())
    assert all("lock" in [term["name"] for term in guest["terms"]] for guest in record["come_back"]["guests"])
    rows = record["completeness"]["requirements"]
    assert (done.code, [row["id"] for row in rows if (row["kind"], row["state"]) == ("guest", "proven")]) == (6, [])


def test_a_killed_acceptance_is_healed_and_taken_off_both_registers(shell: Shell) -> None:
    """Its simulated site is gone and its rules are older, so it gets no seal. Its finished tests still count."""
    state = Path(shell.environment["PVEHA_STATE"])
    entry = killed(Path(__file__).with_name("2cbc4469"), shell.place, state)
    (run,) = shell.place.glob("reports/office/2*")
    (unsealed,) = state.glob("unsealed/*/*.unsealed")
    here = {"folder": str(run.resolve()), "working_directory": str(shell.place)}
    unsealed.write_text(json.dumps(json.loads(unsealed.read_bytes()) | here), encoding="utf-8")
    (fault,) = open_faults(read(run / "journal.jsonl"))
    assert (fault.fault, fault.params) == ("power-cut-1", {"node": "pve2"})

    done = shell.pveha("heal", "site.yml")
    assert done.code == 0, done.out + done.err
    assert (entry.exists(), unsealed.exists(), (run / "MANIFEST").exists()) == (False, False, False), done.out
    finished = read_killed(run)
    assert finished is not None, done.out
    assert ("power-cut", "pve1") in {(proof.cell.fault, proof.cell.subject) for proof in finished.proofs}
