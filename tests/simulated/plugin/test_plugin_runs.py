"""Whole runs on the embedded site: what they say, what they leave, with which code they end. Runs are shared."""

import json
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Callable
from types import SimpleNamespace
from typing import cast
from xml.etree import ElementTree

import pytest

from pytest_pveha.hooks.closing_summary import conclude
from pytest_pveha.hooks.progress import Progress
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.journal import read
from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.terminal import Styled
from pytest_pveha.run.planning.estimate import Estimate
from pytest_pveha.run.run import Run
from tests.simulated.plugin.plugin_kit import CALM, ROOT, SITE, Bench, Result
from tests.support.warm_start import COLD

pytestmark = pytest.mark.usefixtures("file_in_process")

OUTAGE = '''
@pytest.mark.destructive(blast="one node", expected="12 min")
@pytest.mark.roles("other")
def test_outage(victim, residents, nodes, guests, faults, run, objectives):
    """A node that loses power is survived."""
    run.watch(guests, nodes)
    with faults.power_cut(victim):
        run.expect(ha.membership_lost(victim), within="1 min")
        run.expect(ha.answering(residents), within="10 min")
    run.expect(ha.online(victim), within="15 min")
    run.claim(recovery_time(residents), at_most=objectives.rto)
    run.claim(violations(audits.CLUSTER), none=True)
'''

MIXED = '''
@pytest.mark.destructive
def test_claims_nothing(cluster):
    """Says nothing."""

@pytest.mark.destructive
def test_expects_in_vain(run, nodes):
    """Sees that it is not so."""
    run.expect(ha.membership_lost(list(nodes)[0]), within="5 s")

@pytest.mark.destructive
def test_skips(run):
    """Does not care."""
    pytest.skip("no reason at all")

@pytest.mark.destructive
def test_asserts(run):
    """Counts wrongly."""
    found = 3
    assert found == 4, "there must be four"

@pytest.mark.destructive
def test_has_a_bug(run):
    """Is wrong itself."""
    {}["no such key"]

@pytest.mark.needs(nodes=9)
@pytest.mark.destructive
def test_needs_more(run):
    """Wants nine nodes."""

@pytest.mark.readiness
def test_only_looks(run):
    """Looks."""
    run.check(CHECKS[0])

@pytest.fixture
def untidy():
    yield
    raise RuntimeError("left the door open")

@pytest.mark.destructive
def test_untidy(untidy, run):
    """Is well, and leaves badly."""
    run.check(CHECKS[0])
'''

MakeBench = Callable[[], Bench]


def key(bench: Bench) -> str:
    """A fresh signing key."""
    path = bench.root / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(path)], check=True)
    return str(path)


@pytest.fixture(scope="module")
def outage(new_bench: MakeBench) -> tuple[Bench, Result]:
    """An accepted outage, with everything that is installed loaded, signed, and reports of the user's own.

    A cold start keeps real sockets and the real supervisor.
    """
    bench = new_bench()
    bench.suite(OUTAGE)
    return bench, bench.armed(
        "-q", f"--pveha-signing-key={key(bench)}", "--html=own.html", "--junitxml=own.xml", everything=True, **COLD
    )


@pytest.fixture(scope="module")
def mixed(new_bench: MakeBench) -> tuple[Bench, Result]:
    """A run in which every way of not being accepted without a fault occurs."""
    bench = new_bench()
    bench.suite(MIXED)
    return bench, bench.armed()


def stuck(bench: Bench) -> None:
    """What is broken on that site cannot be undone."""
    bench.file("sim.yml", SITE.replace("settle: 20 min", "settle: 1 min"))
    bench.file(
        "conftest.py",
        "import pytest\n"
        "from pytest_pveha.base.errors import Unreachable\n"
        "from pytest_pveha.faults.power import PowerCut\n"
        "from pytest_pveha.observe.answer import cant_tell\n"
        "@pytest.fixture(autouse=True)\n"
        "def stuck(monkeypatch):\n"
        "    def heal(self, observer): raise Unreachable('the BMC burnt down')\n"
        "    monkeypatch.setattr(PowerCut, 'heal', heal)\n"
        "    monkeypatch.setattr(PowerCut, 'healed', lambda self, observer: cant_tell('no BMC'))\n",
    )


