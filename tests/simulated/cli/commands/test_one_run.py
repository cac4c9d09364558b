"""One consent and the ordered command give the record, with exactly the gaps that the plan has named."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import (
    GUESTS,
    add_to_consent,
    code_of_its_tests,
    gaps_of,
    grant,
    init,
    lost_masters,
    ordered_run,
    small_site,
)
from tests.support.spared_site import crashes, moves

pytestmark = pytest.mark.slow

NODES = {"pve1", "pve2", "pve3"}
OWN_TEST = """
import pytest

@pytest.mark.readiness
def test_version(cluster):
    assert cluster.get("/version")["version"]

@pytest.mark.destructive(breaks=("power-cut",))
@pytest.mark.roles("other")
def test_shop(victim, faults, run):
    pass
"""
SHORT_WINDOW = """
import pytest
from pytest_pveha.run import permission

patch = pytest.MonkeyPatch()

def pytest_runtest_logfinish(nodeid):
    if "{after}" in nodeid:
        patch.setattr(permission, "time_for_tests", lambda inventory: 30.0)

def pytest_unconfigure():
    patch.undo()
"""
FULL_STORAGE = """
from pathlib import Path
from pytest_pveha.sim.defects import defect

def used_bytes(used, storage, node, total):
    is_full = storage.name == "shared" and not Path("room-was-made").exists()
    return total * 9 // 10 if is_full else used

@defect("the storage for copies is full")
def full(site):
    site.replace("storage_used", used_bytes)
"""
FAILING_BACKUPS = """
from pathlib import Path
from pytest_pveha.sim.defects import defect

@defect("vzdump fails")
def failing(site):
    site.replace("backup_error", lambda usually, guest: usually if Path("repaired").exists() else "lvcreate is missing")
"""


def window_ends(site: LastingSite, plugin: str, after: str) -> tuple[str, ...]:
    """Return pytest's options for a window that ends after that test. A simulated site has none of its own."""
    (site.folder / f"{plugin}.py").write_text(SHORT_WINDOW.format(after=after))
    return "-p", plugin


def verdicts(site: LastingSite) -> dict[str, str]:
    """Return the verdict of each test and step of the newest run, in their order."""
    return {test["id"]: test["verdict"] for test in json.loads((site.latest / "verdict.json").read_text())["tests"]}


def failed_cases(junit: Path) -> list[str | None]:
    return [case.get("name") for case in ElementTree.parse(junit).iterfind(".//*[failure]")]


def nights_left(site: LastingSite) -> int:
    return int(json.loads((site.latest / "environment.json").read_text())["nights_left"])


def trials_of_all_nodes(site: LastingSite) -> list[str]:
    return [name.removesuffix("_trial[all]") for name in verdicts(site) if name.endswith("_trial[all]")]


def test_short_windows_add_up_to_a_complete_record_and_repeat_nothing() -> None:
    with lasting_site(small_site()) as site:
        assert grant(site, small_site()) == set()
        ended = ordered_run(site, *window_ends(site, "first_window", after="test_minority_stops"))
        assert (ended.returncode, site.open_runs()) == (6, []), ended.output
        assert len(gaps_of(site, ended) & {"pve1", "pve2", "pve3"}) == 2
        assert nights_left(site) >= 1
        assert f"needs {nights_left(site)} more night" in ended.output

        second = window_ends(site, "second_window", after="one_node[other-2]")
        ended = ordered_run(site, f"--pveha-continue={site.latest}", *second)
        assert len(gaps_of(site, ended) & {"pve1", "pve2", "pve3"}) == 1
        assert f"pveha run {SITE} --preset acceptance --if-due" in ended.output
        assert ended.output.count("\nnext:") == 1
        assert "hardware" not in trials_of_all_nodes(site)
        assert "network" in trials_of_all_nodes(site)

        ended = ordered_run(site, "--pveha-if-due")
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
        assert (moves(site.truth), crashes(site.truth)) == ({101: 2, 102: 2, 103: 2}, [])
        assert len(lost_masters(site.truth)) == 1
        assert "PARTIAL" not in ended.output
        assert nights_left(site) == 0

        last = site.latest
        assert (ordered_run(site, "--pveha-if-due").returncode, site.latest) == (0, last)


