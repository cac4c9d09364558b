"""The job's command leaves a true folder in each ending. test_renewal.py has the endings of a whole acceptance."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_pveha.inventory import load
from pytest_pveha.logbook.evidence import sshsig
from pytest_pveha.run import run_list
from pytest_pveha.run.read_only import visited
from pytest_pveha.run.read_present_site import look
from tests.simulated.cli.commands.cli_kit import BACKSTOP, SIMULATED, Realish, Shell
from tests.simulated.cli.commands.job_commands import (
    FOLDER,
    HEAL,
    JENKINS,
    SYSTEMD,
    arguments,
    failures,
    mail,
    pages,
    status,
)
from tests.support import warm_start
from tests.support.lasting_site import SITE, LastingSite, lasting_site, skip_days
from tests.support.one_run import init
from tests.support.real_style import write

pytestmark = pytest.mark.slow

VARIABLES = {"INVENTORY": SITE, "REPORTS": "kept/by/jenkins", "KEY": "key", "OPTIONS": "--if-due"}
JOB = arguments(JENKINS, **VARIABLES)
ONE_TEST = ("-k", "test_clean_reboot")
RELEASED_RUN = (
    'pveha run "$INVENTORY" --preset acceptance $OPTIONS --pveha-fail-on=regression --pveha-fail-on=renewal '
    '--pveha-fail-on=incomplete --reports "$REPORTS" --signing-key "$KEY" --junitxml=junit.xml'
)
RELEASED_RECORD = 'pveha acceptance "$INVENTORY" --reports "$REPORTS" --signing-key "$KEY"'
"""The commands of the Jenkinsfile of 0.8.0. Its systemd unit has the same with fewer options."""

SMALL = {
    "site": {"name": "small", "probes_per_second": 3},
    "cluster": {"name": "small"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "find_guests": {"tier": "gold"},
    "objectives": {"tiers": {"gold": {"rto": "10 min"}}},
    "production": "all",
}
SIMULATOR = {"boot_seconds": 40, "shutdown_policy": "migrate", "guests": [{"id": "vm:101", "node": "pve1"}]}
EXPIRY = """from pytest_pveha.sim.defects import defect

@defect("the token expires")
def expiry(site):
    site.replace("token_expires", lambda never: site.world.spec.epoch_utc + 40 * 86400)
"""
ABORT = """import signal

def pytest_runtest_setup():
    signal.raise_signal(signal.SIGTERM)
"""


def with_defects(*defects: str) -> dict[str, object]:
    return SMALL | {"simulator": SIMULATOR | {"defects": defects}}


def typed(site: LastingSite, *words: str) -> warm_start.Ended:
    """Run ``pveha`` without the oracle, which expects a failure in the run's own JUnit file if a record follows it."""
    if not (site.folder / "key").exists():
        sshsig.throwaway_key(site.folder / "key", "ha@example.org")
    ended = warm_start.run("pytest_pveha", words, env=site.environment, cwd=site.folder)
    assert "Traceback" not in ended.output, ended.output
    return ended


def records(site: LastingSite) -> list[Path]:
    return sorted(site.folder.glob("kept/**/acceptance.json"))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[LastingSite]:
    """Its token expires in 40 days."""
    (tmp_path / "expiry.py").write_text(EXPIRY)
    with lasting_site(with_defects(str(tmp_path / "expiry.py"))) as site:
        yield site


@pytest.fixture
def after_a_stable_job(shell: Shell) -> Shell:
    (shell.place / FOLDER / "pages").mkdir(parents=True)
    for name in ("status", "subject.txt", "mail.txt", "junit.xml", "pages/earlier.html"):
        (shell.place / FOLDER / name).write_text("stable\n")
    sshsig.throwaway_key(shell.place / "key", "ha@example.org")
    return shell


def test_jenkins_and_systemd_type_the_same_command() -> None:
    assert [*arguments(SYSTEMD, **VARIABLES), "--signing-key", "key"] == JOB


def test_a_job_of_0_8_0_goes_on_and_todays_job_takes_over(site: LastingSite) -> None:
    """With only one classic test, the record is incomplete. An idle job writes none that would say nothing new."""
    run = [*arguments(RELEASED_RUN, **VARIABLES), *ONE_TEST]
    record = arguments(RELEASED_RECORD, **VARIABLES)
    assert [typed(site, *words).returncode for words in (run, record, run, record)] == [0, 6, 0, 6]
    (path,) = records(site)
    stored = json.loads(path.read_bytes())
    assert (len(stored["runs"]), stored["unusable"], stored["unchecked"], bool(stored["key"])) == (1, [], [], True)
    (folder,) = site.folder.glob("kept/**/small/2*")
    assert {"journal.jsonl", "summary.md", "report.html"} <= {file.name for file in folder.iterdir()}

    ended = typed(site, *JOB, *ONE_TEST)
    assert (ended.returncode, status(site.folder), records(site)) == (6, "failed", [path]), ended.output
    assert (failures(site.folder), sorted(pages(site.folder))) == (
        ["job"],
        ["acceptance.html", *["index.html"] * 2, "report.html"],
    )
    assert mail(site.folder).startswith(ended.out.splitlines()[-1].removeprefix("job failed: "))

    site.call(skip_days, 20)
    ended = typed(site, *run)
    assert (ended.returncode, ended.output.count("warning: the API token")) == (10, 1), ended.output
    assert 'name="renewal"><failure' in (site.folder / "junit.xml").read_text().replace(' time="0.000"', "")
    typed(site, *JOB, *ONE_TEST)
    assert "pveum user token modify" in mail(site.folder)


