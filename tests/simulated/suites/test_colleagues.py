"""People work on a healthy site while a node loses its power: the run reports what they did, and accepts the site."""

import re

import pytest

from pytest_pveha.base.clock import SECOND
from tests.proof.mutants.sites import SITES
from tests.simulated.suites import colleagues
from tests.support import whole_run
from tests.support.found import subjects

pytestmark = pytest.mark.usefixtures("file_in_process")

SUITE = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"
GUESTS = [
    {"id": f"{kind}:{101 + number}", "tier": "silver", "preferred_node": f"pve{number // 2 + 1}"}
    for number, kind in enumerate(("vm", "ct") * 3)
]
OTHERS = [
    *({"id": f"vm:{200 + number}", "node": f"pve{number}", "ha": False} for number in (1, 2, 3)),
    *({"id": f"ct:{220 + number}", "node": f"pve{number}", "ha": False} for number in (1, 2, 3)),
    *({"id": f"vm:{210 + number}", "node": f"pve{number}", "state": "stopped"} for number in (1, 2, 3)),
]


ADMINISTRATORS = ("types_qm_set", "clicks", "backs_up", "moves_a_guest", "creates_a_guest", "migrates_with_ha")


@pytest.mark.parametrize(
    ("names", "told"),
    [
        (
            ADMINISTRATORS,
            (r"vm:\d+: cores is new \(none → \d\) \(root@pam\)", r"guest vm:10\d: running@pve\d → running@pve\d"),
        ),
        (("vms_power_themselves_off", "container_reboots_itself"), (r"guest vm:20\d: running@pve\d → stopped@",)),
        pytest.param(
            ("containers_power_themselves_off",), (r"guest ct:22\d: running@pve\d → stopped@",), marks=pytest.mark.slow
        ),
    ],
    ids=["administrators", "guests-power-off", "containers-power-off"],
)
@pytest.mark.slow
def test_their_work_is_no_harm(names: tuple[str, ...], told: tuple[str, ...]) -> None:
    """What Proxmox VE logs explains backups, edits, new guests, migrations and reboots. Nothing is undone."""
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, *names)]
        inventory = here.inventory({"guests": GUESTS}, guests=OTHERS, boot_seconds=40, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    test = outcome.test("other-1")
    assert test["verdict"] == "accepted", f"{test['reason']}\n{outcome.output}"
    assert outcome.verdict["left"]["differences"] == []
    surroundings = "\n".join(outcome.verdict["left"]["surroundings"])
    for words in told:
        assert re.search(words, surroundings), surroundings


@pytest.mark.proof
def test_a_reboot_from_inside_only_warns() -> None:
    """A canary writes again after it. Nobody sees why the guests rebooted."""
    guests = [{**guest, "canary": True} for guest in GUESTS]
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, "vm_reboots_itself", "container_reboots_itself")]
        inventory = here.inventory({"guests": guests}, canaries=True, guests=OTHERS, boot_seconds=40, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    assert outcome.exit_code == 0, outcome.output
    assert [sid[:2] for sid in subjects(outcome.test("other-1"), "reboots_from_inside")] == ["ct", "vm"]


@pytest.mark.slow
def test_a_new_dhcp_address_is_no_harm() -> None:
    """Bystanders and recovered guests are probed and compared at their new addresses, and the report says so."""
    guests = [{**guest, "probes": [{"http": {"url": "http://shop.example/"}}]} for guest in GUESTS]
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, "dhcp_gives_new_addresses")]
        inventory = here.inventory({"guests": guests}, guests=[], boot_seconds=40, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
        report = (outcome.folder / "report.html").read_text()
    assert outcome.exit_code == 0, outcome.output
    given = [event for event in outcome.truth if event["kind"] == "guest_address"]
    followed = [line.data["new"] for line in outcome.journal if line.data.get("what", "").startswith("address/")]
    assert sorted(followed) == sorted(event["address"] for event in given)
    assert len(given) == 6
    assert "guest ct:106 got a new address, 127.0.0.1 → 127.0.0.106" in report
    (fault,) = (event["at"] for event in outcome.truth if event["kind"] == "dead")
    recoveries = [claim for claim in outcome.test("other-1")["claims"] if claim["measure"] == "recovery_time"]
    assert len(recoveries) == 2
    for claim in recoveries:
        vmid = int(claim["subject"].partition(":")[2])
        answers = [event["at"] for event in outcome.truth if event["kind"] == "guest_answers" and event["vmid"] == vmid]
        assert claim["high"] >= (min(at for at in answers if at > fault) - fault) / SECOND


@pytest.mark.slow
def test_a_renewed_certificate_is_no_harm() -> None:
    """It has another key and lasts longer, and its name and issuer are the same."""
    blocks, _ = SITES["certificate"]
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, "renews_certificates")]
        inventory = here.inventory(blocks, boot_seconds=40, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    assert outcome.exit_code == 0, outcome.output
    served = {(event["vmid"], event["renewed"]) for event in outcome.truth if event["kind"] == "certificate_served"}
    assert served == {(101, False), (101, True)}


@pytest.mark.proof
def test_a_new_dhcp_address_is_no_downtime() -> None:
    """The test of a lost link allows five seconds, and the probes need about as long to follow."""
    guests = [{**guest, "probes": [{"http": {"url": "http://shop.example/"}}]} for guest in GUESTS]
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, "dhcp_gives_an_address_meanwhile")]
        inventory = here.inventory({"guests": guests}, guests=[], links=2, defects=defects)
        suite = whole_run.ROOT / "suites" / "quorum" / "test_link_loss.py"
        outcome = whole_run.run(inventory, here, "-k", "everywhere and 0", suites=suite)
    assert outcome.exit_code == 0, outcome.output
    assert "127.0.0.88" in " ".join(outcome.verdict["left"]["surroundings"])
    claims = [claim for claim in outcome.test("0")["claims"] if claim["measure"] == "downtime"]
    assert {claim["low"] for claim in claims} == {0}