def test_a_failed_backup_of_a_test_guest_costs_no_test_and_only_its_own_repetition(tmp_path) -> None:
    (tmp_path / "failing.py").write_text(FAILING_BACKUPS)
    inventory = small_site(defects=[str(tmp_path / "failing.py")])
    with lasting_site(inventory) as site:
        grant(site, inventory)
        ended = ordered_run(site)
        results = verdicts(site)
        assert (ended.returncode, results["backup_trial[all]"]) == (1, "rejected"), ended.output
        assert {verdict for name, verdict in results.items() if "::" in name} == {"accepted", "not applicable"}
        assert gaps_of(site, ended) == {"backup_trial[all]"}
        after_trial = list(results)[list(results).index("backup_trial[all]") :]
        assert results[next(name for name in after_trial if "power_loss_of_one_node[crm-master]" in name)] == "accepted"

        (site.folder / "repaired").touch()
        ended = ordered_run(site, "--pveha-if-due")
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
        assert trials_of_all_nodes(site) == ["backup"]
        plan = json.loads((site.latest / "plan.json").read_text())
        assert (plan["test_guests"], [trial["id"] for trial in plan["trials"]]) == ([], ["backup_trial[all]"])
        assert moves(site.truth) == {101: 2, 102: 2, 103: 2}


def test_the_record_lacks_what_the_plan_has_named() -> None:
    stuck = {"id": "vm:104", "node": "pve3", "ha": False, "storage": "local-lvm"}
    unusual = {"id": "vm:105", "node": "pve1", "settings": {"args": "-no-hpet"}}  # its copy shows what no trial can
    guests = [unusual, GUESTS[0], GUESTS[1] | {"agent": False}, GUESTS[2], stuck]
    inventory = small_site(shutdown_policy="conditional", guests=guests)
    with lasting_site(inventory) as site:
        announced = grant(site, inventory)
        ended = ordered_run(site)
        assert announced == gaps_of(site, ended) == {"reboot", "pve3"}, ended.output
        assert (ended.returncode, len(lost_masters(site.truth))) == (6, 1)
        assert "\nverdict: NOT PROVEN" in ended.output
        assert failed_cases(site.latest / "junit.xml") == ["record"]
        last = site.latest
        assert (ordered_run(site, "--pveha-if-due", "--junitxml=idle.xml").returncode, site.latest) == (6, last)
        assert failed_cases(site.folder / "idle.xml") == ["record"]

        assert site.type("acceptance", SITE, "--accept", "reboot,pve3").returncode == 0
        assert (ordered_run(site, "--pveha-if-due").returncode, site.latest) == (0, last)


def test_the_plan_names_a_vm_whose_backup_has_other_hardware() -> None:
    inventory = small_site(defects=["change-is-pending"])
    with lasting_site(inventory) as site:
        assert grant(site, inventory) == {"vm:101"}


# By day, test_a_backup_with_former_hardware_times_no_boot stands for it.
@pytest.mark.night
def test_the_record_then_lacks_that_vm() -> None:
    inventory = small_site(defects=["change-is-pending"])
    with lasting_site(inventory) as site:
        announced = grant(site, inventory)
        assert announced == gaps_of(site, ordered_run(site)) == {"vm:101"}


WITHOUT_COPIES = {"restore", "vm:101", "vm:102", "ct:103", "ct:104"}
"""The containers restart, but only beside the other guests of their node."""


def with_full_storage(folder: Path) -> dict[str, Any]:
    (folder / "full.py").write_text(FULL_STORAGE)
    return small_site(guests=[*GUESTS, {"id": "ct:104", "node": "pve3"}], defects=[str(folder / "full.py")])


