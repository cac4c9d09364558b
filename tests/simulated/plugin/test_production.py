"""Runs with test guests treat production as they were told to, by the simulator's own record."""

import json
import re
from collections.abc import Iterator

import pytest

from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from tests.proof.mutants.sites import SITES
from tests.support import whole_run
from tests.support.spared_site import SPARE, WITHOUT_TRIALS, crashes, mixed
from tests.support.whole_run import ROOT, Place

pytestmark = pytest.mark.usefixtures("file_in_process")

POWER_LOSS = ROOT / "suites" / "nodes" / "test_power_loss.py"
CONSENT = {
    "destructive": True,
    "cluster": "pveha-sim",
    "granted_by": "Operations",
    "ticket": "CHG-1",
    "purpose": "night",
    "not_before": "2026-01-01T00:00:00Z",
    "not_after": "2099-01-01T00:00:00Z",
    "faults": ["power", "process", "test-guests"],
    "targets": "all",
    "bystanders": "all",
}


@pytest.fixture
def here() -> Iterator[Place]:
    with whole_run.place() as place:
        yield place


def plan(inventory, here: Place, *words: str, suites=ROOT / "suites"):
    file = here.folder / "plan.json"
    done = whole_run.ended(inventory, here, "--pveha-plan", f"--pveha-plan-json={file}", *words, suites=suites)
    return done, json.loads(file.read_text()) if file.exists() else None


def counts(rows, key: str) -> dict[str, tuple[int, ...]]:
    every = {row[key]: (row["crashes"], row["restarts"], row["migrations"]) for row in rows}
    return {sid: some for sid, some in every.items() if any(some)}


@pytest.mark.slow
def test_each_kind_of_guest_is_spared_as_planned_and_all_ends_as_found(here: Place) -> None:
    outcome = whole_run.run(mixed(here), here, "--pveha-node=pve2", suites=POWER_LOSS)

    assert outcome.verdict["verdict"] == "accepted (partial, test guests, simulated)", outcome.output
    assert crashes(outcome.truth) == []
    cost = dict.fromkeys(("vm:103", "vm:110"), (0, 0, 2)) | dict.fromkeys(("ct:111", "ct:112"), (0, 2, 0))
    cost |= dict.fromkeys(("vm:104", "vm:113"), (0, 1, 0))
    assert counts(json.loads((outcome.folder / "plan.json").read_text())["price"]["guests"], "id") == cost
    assert counts(outcome.verdict["stops"], "guest") == cost
    assert outcome.verdict["left"] == {"compared": True, "differences": [], "surroundings": []}
    assert here.open_runs() == []

    measured = {one["subject"] for one in outcome.test("other-1")["claims"] if one["measure"] == "recovery_time"}
    assert measured == {"vm:9101"}
    assert outcome.verdict["production"]["forecast"]["vm:103"]["starts"]
    (off,) = (row for row in outcome.verdict["downtime"] if row["guest"] == "vm:113")
    moments = {event["kind"]: event["at"] for event in outcome.truth if event.get("vmid") == 113}
    assert off["low"] <= (moments["guest_answers"] - moments["guest_process_stop"]) / 1e9 <= off["high"]
    assert re.search(r"^Production: no crash, ", outcome.output, re.MULTILINE), outcome.output
    assert ", measured with test guests." in outcome.output
    unmeasured = [test | {"claims": []} for test in outcome.verdict["tests"]]
    assert "test guests" not in summarise(StoredRun.read(outcome.verdict | {"tests": unmeasured})).sentence


@pytest.mark.slow
def test_the_default_night_empties_each_node_once_and_names_what_it_leaves_out(here: Place) -> None:
    done, document = plan(here.inventory(SPARE), here, "--pveha-scope=covering")

    assert done.returncode == 0, done.output
    assert sorted(one["node"] for one in document["emptied"]) == ["pve1", "pve2", "pve3"]
    cost = counts(document["price"]["guests"], "id")
    planned = {row["id"].partition("::")[2] for row in document["tests"]}
    touring = [sid for sid in cost if f"test_migrated_there_and_back[{sid}]" in planned]
    assert ({cost.pop(sid) for sid in touring}, set(cost.values())) == ({(0, 0, 6)}, {(0, 0, 2)})
    spared = {row["id"].partition("::")[2] for row in document["not_granted"]}
    assert spared >= {"test_killed[vm:101]", "test_long_loss_of_quorum_resets_the_site"}


