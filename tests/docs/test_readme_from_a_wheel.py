"""The README's three commands work in a new virtual environment that holds only the wheel and its dependencies.

``init`` and ``plan`` reach a simulated site like a real one, in real time. The run would take an hour there, so it
runs on the copy that ``pveha simulate`` makes. pip needs its package index.
"""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.proof.generated.first_nights import signed
from tests.simulated.cli.commands.test_init import INSIDE, undescribed
from tests.support.whole_run import ROOT, Place, place

pytestmark = pytest.mark.slow

SHOP = """\
site: {name: shop}
cluster: {name: shop}
nodes: {pve1: {}, pve2: {}, pve3: {}}
objectives: {tiers: {gold: {rto: 6 min}}}
backup: {storage: pbs1}
simulator:
  links: 2
  shutdown_policy: migrate
  guests: [{id: "vm:101", node: pve1}, {id: "vm:102", node: pve2}]
"""


def install(folder: Path) -> Path:
    """Build the wheel, install it in a new virtual environment, and return the folder of its programs."""
    programs = folder / "venv" / "bin"
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, ROOT], check=True)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", programs.parent], check=True)
    pip_install = [*pip, "--python", programs / "python", "install", "--no-compile"]
    subprocess.run([*pip_install, "--require-hashes", "-r", ROOT / "requirements.lock"], check=True)
    subprocess.run([*pip_install, "--no-index", *folder.glob("*.whl")], check=True)
    return programs


def typed(programs: Path, here: Place, command: str) -> subprocess.CompletedProcess[str]:
    program, *words = shlex.split(command)
    environment = here.environment
    del environment["PYTHONPATH"]
    ended = subprocess.run(
        [programs / program, *words], cwd=here.folder, env=environment, input="", capture_output=True, text=True
    )
    print(command, ended.stdout, ended.stderr, sep="\n")
    return ended


def test_the_three_commands_end_in_a_complete_and_signed_record(tmp_path: Path) -> None:
    readme = (ROOT / "README.md").read_text().splitlines()
    init, plan, run, *_ = (line for line in readme if line.startswith("    "))
    programs = install(tmp_path)
    with place() as here:
        with undescribed(tmp_path, SHOP) as owner:
            init = f"{init.replace('pve1.example', INSIDE)} {shlex.join(owner.unattended)}"
            assert typed(programs, here, init).returncode == 0
            consent = signed(typed(programs, here, plan).stdout)
        inventory = here.folder / "prod.yml"
        inventory.write_text(f"{inventory.read_text()}\n{consent}\n")
        assert typed(programs, here, "pveha simulate prod.yml").returncode == 0

        run = run.replace("prod.yml", "prod.rehearsal.yml")
        ended = typed(programs, here, run)
        assert ended.returncode == 0
        assert str(ROOT) not in ended.stdout
        pdf = here.folder / ended.stdout.split()[-1]
        assert pdf.read_bytes().startswith(b"%PDF")
        requirements = json.loads(pdf.with_suffix(".json").read_text())["completeness"]["requirements"]
        assert {requirement["state"] for requirement in requirements} == {"proven"}
        assert (
            typed(programs, here, f"pveha verify {pdf.parent} --allowed-signers prod.signing-key.pub").returncode == 0
        )
        assert pdf.with_name("MANIFEST.sig").exists()
