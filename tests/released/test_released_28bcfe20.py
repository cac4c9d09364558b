"""What users of 28bcfe20 have: the demo's run, and its complete record."""

import json
import shutil
from pathlib import Path

import pytest
from releases import keep_proofs, unpack

from pytest_pveha.logbook.evidence.sshsig import throwaway_key
from tests.simulated.cli.commands.cli_kit import Shell

pytestmark = pytest.mark.slow

RUN = "reports/pveha-demo/20270108T195506Z-e0457f3f"
RECORD = "reports/pveha-demo/acceptance/20270108T195729Z"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with the inventory, allowed_signers and reports/."""
    return unpack(Path(__file__).with_name("28bcfe20") / "run.tar.xz", tmp_path)


@pytest.mark.parametrize("folder", [RUN, RECORD], ids=["run", "record"])
def test_run_and_record_are_verified(shell: Shell, site: Path, folder: str) -> None:
    done = shell.pveha("verify", site / folder, "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")


def test_a_record_of_older_rules_needs_only_a_signer_from_outside(shell: Shell, site: Path) -> None:
    shutil.rmtree(site / RUN)
    assert shell.pveha("verify", RECORD, "--allowed-signers", "allowed_signers").code == 0
    assert shell.pveha("verify", RECORD, "--allowed-signers", f"{RECORD}/allowed_signers").code == 6


def test_the_run_counts_in_a_new_record(shell: Shell, site: Path) -> None:
    throwaway_key(site / "pveha-demo.signing-key", "demo")
    keep_proofs(site / "pveha-demo.yml")
    done = shell.pveha("acceptance", "pveha-demo.yml", "--no-connect")
    old = site / RECORD
    (new,) = set(old.parent.glob("2*")) - {old}
    then, now = (json.loads((folder / "acceptance.json").read_bytes()) for folder in (old, new))
    assert [run["folder"] for run in now["runs"]] == [Path(RUN).name], done.out
    assert (now["continues"]["folder"], now["unusable"]) == (old.name, [])
    assert [test["verdict"] for test in now["classic"]] == [test["verdict"] for test in then["classic"]]