@pytest.fixture(scope="module")
def dirty(new_bench: MakeBench) -> tuple[Bench, Result]:
    """A run whose fault cannot be undone."""
    bench = new_bench()
    bench.suite(OUTAGE)
    stuck(bench)
    return bench, bench.armed()


# --- accepted ----------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_accepted_is_0(outage: tuple[Bench, Result]) -> None:
    """An outage that is survived is accepted, as simulated, with exit code 0; nothing stays behind."""
    bench, result = outage
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (simulated)"
    assert all(row["reason"].startswith("not observed: its page") for row in result.verdict["not_proven"])
    assert result.verdict["gate"]["verdict"] == "accepted"
    assert bench.register == []
    assert bench.sites == []
    assert bench.litter == []


@pytest.mark.slow
def test_progress_is_told_when_piped_and_quiet(outage: tuple[Bench, Result]) -> None:
    """Without a terminal too, the test and what it breaks are told while it runs, in a line each."""
    _, result = outage
    lines = result.out.splitlines()
    at = next(number for number, line in enumerate(lines) if line.startswith("test 1 of 1: A node that loses power"))
    for line, phase in zip(lines[at + 1 :], ("coming", "now"), strict=False):
        assert re.fullmatch(rf"  {phase}: power cut \(pve\d\) \| production: .+", line)
    assert any(line.startswith("To stop safely, press Ctrl-C, or type: pveha stop ") for line in lines[:at])
    assert len(lines) < 40


@pytest.mark.slow
def test_verdict_is_the_last_word(outage: tuple[Bench, Result]) -> None:
    """The summary comes after pytest's own, and its last line is the verdict."""
    _, result = outage
    assert result.last_line().startswith("verdict: ACCEPTED (SIMULATED).")
    assert result.out.index("1 passed") < result.out.index("= results =") < result.out.index("sealed: ")
    assert str(result.folder / "report.html") in result.out


@pytest.mark.slow
def test_files_of_a_run(outage: tuple[Bench, Result]) -> None:
    """The run folder has all its papers, is nobody else's, and reports/latest points to it."""
    bench, result = outage
    names = {path.name for path in result.folder.iterdir()}
    papers = {
        "journal.jsonl",
        "plan.json",
        "environment.json",
        "verdict.json",
        "report.html",
        "report.css",
        "pytest.html",
    }
    assert papers | {"junit.xml", "raw", "MANIFEST", "MANIFEST.sig", "allowed_signers", "SIMULATED"} <= names
    assert stat.S_IMODE(result.folder.stat().st_mode) == 0o700
    assert (bench.project / "reports" / "latest").readlink() == result.folder.relative_to(bench.project / "reports")
    assert result.folder.parent.name == "bench"
    assert json.loads((result.folder / "plan.json").read_text())["tests"][0]["id"].endswith("test_outage[other-1]")


@pytest.mark.slow
def test_reports_of_the_users_own(outage: tuple[Bench, Result]) -> None:
    """The user's --html and --junitxml are where he wants them, and copied into the run folder."""
    bench, result = outage
    assert (bench.project / "own.html").read_bytes() == (result.folder / "pytest.html").read_bytes()
    assert (bench.project / "own.xml").read_bytes() == (result.folder / "junit.xml").read_bytes()
    page = (bench.project / "own.html").read_text()
    assert "test_outage" in page
    assert f'href="{result.folder.relative_to(bench.project)}/report.html"' in page
    assert re.search(r"col-duration[^:]*00:(?!00)\d\d:\d\d", page), "minutes of the site's time"
    # that page is not self-contained unless asked for: its style is beside it in both places
    assert (result.folder / "assets" / "style.css").is_file()


@pytest.mark.slow
def test_junit_carries_the_verdict(outage: tuple[Bench, Result]) -> None:
    """JUnit XML has the verdict and the figures as properties."""
    _, result = outage
    properties = {
        prop.get("name"): prop.get("value") for prop in ElementTree.parse(result.folder / "junit.xml").iter("property")
    }
    assert properties["pveha.verdict"] == "accepted"
    assert properties["pveha.simulated"] == "true"
    assert any(str(name).startswith("pveha.recovery_time") for name in properties)


