"""Runs that are cut short, and sites that are not fit: healed first, sealed always, and never a fault too many."""

import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.simulated.plugin.plugin_kit import CALM, SITE, Bench, Result
from tests.support.closed_ports import closed_endpoints, closed_port

CUT_SHORT = '''
from pytest_pveha.faults.power import PowerCut

@pytest.mark.roles("other")
def test_outage(victim, nodes, faults, run, monkeypatch):
    """A node loses power, and then somebody sends a signal."""
    if "AGAIN" in os.environ:
        heal = PowerCut.heal
        def disturbed(self, observer):
            signal.raise_signal(signal.Signals[os.environ["AGAIN"]])
            heal(self, observer)
        monkeypatch.setattr(PowerCut, "heal", disturbed)
    run.watch(nodes)
    with faults.power_cut(victim):
        signal.raise_signal(signal.Signals[os.environ["SIGNAL"]])
        run.expect(ha.fenced(victim), within="10 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


def healed(bench: Bench, result: Result) -> None:
    """The site is as it was found, and so says the sealed record."""
    kinds = result.kinds()
    assert kinds.index("fault.inject") < kinds.index("fault.healed") < kinds.index("fault.close")
    assert kinds[-1] == "run.close"
    _, left = (line for line in lines(result) if '"kind":"snapshot"' in line)
    assert '"as":"left"' in left
    assert '"differences":[]' in left
    assert bench.register == []
    assert bench.sites == []
    assert bench.litter == []
    complete(result)


def lines(result: Result) -> list[str]:
    """The journal's lines."""
    return (result.folder / "journal.jsonl").read_text().splitlines()


def complete(result: Result) -> None:
    """Every paper is there, and the MANIFEST is right for each."""
    for name in ("verdict.json", "report.html", "pytest.html", "junit.xml", "environment.json", "plan.json"):
        assert (result.folder / name).is_file(), name
    subprocess.run(["sha256sum", "-c", "--quiet", "--strict", "MANIFEST"], cwd=result.folder, check=True)


# SIGHUP repeats SIGINT: one handler gets both.
@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "more"),
    [("SIGINT", {}), ("SIGTERM", {"AGAIN": "SIGTERM"}), pytest.param("SIGHUP", {}, marks=pytest.mark.night)],
    ids=["interrupt", "terminate twice", "terminal closed"],
)
def test_signals_heal_first(bench: Bench, name: str, more: dict[str, str]) -> None:
    """A signal amid an outage ends the run with code 2 once all is healed; another while healing only says so."""
    bench.suite(CUT_SHORT + CALM.format("later"))
    result = bench.armed(SIGNAL=name, **more)
    assert result.code == pytest.ExitCode.INTERRUPTED, result.text
    assert result.verdict["verdict"] == "not proven"
    assert f"interrupted ({name}" in result.test("test_outage")["reason"]
    assert result.test("test_later")["reason"] == "the test didn't run, because the run was interrupted"
    assert result.err.count(f"{name}: the run heals the cluster, and then ends. Please wait.") == (2 if more else 1)
    assert "The cluster is healed." in result.out
    assert result.out.index("  [ ] heal: power cut") < result.out.index("  [x] heal: power cut")
    assert [words for words in ("Interrupted", "KeyboardInterrupt", "no tests ran") if words in result.text] == []
    assert "Traceback" not in result.text
    healed(bench, result)


LATE_SIGNAL = '''
from pytest_pveha.api import event
from pytest_pveha.scenario.scenario import Scenario

@event(blast="one node", expected="10 min", breaks=["power-cut"])
def outage(victim, nodes, faults, run, monkeypatch):
    """A node loses power, and a signal comes during the last wait, beside which trials run."""
    monkeypatch.setattr(Scenario, "_use_last_wait", lambda scenario: signal.raise_signal(signal.SIGTERM))
    run.watch(nodes)
    with faults.power_cut(victim):
        run.hold("10 s")

@pytest.mark.roles("other")
def test_first(outage, run):
    """It plays the event."""
    run.claim(violations(audits.CLUSTER), none=True)

@pytest.mark.roles("other")
def test_second(outage, run):
    """It only judges it."""
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.usefixtures("in_process")
@pytest.mark.slow
def test_a_signal_after_an_event_costs_none_of_its_tests(bench: Bench) -> None:
    bench.suite(LATE_SIGNAL + CALM.format("later"))
    result = bench.armed()
    assert result.code == pytest.ExitCode.INTERRUPTED, result.text
    assert [result.test(name)["verdict"] for name in ("test_first", "test_second")] == ["accepted", "accepted"]
    assert result.test("test_later")["reason"] == "the test didn't run, because the run was interrupted"
    healed(bench, result)


