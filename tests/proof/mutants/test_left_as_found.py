"""What a run did not do and may have brought about is told: how the site was left, against how it was found."""

import re

import pytest

from tests.proof.mutants.sites import AT_HOME, SITES
from tests.support import whole_run
from tests.support.found import subjects
from tests.support.whole_run import Outcome

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"


def played(
    blocks: dict[str, object] | None = None, *, driver: str = "ipmi", **simulator: object
) -> tuple[Outcome, str]:
    """A power loss on such a site, and its report."""
    with whole_run.place() as here:
        rooms = dict(zip(("pve1", "pve2", "pve3"), "abc", strict=True))
        nodes = {name: {"room": room, "bmc": {"driver": driver}} for name, room in rooms.items()}
        inventory = here.inventory({"nodes": nodes, **(blocks or {})}, boot_seconds=40, **simulator)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
        return outcome, (outcome.folder / "report.html").read_text()


@pytest.mark.parametrize(
    ("driver", "words"),
    [
        ("ipmi", "(IPMI c004000000)"),
        pytest.param("redfish", "(Redfish Continuous, UEFI)", marks=pytest.mark.proof),
    ],
)
@pytest.mark.slow
def test_a_boot_override_that_came_with_the_power_is_told(driver: str, words: str) -> None:
    """`power-cycle-sets-pxe`: what the BMC makes of the victim's next boot is told, by IPMI and by Redfish."""
    outcome, page = played(driver=driver, defects=["power-cycle-sets-pxe"])
    victim = next(line.data["params"]["node"] for line in outcome.journal if line.kind == "fault.plan")
    told = f"boot override of {victim}: none → pxe at every boot {words}"
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    assert outcome.verdict["left"] == {"compared": True, "differences": [], "surroundings": [told]}
    assert told in page


@pytest.mark.slow
def test_what_does_not_come_back_with_its_node_is_missed() -> None:
    """`thin-pool-lost-at-boot`, `mon-stays-away`: the victim is online, its guests are home, and the site is dirty."""
    objectives = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "settle": "5 min"}
    blocks = {"ceph": {}, "objectives": objectives}
    on_the_pool = {"id": "vm:107", "node": "pve3", "ha": False, "storage": "local-lvm"}
    outcome, _ = played(blocks, guests=[on_the_pool], defects=["thin-pool-lost-at-boot", "mon-stays-away"])
    victim = next(line.data["params"]["node"] for line in outcome.journal if line.kind == "fault.plan")
    left = ", ".join(sorted({"pve1", "pve2", "pve3"} - {victim}))
    mon = f"Ceph mons in quorum: pve1, pve2, pve3 → {left}"
    pool = f"storage local-lvm on {victim}: active → not active"
    assert outcome.test("other-1")["verdict"] == "dirty", outcome.output
    assert f"return to its earlier state within 6 min. Last seen: {mon}" in outcome.test("other-1")["reason"]
    assert outcome.verdict["left"]["differences"][:2] == [mon, pool]


@pytest.mark.slow
def test_a_bmc_that_cannot_say_refuses_nothing() -> None:
    """What could not be read was not compared: noted, and no reason not to run."""
    outcome, _ = played(bmcs=[{"boot_options": False}])
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    unread = ", ".join(f"boot override of pve{number}" for number in (1, 2, 3))
    assert outcome.verdict["left"]["surroundings"] == [f"not compared, since it could not be read at first: {unread}"]


@pytest.mark.slow
def test_a_guest_that_is_on_its_way_arrives_first() -> None:
    """`guest-on-its-way`: the gate waits for it, and the site is left as it was then."""
    outcome, _ = played(defects=["guest-on-its-way"])
    found = [line.data["site"] for line in outcome.journal if line.kind == "snapshot" and line.data["as"] == "found"]
    assert [site["services"]["vm:101"] for site in found] == ["migrate@pve1", "started@pve2"]
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    assert outcome.verdict["left"]["differences"] == []


@pytest.mark.slow
def test_what_a_fault_leaves_behind_is_named() -> None:
    """A node with an old corosync.conf, a full disk, a lost mount and a dead daemon isn't as found, nor are files."""
    defects = ["old-corosync-conf", "full-disk-after-boot", "disk-not-mounted-after-boot", "scheduler-stays-down"]
    outcome, _ = played(defects=[*defects, "recovered-with-half-the-memory"])
    test = outcome.test("other-1")
    assert test["verdict"] == "rejected", outcome.output
    answers = {line.data["audit"]: line.data for line in outcome.journal if line.kind == "audit"}
    assert [found["code"] for found in answers["ready"]["findings"]] == ["node-disk-full"]
    told = answers["configuration"]["saw"]
    for words in (
        "/etc/corosync/corosync.conf: the cluster's → not the cluster's",
        "/srv/dump: mounted → none",
        "pvescheduler.service is no longer running",
        "vm:101: memory differs (4096 → 2048)",
    ):
        assert words in told
        assert words in " ".join([*outcome.verdict["left"]["differences"], *outcome.verdict["left"]["surroundings"]])