def test_the_plan_names_the_restores_that_a_full_storage_leaves_out(tmp_path) -> None:
    inventory = with_full_storage(tmp_path)
    with lasting_site(inventory) as site:
        assert grant(site, inventory) == WITHOUT_COPIES


# By day, the plan above stands for it, with test_only_a_run_that_ends_with_the_record_leaves_out_a_restore_without_room
# and test_a_guest_without_room_for_its_copy_can_be_accepted. Each kept history types the printed commands.
@pytest.mark.night
def test_the_printed_commands_complete_the_record_after_a_full_storage_left_out_all_restores(tmp_path) -> None:
    inventory = with_full_storage(tmp_path)
    with lasting_site(inventory) as site:
        announced = grant(site, inventory)
        ended = ordered_run(site)
        assert announced == gaps_of(site, ended) == WITHOUT_COPIES
        assert json.loads((site.latest / "verdict.json").read_text())["verdict"].startswith("accepted")

        (site.folder / "room-was-made").touch()
        for _ in range(2):  # the classic test comes first, and then the VMs
            for command in re.findall(r"^  pveha (run .*)", ended.out, re.MULTILINE):
                restored = site.type(*shlex.split(command))
                assert code_of_its_tests(site, restored) == 0, restored.output
            ended = site.type("acceptance", SITE)
        record = max(site.reports.glob("*/acceptance/*/acceptance.json"))
        requirements = json.loads(record.read_text())["completeness"]["requirements"]
        assert {requirement["state"] for requirement in requirements} == {"proven"}, ended.output


@contextmanager
def remedied(remedy: str) -> Iterator[tuple[LastingSite, set[str]]]:
    """Yield a site whose nodes reach no BMC, with that remedy and its consent, and the gaps that its plan names."""
    with lasting_site(small_site(bmcs=[{"node": node, "reached_by_nodes": False} for node in sorted(NODES)])) as site:
        inventory = init(site)
        inventory["site"]["probes_per_second"] = 3
        if remedy == "isolation":
            for node in inventory["nodes"].values():
                del node["bmc"]
            site.write_inventory(inventory)
        else:
            assert grant(site, inventory) >= NODES
            assert "`without_dead_men: true`" in (site.folder / "plan.json").read_text()
            inventory = add_to_consent(site, without_dead_men=True)
        yield site, grant(site, inventory)


def test_a_plan_without_dead_men_has_all_nodes() -> None:
    with remedied("without-dead-men") as (_, announced):
        assert announced.isdisjoint(NODES)


# By day, the plan above stands for the first case, with test_the_consent_can_allow_a_cut_without_dead_men.
@pytest.mark.parametrize("remedy", [pytest.param("without-dead-men", marks=pytest.mark.night), "isolation"])
def test_each_remedy_for_bmcs_that_the_nodes_cannot_reach_proves_all_nodes(remedy: str) -> None:
    with remedied(remedy) as (site, announced):
        assert announced == gaps_of(site, ordered_run(site))
        assert announced.isdisjoint(NODES)


def test_only_the_own_faults_that_the_plan_listed_are_granted() -> None:
    with lasting_site(small_site()) as site:
        (site.folder / "test_listed.py").write_text(OWN_TEST)
        grant(site, small_site())
        (site.folder / "test_later.py").write_text(OWN_TEST)
        ordered_run(site, "--pveha-plan", "--pveha-plan-json=plan.json")
        ids = [test["id"] for test in json.loads((site.folder / "plan.json").read_text())["tests"]]
    own = {"test_listed.py::test_version", "test_later.py::test_version", "test_listed.py::test_shop[other-1]"}
    assert {name for name in ids if not name.startswith("suites/")} == own
    assert all("test_restored_beside_itself" in name for name in ids[-3:])
