"""What only users of cd5e6294 have: a standby's drill, and records that say whether they are complete."""

import json
import subprocess
from pathlib import Path

import pytest
from releases import keep_proofs, lost, shape, unpack

from pytest_pveha.results.history import history
from tests.simulated.cli.commands.cli_kit import Shell

pytestmark = pytest.mark.slow

RELEASE = Path(__file__).with_name("cd5e6294")
QUICK = "d16be6a3"
DRILL = "42c0ed08"
OFFICE_RECORD = "reports/office/acceptance/20270102T004159Z"
STANDBY_RECORD = "reports/annex/acceptance/20270102T004234Z"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with both inventories, allowed_signers and reports/."""
    return unpack(RELEASE / "run.tar.xz", tmp_path)


@pytest.mark.parametrize("folder", [f"reports/annex/20270102T004215Z-{DRILL}", OFFICE_RECORD, STANDBY_RECORD])
def test_drill_and_records_are_verified(shell: Shell, site: Path, folder: str) -> None:
    done = shell.pveha("verify", site / folder, "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")


@pytest.mark.parametrize(
    ("inventory", "record", "run"), [("site.yml", OFFICE_RECORD, QUICK), ("standby.yml", STANDBY_RECORD, DRILL)]
)
def test_a_new_record_rests_on_the_run_and_keeps_its_keys(
    shell: Shell, site: Path, inventory: str, record: str, run: str
) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site / "key"], check=True)
    keep_proofs(site / inventory)
    shell.pveha("acceptance", inventory)
    old = site / record
    (new,) = set(old.parent.glob("2*")) - {old}
    assert run in (new / "SOURCES").read_text(encoding="utf-8")
    then, now = (json.loads((folder / "acceptance.json").read_bytes()) for folder in (old, new))
    # a list that was empty had no keys to lose
    assert [loss for loss in lost(shape(then), shape(now)) if " was None and is " not in loss] == []


@pytest.mark.parametrize(("name", "cluster", "run"), [("office", "pveha-demo", QUICK), ("annex", "annex", DRILL)])
def test_a_run_counts_with_or_without_the_store(site: Path, name: str, cluster: str, run: str) -> None:
    reports = site / "reports"
    found = history(reports, name, cluster, simulated=True)
    assert ([earlier.run for earlier in found.runs], found.uncounted) == ([run], ())
    (reports / name / ".history.sqlite").unlink()
    assert history(reports, name, cluster, simulated=True) == found
