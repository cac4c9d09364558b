"""The unattended job in a folder that has only an inventory. tests/proof/generated/histories plays a year of it."""

import json
import os
import shutil
import signal
import time
from pathlib import Path

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.run import run_list
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.read_present_site import look
from tests.simulated.cli.commands.cli_kit import BACKSTOP, SIMULATED, Realish, Shell
from tests.simulated.cli.commands.job_commands import JENKINS, SYSTEMD, begin
from tests.support.real_style import write

pytestmark = pytest.mark.slow

RUN, _, HEAL = JENKINS
EXPIRY = """from pytest_pveha.sim.defects import defect

@defect("the token expires")
def expiry(site):
    site.replace("token_expires", lambda never: site.world.spec.epoch_utc + {days} * 86400)
"""


@pytest.fixture
def log(shell: Shell) -> Path:
    """The log of a job whose workspace is the shell's folder."""
    shutil.copy(SIMULATED, shell.place / "site.yml")
    sshsig.throwaway_key(shell.place / "key", "ha@example.org")
    shell.environment.update(INVENTORY="site.yml", REPORTS="kept", KEY="key", OPTIONS="--if-due")
    return shell.place / "log"


@pytest.mark.parametrize("commands", [JENKINS, SYSTEMD], ids=["jenkins", "systemd"])
def test_the_job_runs_once_and_writes_the_record(shell: Shell, log: Path, commands: list[str]) -> None:
    """With only one classic test, the record isn't accepted."""
    run = f"{commands[0]} -k test_clean_reboot"
    codes = [begin(shell, command, log).wait(BACKSTOP) for command in (run, run, commands[1])]
    assert codes == [0, 0, 6], log.read_text()
    (path,) = shell.place.glob("kept/*/acceptance/*/acceptance.json")
    record = json.loads(path.read_bytes())
    assert (len(record["runs"]), record["unusable"], record["unchecked"]) == (1, [], [])
    assert bool(record["key"]) == (commands is JENKINS)


def test_the_jenkinsfile_writes_no_record_in_an_idle_build(shell: Shell, log: Path) -> None:
    run, record, _ = JENKINS
    run += " -k test_clean_reboot"
    records = []
    for command in (run, record, run, record):
        begin(shell, command, log).wait(BACKSTOP)
        records.append(len(list(shell.place.glob("kept/*/acceptance/*/acceptance.pdf"))))
    assert records == [0, 1, 1, 1], log.read_text()


@pytest.mark.parametrize("commands", [JENKINS, SYSTEMD], ids=["jenkins", "systemd"])
def test_an_idle_job_warns_of_a_token_that_expires(shell: Shell, log: Path, commands: list[str]) -> None:
    run = f"{commands[0]} -k test_clean_reboot"
    inventory = shell.place / "site.yml"
    inventory.write_text(inventory.read_text().replace("defects: []", "defects: [./expiry.py]"))
    codes = []
    for days in (40, 20):
        (shell.place / "expiry.py").write_text(EXPIRY.format(days=days))
        codes.append(begin(shell, run, log).wait(BACKSTOP))
    assert codes == [0, 10], log.read_text()
    assert len(list(shell.place.glob("kept/*/2*"))) == log.read_text().count("warning: the API token") == 1


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_the_log_names_an_active_fault_and_an_aborted_job_heals(shell: Shell, log: Path, number: int) -> None:
    register = Path(shell.environment["PVEHA_STATE"], "open")
    run = begin(shell, f"{RUN} -k power_loss_of_one_node", log)
    while b"now: power cut" not in log.read_bytes():
        assert run.poll() is None, log.read_text()
        time.sleep(0.01)
    assert list(register.rglob("*.json"))
    os.killpg(run.pid, number)
    run.wait(BACKSTOP)
    tries = (begin(shell, HEAL, log).wait(BACKSTOP) for _ in range(100))
    assert next(code for code in tries if code != 6) == 0, log.read_text()
    assert list(register.rglob("*.json")) == []


def test_nothing_starts_without_the_inventorys_key(shell: Shell) -> None:
    text = SIMULATED.read_text().replace("  signer: ", "  signing_key: lost-key\n  signer: ")
    (shell.place / "site.yml").write_text(text)
    done = shell.pveha("readiness", "site.yml")
    assert (done.code, "lost-key" in done.out) == (4, True), done.out
    assert list(shell.place.glob("reports/*/2*")) == []


def test_the_cluster_tells_another_machine_of_a_run(realish: Realish, tmp_path: Path) -> None:
    inventory = load(write(realish.describe(), tmp_path / "real.yml"))
    rejected = run_list.ListedRun("0a0b0c0d", "20260102T080000Z-0a0b0c0d", "rejected", "0" * 64)
    with visited(inventory) as site:
        run_list.add_on_the_cluster(site, run_list.ListedRun(rejected.run, rejected.folder))
        run_list.add_on_the_cluster(site, rejected)
    present = look(inventory)
    assert (present.runs, present.unchecked) == ([rejected], [])
    assert present.nodes == present.software.keys() == inventory.model.nodes.keys()
