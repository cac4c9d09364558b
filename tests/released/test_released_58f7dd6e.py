"""What only users of 58f7dd6e have: a run with trials, a standing consent, and an update that stopped."""

import json
import subprocess
from datetime import datetime
from pathlib import Path

import pytest
from releases import SITES, keep_proofs, killed, lost, shape, unpack

from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import InventoryFile, consent_refusal, load
from pytest_pveha.inventory.consent import price_refusal, window_refusal
from pytest_pveha.inventory.responsibility import FAULT_KINDS
from pytest_pveha.results.history import history
from pytest_pveha.run.update.record import UpdateRecord, last_update
from pytest_pveha.staging.moves.changes import name_of
from pytest_pveha.terms.found_guests import WITHOUT_HA, FoundGuest
from tests.simulated.cli.commands.cli_kit import Shell
from tests.support.plan_kit import downtime
from tests.support.signer import vouched_for

RELEASE = Path(__file__).with_name("58f7dd6e")
QUICK = "8c2b580f"
UPDATE = "0665a217"
RUN = f"reports/office/20270101T044751Z-{QUICK}"
RECORD = "reports/office/acceptance/20270101T045037Z"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """The user's folder, with both inventories, allowed_signers and reports/."""
    return unpack(RELEASE / "run.tar.xz", tmp_path)


@pytest.mark.parametrize("folder", [pytest.param(RUN, marks=pytest.mark.slow), RECORD], ids=["run", "record"])
def test_run_and_record_are_verified(shell: Shell, site: Path, folder: str) -> None:
    done = shell.pveha("verify", site / folder, "--allowed-signers", "allowed_signers")
    assert done.code == 0, done.out
    assert done.lines[-1].startswith("VERIFIED: ")