@pytest.mark.slow
def test_seal_holds_with_stock_tools(outage: tuple[Bench, Result]) -> None:
    """ssh-keygen and sha256sum alone verify the folder."""
    _, result = outage
    command = ["ssh-keygen", "-Y", "verify", "-f", "allowed_signers", "-I", "tests@pveha.invalid", "-n"]
    namespace = re.search(rb'namespaces="([^"]+)"', (result.folder / "allowed_signers").read_bytes())
    assert namespace
    with (result.folder / "MANIFEST").open("rb") as manifest:
        subprocess.run(
            [*command, namespace[1].decode(), "-s", "MANIFEST.sig"], cwd=result.folder, stdin=manifest, check=True
        )
    subprocess.run(["sha256sum", "-c", "--quiet", "--strict", "MANIFEST"], cwd=result.folder, check=True)


# --- not accepted ------------------------------------------------------------------------------------------------


def test_rejected_is_1(mixed: tuple[Bench, Result]) -> None:
    """The worst verdict decides the exit code, and is the last line."""
    _, result = mixed
    assert result.code == 1
    assert result.verdict["verdict"] == "rejected"
    assert result.last_line().startswith("verdict: REJECTED (SIMULATED).")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "verdict", "reason"),
    [
        ("test_claims_nothing", "not proven", "no claim"),
        ("test_expects_in_vain", "rejected", "pve1 is still a member"),
        ("test_skips", "not proven", "no reason at all"),
        ("test_asserts", "rejected", "there must be four"),
        ("test_has_a_bug", "inconclusive", "no such key"),
        ("test_needs_more", "not applicable", "it needs 9 nodes, the inventory has 3"),
        ("test_only_looks", "accepted", ""),
        ("test_untidy", "inconclusive", "left the door open"),
    ],
)
def test_verdict_of_each_ending(mixed: tuple[Bench, Result], test: str, verdict: str, reason: str) -> None:
    """Each way in which a test can end has its verdict, with the cause."""
    row = mixed[1].test(test)
    assert row["verdict"] == verdict
    assert reason in row["reason"]


BESIDE = '''
@pytest.mark.destructive
def test_part(run, subtests):
    """Is well but for a part of it."""
    with subtests.test("a part"):
        assert 3 == 4
    run.check(CHECKS[0])

@pytest.mark.destructive
def test_softly(run):
    """Is well but for an assertion that was only noted."""
    run.check(CHECKS[0])

@pytest.mark.destructive
def test_hooked(run):
    """Is well, and somebody's hook finds fault with it."""
    run.check(CHECKS[0])
'''

BESIDE_HOOKS = """
import pytest

@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    yield
    assert "hooked" not in item.name, "the log is not clean"

@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if call.when == "call" and "softly" in item.name:
        report.outcome, report.longrepr = "failed", "1 check failed"
    return report
"""


@pytest.mark.slow
def test_what_pytest_calls_failed_is_not_accepted(new_bench: MakeBench) -> None:
    """A failed subtest, a soft assertion and somebody's hook count, though the test's body came to its end."""
    bench = new_bench()
    bench.suite(BESIDE)
    bench.file("suites/conftest.py", BESIDE_HOOKS)
    result = bench.armed()
    assert result.code == 6, result.text
    reasons = {"test_part": "3 == 4", "test_softly": "1 check failed", "test_hooked": "the log is not clean"}
    for name, reason in reasons.items():
        assert result.test(name)["verdict"] == "inconclusive", name
        assert reason in result.test(name)["reason"]


HELD = '''
@pytest.fixture
def stopped(nodes, faults):
    with faults.service_stopped(list(nodes)[1], "pve-ha-crm"):
        yield

@pytest.fixture
def nothing_to_do(stopped):
    pytest.skip("nobody is there")

@pytest.mark.destructive
def test_held(stopped, run):
    """Is well while a fixture holds something broken."""
    run.claim(violations(audits.CLUSTER), none=True)

@pytest.mark.destructive
def test_never_begins(nothing_to_do, run):
    """Does not come to its body."""

@pytest.mark.destructive
def test_asks_late(nodes, request):
    """Gets its fixtures when it needs them."""
    with request.getfixturevalue("faults").service_stopped(list(nodes)[1], "pve-ha-crm"):
        pass
    request.getfixturevalue("run").claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.slow
def test_what_fixtures_break_is_put_back(new_bench: MakeBench) -> None:
    """A fault ends with the test, be it a fixture's, be the test skipped: the site is as it was found, and free."""
    bench = new_bench()
    bench.suite(HELD)
    result = bench.armed()
    assert result.code == 6, result.text
    verdicts = {name: result.test(name)["verdict"] for name in ("test_held", "test_never_begins", "test_asks_late")}
    assert verdicts == {"test_held": "accepted", "test_never_begins": "not proven", "test_asks_late": "accepted"}
    assert result.verdict["left"]["differences"] == []
    assert bench.register == []
    assert bench.sites == []


SHUT_DOWN = '''
from pytest_pveha.observe import upkeep