@pytest.mark.slow
def test_a_spared_vm_still_migrates_there_and_back(here: Place) -> None:
    outcome = whole_run.run(here.inventory(SPARE), here, "-k", "migrated_there and 101 and not 9101")

    assert outcome.exit_code == 0, outcome.output
    assert counts(outcome.verdict["stops"], "guest") == {"vm:101": (0, 0, 2)}


@pytest.mark.slow
def test_the_plan_knows_that_a_test_guest_arms_the_watchdog_of_an_idle_node(here: Place) -> None:
    inventory = here.inventory(SPARE | {"guests": []}, guests=[{"id": "vm:110", "node": "pve1"}])
    done, _ = plan(inventory, here, "--pveha-node=pve3", "-k", "hang_of_one")

    assert done.returncode == 0, done.output
    assert "GRANTED now: all 1" in done.output


@pytest.mark.slow
def test_a_consent_for_one_node_is_planned_with_the_test_guests_that_it_grants(here: Place) -> None:
    done, document = plan(here.inventory(SPARE), here, "--pveha-node=pve2", "--pveha-plan-consent", suites=POWER_LOSS)
    assert [guest["node"] for guest in document["test_guests"]] == ["pve2"], done.output


@pytest.mark.slow
def test_an_old_consent_leaves_the_trials_out_and_a_new_one_asks_for_them(here: Place) -> None:
    inventory = here.inventory(SPARE | WITHOUT_TRIALS)

    done, document = plan(inventory, here, suites=POWER_LOSS)
    assert (done.returncode, document["trials"]) == (0, []), done.output
    assert "hardware_trial[all]" in [row["id"] for row in document["not_granted"]]

    done, _ = plan(inventory, here, "--pveha-plan-consent", suites=POWER_LOSS)
    assert "test-guests, guest-trials, network-trials]" in done.output


@pytest.mark.slow
def test_a_large_guest_moves_only_if_it_must_and_then_gets_its_time(here: Place) -> None:
    sizes = [("pve1", "96 GiB"), *[("pve2", "4 GiB"), ("pve3", "4 GiB")] * 2]
    guests = [{"id": f"vm:{110 + at}", "node": node, "memory": size} for at, (node, size) in enumerate(sizes)]
    inventory = here.inventory(
        SPARE | WITHOUT_TRIALS | {"guests": []}, guests=guests, node_memory="512 GiB", migration_bandwidth="100 MiB"
    )
    test = f"{POWER_LOSS}::test_power_loss_of_one_node[other-1]"

    _, document = plan(inventory, here, suites=test)
    assert [one["node"] for one in document["emptied"]] in (["pve2"], ["pve3"])

    done, _ = plan(inventory, here, "--pveha-node=pve1", suites=test)
    assert "estimate: 29 min to 1 h 15 min" in done.output  # twice 16 min 23 s of them are the transfer


@pytest.mark.slow
def test_without_consent_to_clean_stops_other_nodes_are_taken_and_that_node_is_refused(here: Place) -> None:
    inventory = mixed(here, {"consent": CONSENT})

    done, document = plan(inventory, here, "--pveha-scope=all", suites=POWER_LOSS)
    assert (done.returncode, {one["node"] for one in document["emptied"]}) == (0, {"pve1", "pve3"}), done.output

    done, _ = plan(inventory, here, "--pveha-node=pve2", suites=POWER_LOSS)
    assert done.returncode == 1
    assert "clean_stops: [ct:111, ct:112, vm:104, vm:113]" in done.output


def by_rules(here: Place, guests: list[dict], **consent):
    given = CONSENT | {"clean_stops": ["tag:restart"], "max_downtime": "10 min"} | consent
    blocks = SPARE | {"find_guests": {"tier": "gold"}, "guests": [], "consent": given}
    return here.inventory(blocks, guests=guests, boot_seconds=40)


TAGGED = {"id": "ct:112", "node": "pve2", "tags": ["restart"]}


