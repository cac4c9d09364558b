"""Tests get targets that have what they need, and that the consent grants."""

import json
import re
from typing import Any

import pytest

from tests.proof.mutants.sites import SITES, guests_on
from tests.support import whole_run
from tests.support.proof import first_by_day
from tests.support.whole_run import Outcome, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

ONE_EACH = {"guests": guests_on("pve1", "pve2", "pve3")}
PINNED = {"licence": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 1}, "strict": True}}
CONSENT = {
    "destructive": True,
    "cluster": "pveha-sim",
    "granted_by": "ops",
    "ticket": "T1",
    "purpose": "night",
    "production": "all",
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2026-01-03T00:00:00Z",
    "faults": ["power"],
    "targets": "all",
    "bystanders": "all",
}
REPLICATED = (
    {**ONE_EACH, "replication": {}, "objectives": {"tiers": {"gold": {"rto": "10 min", "rpo": "30 min"}}}},
    {
        "storages": {"nas": {"type": "nfs"}, "local-zfs": {"type": "zfs"}},
        "rules": {"where": {"affinity": "node", "guests": ["vm:102"], "nodes": {"pve1": 1, "pve2": 1}, "strict": True}},
        "replication": [{"guest": "vm:102", "target": "pve1"}],
        "guests": [{"id": "vm:102", "node": "pve2", "storage": "local-zfs"}],
    },
)
ONLY_PVE2_SUITS: dict[str, tuple[dict[str, Any], dict[str, Any], str]] = {
    "a guest is pinned to pve1": (ONE_EACH, {"rules": PINNED}, "test_power_loss_of_one_node"),
    "only pve2 has a replica": (*REPLICATED, "test_failover_to_a_replica"),
    "a guest of pve1 is protected": (
        {**ONE_EACH, "consent": {**CONSENT, "never_touch": {"guests": ["vm:101"]}}},
        {},
        "test_power_loss_of_one_node",
    ),
    "pve1 has no BMC": (ONE_EACH, {"bmcs": [{"node": "pve1", "state": "absent"}]}, "test_clean_power_off"),
    "pve1 is idle": ({"guests": guests_on("pve2", "pve3")}, {}, "test_power_loss_of_one_node"),
}
"""Sites whose CRM master is pve3, each with a test that pve1 doesn't suit."""


def planned(here: Place, blocks: dict[str, Any], simulator: dict[str, Any], *words: str) -> tuple[str, dict[str, Any]]:
    """Return what a plan prints, and the targets of its tests. It grants all of them."""
    file = here.folder / "plan.json"
    inventory = here.inventory(blocks, **{"guests": [], **simulator})
    done = whole_run.ended(inventory, here, *words, "--pveha-plan", f"--pveha-plan-json={file}")
    assert done.returncode == 0, done.output
    rows = json.loads(file.read_text())["tests"]
    return done.output, {row["id"].rpartition("::")[2]: [one["name"] for one in row["targets"]] for row in rows}


def played(here: Place, blocks: dict[str, Any], simulator: dict[str, Any], *words: str) -> dict[str, Any]:
    """Return each test that was begun with its verdict and the nodes of its role. The run ends with 0."""
    outcome: Outcome = whole_run.run(
        here.inventory(blocks, **{"guests": [], **simulator}, boot_seconds=40), here, *words
    )
    assert outcome.exit_code == 0, outcome.output
    roles = {line.test: [*line.data["roles"].values()] for line in outcome.journal if line.kind == "test.open"}
    tests = [test for test in outcome.verdict["tests"] if test["id"] in roles and "::" in test["id"]]
    return {test["id"].rpartition("::")[2]: (test["verdict"], *roles[test["id"]]) for test in tests}


@pytest.mark.slow
@pytest.mark.parametrize("site", ONLY_PVE2_SUITS)
def test_a_plan_gives_the_role_to_a_node_that_suits(site: str) -> None:
    blocks, simulator, test = ONLY_PVE2_SUITS[site]
    with whole_run.place() as here:
        output, targets = planned(here, blocks, simulator, "-k", f"{test} and other")
    assert targets == {f"{test}[other-1]": ["pve2"]}
    assert ("tests take other nodes than pve1" in output) == ("pinned" in site or "protected" in site)