UNREAD = '''
@pytest.mark.roles("other")
def test_outage(victim, nodes, faults, run, capfd):
    """A node loses power, and then whoever read what is printed has gone."""
    run.watch(nodes)
    with faults.power_cut(victim):
        with capfd.disabled():
            print("GO AWAY", flush=True)
            while "reader" in os.listdir():
                pass
        run.expect(ha.fenced(victim), within="10 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.slow
def test_a_closed_pipe_heals_first(bench: Bench) -> None:
    """As with `pytest … | head`: the run heals, writes and seals its record, and ends as after a signal."""
    bench.suite(UNREAD + CALM.format("later"))
    reader = bench.file("reader", "")
    words = [sys.executable, "-m", "pytest", "-p", "pveha", "-p", "pytest_metadata.plugin", "-p", "pytest_html.plugin"]
    environment = {**bench.env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [*words, "--inventory", "sim.yml"], cwd=bench.project, env=environment, stdout=pipe, stderr=pipe, text=True
    ) as run:
        assert run.stdout is not None
        assert run.stderr is not None
        read = "".join(iter(run.stdout.readline, "GO AWAY\n"))
        run.stdout.close()
        reader.unlink()
        said = run.stderr.read()
    assert "A node loses power" in read
    assert "Nobody reads the output any more, so the run heals the cluster, and then ends." in said
    assert "Traceback" not in said
    assert "Exception ignored" not in said
    result = Result(run.returncode, read, said, bench.project / "reports")
    assert result.code == pytest.ExitCode.INTERRUPTED
    assert "interrupted (nobody reads the output any more" in result.test("test_outage")["reason"]
    assert result.test("test_later")["reason"] == "the test didn't run, because the run was interrupted"
    healed(bench, result)


STOPPED = '''
from pathlib import Path
from pytest_pveha.inventory import load
from pytest_pveha.logbook.lease import Lease

