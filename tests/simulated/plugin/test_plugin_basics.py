"""A new user's first tests: the four fixtures and plain asserts, in a folder without a configuration."""

import html
import shutil
from collections.abc import Callable

import pytest

from pytest_pveha.inventory import load
from tests.simulated.plugin.plugin_kit import ROOT, Bench, Result

pytestmark = pytest.mark.usefixtures("file_in_process")

TESTS = """
import pytest
pytest.register_assert_rewrite("library")
import library

pytestmark = pytest.mark.readiness

def test_basics(cluster, node, bmc, ceph):
    assert cluster.get("/version")["version"]
    assert node.host.service("chrony").is_running
    assert bmc.power_state() == "on"
    assert ceph.health() == "HEALTH_OK"

@pytest.mark.parametrize("node", ["pve1"], indirect=True)
def test_members(site, cluster, node, bmc, ceph):
    assert cluster.is_quorate and cluster.online_nodes() == ["pve1", "pve2", "pve3"]
    assert cluster.api.nodes(node.name).status.get()["uptime"]
    assert {row["type"] for row in cluster.get("/cluster/resources", type="node")} == {"node"}
    assert {cluster.guests()[sid].node for sid in node.running_guests()} == {"pve1"}
    assert ceph.is_clean and {pool.size for pool in ceph.pools().values()} == {3}
    assert bmc.identity()["mac"] and bmc.boot_override() == "none" and bmc.after_outage()
    assert isinstance(bmc.sel(), tuple)
    assert bmc.power_state(site.clock.deadline(10)).on

def test_one_broken(node):
    assert node.name != "pve2"

def test_method_of_a_value(cluster):
    assert cluster.online_nodes()[0].startswith("node")

def test_credential():
    header = "PVEAPIToken=me@pve!ci=" + "ses" + "ame"
    assert header.isdigit()

def test_guesses(bmc):
    bmc.power_off()

def test_each_guest(guest):
    assert guest.sid

def test_without_fixtures():
    word = "hunter" + "2"
    assert word  # a comment
    assert word not in '''two
    lines''' and word, "a message"

@pytest.fixture
def prepared(cluster):
    assert cluster

def test_nothing(prepared):
    assert True
    library.work(1)
    for row in []:
        assert row

def test_unknown_path(cluster):
    assert cluster.is_quorate
    assert cluster.get("/nonesuch")

def test_posts(cluster):
    cluster.api.nodes("pve1").status.post(command="reboot")

def test_switches(site, bmc):
    bmc.set_power("off", site.clock.deadline(10))
"""


@pytest.fixture(scope="module")
def project(new_bench: Callable[[], Bench]) -> Bench:
    bench = new_bench()
    (bench.project / "pytest.ini").unlink()
    bench.file("sim.yml", (ROOT / "inventories" / "sim-hyperconverged.yml").read_text())
    bench.file("test_mine.py", TESTS)
    bench.file("library.py", "def work(value):\n    assert value\n")
    bench.file("test_of_another_project.py", "import no_such_module\n")
    bench.file("conftest.py", "import sys\nsys.dont_write_bytecode = False\n")
    return bench


@pytest.fixture(scope="module")
def played(project: Bench) -> Result:
    """In a real site's default scope, after a session without us has left its bytecode."""
    project.pytest("--collect-only", "test_mine.py")
    return project.armed("-m", "readiness", "-k", "test_mine", "--pveha-scope=covering")


def verdicts(played: Result, name: str) -> list[str]:
    return [test["verdict"] for test in played.verdict["tests"] if test["id"].startswith(f"test_mine.py::{name}")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("test_basics", ["accepted"] * 3),
        ("test_members", ["accepted"]),
        ("test_one_broken", ["accepted", "rejected", "accepted"]),
        ("test_without_fixtures", ["accepted"]),
        ("test_nothing", ["not proven"]),
        ("test_unknown_path", ["inconclusive"]),
    ],
)
def test_asserts_decide_for_every_node(played: Result, name: str, expected: list[str]) -> None:
    assert verdicts(played, name) == expected, played.text


@pytest.mark.slow
def test_every_guest_is_read(project: Bench, played: Result) -> None:
    guests = load(project.project / "sim.yml").model.ha_guests
    assert verdicts(played, "test_each_guest") == ["accepted"] * len(guests)


@pytest.mark.slow
def test_the_evidence_has_the_asserts_without_their_values(played: Result) -> None:
    claims = [claim["subject"] for claim in played.test("test_basics[pve2]")["claims"]]
    assert claims[2:] == ["assert bmc.power_state() == 'on'", "assert ceph.health() == 'HEALTH_OK'"]
    assert "hunter2" not in (played.folder / "journal.jsonl").read_text()


@pytest.mark.slow
def test_a_failed_assert_is_one_line(played: Result) -> None:
    reason = played.test("test_one_broken[pve2]")["reason"]
    values = "'pve2' != 'pve2', where 'pve2' = <node pve2>.name"
    assert reason == f"""test_one_broken[pve2]: `assert node.name != "pve2"` failed (found: {values})"""


@pytest.mark.slow
def test_a_failed_assert_shows_its_values_everywhere_but_no_secret(played: Result) -> None:
    files = [(played.folder / name).read_text() for name in ("junit.xml", "report.html", "journal.jsonl")]
    for text in (played.text, *files):
        assert "'pve1'.startswith('node')" in html.unescape(text)
        assert "sesame" not in text


@pytest.mark.slow
def test_a_guessed_method_points_to_its_fault(played: Result) -> None:
    test = played.test("test_guesses[pve1]")
    assert (test["verdict"], "faults.power_cut(node)" in test["reason"]) == ("not proven", True)
    assert "AttributeError" not in played.text


@pytest.mark.slow
@pytest.mark.parametrize(("name", "words"), [("test_posts", "wasn't sent"), ("test_switches", "nothing was changed")])
def test_a_readiness_test_changes_nothing(played: Result, name: str, words: str) -> None:
    test = played.test(f"test_mine.py::{name}")
    assert (test["verdict"], words in test["reason"]) == ("not proven", True)


@pytest.mark.slow
def test_the_suites_are_collected_wherever_the_inventory_lies(project: Bench) -> None:
    elsewhere = shutil.copy(project.project / "sim.yml", project.root)
    result = project.pytest("--inventory", str(elsewhere), "-m", "destructive", "--collect-only")
    assert result.code == 0, result.text
    assert f"rootdir: {project.project}\n" in result.out
    assert "test_power_loss_of_one_node[other-1]" in result.out