# A run takes its nodes from its plan. By day, the plans above stand for the other sites.
@pytest.mark.slow
@pytest.mark.parametrize("site", first_by_day(list(ONLY_PVE2_SUITS)))
def test_a_run_gives_it_to_the_same_node(site: str) -> None:
    blocks, simulator, test = ONLY_PVE2_SUITS[site]
    with whole_run.place() as here:
        assert played(here, blocks, simulator, "-k", f"{test} and other") == {f"{test}[other-1]": ("accepted", "pve2")}


@pytest.mark.slow
def test_an_event_goes_to_the_node_that_suits_all_its_tests() -> None:
    """On the other node, the test that needs a replica doesn't apply."""
    chosen = "(test_failback or to_a_replica) and other"
    with whole_run.place() as here:
        results = played(here, *REPLICATED, "--pveha-scope=covering", "-k", chosen)
    assert results == {
        "test_failback[other-1]": ("accepted", "pve2"),
        "test_failover_to_a_replica[other-1]": ("accepted", "pve2"),
        "test_failback[other-2]": ("accepted", "pve1"),
        "test_failover_to_a_replica[other-2]": ("not applicable", "pve1"),
    }


@pytest.mark.slow
def test_an_idle_master_loses_power_and_hands_over_for_the_partition() -> None:
    with whole_run.place() as here:
        idle = {"guests": guests_on("pve1", "pve2")}
        assert played(here, idle, {}, "-k", "test_idle_node_is_lost") == {
            "test_idle_node_is_lost[pve1]": ("not applicable",),
            "test_idle_node_is_lost[pve2]": ("not applicable",),
            "test_idle_node_is_lost[pve3]": ("accepted",),
        }
        ((verdict, node),) = played(here, idle, {}, "-k", "minority_stops and master").values()
    assert verdict == "accepted"
    assert node in ("pve1", "pve2")


@pytest.mark.slow
def test_a_guest_that_would_take_its_partner_along_is_not_moved() -> None:
    together = {"together": {"affinity": "positive", "guests": ["vm:101", "vm:102"]}}
    guests = [{"id": f"vm:{number}", "node": "pve1"} for number in (101, 102)]
    with whole_run.place() as here:
        _, targets = planned(here, ONE_EACH, {"rules": together, "guests": guests}, "-k", "test_relocated")
    assert targets.keys() == {"test_relocated[vm:103]"}


WITHOUT_BACKUP = """
from dataclasses import replace
from pytest_pveha.sim.defects import defect

@defect("vm:101 has no backup")
def no_backup(site):
    site.replace("backup", lambda backup, newer: replace(backup, vmid=999) if backup.vmid == 101 else backup)
"""


@pytest.mark.slow
@pytest.mark.parametrize("restored", ["vm:101", "vm:102"], ids=["backup-on-another-storage", "no-backup"])
def test_guests_that_lack_what_a_test_needs_lose_their_turn(restored: str) -> None:
    """vm:101 may run on pve1 alone. Its backup counts on any storage."""
    blocks = {**SITES["backups"][0], **ONE_EACH}
    with whole_run.place() as here:
        (own := here.folder / "no_backup.py").write_text(WITHOUT_BACKUP)
        backups = {"backup": {"others": {"elsewhere": ["vm:101"]}}} if restored == "vm:101" else {"defects": [str(own)]}
        simulator = {"rules": PINNED, **backups}
        _, targets = planned(here, blocks, simulator, "-k", "test_restored or test_relocated or test_killed and vm")
    assert targets.keys() == {
        f"test_restored_beside_itself[{restored}]",
        "test_relocated[vm:102]",
        "test_killed[vm:101]",
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "restored"), [((), "vm:102"), (("--pveha-plan-consent",), "vm:101")], ids=["released", "proposed"]
)
def test_a_vm_without_an_agent_is_restored_only_with_a_closed_network(options: tuple[str, ...], restored: str) -> None:
    """Otherwise nobody could tell whether its copy boots."""
    blocks = {**SITES["backups"][0], **ONE_EACH, "consent": CONSENT | {"faults": ["restore"]}}
    simulator = {"guests": [{"id": "vm:101", "agent": False}]}
    with whole_run.place() as here:
        output, targets = planned(here, blocks, simulator, "-k", "test_restored", *options)
    assert targets.keys() == {f"test_restored_beside_itself[{restored}]"}
    assert ("faults: [restore, copy-network, closed-network]" in output) == bool(options)