def test_beside_them(nodes, guests, faults, run):
    """A node is emptied, and fenced, while HA has guests there that are stopped."""
    victim = list(nodes)[0]
    run.watch(guests)
    with faults.maintenance(victim):
        run.expect(upkeep.emptied(victim), within="5 min")
    run.expect(upkeep.home(guests, run.before), within="5 min")
    with faults.power_cut(victim):
        run.expect(ha.fenced(victim), within="6 min")
    run.expect(ha.online(victim), within="15 min")
    run.claim(violations(audits.CLUSTER), none=True)
'''


@pytest.mark.slow
def test_guests_that_are_stopped(new_bench: MakeBench) -> None:
    """HA takes a stopped guest off a lost node, and a disabled one not: neither costs a verdict, and both are home."""
    bench = new_bench()
    off = '[{id: "vm:901", node: pve1, state: stopped}, {id: "vm:902", node: pve1, state: disabled}]'
    bench.file("sim.yml", SITE.replace("seed: 1", f"seed: 1, guests: {off}"))
    bench.suite(SHUT_DOWN)
    result = bench.armed()
    assert result.code == 0, result.text
    assert result.verdict["left"]["differences"] == []


@pytest.mark.slow
def test_tracebacks_are_for_bugs_alone(mixed: tuple[Bench, Result]) -> None:
    """A bug of a test keeps its traceback; what we say ourselves is one line, an assertion shows its values."""
    _, result = mixed
    assert '>       {}["no such key"]' in result.out
    cause = result.test("test_expects_in_vain")["findings"][0]
    assert f"failed: {cause['headline']}\n" in result.out
    assert result.out.count(cause["details"]) == 1
    assert "3 == 4" in result.out
    assert "run.expect(" not in result.out
    assert "pytest_pveha/" not in result.out.replace("-p pytest_pveha", "")


@pytest.mark.slow
def test_without_a_key_it_says_so_loudly(mixed: tuple[Bench, Result]) -> None:
    """Unsigned evidence has its MANIFEST, and the run says that nobody signed it."""
    _, result = mixed
    assert "\nNOT SIGNED: the inventory names no evidence.signing_key" in result.out
    assert (result.folder / "MANIFEST").is_file()
    assert not (result.folder / "MANIFEST.sig").exists()


@pytest.mark.slow
def test_reports_nobody_asked_for_are_in_the_run_folder(mixed: tuple[Bench, Result]) -> None:
    """pytest.html and junit.xml are written straight there, self-contained, and without a line on the terminal."""
    bench, result = mixed
    assert "<testsuite" in (result.folder / "junit.xml").read_text()
    assert "junit.xml" not in result.out
    assert "<style" in (result.folder / "pytest.html").read_text()
    assert 'href="report.html"' in (result.folder / "pytest.html").read_text()
    assert not (result.folder / "assets").exists()
    assert bench.litter == []
    assert len(list((bench.project / "reports" / "bench").glob("2*"))) == 1


@pytest.mark.slow
def test_junit_messages_begin_with_the_verdict(mixed: tuple[Bench, Result]) -> None:
    """Each failure in JUnit XML begins with its verdict's word."""
    root = ElementTree.parse(mixed[1].folder / "junit.xml")
    messages = {
        str(case.get("name")): str(child.get("message"))
        for case in root.iter("testcase")
        for child in case
        if child.tag in ("failure", "error")
    }
    assert messages["test_claims_nothing"].startswith("not proven:") or messages["test_claims_nothing"].startswith(
        "Failed: not proven:"
    )
    assert "rejected:" in messages["test_asserts"]


def test_not_proven_is_6(new_bench: MakeBench) -> None:
    """An operator who never answers, a guest without a probe: not proven, nothing broken, exit code 6."""
    bench = new_bench()
    bench.file("sim.yml", SITE.replace("{room: a}", "{room: a, operator: {who: hands, answer_within: 5 s}}"))
    bench.suite(
        OUTAGE
        + '''