@pytest.mark.slow
def test_the_run_counts_in_a_new_record(shell: Shell, site: Path) -> None:
    """The new record rests on it, gives the classic tests the same verdicts, and keeps the keys of the old one."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site / "key"], check=True)
    keep_proofs(site / "site.yml")
    done = shell.pveha("acceptance", "site.yml")
    assert done.code == 6, done.out + done.err  # a quick run leaves nodes unproven
    assert "too old" in done.out
    assert "NOT CONTINUED" not in done.out
    old = site / RECORD
    (new,) = set(old.parent.glob("2*")) - {old}
    assert QUICK in (new / "SOURCES").read_text(encoding="utf-8")
    then, now = (json.loads((folder / "acceptance.json").read_bytes()) for folder in (old, new))
    assert [test["verdict"] for test in now["classic"]] == [test["verdict"] for test in then["classic"]]
    assert list(lost(shape(then), shape(now))) == []


@pytest.mark.slow
def test_the_run_counts_with_or_without_the_store(site: Path) -> None:
    reports = site / "reports"
    (name, cluster) = SITES[RELEASE.name]
    found = history(reports, name, cluster, simulated=True)
    assert ([run.run for run in found.runs], found.uncounted) == ([QUICK], ())
    (reports / name / ".history.sqlite").unlink()
    assert history(reports, name, cluster, simulated=True) == found


@pytest.fixture
def standing(site: Path) -> InventoryFile:
    return load(site / "standing.yml")


@pytest.mark.parametrize(
    ("moment", "is_open"),
    [
        ("2026-12-26T23:00+01:00", False),  # a Saturday before it begins
        ("2027-01-02T21:59+01:00", False),
        ("2027-01-02T22:00+01:00", True),
        ("2027-01-03T03:59+01:00", True),
        ("2027-01-03T04:00+01:00", False),
        ("2027-01-03T23:00+01:00", False),
        ("2027-07-03T22:00+02:00", True),
        ("2027-07-04T04:00+02:00", False),
        ("2028-01-01T23:00+01:00", True),
        ("2028-01-08T23:00+01:00", False),  # a Saturday after it has expired
    ],
)
def test_the_standing_consent_applies_on_saturday_nights(standing: InventoryFile, moment: str, is_open: bool) -> None:
    assert standing.model.consent is not None
    assert (window_refusal(standing.model.consent, datetime.fromisoformat(moment)) is None) == is_open


def test_the_standing_consent_grants_its_faults_on_every_target_and_no_more(standing: InventoryFile) -> None:
    def allows(fault: str, target: str = "pve1", **more: bool) -> bool:
        now = datetime.fromisoformat("2027-01-02T23:00+01:00")
        live = {"cluster_name": "pveha-demo", "node_names": ["pve1", "pve2", "pve3"]}
        return consent_refusal(standing, now=now, fault=fault, target=target, **live, **more) is None

    assert set(filter(allows, FAULT_KINDS)) == {
        "power", "process", "network", "storage", "maintenance", "restore",
        "test-guests", "guest-trials", "network-trials",
    }  # fmt: skip
    assert all(allows("power", target) for target in ("pve2", "pve3", "vm:101"))
    assert not allows("power", site_reset=True)
    assert not allows("power", combined=True)


def test_the_standing_consent_keeps_its_terms_for_production(standing: InventoryFile) -> None:
    """Any guest may move, only tagged ones may stop, and none is down for more than ten minutes."""
    found = {"ct:201": FoundGuest(WITHOUT_HA, tags=("pveha-restart",)), "ct:202": FoundGuest(WITHOUT_HA)}
    inventory = standing.with_found(found)
    consent = inventory.model.consent
    assert consent is not None
    assert (consent.production, consent.clean_stops, consent.after_first_loss) == ("spare", ("ct:201",), "continue")
    assert inventory.permitted is None
    assert price_refusal(inventory, downtime(["ct:201"], 600)) is None
    assert price_refusal(inventory, downtime(["ct:201"], 601)) is not None


@pytest.fixture
def entry(shell: Shell) -> Path:
    """The stopped update's entry in the register. Its folder and inventory are in the shell's place."""
    return killed(RELEASE, shell.place, Path(shell.environment["PVEHA_STATE"]), "update-run.tar.xz")


@pytest.mark.slow
@pytest.mark.usefixtures("entry")
def test_the_stopped_update_is_verified(shell: Shell) -> None:
    (run,) = shell.place.glob(f"reports/shop/*-{UPDATE}")
    unsigned = shell.pveha("verify", run)
    assert (unsigned.code, "INTACT" in unsigned.out) == (6, True), unsigned.out
    assert shell.pveha("verify", run, vouched_for(run)).code == 0


@pytest.mark.usefixtures("entry")
def test_the_stopped_update_tells_what_is_done_and_what_is_unproven(shell: Shell) -> None:
    earlier = UpdateRecord.read(last_update(shell.place / "reports" / "shop"))
    assert {node: earlier.state(node) for node in earlier.nodes} == {
        "pve1": "done",
        "pve2": "waiting",
        "pve3": "unproven",
    }
    assert earlier.left is not None
    assert (earlier.left.node, set(map(name_of, earlier.left.changes))) == ("pve3", {"moved vm:103", "unproven pve3"})
    assert {trial.node for trial in earlier.baseline.trials if trial.outcome == trial.PASSED} >= {"pve1", "pve3"}
    assert earlier.before["pve3"].storages


@pytest.mark.slow
@pytest.mark.usefixtures("entry")
def test_the_stopped_update_continues_with_its_unproven_node(shell: Shell) -> None:
    inventory = shell.place / "site.yml"
    # the upgrade step for a consent without a purpose
    inventory.write_text(inventory.read_text().replace('"ticket":', '"purpose": "update", "ticket":'))
    done = shell.pveha("update", "site.yml", "--continue", "--plan")
    assert done.code == 0, done.out + done.err
    assert "The update takes pve3, then pve2," in done.out


@pytest.mark.slow
def test_only_a_release_returns_production_to_the_unproven_node(
    shell: Shell, entry: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
        monkeypatch.setenv(name, shell.environment[name])
    site = start(load(shell.place / "site.yml"))

    def node_of_the_guest(*, move_to: str = "") -> str:
        clock = site.clock()
        clock.sleep(10)
        reached = connect(site.inventory, clock)
        if move_to:
            reached.cluster.migrate("vm:103", move_to, clock.deadline(10))
            clock.sleep(120)
        node = reached.cluster.guests()["vm:103"].node
        reached.close()
        clock.close()
        return node

    try:
        assert node_of_the_guest(move_to="pve1") == "pve1"
        assert shell.pveha("heal", "site.yml").code == 7
        assert (node_of_the_guest(), entry.exists()) == ("pve1", True)
        done = shell.pveha("heal", "site.yml", "--release")
        assert done.code == 0, done.out + done.err
        assert (node_of_the_guest(), entry.exists()) == ("pve3", False)
    finally:
        site.stop()