@pytest.mark.slow
def test_the_printed_consent_grants_the_guests_of_later_runs() -> None:
    with whole_run.place() as here:
        output, targets = planned(here, ONE_EACH, {}, "-k", "test_relocated", "--pveha-plan-consent")
    assert [*targets] == ["test_relocated[vm:101]"]
    assert 'targets: ["vm:101", "vm:102", "vm:103"]' in output


@pytest.mark.slow
def test_the_consent_for_the_quick_preset_has_restores_and_storage() -> None:
    blocks = {**SITES["ceph"][0], **SITES["backups"][0]}
    with whole_run.place() as here:
        output, _ = planned(
            here, blocks, SITES["ceph"][1], "--pveha-preset=quick", "--pveha-plan-consent", "--pveha-no-connect"
        )
    (needed,) = re.findall(r"faults: \[(.*?)\]", output)
    assert {"restore", "storage"} <= {*needed.split(", ")}


@pytest.mark.slow
def test_one_option_restores_all_ha_guests_even_in_the_preset() -> None:
    blocks = {**SITES["backups"][0], **ONE_EACH}
    words = ("--pveha-preset=quick", "--pveha-restore-all")
    with whole_run.place() as here:
        _, targets = planned(here, blocks, {}, *words, "-k", "restored")
    assert [*targets] == [f"test_restored_beside_itself[vm:{number}]" for number in (101, 102, 103)]


@pytest.mark.slow
def test_a_run_for_one_node_hits_no_other() -> None:
    """That is also so for the CRM master."""
    with whole_run.place() as here:
        _, targets = planned(here, ONE_EACH, {}, "--pveha-node=pve3")
        wrong = whole_run.ended(here.inventory(), here, "--pveha-node=pve9", "--pveha-plan")
    assert {"test_power_loss_of_one_node[other-1]", "test_slow_links_of_one_node[pve3]"} < targets.keys()
    assert {test: nodes for test, nodes in targets.items() if nodes != ["pve3"]} == {}
    assert wrong.returncode == pytest.ExitCode.USAGE_ERROR
    assert "pve1, pve2, pve3" in wrong.output


@pytest.mark.slow
@pytest.mark.parametrize("spare", [{}, {"test_guests": {"ids": [9100, 9139]}, "production": "spare"}])
def test_what_the_consent_refuses_uses_up_no_night(spare: dict[str, Any]) -> None:
    """The tests of guests, links and reboots would come first, and fill this night."""
    blocks = {**ONE_EACH, **spare, "consent": {**CONSENT, "faults": ["power", "test-guests"]}}
    with whole_run.place() as here:
        _, targets = planned(here, blocks, {}, "--pveha-within=30 min")
    assert "test_power_loss_of_one_node[other-1]" in targets


OWN = """
import pytest

@pytest.mark.destructive(breaks="power-cut")
@pytest.mark.needs({needs})
def test_relocated(victim, faults, run):
    pass

@pytest.mark.destructive(breaks=("guest-restored", "bridge-down", "storage-cut", "link-loss"))
def test_restored_beside_itself(nodes, faults, run):
    pass
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("needs", "exit_code", "says"),
    [
        ("", 0, "GRANTED now: all 3"),
        ("target='replicas'", 0, "will be NOT PROVEN: no HA guest on pve1 has a replication job"),
        ("target='wings'", 4, "has no target='wings'"),
        ("target='backup'", 4, "is about a guest"),
    ],
)
def test_a_plan_knows_a_test_by_its_marks_and_not_by_its_name(needs: str, exit_code: int, says: str) -> None:
    with whole_run.place() as here:
        (own := here.folder / "test_own.py").write_text(OWN.format(needs=needs))
        done = whole_run.ended(here.inventory(), here, "--pveha-plan", suites=own)
    assert done.returncode == exit_code, done.output
    assert says in done.output


NAMESAKE = """
import pytest