@pytest.mark.proof
def test_a_storage_that_is_left_disabled_fails() -> None:
    """`storage-left-disabled`: the guests run on, and none could fail over."""
    objectives = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "settle": "5 min"}
    outcome, _ = played({"objectives": objectives}, defects=["storage-left-disabled"])
    assert outcome.test("other-1")["verdict"] == "dirty", outcome.output
    left = outcome.verdict["left"]
    assert sum(row.endswith("active → not active") for row in left["differences"]) == 3, left
    assert any(row.endswith("differs (none → disable)") for row in left["surroundings"])


@pytest.mark.proof
def test_a_changed_guest_alone_warns() -> None:
    """`recovered-with-half-the-memory`: neither a request nor a task explains it."""
    outcome, _ = played(defects=["recovered-with-half-the-memory"])
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    assert subjects(outcome.test("other-1"), "unexplained-change") == ["vm:101", "vm:102"]


@pytest.mark.proof
def test_pools_that_accept_writes_with_one_copy_are_named() -> None:
    """`min-size-stays-at-one`: the site is healthy, and the next failure would lose data."""
    outcome, _ = played({"ceph": {}}, defects=["min-size-stays-at-one"])
    assert outcome.test("other-1")["verdict"] == "rejected", outcome.output
    assert "ceph-vm" in subjects(outcome.test("other-1"), "pool-weakened")


@pytest.mark.proof
def test_what_no_test_asked_is_found_when_the_run_ends() -> None:
    """`hardware-clock-jumps-on-a-bystander`: only the node that booted is asked after the test, the others later."""
    outcome, page = played(defects=["hardware-clock-jumps-on-a-bystander"])
    verdicts = {test["id"]: test for test in outcome.verdict["tests"]}
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    assert (verdicts["end"]["verdict"], outcome.exit_code, outcome.verdict["left"]["differences"]) == (
        "accepted",
        0,
        [],
    )
    (warning,) = verdicts["end"]["findings"]
    assert (warning["code"], warning["level"], warning["subject"]) == ("hardware-clock", "warning", "pve3")
    assert warning["details"] in outcome.output
    assert warning["details"] in page


@pytest.mark.proof
def test_a_replication_job_must_succeed_again_before_the_run_ends() -> None:
    """`replication-fails-after-return`: the test waits for the jobs to the returned node, and sees one fail."""
    blocks, simulator = SITES["replicas"]
    outcome, _ = played(blocks, canaries=True, **simulator, defects=["replication-fails-after-return"])
    test = outcome.test("other-1")
    assert test["verdict"] == "rejected", outcome.output
    assert re.search(r"job 103-\d has failed \d times: out of space", test["reason"])
    assert outcome.verdict["verdict"] == "rejected"


@pytest.mark.slow
def test_a_guest_that_the_run_had_to_start_is_told() -> None:
    """It is not started with its node: the test is accepted, and verdict and terminal say who started it.

    A stopped guest with ``onboot`` stays off.
    """
    by_hand = {"id": "vm:107", "node": "pve1", "ha": False, "onboot": False}
    retired = by_hand | {"id": "vm:108", "onboot": True, "state": "stopped"}
    outcome, _ = played(guests=[by_hand, retired])
    assert 108 not in [row["vmid"] for row in outcome.truth if row["kind"] == "guest_process_start"]
    test = outcome.test("other-1")
    assert test["verdict"] == "accepted", outcome.output
    told = "vm:107 was stopped on pve1, so it was started"
    assert told in test["repaired"]
    assert told in outcome.output


@pytest.mark.proof
@pytest.mark.parametrize(
    ("name", "told"),
    [
        ("not-started-at-boot", "vm:107 was stopped on pve1, so it was started"),
        ("start-at-boot-fails", "vm:107 was stopped on pve1, so it was started"),
        ("nobody-goes-home", "vm:101 was on pve., so it was moved to pve1"),
    ],
)
def test_what_the_run_repaired_is_told(name: str, told: str) -> None:
    """In the verdict and on the terminal."""
    outcome, _ = played(guests=[{"id": "vm:107", "node": "pve1", "ha": False}], rules=AT_HOME, defects=[name])
    test = outcome.test("other-1")
    assert test["verdict"] == "accepted", outcome.output
    assert re.search(told, "\n".join(test["repaired"]))
    assert re.search(told, outcome.output)