@pytest.mark.slow
def test_changed_guests_are_lines_in_the_next_report(here: Place) -> None:
    january = [TAGGED, {"id": "vm:101", "node": "pve1"}, {"id": "vm:102", "node": "pve2"}]
    february = [TAGGED, {"id": "vm:101", "node": "pve1", "ha": False}, {"id": "vm:120", "node": "pve2"}]
    for guests in (january, february):
        done = whole_run.ended(by_rules(here, guests), here, "--pveha-node=pve2", suites=POWER_LOSS)
        assert done.returncode == 0, done.output

    verdict = json.loads((here.latest / "verdict.json").read_text())
    assert counts(verdict["stops"], "guest") == {"ct:112": (0, 2, 0), "vm:120": (0, 0, 2)}
    assert len(verdict["guest_changes"]) == 3
    for text in (done.output, (here.latest / "report.html").read_text()):
        assert all(change in text for change in verdict["guest_changes"])
        assert "ha-manager add vm:101" in text


@pytest.mark.slow
def test_a_node_above_the_price_is_passed_over_and_named(here: Place) -> None:
    guests = [TAGGED, {"id": "vm:101", "node": "pve1"}]
    inventory = by_rules(here, guests, max_downtime="30 s", targets="all")

    done = whole_run.ended(inventory, here, "--pveha-scope=all", suites=POWER_LOSS)

    assert done.returncode == 0, done.output
    verdict = json.loads((here.latest / "verdict.json").read_text())
    assert verdict["nodes"] == {"pve1": "accepted", "pve2": "not proven", "pve3": "accepted"}
    assert counts(verdict["stops"], "guest") == {"vm:101": (0, 0, 2)}
    assert "passed over: testing pve2" in (here.latest / "report.html").read_text()


@pytest.mark.slow
def test_above_the_price_nothing_is_touched(here: Place) -> None:
    inventory = by_rules(here, [TAGGED], max_downtime="30 s")

    planned, _ = plan(inventory, here, "--pveha-node=pve2", suites=POWER_LOSS)
    done = whole_run.ended(inventory, here, "--pveha-node=pve2", suites=POWER_LOSS)

    assert (planned.returncode, done.returncode) == (1, 6), done.output
    assert "consent.max_downtime" in planned.output
    assert "consent.max_downtime" in done.output
    kinds = {json.loads(line)["kind"] for line in (here.latest / "journal.jsonl").read_text().splitlines()}
    assert not kinds & {"change", "fault.plan"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("blocks", "mode", "named"),
    [(SPARE | {"consent": CONSENT}, "once", "consent.production"), ({}, "spare", "test_guests")],
)
def test_the_option_cannot_exceed_consent_or_inventory(here: Place, blocks, mode: str, named: str) -> None:
    done = whole_run.ended(here.inventory(blocks), here, f"--pveha-production={mode}")
    assert (done.returncode, named in done.output) == (4, True), done.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("blocks", "simulator", "lack"),
    [
        ({"test_guests": {"ids": [9100, 9100]}}, {}, "free VMIDs"),
        (SPARE, {"node_memory": "2 GiB"}, "the memory of pve1"),
        (SPARE | {"backup": {"storage": "pbs1"}}, {"backup": {"space": "1 GiB"}}, "MiB free"),
    ],
)
def test_no_room_for_test_guests_is_one_refusal_before_anything_is_touched(
    here: Place, blocks, simulator, lack: str
) -> None:
    done = whole_run.ended(here.inventory(blocks, **simulator), here, suites=POWER_LOSS)
    assert (done.returncode, done.output.count(lack)) == (6, 1), done.output
    assert not list(here.reports.rglob("journal.jsonl"))


@pytest.mark.slow
def test_by_default_no_node_goes_down_without_test_guests(here: Place) -> None:
    inventory = here.inventory()
    inventory.write_text(inventory.read_text().replace("production: all\n", ""))
    done, planned = plan(inventory, here, "--pveha-preset=quick")
    assert "test_guests" in done.output
    assert planned["tests"] == []
    left_out = {row["id"].partition("[")[0]: row["finding"]["code"] for row in planned["not_granted"]}
    assert left_out["suites/nodes/test_power_loss.py::test_power_loss_of_one_node"] == "no-test-guests"


