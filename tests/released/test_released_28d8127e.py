"""What only users of 28d8127e have: records with sealed inputs, of which the second accepts a guest without proof."""

import json
import subprocess
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from releases import keep_proofs, raise_rto, unpack

from pytest_pveha.acceptance import inputs
from pytest_pveha.acceptance.audit.recompute import recompute
from pytest_pveha.acceptance.record import combine
from tests.simulated.cli.commands.cli_kit import Shell

pytestmark = pytest.mark.slow


@pytest.fixture
def site(tmp_path: Path) -> Path:
    return unpack(Path(__file__).with_name("28d8127e") / "run.tar.xz", tmp_path)


def records_in(site: Path) -> list[Path]:
    return sorted(site.glob("reports/office/acceptance/2*"))


def test_both_records_are_verified(shell: Shell, site: Path) -> None:
    assert len(records_in(site)) == 2
    for record in records_in(site):
        done = shell.pveha("verify", record, "--allowed-signers", "allowed_signers")
        assert done.code == 0, done.out


def test_they_are_verified_if_our_rules_give_another_record(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inputs, "combine", lambda status: replace(combine(status), verdict="rejected"))
    for record in records_in(site):
        result = recompute(record)
        assert result.findings == []
        assert ["NOT COMPUTED AGAIN" in line and "0.7.0" in line for line in result.lines] == [True]


def test_the_run_counts_in_a_new_record_and_the_exception_lasts_its_year(shell: Shell, site: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site / "key"], check=True)
    keep_proofs(site / "site.yml")
    raise_rto(site / "site.yml")
    old = records_in(site)
    done = shell.pveha("acceptance", "site.yml")
    (new,) = set(records_in(site)) - set(old)
    record = json.loads((new / "acceptance.json").read_bytes())
    assert record["continues"]["folder"] == old[-1].name, done.out
    rows = record["completeness"]["requirements"]
    unproven = {row["id"]: row["state"] for row in rows if row["state"] != "proven"}
    has_expired = datetime.fromisoformat(record["at"]) >= datetime(2028, 1, 4, tzinfo=UTC)
    assert unproven == {"vm:104": "can't be proven here" if has_expired else "accepted without proof"}
    assert (record["tried_cables"], record["untried_cables"]) == ([], record["nodes"])
