"""``pveha check`` names the programs that the test machine lacks."""

from pathlib import Path

import pytest

from pytest_pveha.cli.local_programs import ask_local_programs
from pytest_pveha.inventory import load

INVENTORY = """
site: {name: s}
cluster:
  name: s
  api: {endpoints: [pve1, pve2], token_id: "pveha@pve!run", token_secret: "env:PVEHA_TOKEN_SECRET", ca_file: ca.pem}
nodes:
  pve1: {address: pve1, ssh: {known_hosts: hosts}}
  pve2: {address: pve2, ssh: {known_hosts: hosts}}
  pve3: {address: pve3, ssh: {known_hosts: hosts}}
objectives: {tiers: {gold: {rto: 6 min}}}
guests: [{id: "vm:101", tier: gold, probes: [PROBE]}]
"""


@pytest.mark.parametrize(
    ("probe", "installed", "only_warns"),
    [
        ("{agent: true}", ["bin/ping"], {}),
        ("{agent: true}", [], {"ping": True}),
        ("{icmp: {host: shop}}", [], {"ping": False}),
        ("{command: {run: [pg_isready]}}", ["bin/ping"], {"pg_isready": False}),
        ("{command: {run: [./ask]}}", ["bin/ping", "ask"], {}),
    ],
)
def test_a_missing_program_warns_unless_a_test_needs_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, probe: str, installed: list[str], only_warns: dict[str, bool]
) -> None:
    (tmp_path / "bin").mkdir()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    for name in installed:
        (tmp_path / name).touch(mode=0o700)
    inventory = load(tmp_path / "s.yml", INVENTORY.replace("PROBE", probe).encode())
    assert {answer.what.split()[-1]: answer.warns for answer in ask_local_programs(inventory)} == only_warns