@pytest.mark.destructive
def test_unseen(guests, run):
    """Watches a guest that cannot be asked."""
    from dataclasses import replace
    run.watch(replace(next(iter(guests)), probes=()))
'''
    )
    result = bench.armed()
    assert result.code == 6, result.text
    assert result.verdict["verdict"] == "not proven"
    assert "gave no answer" in result.test("test_outage")["reason"]
    assert "has no probe in the inventory; add one under guests.probes" in result.test("test_unseen")["reason"]
    assert "fault.plan" not in result.kinds()
    assert result.last_line().startswith("verdict: NOT PROVEN (SIMULATED).")
    assert "Traceback" not in result.text
    assert bench.register == []


@pytest.mark.slow
def test_dirty_is_7(dirty: tuple[Bench, Result]) -> None:
    """What cannot be healed makes the run dirty, names what to do by hand, and is on the register."""
    bench, result = dirty
    assert result.code == 7, result.text
    assert result.verdict["verdict"] == "dirty"
    assert result.last_line().startswith("verdict: DIRTY (SIMULATED).")
    assert "the BMC burnt down" in result.test("test_outage")["reason"]
    assert "chassis power on" in result.test("test_outage")["reason"]
    assert len(bench.register) == 1
    assert (result.folder / "MANIFEST").is_file()


@pytest.mark.slow
def test_what_to_type_by_hand_is_printed_in_red(dirty: tuple[Bench, Result]) -> None:
    """The command that undoes it, and `pveha heal`."""
    _, result = dirty
    printed: list[Styled] = []
    progress = SimpleNamespace(
        section=lambda heading: None,
        show=printed.extend,
        path=lambda path: path,
        verbose=False,
        quiet=False,
    )
    declared = SimpleNamespace(path="sim.yml", updating=False, model=SimpleNamespace(guests=()))
    asked = SimpleNamespace(selected=(), draw=None)
    run = SimpleNamespace(folder=result.folder, declared=declared, asked=asked)
    verdict = judge(read(result.folder / "journal.jsonl"))
    environment = json.loads((result.folder / "environment.json").read_bytes())
    conclude(
        cast("Progress", progress),
        cast("Run", run),
        verdict,
        Estimate(),
        [],
        StoredRun.read(verdict.to_json(), environment),
    )
    red = "\n".join(line.text for line in printed if line.style == "red")
    assert "chassis power on" in red
    assert "pveha heal --inventory sim.yml" in red


@pytest.mark.slow
def test_dirty_blocks_the_next_run(dirty: tuple[Bench, Result]) -> None:
    """Until it is healed no further run begins; the line names the command, and nothing is written."""
    bench, before = dirty
    result = bench.armed("-m", "readiness or destructive")
    assert result.code == pytest.ExitCode.USAGE_ERROR
    errors = [line for line in result.text.splitlines() if line.startswith("ERROR:")]
    assert len(errors) == 1
    assert str(before.folder) in errors[0]
    assert f"pveha heal --inventory {bench.project / 'sim.yml'}" in errors[0]
    assert "Traceback" not in result.text
    assert "generated" not in result.text.lower()
    assert result.folder == before.folder
    assert bench.litter == []


# --- parts -------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def parts(new_bench: MakeBench) -> Bench:
    """A project with calm suites in three files, one of which looks only, and a foreign test."""
    bench = new_bench()
    bench.suite(CALM.format("one") + CALM.format("two") + CALM.format("three"), "test_a.py")
    bench.suite(CALM.format("four") + "\ndef test_foreign():\n    pass\n", "test_b.py")
    bench.suite("\n@pytest.mark.readiness" + CALM.format("five"), "test_c.py")
    return bench


def names(result: Result) -> set[str]:
    """The left-out tests' names."""
    return {name.partition("::test_")[2] for name in result.left_out}


@pytest.mark.slow
def test_readiness_alone(parts: Bench) -> None:
    """-m readiness breaks nothing, and lists every destructive test as not selected."""
    result = parts.armed("-m", "readiness")
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    assert result.last_line().startswith("verdict: ACCEPTED (PARTIAL, SIMULATED).")
    assert names(result) == {"one", "two", "three", "four"}
    assert not {"fault.plan", "gate"} & set(result.kinds())


@pytest.mark.slow
def test_left_out_by_options(parts: Bench) -> None:
    """What -k, --deselect and --ignore leave out is listed; the readiness tests, which the gate replaces, are not."""
    result = parts.armed(
        "-k", "not one", "--deselect", "suites/test_a.py::test_two", "--ignore", "suites/test_b.py", "-m", "destructive"
    )
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    assert names(result) == {"one", "two", "four"}


@pytest.mark.slow
def test_left_out_by_node_id(parts: Bench) -> None:
    """What node ids pass over, in that file and in others, is listed; the gate was asked all the same."""
    result = parts.armed("suites/test_a.py::test_two")
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    assert names(result) == {"one", "three", "four"}
    assert "gate" in result.kinds()


@pytest.mark.slow
def test_left_out_by_last_failed(parts: Bench) -> None:
    """What --lf skips, whole files too, is listed, and the run is partial though everything it ran is accepted."""
    cache = parts.project / ".pytest_cache" / "v" / "cache"
    cache.mkdir(parents=True, exist_ok=True)
    (cache / "lastfailed").write_text('{"suites/test_a.py::test_three": true}')
    result = parts.armed("--lf")
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    assert names(result) == {"one", "two", "four"}


@pytest.mark.slow
def test_left_out_as_whole_files(new_bench: MakeBench) -> None:
    """A file that could not be collected, or was skipped as a whole, is listed: nobody knows what is in it."""
    bench = new_bench()
    bench.suite(CALM.format("one"))
    bench.suite("import no_such_module\n", "test_broken.py")
    bench.suite("pytest.importorskip('no_such_module')\n", "test_lacking.py")
    result = bench.armed("--continue-on-collection-errors")
    assert result.code == 1, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    assert result.left_out == {
        "suites/test_broken.py": "not selected: it could not be collected",
        "suites/test_lacking.py": "not selected: it was skipped as a whole",
    }


@pytest.mark.slow
def test_left_out_of_an_installation(new_bench: MakeBench) -> None:
    """Suites named as modules have the same ids however they are asked for, and those passed over are listed."""
    bench = new_bench()
    package = bench.root / "lib" / "pytest_pveha"
    shutil.copytree(ROOT / "pytest_pveha", package)  # with its bytecode, which takes seconds to compile
    shutil.copytree(ROOT / "suites", package / "suites", ignore=shutil.ignore_patterns("__pycache__"))
    bench.file("pytest.ini", "[pytest]\npveha = true\naddopts = --pyargs -p no:pytest11.testinfra\n")
    asked = ("pytest_pveha.suites.fencing.test_fence_paths", "-m", "readiness", "--inventory", "sim.yml")
    path = os.pathsep.join([str(bench.root / "dist"), str(package.parent)])
    result = bench.pytest(*asked, cold=True, PYTHONPATH=path)
    assert result.code == 0, result.text
    assert result.verdict["verdict"] == "accepted (partial, simulated)"
    file = "pytest_pveha/suites/fencing/test_fence_paths.py"
    assert result.test("every_bmc")["id"] == f"{file}::test_every_node_reaches_every_bmc"
    assert f"{file}::test_a_peer_cuts_the_power[other-1]" in result.left_out
    assert "pytest_pveha/suites/nodes/test_hang.py::test_hang_of_one_node[other-1]" in result.left_out


@pytest.mark.slow
def test_somebody_elses_failure_is_not_swallowed(new_bench: MakeBench) -> None:
    """A failing test that is none of ours makes the exit code 1 though our verdict is accepted."""
    bench = new_bench()
    bench.suite(CALM.format("one") + "\ndef test_foreign():\n    assert False\n")
    result = bench.armed()
    assert result.verdict["verdict"] == "accepted (simulated)"
    assert result.code == 1
    assert "assert False" in result.out