def test_an_aborted_job_says_so_and_writes_no_record(site: LastingSite) -> None:
    (site.folder / "abort.py").write_text(ABORT)
    ended = typed(site, *JOB, *ONE_TEST, "-p", "abort")
    assert (ended.returncode, status(site.folder), records(site), site.open_runs()) == (2, "failed", [], []), (
        ended.output
    )
    assert "interrupted" in mail(site.folder).splitlines()[0]


@pytest.mark.parametrize(
    ("defect", "test", "code", "subject"),
    [
        ("watchdog-never-bites", "test_minority_stops", 1, "REJECTED. The watchdog did not reset"),
        ("clock-ahead-after-boot", "test_power_loss_of_one_node", 7, "THE CLUSTER IS NOT HEALED."),
    ],
    ids=["rejected", "dirty"],
)
def test_a_failed_run_leaves_its_cause_its_report_and_no_secret(
    defect: str, test: str, code: int, subject: str
) -> None:
    with lasting_site(with_defects(defect)) as site:
        ended = typed(site, *JOB, "-k", test)
        assert (ended.returncode, status(site.folder)) == (code, "failed"), ended.output
        assert mail(site.folder).startswith(f"HA test of {SITE}: {subject}")
        assert ("pveha heal" in mail(site.folder)) == (code == 7)
        assert (failures(site.folder)[0].startswith(test), failures(site.folder)[-1]) == (True, "job")
        assert "report.html" in pages(site.folder)
        secrets = [file.read_bytes().strip() for file in (site.folder / "key", *site.folder.glob("run/*/*/token"))]
        left = b"".join(file.read_bytes() for file in (site.folder / FOLDER).rglob("*") if file.is_file())
        assert (len(secrets) > 1, [secret for secret in secrets if secret in left]) == (True, [])


@pytest.mark.parametrize(
    ("inventory", "option", "said"),
    [
        ("cluster:\n  secret hunter2\n  name: [", "-q", f"{SITE}:"),
        (SIMULATED.read_text(), "--pveha-real-only", "the cluster is simulated"),
        (SIMULATED.read_text(), "--no-such-option", "has ended before its first test"),
    ],
    ids=["bad inventory", "refused", "bad option"],
)
def test_a_job_that_cannot_start_keeps_nothing_of_the_last(
    after_a_stable_job: Shell, inventory: str, option: str, said: str
) -> None:
    place = after_a_stable_job.place
    (place / SITE).write_text(inventory)
    done = after_a_stable_job.pveha(*JOB, option, **warm_start.IN_PROCESS)
    assert (done.code, status(place), failures(place), pages(place)) == (4, "failed", ["job"], []), done.err
    assert (said in mail(place).splitlines()[0], "hunter2" in mail(place)) == (True, False), mail(place)


def test_a_job_without_a_consent_says_how_to_get_one(site: LastingSite) -> None:
    init(site)
    ended = typed(site, *JOB)
    assert (ended.returncode, status(site.folder)) == (6, "failed"), ended.output
    assert "has no consent" in mail(site.folder).splitlines()[0]
    assert "pveha plan" in mail(site.folder)


def test_the_log_names_an_active_fault_and_a_killed_job_is_unfinished(after_a_stable_job: Shell) -> None:
    shell = after_a_stable_job
    log = shell.place / "log"
    register = Path(shell.environment["PVEHA_STATE"], "open")
    (shell.place / SITE).write_text(json.dumps(with_defects()))
    buffered = {name: value for name, value in shell.environment.items() if name != "PYTHONUNBUFFERED"}
    with log.open("wb") as file:
        words = [sys.executable, "-m", "pytest_pveha", *JOB, "-k", "power_loss_of_one_node"]
        streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        run = subprocess.Popen(words, cwd=shell.place, env=buffered, start_new_session=True, **streams)
    while b"now: power cut" not in log.read_bytes():
        assert run.poll() is None, log.read_text()
        time.sleep(0.01)
    assert list(register.rglob("*.json"))
    os.killpg(run.pid, signal.SIGKILL)
    run.wait(BACKSTOP)
    assert (status(shell.place), failures(shell.place), pages(shell.place)) == ("unfinished", ["job"], [])
    assert "pveha heal" in mail(shell.place)

    deadline = time.monotonic() + BACKSTOP
    while (healed := shell.pveha(*arguments(HEAL, **VARIABLES))).code == 6 and time.monotonic() < deadline:
        time.sleep(1)  # the supervisor is still at work
    assert (healed.code, list(register.rglob("*.json"))) == (0, []), healed.err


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