@pytest.mark.destructive(breaks="power-cut")
def test_power_loss_of_one_node(victim, faults, run):
    pass
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "ours"),
    [
        (["--pveha-preset=quick"], "nodes/test_power_loss.py"),
        (["--pveha-scope=covering"], "nodes/test_physical_power_cut.py"),
    ],
)
def test_a_test_with_the_name_of_one_of_ours_does_not_replace_it(words: list[str], ours: str) -> None:
    """The preset takes our test, and the scope doesn't take our test for a repetition of the other."""
    with whole_run.place() as here:
        (own := here.folder / "test_own.py").write_text(NAMESAKE.replace("power-cut", "mains-cut"))
        file = here.folder / "plan.json"
        inventory = here.inventory(pdus=True)
        words = [*words, str(whole_run.ROOT / "suites" / ours), "--pveha-no-connect", f"--pveha-plan-json={file}"]
        done = whole_run.ended(inventory, here, *words, "--pveha-plan", suites=own)
        assert done.returncode == 0, done.output
        ids = [row["id"] for row in json.loads(file.read_text())["tests"]]
    assert any(ours in test for test in ids), ids


@pytest.mark.slow
def test_an_untried_watchdog_fails_its_own_test_and_no_partition_follows() -> None:
    """The command line selects only the partition. The consent grants the watchdog's test too."""
    blocks = {**ONE_EACH, "consent": {**CONSENT, "faults": ["network", "process"]}}
    with whole_run.place() as here:
        inventory = here.inventory(blocks, guests=[], defects=["watchdog-never-bites"], boot_seconds=40)
        done = here.type("run", str(inventory), "-k", "minority_stops and other-1")
        outcome = whole_run.outcome_of(done, here)
    assert outcome.test("other-1-watchdog-mux")["verdict"] == "rejected"
    (cut,) = (test for test in outcome.verdict["tests"] if test["id"].endswith("majority_starts[other-1]"))
    assert (cut["verdict"], [finding["code"] for finding in cut["findings"]]) == ("not proven", ["safer-test-failed"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "selection", "is_tried"),
    [
        (["network", "process"], "hang_of_one_node", True),
        (["network", "process"], "hang_of_one_node and not watchdog", False),
        (["network"], "minority_stops and other-1", False),
    ],
)
def test_a_plan_tries_the_watchdog_first_or_calls_it_untried(faults: list[str], selection: str, is_tried: bool) -> None:
    with whole_run.place() as here:
        output, targets = planned(here, {**ONE_EACH, "consent": {**CONSENT, "faults": faults}}, {}, "-k", selection)
    assert list(targets.values()) == [["pve1"]] * (2 if is_tried else 1)
    assert ("watchdog-mux" in next(iter(targets))) is is_tried
    assert ("The watchdog is untried on pve1." in output) is not is_tried


REFUSED_WATCHDOG = """
import pytest
from pytest_pveha.base.errors import PreflightRefused

@pytest.fixture
def backup_runs(victim):
    raise PreflightRefused("a backup is running")

@pytest.mark.destructive(breaks="daemon-killed")
@pytest.mark.roles("other")
@pytest.mark.parametrize("daemon", ["watchdog-mux"])
def test_watchdog(victim, daemon, backup_runs, faults, run):
    pass

@pytest.mark.destructive(breaks="daemons-frozen")
@pytest.mark.roles("other")
def test_hang(victim, faults, run):
    with faults.daemon_frozen(victim, "pve-ha-lrm"):
        pass
"""


@pytest.mark.slow
def test_no_node_hangs_after_the_test_of_its_watchdog_was_refused() -> None:
    with whole_run.place() as here:
        (own := here.folder / "test_own.py").write_text(REFUSED_WATCHDOG)
        done = whole_run.ended(here.inventory(ONE_EACH, guests=[]), here, suites=own)
        hang = whole_run.outcome_of(done, here).test("other-1")
    assert [finding["code"] for finding in hang["findings"]] == ["watchdog-not-proven"], done.output
    assert "later tests that take down pve1, pve2, pve3 are cancelled" in done.output