@pytest.mark.roles("other")
def test_outage(victim, nodes, faults, run, site):
    """A node loses power, and then somebody types pveha stop."""
    run.watch(nodes)
    with faults.power_cut(victim):
        Lease(load(Path("sim.yml")).key).ask_to_stop("enough for tonight")
        run.expect(ha.fenced(victim), within="10 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.usefixtures("in_process")
@pytest.mark.slow
def test_a_request_to_stop_heals_and_ends_the_campaign(bench: Bench) -> None:
    """Asked to stop amid an outage the run heals, proves nothing by that test, and begins no other."""
    bench.suite(STOPPED + CALM.format("later"))
    result = bench.armed()
    assert result.verdict["verdict"] == "not proven", result.text
    why = "somebody typed `pveha stop` with the reason “enough for tonight”"
    assert result.test("test_outage")["reason"].startswith(why)
    assert {row["id"]: row["reason"] for row in result.verdict["not_proven"]}["run"].endswith(why)
    assert f"The run did not finish: {why}" in result.out
    assert f"not proven: {why}" in (result.folder / "junit.xml").read_text()
    assert "the run has ended before this test" in result.test("test_later")["reason"]
    assert "Traceback" not in result.text
    healed(bench, result)


@pytest.mark.slow
def test_signal_before_anything_is_broken(bench: Bench) -> None:
    """A signal while the gate is asked ends the run with code 2, nothing broken, and the record says so."""
    bench.suite(CALM.format("one") + CALM.format("two"))
    bench.file(
        "conftest.py",
        "import signal\n"
        "import pytest_pveha.run.run as run\n"
        "real = run.ask_readiness\n"
        "def asked(*what, **how):\n"
        "    signal.raise_signal(signal.SIGTERM)\n"
        "    return real(*what, **how)\n"
        "run.ask_readiness = asked\n",
    )
    result = bench.armed()
    assert result.code == pytest.ExitCode.INTERRUPTED, result.text
    assert result.verdict["verdict"] == "not proven"
    assert "fault.plan" not in result.kinds()
    assert bench.sites == []
    complete(result)


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_first_failure_stops_with_x(bench: Bench) -> None:
    """With -x the run ends at the first test not accepted; the rest is listed as not run, the record sealed."""
    bench.suite(
        '@pytest.mark.destructive\ndef test_wrong(run):\n    """Is wrong."""\n    assert 1 == 2\n'
        + CALM.format("later")
    )
    result = bench.armed("-x")
    assert result.code == 1
    assert result.verdict["verdict"] == "rejected"
    assert [finding["code"] for finding in result.test("test_later")["findings"]] == ["did-not-run"]
    complete(result)


@pytest.mark.slow
def test_another_plugins_bug(bench: Bench) -> None:
    """An internal error from somebody's hook, amid a run, leaves a sealed record and pytest's own exit code."""
    bench.suite(CALM.format("one") + CALM.format("two"))
    bench.file(
        "conftest.py",
        "def pytest_runtest_logfinish(nodeid):\n    raise ZeroDivisionError('a bug of theirs')\n"
        "def pytest_sessionfinish():\n    raise ZeroDivisionError('and another')\n",
    )
    result = bench.armed()
    assert result.code == pytest.ExitCode.INTERNAL_ERROR, result.text
    assert "and another" in result.text
    assert "a bug of theirs" in result.text
    assert result.verdict["verdict"] == "not proven"
    assert {row["id"] for row in result.verdict["not_proven"]} == {"run", "suites/test_it.py::test_two"}
    assert (result.folder / "MANIFEST").is_file()
    assert bench.sites == []
    assert bench.litter == []


@pytest.mark.usefixtures("in_process")
@pytest.mark.slow
def test_alarm_of_pytest_timeout(bench: Bench) -> None:
    """pytest-timeout's alarm amid an outage heals first, makes that test inconclusive, and the next one runs."""
    bench.suite(CUT_SHORT + CALM.format("later"))
    result = bench.armed("-p", "pytest_timeout", "--timeout=300", SIGNAL="SIGALRM")
    assert result.code == 6, result.text
    assert result.test("test_outage")["verdict"] == "inconclusive"
    assert "pytest-timeout" in result.test("test_outage")["reason"]
    assert result.test("test_later")["verdict"] == "accepted"
    healed(bench, result)


# --- sites that are not fit --------------------------------------------------------------------------------------

BEFORE = """
import sys
from pathlib import Path
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.handles.connect import connect
from pytest_pveha.inventory import load

embedded = start(load(Path(sys.argv[1])))
clock = embedded.clock()
site = connect(embedded.inventory, clock)
site.nodes["pve2"].bmc.set_power("off", clock.deadline(20))
clock.sleep(15)
site.close()
clock.close()
"""


@pytest.fixture
def unfit(bench: Bench) -> Bench:
    """A site, already running, on which a node has lost its power before anybody of ours came."""
    bench.suite(CUT_SHORT + CALM.format("later"))
    subprocess.run(
        [sys.executable, "-c", BEFORE, str(bench.project / "sim.yml")], env=bench.env, cwd=bench.project, check=True
    )
    assert len(bench.sites) == 1
    return bench


@pytest.mark.slow
def test_gate_refuses_a_site_that_is_not_fit(unfit: Bench) -> None:
    """Where a node is off already nothing is broken: each destructive test is refused, with what is wrong."""
    result = unfit.armed(SIGNAL="SIGINT")
    assert result.code not in (0, 2), result.text
    assert result.verdict["gate"]["verdict"] == "rejected"
    assert not result.verdict["verdict"].startswith("accepted")
    for name in ("test_outage", "test_later"):
        assert result.test(name)["verdict"] == "not proven"
        assert "pve2" in result.test(name)["reason"]
    assert "fault.plan" not in result.kinds()
    assert "Traceback" not in result.text
    assert "KeyError" not in result.text
    complete(result)


FIRST, SECOND = closed_endpoints()
FINGERPRINT = ":".join(["0F"] * 32)
REAL = f"""\
site: {{name: real}}
cluster:
  name: prod1
  api:
    endpoints: ["{FIRST}", "{SECOND}"]
    token_id: pveha@pve!run
    token_secret: env:TOKEN
    fingerprints:
      "{FIRST}": "{FINGERPRINT}"
      "{SECOND}": "{FINGERPRINT}"
nodes:
  pve1:
    address: 127.0.0.1
    ssh: {{user: root, port: {closed_port()}, key_file: key, known_hosts: known_hosts}}
    bmc: {{address: 127.0.0.1, port: {closed_port()}, user: root, password: env:BMC}}
guests:
  - {{id: "vm:101", name: shop, tier: gold, probes: [{{tcp: {{host: 127.0.0.1, port: {closed_port()}}}}}]}}
production: all
objectives: {{tiers: {{gold: {{rto: 5 min}}}}}}
"""


@pytest.mark.slow
def test_unreachable_site(bench: Bench) -> None:
    """A real site of which nobody answers: one line, exit code 6, no folder, no traceback."""
    bench.suite(CALM.format("one"))
    now = datetime.now(UTC).replace(microsecond=0)
    consent = (
        "consent: {destructive: true, cluster: prod1, granted_by: Anna, ticket: CHG-1, faults: [power], targets: all,\n"
        "  purpose: night, production: all,\n"
        f"  node_digest: 'sha256:{'0' * 64}',\n"
        f"  not_before: '{now.isoformat()}', not_after: '{(now + timedelta(hours=4)).isoformat()}'}}\n"
    )
    bench.file("real.yml", REAL + consent)
    here = {"SSH_CONNECTION": "192.0.2.1 50022 192.0.2.2 22", "TMUX": "", "STY": ""}
    result = bench.pytest("--inventory", "real.yml", "-m", "destructive", TOKEN="x" * 36, BMC="y", **here)
    assert result.code == 6, result.text
    assert "not proven: " in result.text
    assert "warning: this run ends when your SSH connection breaks" in result.out
    assert "Traceback" not in result.text
    assert not (bench.project / "reports" / "real").exists()
    assert bench.litter == []
    assert Path(bench.root / "s" / "open").exists() is False or bench.register == []


@pytest.mark.slow
def test_defect_that_is_not_known(bench: Bench) -> None:
    """A defect that the simulator does not know is an error of the inventory; no site stays behind."""
    bench.suite(CALM.format("one"))
    bench.file("sim.yml", SITE.replace("seed: 1", "seed: 1, defects: [never-fence]"))
    result = bench.armed()
    assert result.code == pytest.ExitCode.USAGE_ERROR
    errors = [line for line in result.text.splitlines() if line.startswith("ERROR:")]
    assert len(errors) == 1
    assert "sim.yml: simulator:" in errors[0]
    assert "never-fence" in errors[0]
    assert bench.sites == []


# --- waivers -----------------------------------------------------------------------------------------------------

WAIVED = """
waivers:
  - {{test: "suites/test_it.py::test_known", reason: "the switch is on order", owner: "J. Doe", expires: {}}}
"""
FAILING = '@pytest.mark.destructive\ndef test_known(run):\n    """Is known to fail."""\n    assert 1 == 2\n'


@pytest.mark.slow
@pytest.mark.parametrize(("last_day", "verdict", "code"), [("2999-12-31", "waived", 0), ("2020-01-01", "rejected", 1)])
@pytest.mark.usefixtures("in_process")
def test_a_waiver_counts_until_its_last_day(bench: Bench, last_day: str, verdict: str, code: int) -> None:
    """A waived test is not run, and listed with reason, owner and last day; after that day it counts again."""
    bench.suite(FAILING + CALM.format("fine"))
    bench.file("sim.yml", SITE + WAIVED.format(last_day))
    result = bench.armed()
    assert result.code == code, result.text
    assert result.test("test_known")["verdict"] == verdict
    assert result.test("test_fine")["verdict"] == "accepted"
    if verdict == "waived":
        assert result.verdict["verdict"] == "accepted (simulated)"
        assert result.test("test_known")["reason"] == "the switch is on order (J. Doe, until 2999-12-31)"


@pytest.mark.slow
def test_no_fault_without_a_supervisor(bench: Bench) -> None:
    """One that dies at its start leaves the test not proven, and nothing to heal."""
    bench.file(
        "conftest.py", "from pytest_pveha.staging.healing import supervisor\nsupervisor._MODULE = 'no_such_module'\n"
    )
    bench.suite(
        '@pytest.mark.destructive(blast="one node", breaks=("power-cut",))\n'
        "def test_cut(nodes, faults):\n"
        '    """A node is cut."""\n'
        '    with faults.power_cut(nodes["pve1"]):\n'
        "        pass\n"
    )
    result = bench.armed()
    assert result.test("test_cut")["verdict"] == "not proven", result.text
    assert "No module named no_such_module" in result.test("test_cut")["reason"]
    assert ("fault.plan" in result.kinds(), bench.register) == (False, [])