@pytest.mark.slow
def test_a_storage_is_cut_only_from_the_emptied_node(here: Place) -> None:
    blocks, simulator = SITES["nfs"]
    suite = ROOT / "suites" / "storage" / "test_shared_storage.py"
    outcome = whole_run.run(here.inventory(blocks | SPARE, **simulator), here, suites=suite)

    assert outcome.exit_code == 0, outcome.output
    (cut,) = (line.data["params"] for line in outcome.journal if line.kind == "fault.plan")
    (emptied,) = json.loads((outcome.folder / "plan.json").read_text())["emptied"]
    assert cut["nodes"] == [emptied["node"]]
    assert [sid[:5] for sid in cut["guests"]] == ["vm:91"]


@pytest.mark.slow
def test_canaries_are_read_before_the_first_of_several_faults_even_after_a_long_baseline(here: Place) -> None:
    blocks, simulator = SITES["san"]
    blocks = blocks | SPARE | {"site": {"name": "few-probes", "probes_per_second": 3}}
    suite = ROOT / "suites" / "storage" / "test_shared_storage.py"
    outcome = whole_run.run(here.inventory(blocks, **simulator), here, "-k", "loss_of_one_path", suites=suite)
    assert outcome.exit_code == 0, outcome.output


@pytest.mark.slow
@pytest.mark.parametrize(("mark", "code"), [("", "production-in-reach"), (", in_a_row=1", "test-incomplete")])
def test_a_fault_is_refused_on_another_node_than_the_emptied_one(here: Place, mark: str, code: str) -> None:
    suite = here.folder / "test_own.py"
    suite.write_text(
        "import pytest\n"
        f"@pytest.mark.destructive(breaks='power-cut'{mark})\n"
        "@pytest.mark.roles('other')\n"
        "def test_wrong_node(victim, nodes, faults):\n"
        "    with faults.power_cut(next(iter(nodes - {victim}))):\n"
        "        pass\n"
    )
    outcome = whole_run.run(here.inventory(SPARE), here, suites=suite)
    assert [one["code"] for one in outcome.test("other-1")["findings"]] == [code]
    assert crashes(outcome.truth) == []


# By day, test_production_once_crashes_no_guest_a_second_time stands for it, with the kept seeds 13 and 929339501.
@pytest.mark.night
@pytest.mark.slow
def test_with_once_each_guest_crashes_once_although_nodes_are_lost_more_often(here: Place) -> None:
    inventory = here.inventory(SPARE | {"production": "once"}, boot_seconds=40)
    outcome = whole_run.run(inventory, here, "--pveha-scope=covering", "-k", "power_loss_of_one or hang_of_one")
    assert outcome.verdict["verdict"] == "accepted (partial, simulated)", outcome.output
    assert crashes(outcome.truth) == list(range(101, 108))


@pytest.mark.slow
def test_an_empty_cluster_proves_the_loss_of_quorum_and_a_restore(here: Place) -> None:
    backup = {"storage": "pbs1", "restore": {"ids": [9000, 9009]}}
    objectives = {"tiers": {"gold": {"rto": "6 min"}}, "restore_rto": "15 min"}
    blocks = SPARE | {"guests": [], "backup": backup, "objectives": objectives}
    outcome = whole_run.run(
        here.inventory(blocks, guests=[], boot_seconds=40), here, "-k", "long_loss or test_restored"
    )
    accepted = {one["id"].partition("::")[2] for one in outcome.verdict["tests"] if one["verdict"] == "accepted"}
    assert outcome.exit_code == 0, outcome.output
    assert accepted >= {"test_long_loss_of_quorum_resets_the_site", "test_restored_beside_itself[vm:9100]"}
    assert outcome.verdict["left"]["differences"] == []


# By day, test_a_failed_migration_brings_the_others_back_before_any_shutdown stands for it, with the kept seed 29.
@pytest.mark.night
@pytest.mark.slow
def test_a_failed_migration_refuses_the_fault(here: Place) -> None:
    inventory = here.inventory(SPARE | WITHOUT_TRIALS, defects=["guest-migration-fails"])
    test = f"{POWER_LOSS}::test_power_loss_of_one_node"
    done = whole_run.ended(inventory, here, "--pveha-node=pve2", suites=test)
    assert "pve2 couldn't be emptied" in done.output
    assert "now: power cut" not in done.output
    assert done.returncode in (1, 6), done.output
    assert (crashes(here.truth), here.open_runs()) == ([], [])