@pytest.mark.slow
def test_a_balancers_migration_stays_if_the_fault_moves_no_guest() -> None:
    guests = [{"id": "vm:101", "tier": "silver"}]
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, "balances_meanwhile")]
        inventory = here.inventory({"guests": guests}, guests=[], links=2, defects=defects)
        suite = whole_run.ROOT / "suites" / "quorum" / "test_link_loss.py"
        outcome = whole_run.run(inventory, here, "-k", "everywhere and 0", suites=suite)
    assert outcome.exit_code == 0, outcome.output
    assert sum(event["kind"] == "guest_migrated" for event in outcome.truth) == 1


@pytest.mark.proof
@pytest.mark.parametrize("name", ["test_power_loss.py", "test_hang.py"])
def test_answers_whose_times_vary_are_timed_longer(name: str) -> None:
    """Thirty answers on each side can't tell whether they take half as long again; in an event as in a test."""
    with whole_run.place() as here:
        inventory = here.inventory(boot_seconds=40, defects=[colleagues.planted(here.folder, "answers_vary")])
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE.with_name(name))
    assert outcome.exit_code == 0, outcome.output


@pytest.mark.proof
def test_a_flag_of_ceph_that_a_colleague_set_is_no_harm() -> None:
    """Ceph warns of it, and the run leaves it set."""
    with whole_run.place() as here:
        inventory = here.inventory({"ceph": {}}, defects=[colleagues.planted(here.folder, "pauses_scrubbing")])
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
    assert "by somebody else: Ceph flags: nothing → nodeep-scrub" in outcome.verdict["left"]["surroundings"]


@pytest.mark.slow
def test_what_colleagues_ask_of_ha_is_no_downtime_and_stays() -> None:
    """The run doesn't move a guest home against a new rule, although the test claims that no guest is interrupted."""
    names = ("adds_a_rule", "pauses_a_guest", "stops_by_its_ha_state", "moves_a_container")
    links = whole_run.ROOT / "suites" / "quorum" / "test_link_loss.py"
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, *names)]
        inventory = here.inventory({"guests": GUESTS}, guests=OTHERS, links=2, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "everywhere and 0", suites=links)
    test = outcome.test("0")
    assert (test["verdict"], test["repaired"]) == ("accepted", []), outcome.output
    surroundings = "\n".join(outcome.verdict["left"]["surroundings"])
    for words in ("vm:101: running@pve1 → running@pve3", "→ paused@", "state=stopped", r"guest ct:\d+: running@"):
        assert re.search(words, surroundings), surroundings
