"""Tests that a site writes for itself, with ``node.host`` and ``run.confirm``."""

import re

import pytest

from tests.simulated.plugin.plugin_kit import ROOT, Bench, Result

PAGE = ROOT / "docs" / "how-to" / "extend.md"

OTHERS = '''

@pytest.mark.readiness
def test_wrong(node, run):
    """The kernel reboots after a minute."""
    run.confirm("seconds until a reboot", node.host.sysctl("kernel.panic"), 60)


@pytest.mark.readiness
def test_failed(node, run):
    """A file that is not there has an owner."""
    run.confirm("owner", node.host.file("/nonesuch").user, "root")


@pytest.mark.readiness
def test_unplayed(node, run):
    """A socket is open."""
    run.confirm("SSH listens", node.host.socket("tcp://0.0.0.0:22").is_listening)


@pytest.mark.readiness
def test_plain(node):
    """The asserts inside of testinfra are no claims."""
    node.host.service("corosync").is_running


@pytest.mark.readiness
def test_hung(node):
    """A command ends."""
    node.host.run("sleep 60")
'''


@pytest.fixture(scope="module")
def played(new_bench: object) -> Result:
    """The page's example, and tests that find something else, on a simulated site."""
    bench: Bench = new_bench()  # type: ignore[operator]
    example = re.findall(r"^```python\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.M | re.S)[0]
    (bench.project / "suites" / "test_our_nodes.py").write_text(example + OTHERS)
    return bench.armed("-m", "readiness", "-k", "pve1")


@pytest.mark.slow
def test_the_pages_example_is_accepted(played: Result) -> None:
    """It runs as it is printed there, and what it found is on record."""
    test = played.test("test_nodes_are_set_up_as_agreed")
    assert (test["verdict"], len(test["claims"])) == ("accepted", 3), played.text
    journal = (played.folder / "journal.jsonl").read_text()
    assert '"audit":"version of the HA manager","saw":"it is \'5.1.3\'"' in journal


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "verdict", "reason"),
    [
        ("test_wrong", "rejected", r"seconds until a reboot.*: it is 0, not 60"),
        ("test_failed", "inconclusive", r"node pve1: `stat -Lc %U /nonesuch` ended with status 1: .*No such file"),
        ("test_unplayed", "inconclusive", r"node pve1 is simulated, and this command is not played there: ss: "),
        ("test_plain", "not proven", r"it makes no claim"),
        ("test_hung", "inconclusive", r"did not answer within the deadline"),
    ],
)
def test_what_comes_of_it(played: Result, name: str, verdict: str, reason: str) -> None:
    """What is not as wanted is rejected; what could not be found out is no harm, and the reason says why."""
    test = played.test(name)
    assert test["verdict"] == verdict, test
    assert re.search(reason, test["reason"]), test["reason"]


LOADED = """
import sys
def pytest_unconfigure(config):
    print("LOADED", "testinfra" in sys.modules)
"""


@pytest.mark.slow
def test_testinfra_is_loaded_for_those_who_use_it(bench: Bench) -> None:
    """A run whose tests do not ask for ``node.host`` does without."""
    for wants, code in ((False, "run.check(CHECKS[0])"), (True, "node.host")):
        bench.suite(f"@pytest.mark.readiness\ndef test_it(node, run):\n    {code}\n")
        (bench.project / "conftest.py").write_text(LOADED)
        result = bench.pytest("--inventory", "sim.yml", "-m", "readiness", cold=True)
        assert f"LOADED {wants}" in result.out, result.text


ASSERTING = """
@pytest.mark.destructive(breaks=("power-cut",))
@pytest.mark.roles("other")
def test_after(victim, guests, residents, faults, run):
    with faults.power_cut(victim):
        run.expect(ha.fenced(victim))
        run.expect(ha.answering(residents))
        assert guests["vm:101"].is_running


@pytest.mark.destructive(breaks=("power-cut",))
def test_without_fault(guests):
    assert guests["vm:101"].is_running
"""


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_an_assert_after_a_fault_is_a_claim(bench: Bench) -> None:
    bench.suite(ASSERTING)
    result = bench.armed("-m", "destructive")
    assert result.test("test_after")["verdict"] == "accepted", result.text
    assert result.test("test_without_fault")["verdict"] == "not proven", result.text
