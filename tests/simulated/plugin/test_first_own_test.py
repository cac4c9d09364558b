"""A newcomer's first tests work, or are corrected before they cost a fault."""

import re

import pytest

from tests.support import whole_run
from tests.support.spared_site import SPARE

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("in_process")]

READING = """
def test_quorum(cluster, guests):
    assert cluster.is_quorate
    assert guests[101].node in cluster.nodes
    assert guests[101].node.check_output("hostname") == guests[101].node
    assert f"{guests[101].node}" == guests[101].node.name
"""
TYPO = """
import pytest

@pytest.mark.destructive(breaks=("power-cut",))
@pytest.mark.roles("other")
def test_shop(victim, guests, faults):
    with faults.power_cut(victim):
        assert guests["vm:110"].is_running
"""


@pytest.fixture
def here():
    with whole_run.place() as place:
        yield place


def run(here, text, *words):
    (here.folder / "test_ours.py").write_text(text)
    inventory = here.inventory(SPARE)
    return here.type("run", str(inventory), "test_ours.py", *words)


def kinds_of_lines(here):
    return set(re.findall(r'"kind":"([\w.]+)"', (here.latest / "journal.jsonl").read_text()))


def test_a_test_without_a_mark_only_reads(here):
    done = run(here, READING)
    assert done.returncode == 0, done.output
    assert kinds_of_lines(here).isdisjoint({"change", "fault.plan"})


HOSTS = """
def test_node(host, node, cluster):
    assert host.check_output("hostname") == cluster.node(node.name).name

def test_vm(guests):
    assert guests["vm:101"].host.service("nginx").is_running

def test_container(cluster):
    assert cluster.guest(301).host.socket("tcp://80").is_listening

def test_closed_port(cluster):
    assert cluster.guest(cluster.guest("vm:101").name).host.socket("tcp://81").is_listening

def test_no_agent(cluster):
    assert cluster.guest("printer").host.service("nginx").is_running

def test_no_agent_negated(cluster):
    assert not cluster.guest("printer").host.file("/etc/passwd").exists

def test_not_simulated(guests):
    assert guests["vm:101"].host.run("PGPASSWORD=hunter2 pg_dump").failed
"""


def test_nodes_and_guests_have_a_host(here):
    (here.folder / "test_ours.py").write_text(HOSTS)
    without_ha = [{"id": "vm:300", "name": "printer", "ha": False, "agent": False}, {"id": "ct:301", "ha": False}]
    inventory = here.inventory(SPARE, guests=without_ha)
    outcome = whole_run.outcome_of(here.type("run", str(inventory), "test_ours.py"), here)
    verdicts = {test["id"].partition("::test_")[2]: test["verdict"] for test in outcome.verdict["tests"]}
    assert verdicts == {
        **dict.fromkeys(("node[pve1]", "node[pve2]", "node[pve3]", "vm", "container"), "accepted"),
        "closed_port": "rejected",
        **dict.fromkeys(("no_agent", "no_agent_negated", "not_simulated"), "inconclusive"),
    }, outcome.output
    assert outcome.junit["test_node[pve2]"].find("*/property[@name='pveha.node']").get("value") == "pve2"
    changes = (outcome.folder / "changes.log").read_text()
    assert re.search(r"CHANGE .* in vm:101: systemctl is-active nginx", changes)
    assert [file.name for file in outcome.folder.iterdir() if file.is_file() and b"hunter2" in file.read_bytes()] == []


def test_a_node_after_k_is_answered_with_the_option_for_it(here):
    done = here.type("run", str(here.inventory()), "-k", "power_loss_of_one_node and pve2")
    assert (done.returncode, "--node pve2" in " ".join(done.output.split())) == (5, True), done.output


def test_a_file_without_an_import_counts_and_another_projects_is_only_named(here):
    (here.folder / "test_ours.py").write_text("def test_quorum(cluster):\n    assert not cluster.is_quorate\n")
    (here.folder / "test_theirs.py").write_text("import missing_module\n\ndef test_sum():\n    assert False\n")
    inventory = str(here.inventory())
    planned = here.type("plan", inventory, "-k", "power_loss_of_one_node")
    done = here.type("run", inventory, "-m", "readiness", "-k", "test_ours or test_theirs")
    assert (done.returncode, "1 failed" in done.output) == (1, True), done.output
    assert "test_theirs.py" in done.output
    assert "test_theirs.py" in planned.output


def test_a_mistyped_guest_costs_no_fault(here):
    done = run(here, TYPO)
    assert (done.returncode, "vm:110" in done.output) == (6, True), done.output
    assert "fault.plan" not in kinds_of_lines(here)


def test_the_debugger_stops_in_the_users_test(here):
    """Without input, it prints where it is, and quits."""
    done = run(here, "def test_quorum(cluster):\n    assert not cluster.is_quorate\n", "--pdb")
    assert re.search(r"^> \S*test_ours\.py\(2\)test_quorum\(\)$", done.output, re.MULTILINE), done.output


def test_pytest_counts_the_tests_that_it_lists(here):
    done = whole_run.ended(here.inventory(), here, "-k", "power_loss_of_one_node", "--collect-only", "-q")
    listed = re.findall(r"::test_|<Function ", done.output)
    assert int(re.search(r"(\d+) tests? collected", done.output)[1]) == len(listed) > 0


def test_wrong_marks_and_wrong_code_are_named_together(here):
    done = run(here, TYPO.replace("power-cut", "network-cut") + "def test_other(cluster):\n    cluster.quorate\n")
    assert done.returncode == 4, done.output
    assert [word for word in ("isolation", "vm:110", "cluster.is_quorate") if word not in done.output] == []


def test_a_wrong_mark_refuses_only_the_run_that_selects_it(here):
    (here.folder / "test_draft.py").write_text(TYPO.replace("power-cut", "network-cut"))
    done = run(here, READING)
    assert (done.returncode, "PARTIAL" in done.output) == (0, True), done.output


MOVE = """
import pytest
from pytest_pveha.api import ha, recovery_time

@pytest.mark.destructive(breaks=("guest-moved",))
@pytest.mark.parametrize("guest", ["vm:101"], indirect=True)
def test_move(guest, guests, faults, run):
    target = guests.other_node_for(guest)
    with faults.guest_moved(guest, target):
        run.expect(ha.answering(guest))
        assert guest.node == target
    run.claim(recovery_time(guest), at_most=5)
"""


def test_a_guest_responds_again_only_after_its_move_and_only_its_pause_counts(here):
    (here.folder / "test_ours.py").write_text(MOVE)
    done = here.type("run", str(here.inventory()), "test_ours.py")
    assert done.returncode == 0, done.output
    assert '"measure":"downtime"' in (here.latest / "journal.jsonl").read_text()
