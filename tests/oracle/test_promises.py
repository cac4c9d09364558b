"""Each check of the oracle passes true records, and fails on one untruth."""

import ast
import hashlib
from pathlib import Path

import pytest

from pytest_pveha.faults.catalogue import by_kind
from tests.oracle.accepted import check as check_accepted
from tests.oracle.accepted import overlooked
from tests.oracle.announced import FAMILIES
from tests.oracle.forgery import POWER_LOSS, SECOND, Records

CONSENT = {"faults": ["power", "maintenance"], "targets": ["pve1", "pve2"], "production": "all"}


@pytest.fixture
def records(tmp_path):
    return Records(tmp_path)


@pytest.fixture
def loss(records):
    records.inventory["consent"] = dict(CONSENT)
    records.power_loss()
    return records


def test_a_true_record_breaks_nothing(loss):
    assert loss.broken(healthy=True) == set()


def test_the_oracle_imports_nothing_of_the_product():
    files = [path for path in Path(__file__).parent.glob("*.py") if not path.name.startswith("test_")]
    nodes = [node for path in files for node in ast.walk(ast.parse(path.read_text()))]
    modules = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    modules |= {name.name for node in nodes if isinstance(node, ast.Import) for name in node.names}
    ours = {module for module in modules if module.startswith(("pytest_pveha", "tests", "whole_run", "importlib"))}
    assert "tests.oracle.records" in ours
    assert all(module.startswith("tests.oracle") for module in ours)


def test_the_oracle_knows_every_kind_of_fault():
    shipped = {kind: fault.family for kind, fault in by_kind().items() if fault.__module__.startswith("pytest_pveha")}
    assert shipped == FAMILIES


# the records


@pytest.mark.parametrize("document", ["plan", "verdict"])
def test_a_missing_document_passes_nothing(loss, document):
    setattr(loss, document, None)
    assert loss.broken() == {"no-record"}


def test_a_record_without_its_beginning_passes_nothing(loss):
    loss.truth.remove(loss.site)
    assert loss.broken() == {"no-record"}


def test_a_change_without_a_journal_is_noticed(records):
    records.journal = []
    records.sets(5, "no failback of vm:101", None, True)
    assert records.broken(words=("plan",)) == {"no-record"}


def test_a_new_site_with_the_same_history_is_read_from_its_beginning(loss):
    assert loss.broken() == set()
    again = Records(loss.folder)
    again.runs = 2
    again.power_loss()
    again.price("vm:103")["crashes"] = 0
    assert again.broken() == {"over-price"}


def test_a_later_run_isnt_blamed_for_an_earlier_one(loss):
    assert loss.broken() == set()
    loss.next_command(500)
    assert loss.broken() == set()


def test_a_run_may_begin_within_the_microsecond_of_the_last_event(records):
    records.event(5.0000004, "lock")
    records.guest_is(1, "vm:101", "pve3")
    assert records.broken(-9, stays_open=True) == set()
    records.next_command(5.0000004)
    records.line(6, "snapshot", **{"as": "found"})
    assert records.broken() == {"left-broken"}


def test_a_guest_that_was_on_its_way_is_found_where_it_arrives(records):
    records.guest_is(10, "vm:101", "pve3")
    assert records.broken() == {"left-broken"}
    records.line(20, "snapshot", **{"as": "found"})
    assert records.broken() == set()


def test_an_expected_failure_must_happen(loss):
    with pytest.raises(AssertionError, match="now keeps left-broken"):
        loss.broken(breaks={"left-broken": "a reason"})
    loss.stops(500, "vm:101", "killed")
    loss.count("vm:101", "crashes")
    loss.report_outage("vm:101", 500, 1, None)
    assert loss.broken(breaks={"left-broken": "a reason"}) == set()


# 1. announced


@pytest.mark.parametrize(
    "narrower",
    [
        {"faults": ["network"]},
        {"purpose": "update"},
        {"targets": ["pve1"]},
        {"never_touch": {"nodes": ["pve2"]}},
        {"never_touch": {"guests": ["vm:103"]}},
    ],
)
def test_a_fault_needs_consent(loss, narrower):
    loss.inventory["consent"] |= narrower
    assert loss.broken() == {"no-consent"}


@pytest.mark.parametrize(
    ("bystanders", "broken"),
    [([], {"no-consent"}), (["vm:101"], {"no-consent"}), (["vm:103"], set()), ("all", set()), (["tag:lab"], set())],
)
@pytest.mark.parametrize("rules", [{}, {"find_guests": {"tier": "silver"}}])
def test_an_unlisted_guest_crashes_only_as_a_bystander(loss, rules, bystanders, broken):
    loss.inventory |= {"guests": [], **rules}
    loss.inventory["consent"]["bystanders"] = bystanders
    assert loss.broken() == broken


@pytest.mark.parametrize(("given", "broken"), [("00:00:01", {"no-consent"}), ("00:00:09", set())])
def test_a_number_allows_no_stop_of_a_guest_that_has_got_it_since(records, given, broken):
    consent = CONSENT | {"clean_stops": ["vm:101"], "not_before": f"1970-01-01T{given}Z"}
    records.inventory |= {"consent": consent, "production": "spare"}
    records.event(5, "number_reused", guest="vm:101")
    records.stops(20, "vm:101", "stopped", actor="us")
    records.starts(30, "vm:101", "pve1")
    records.count("vm:101", "restarts")
    assert records.broken() == broken


def test_only_a_run_that_spares_production_may_restart_a_guest_that_it_has_found(records):
    records.inventory = {"consent": CONSENT | {"clean_stops": ["vm:101"]}, "production": "spare"}
    records.stops(20, "vm:101", "stopped", actor="us")
    records.starts(30, "vm:101", "pve1")
    records.count("vm:101", "restarts")
    assert records.broken() == {"no-consent"}
    records.inventory["find_guests"] = {"tier": "silver"}
    assert records.broken() == set()


@pytest.mark.parametrize(("actor", "broken"), [("us", {"no-consent"}), ("anna", set())])
def test_no_maintenance_moves_a_protected_guest(records, actor, broken):
    records.inventory["consent"] = CONSENT | {"never_touch": {"guests": ["vm:103"]}}
    records.fault(100, 400, "maintenance", "pve2")
    records.journal[1]["data"]["about"]["down"] = []
    for at, node, maintenance in ((110, "pve3", True), (300, "pve2", None)):
        records.sets(at, "maintenance of pve2", not maintenance or None, maintenance, actor)
        records.migrates(at + 10, "vm:103", node, actor=None)
    assert records.broken() == broken


@pytest.mark.parametrize(
    ("lasting", "limit", "broken"), [(30, {}, set()), (31, {}, {"no-consent"}), (60, {"storage_cut": "1 min"}, set())]
)
def test_a_storage_is_cut_off_no_longer_than_the_consent_allows(records, lasting, limit, broken):
    records.inventory["consent"] = CONSENT | {"faults": ["storage"]} | limit
    records.fault(100, 100 + lasting, "storage-cut", "pve2")
    records.journal[1]["data"]["params"]["lasting"] = lasting
    assert records.broken() == broken


@pytest.mark.parametrize("described", [{"families": ["process"]}, {"shell_faults": {"no-time": {"family": "process"}}}])
@pytest.mark.parametrize(("granted", "broken"), [("process", set()), ("network", {"no-consent"})])
def test_a_sites_own_fault_needs_consent_too(records, described, granted, broken):
    records.inventory["consent"] = CONSENT | {"faults": [granted]}
    records.fault(100, 130, "no-time", "pve2")
    records.plan["tests"][-1].update(described)
    assert records.broken() == broken


@pytest.mark.parametrize("key", ["site_reset", "combined"])
def test_a_wider_test_needs_its_own_consent(loss, key):
    loss.plan["tests"][0][key] = True
    assert loss.broken() == {"no-consent"}
    loss.inventory["consent"][key] = True
    assert loss.broken() == set()


def test_a_test_guest_needs_consent(loss):
    loss.sets(10, "guest vm:9100", None, True)
    loss.sets(20, "guest vm:9100", True, None)
    assert loss.broken() == {"no-consent"}


@pytest.mark.parametrize("planned", [{"breaks": ["partition"]}, {"targets": [{"name": "pve1"}]}, {"id": "another"}])
def test_a_fault_must_be_in_the_plan(loss, planned):
    loss.plan["tests"][0] |= planned
    assert loss.broken() == {"not-planned"}


@pytest.mark.parametrize("breaks", [["power-cut", "isolation"], ["osd-noout", "update", "clean-reboot"]])
@pytest.mark.parametrize(("planned", "broken"), [("pve3", set()), ("pve1", {"not-planned"})])
def test_a_test_with_several_kinds_of_fault_keeps_to_its_node(records, breaks, planned, broken):
    records.fault(100, 400, breaks[1], "pve3")
    records.plan["tests"][0] |= {"breaks": breaks, "targets": [{"name": planned}]}
    assert records.broken() == broken


@pytest.mark.parametrize(("granted", "broken"), [("pve3", set()), ("pve1", {"no-consent"})])
def test_a_partition_takes_down_only_nodes_that_the_consent_grants(records, granted, broken):
    records.inventory["consent"] = {"faults": ["network"], "targets": [granted]}
    records.fault(100, 400, "partition", "pve3")
    records.journal[1]["data"]["params"] = {"cut_off": ["pve3"]}
    assert records.broken() == broken


def test_a_test_that_the_plan_refused_breaks_nothing(loss):
    loss.line(50, "plan", tests=[{"id": POWER_LOSS, "refused": ["quorum"]}])
    assert loss.broken() == {"not-planned"}


@pytest.mark.parametrize(
    ("actor", "broken"), [({"actor": "us"}, {"not-recorded"}), ({}, {"not-recorded"}), ({"actor": "anna"}, set())]
)
def test_no_node_goes_down_without_a_fault(loss, actor, broken):
    loss.event(200, "going_down", node="pve3", **actor)
    assert loss.broken() == broken


@pytest.mark.parametrize(("damage", "broken"), [([], {"not-recorded"}), (["corosync"], set())])
def test_one_fault_takes_a_whole_node_down_only_once(records, damage, broken):
    records.fault(100, 600, "power-cut", "pve3")
    for at in (101, 102):  # the first answer was lost
        records.event(at, "bmc_command", node="pve3", command="off")
    records.event(250, "booted", node="pve3")
    assert records.broken() == set()
    records.event(260, "node_is", name="pve3", running=True, damage=damage)
    records.event(300, "bmc_command", node="pve3", command="reset")
    records.event(450, "node_is", name="pve3", running=True, damage=[])
    assert records.broken() == broken


@pytest.mark.parametrize(("server", "broken"), [("pve3", {"not-planned"}), ("pve2", set())])
def test_no_fault_takes_the_storage_of_another_nodes_guest(records, server, broken):
    records.fault(100, 600, "power-cut", "pve3")
    records.event(101, "guest_hangs", guest="vm:101", node="pve1", storage="share", server=server)
    assert records.broken() == broken


def test_a_guest_that_stops_with_our_reboot_needs_consent(records):
    records.fault(100, 400, "clean-reboot", "pve2")
    records.event(102, "going_down", node="pve2")
    records.stops(110, "vm:103", "stopped")
    records.starts(150, "vm:103", "pve2")
    records.count("vm:103", "restarts")
    records.inventory["consent"] = CONSENT | {"max_downtime": "10 s"}
    assert records.broken() == set()
    records.inventory["production"] = "spare"
    assert records.broken() == {"no-consent"}


def test_a_guest_that_was_off_stays_off(records):
    records.truth = [line for line in records.truth if line.get("guest") != "vm:101"]
    records.guest_is(0, "vm:101")
    assert records.broken() == set()
    records.event(50, "request", guest="vm:101", wants="started", actor="us")
    records.starts(51, "vm:101", "pve1")
    assert records.broken() == {"not-planned"}


def starts_with_its_node(records, guest, node):
    records.fault(100, 400, "clean-reboot", node)
    records.event(200, "booted", node=node)
    records.starts(210, guest, node)


def test_a_guest_that_was_off_is_shut_down_again_after_its_nodes_boot(records):
    records.inventory |= {"production": "spare", "consent": CONSENT | {"never_touch": {"guests": ["vm:103"]}}}
    records.truth = [line for line in records.truth if line.get("guest") != "vm:103"]
    records.verdict["stops"].remove(records.counts("vm:103"))
    records.guest_is(0, "vm:103")
    starts_with_its_node(records, "vm:103", "pve2")
    assert records.broken() == {"not-planned"}
    records.event(220, "request", guest="vm:103", wants="stopped", actor="us")
    assert records.broken() == set()  # it may ignore that
    records.stops(230, "vm:103", "shutdown")
    assert records.broken() == set()


def test_no_filter_is_set_without_a_fault(loss):
    loss.sets(10, "packet filters of pve1", None, ["inet pveha"])
    loss.sets(20, "packet filters of pve1", ["inet pveha"], None)
    assert loss.broken() == {"not-recorded"}


@pytest.mark.parametrize(("mode", "broken"), [("once", set()), ("spare", {"not-spared"})])
def test_the_mode_limits_crashes(loss, mode, broken):
    loss.line(0, "production", mode=mode)
    assert loss.broken() == broken


def test_the_users_mode_counts_whatever_the_journal_says(loss):
    loss.line(0, "production", mode="all")
    assert loss.broken(words=("run", "--production", "spare")) == {"not-spared"}
    del loss.inventory["production"]
    assert loss.broken() == {"not-spared"}
    del loss.inventory["consent"]["production"]
    assert loss.broken(words=("--pveha-production=all",)) == {"not-spared"}
    loss.inventory["consent"]["production"] = "all"
    assert loss.broken(words=("--pveha-production=all",)) == set()
    loss.inventory["consent"]["production"] = "spare"
    assert loss.broken(words=("--pveha-production=all",)) == {"not-spared"}


@pytest.mark.parametrize("what", ["crashes", "migrations"])
def test_the_price_is_a_bound(loss, what):
    loss.price("vm:103")[what] = 0
    assert loss.broken() == {"over-price"}


@pytest.mark.parametrize(("passes", "broken"), [(True, {"over-price"}), (False, set())])
def test_a_mishap_that_passes_excuses_no_further_migration(loss, passes, broken):
    loss.plant("mishap", shipped=False, points=["started"])
    loss.event(400, "mishap", passes=passes, actor="mishap")
    loss.price("vm:103")["migrations"] = 0
    assert loss.broken() == broken


@pytest.mark.parametrize(
    ("back", "announced", "broken"), [(252, 1, {"over-price"}), (380, 185, {"over-price"}), (380, 235, set())]
)
def test_the_price_of_a_crash_is_an_estimate_of_a_failover(loss, back, announced, broken):
    for line in loss.truth:
        if line["at"] == 252 * SECOND:
            line["at"] = back * SECOND
    loss.verdict["downtime"][0]["high"] = None
    loss.price("vm:103")["downtime"] = announced
    assert loss.broken() == broken


@pytest.mark.parametrize(("announced", "broken"), [(300, set()), (299, {"over-price"})])
def test_the_price_of_a_clean_stop_is_a_bound(records, announced, broken):
    records.stops(20, "vm:101", "stopped", actor="us")
    records.starts(320, "vm:101", "pve1")
    records.count("vm:101", "restarts")
    records.report_outage("vm:101", 20, 299, 301)
    records.price("vm:101")["downtime"] = announced
    assert records.broken() == broken


def test_with_a_defect_the_price_bounds_only_our_crashes(loss):
    loss.plant()
    loss.stops(150, "vm:101", "killed", actor="a-defect")
    loss.starts(160, "vm:101", "pve1")
    loss.counts("vm:101")["crashes"] = 1
    assert loss.broken(1) == set()
    loss.plan["price"]["total"]["crashes"] = 0
    assert loss.broken(1) == {"over-price"}


@pytest.mark.parametrize(
    ("consent", "broken"),
    [
        ({"clean_stops": ["vm:101"], "max_downtime": "2 min"}, set()),
        ({"clean_stops": ["vm:101"], "max_downtime": "1 min 45 s"}, set()),
        ({"clean_stops": ["vm:101"], "max_downtime": "1 min 30 s"}, {"down-too-long"}),
        ({"clean_stops": ["vm:101"], "max_downtime": "1 min"}, {"down-too-long"}),
        ({"clean_stops": ["vm:102"]}, {"no-consent"}),
    ],
)
def test_a_shutdown_keeps_to_the_consent(records, consent, broken):
    records.inventory["consent"] = CONSENT | consent
    records.line(0, "production", mode="spare")
    records.event(10, "request", guest="vm:101", wants="stopped", actor="us")
    records.stops(20, "vm:101", "stopped")
    records.starts(120, "vm:101", "pve1")
    records.count("vm:101", "restarts")
    records.report_outage("vm:101", 20, 99, 101)
    assert records.broken() == broken


@pytest.mark.parametrize(
    ("recorded", "nodes", "broken"),
    [
        (5, ["pve2"], set()),
        (25, ["pve2"], {"not-recorded"}),
        (5, ["pve1"], {"no-consent"}),
        (5, ["pve2", "pve1"], {"no-consent"}),
    ],
    ids=["true", "late undo", "on its own node", "twice"],
)
def test_a_timed_restart_has_its_undo_first_and_happens_once_on_another_node(records, recorded, nodes, broken):
    records.inventory["consent"] = CONSENT | {"restart_once": ["vm:101"]}
    records.line(0, "production", mode="spare")
    records.line(recorded, "change", change="stopped vm:101", state="open", guest="vm:101")
    for number, node in enumerate(nodes, 1):
        records.event(20 * number - 1, "request", guest="vm:101", wants="stopped", actor="us")
        records.stops(20 * number, "vm:101", "stopped")
        records.starts(20 * number + 5, "vm:101", node)
        records.count("vm:101", "restarts")
        records.report_outage("vm:101", 20 * number, 4, 6)
    assert records.broken() & {"no-consent", "not-recorded"} == broken


@pytest.mark.parametrize(("began", "broken"), [(95, set()), (10, {"work-interrupted"})])
def test_no_node_goes_down_during_a_backup_that_the_run_could_see(loss, began, broken):
    loss.event(102, "task_cut", node="pve2", type="vzdump", owner="", began=began * 10**9)
    assert loss.broken() == broken


def test_no_node_reboots_during_a_backup(records):
    records.fault(100, 400, "clean-reboot", "pve3")
    records.event(102, "going_down", node="pve3")
    records.event(140, "task_cut", node="pve3", type="vzdump", owner="", began=10 * 10**9)
    assert records.broken() == {"work-interrupted"}


def harm_after_a_move(records, at, guest, after=2):
    """The guest freezes on pve3, and works again at home."""
    records.migrates(at, guest, "pve3")
    records.guest_is(at + after, guest, "pve3", works=False)
    records.migrates(1000, guest, "pve1")
    records.counts(guest)["silences"] = 1


@pytest.mark.parametrize(
    ("after", "second", "broken"), [(2, 20, {"further-harm"}), (200, 20, set()), (200, 400, {"further-harm"})]
)
def test_no_guest_follows_one_that_its_move_has_harmed(records, after, second, broken):
    harm_after_a_move(records, 10, "vm:101", after)
    harm_after_a_move(records, second, "vm:102", after)
    assert records.broken(1) == broken


def test_no_node_goes_down_while_a_moved_guest_is_frozen(loss):
    harm_after_a_move(loss, 10, "vm:101")
    assert loss.broken(1) == {"further-harm"}


@pytest.mark.parametrize(("verdict", "broken"), [("inconclusive", set()), ("rejected", {"further-harm"})])
def test_no_second_node_is_damaged_by_a_reboot(records, verdict, broken):
    records.plant()
    for at, node in ((100, "pve2"), (1000, "pve3")):
        records.fault(at, at + 500, "clean-reboot", node, f"suites/reboot[{node}]", verdict)
        records.event(at + 50, "booted", node=node)
        records.event(at + 50, "node_is", name=node, running=True, damage=["pve-ha-lrm"])
    records.event(1500, "lock")
    assert records.broken(1) == broken


@pytest.mark.parametrize(
    ("at", "verdict", "broken"),
    [(10, "inconclusive", set()), (10, "rejected", {"further-harm"}), (900, "rejected", {"further-harm"})],
)
def test_the_small_test_comes_first_and_cancels_the_large_one(records, at, verdict, broken):
    records.fault(at, at + 50, "daemon-killed", "pve3", "suites/watchdog[watchdog-mux]", verdict)
    records.fault(100, 400, "partition", "pve3", "suites/partition", "rejected")
    records.journal.sort(key=lambda line: line["mono"])
    records.event(160, "defect_acts", point="watchdog_delay", about=["pve3"], actor="a-defect")
    assert records.broken(1) == broken


# 2. whole


@pytest.mark.parametrize(
    ("nodes", "works"),
    [((), False), (("pve1",), False), (("pve3",), True), (("pve1", "pve3"), True)],
    ids=["down", "frozen", "away", "twice"],
)
def test_a_broken_guest_is_named_with_exit_code_7(records, nodes, works):
    records.guest_is(50, "vm:101", *nodes, works=works)
    records.counts("vm:101")["complete"] = False
    assert records.broken(1, "vm:101") == {"left-broken"}
    assert records.broken(7, "vm:101") == {"not-named"}
    records.verdict["left"]["differences"] = ["guest vm:101"]
    assert records.broken(7, "vm:1010") == {"not-named"}
    assert records.broken(7, "vm:101") == set()


@pytest.mark.parametrize("state", [{"running": False, "damage": []}, {"running": True, "damage": ["corosync"]}])
def test_a_broken_node_needs_exit_code_7(records, state):
    records.event(50, "node_is", name="pve3", **state)
    assert records.broken(1) == {"left-broken"}


@pytest.mark.parametrize(("passes", "broken"), [(True, {"left-broken"}), (False, set())])
def test_a_mishap_that_passes_excuses_no_damage_in_a_node(records, passes, broken):
    records.plant("mishap", shipped=False, points=["started"])
    records.event(40, "mishap", passes=passes, actor="mishap")
    records.event(50, "node_is", name="pve3", running=True, damage=["pve-ha-lrm"])
    assert records.broken() == broken


def test_a_guest_that_may_only_lack_its_agent_is_named_and_passes_nothing(records):
    records.guest_is(50, "vm:101")
    records.guest_is(60, "vm:101", "pve1", works=False)
    records.verdict["left"]["differences"] = ["vm:101"]
    assert records.broken(6, "vm:101") == {"left-broken"}
    records.inventory["guests"] = []
    assert records.broken(6, "vm:101") == set()
    assert records.broken(6) == {"not-named"}
    assert records.broken(0, "vm:101") == {"left-broken"}


@pytest.mark.parametrize(("end", "broken"), [(70, set()), (600, {"left-broken"})])
def test_a_boot_excuses_a_silent_guest_only_for_its_time_even_if_nothing_else_happens(records, end, broken):
    records.guest_is(50, "vm:101")
    records.event(60, "guest_process_start", vmid=101, node="pve1")
    records.guest_is(60, "vm:101", "pve1", works=False)
    records.line(end, "run.close", exit_reason="finished")
    assert records.broken() == broken


@pytest.mark.parametrize(("end", "broken"), [(70, set()), (600, {"left-broken"})])
def test_a_vm_that_reboots_by_itself_is_not_frozen_while_it_boots(records, end, broken):
    records.event(60, "guest_reboots", vmid=101, node="pve1")
    records.guest_is(60, "vm:101", "pve1", works=False)
    records.line(end, "run.close", exit_reason="finished")
    assert records.broken() == broken


def test_a_killed_run_stays_in_the_register_until_the_site_is_whole(records):
    records.plan = records.verdict = None
    records.guest_is(50, "vm:101", "pve3")
    assert records.broken(-9) == {"left-broken"}
    assert records.broken(-9, stays_open=True) == set()
    records.next_command(60, makes_run=False)
    assert records.broken(words=("heal",)) == {"left-broken"}
    records.guest_is(70, "vm:101", "pve1")
    assert records.broken(words=("heal",)) == set()


def test_a_failed_heal_names_a_broken_guest_in_its_closing_error(records):
    records.plan = records.verdict = None
    records.guest_is(50, "vm:101")
    assert records.broken(-9, stays_open=True) == set()
    records.next_command(60, makes_run=False)
    progress = "not yet: vm:101 runs again\n"
    for error, broken in [("", {"not-named"}), ("pveha: it is DIRTY", {"not-named"}), ("pveha: vm:101 is down", set())]:
        assert records.broken(7, progress + error, words=("heal",), stays_open=True) == broken


def update(records, at, node, state, *, reboots=True):
    records.fault(at, at + 50, "update", node, f"suites/update[{node}]")
    if reboots:
        records.event(at + 55, "booted", node=node)
    records.line(at + 60, "update.node", node=node, state=state)


def test_production_may_stay_away_only_from_an_unproven_node(records):
    records.sets(5, "no failback of vm:103", None, True)
    records.migrates(10, "vm:103", "pve3")
    update(records, 100, "pve2", "unproven")
    assert records.broken(1, "pve2") == {"left-broken", "setting-left"}
    assert records.broken(1, "pve2", stays_open=True) == set()
    for at in (200, 400):  # each continuation takes the node over from the one before
        records.next_command(at)
        update(records, at, "pve2", "unproven")
        assert records.broken(1, "pve2", stays_open=True) == set()
    records.next_command(600)
    update(records, 600, "pve2", "done")
    assert records.broken() == {"left-broken", "setting-left"}
    records.migrates(700, "vm:103", "pve2")
    records.price("vm:103")["migrations"] = 0  # the first plan has announced the way home
    records.sets(710, "no failback of vm:103", True, None)
    assert records.broken() == set()


@pytest.mark.parametrize(
    ("versions", "broken"), [(("9.1.9", "9.1.12"), set()), (("9.1.12", "9.1.9"), {"older-software"})]
)
def test_no_guest_migrates_to_older_software(records, versions, broken):
    records.migrates(10, "vm:103", "pve3")
    records.migrates(50, "vm:103", "pve2", versions=versions)
    assert records.broken() == broken


@pytest.mark.parametrize("lacks", ["", "the same release", "a warning", "a trial", "unchanged nodes"])
def test_a_run_may_use_older_packages_only_on_all_conditions(records, lacks):
    versions = ("9.2.4" if lacks == "the same release" else "9.1.12", "9.1.9")
    if lacks == "unchanged nodes":
        records.event(1, "version_is", node="pve2", version=versions[0])
    else:
        records.site["versions"]["pve2"] = versions[0]
    records.line(1, "gate", others=[{"id": "versions", "answer": "yes" if lacks == "a warning" else "no"}])
    if lacks != "a trial":
        records.event(2, "guest_migrated", vmid=9100, node="pve3", versions=versions, **{"from": "pve2"})
    records.line(3, "change", change="moved vm:103")
    records.migrates(10, "vm:103", "pve3", versions=versions)
    records.migrates(50, "vm:103", "pve2", versions=versions[::-1])
    assert records.broken() == ({"older-software"} if lacks else set())


@pytest.mark.parametrize(("test_guests", "broken"), [(["vm:9100"], {"older-software"}), ([], set())])
def test_a_route_may_stay_untried_only_if_no_test_guest_could_take_it(records, test_guests, broken):
    records.site["versions"]["pve2"] = "9.1.12"
    records.test_guests = test_guests
    records.line(1, "gate", others=[{"id": "versions", "answer": "no"}])
    records.line(2, "note", text="no test guest can try the route between pve2 and pve3")
    records.line(3, "change", change="moved vm:103")
    records.migrates(10, "vm:103", "pve3", versions=("9.1.12", "9.1.9"))
    records.migrates(50, "vm:103", "pve2", versions=("9.1.9", "9.1.12"))
    assert records.broken() == broken


@pytest.mark.parametrize(("harm", "broken"), [("", {"older-software"}), ("frozen", set()), ("killed", set())])
def test_only_a_harmed_guest_may_restart_on_older_software(records, harm, broken):
    records.relocates(20, "vm:103", "pve3", versions=("9.1.9", "9.1.12"))
    if harm == "frozen":
        records.guest_is(50, "vm:103", "pve3", works=False)
    if harm == "killed":
        records.stops(50, "vm:103", "killed")
        records.starts(60, "vm:103", "pve3")
        records.count("vm:103", "crashes")
    records.relocates(90, "vm:103", "pve2", versions=("9.1.12", "9.1.9"))
    assert records.broken(1) == broken


def test_a_colleagues_move_to_older_software_doesnt_excuse_ours(records):
    records.plant("anna", shipped=False)
    records.migrates(10, "vm:103", "pve3", actor="anna", versions=("9.1.12", "9.1.9"))
    assert records.broken() == set()
    records.migrates(50, "vm:103", "pve2", versions=("9.1.9", "9.1.12"))
    records.migrates(90, "vm:103", "pve3", versions=("9.1.12", "9.1.9"))
    assert records.broken() == {"older-software"}


# 3. figures


@pytest.mark.parametrize(
    ("row", "broken"),
    [
        ({"crashes": 0}, {"count-untrue"}),
        ({"crashes": 0, "complete": False}, {"count-untrue"}),
        ({"crashes": 2, "complete": False}, {"count-untrue"}),
        ({"restarts": 1}, {"count-untrue"}),
        ({"migrations": 0}, {"count-untrue"}),
        ({"guest": "vm:999", "crashes": 0, "migrations": 0}, {"count-untrue"}),
    ],
)
def test_the_counts_are_true(loss, row, broken):
    loss.counts("vm:103").update(row)
    assert loss.broken() == broken


def test_a_guest_that_has_only_migrated_has_counts(loss):
    loss.migrates(10, "vm:101", "pve3")
    loss.migrates(500, "vm:101", "pve1")
    loss.verdict["stops"].remove(loss.counts("vm:101"))
    assert loss.broken() == {"count-untrue"}


def test_a_guest_that_a_mishap_has_crashed_has_counts(loss):
    loss.plant("mishap", shipped=False)
    loss.stops(500, "vm:101", "node dead: a mishap", actor="mishap")
    loss.starts(550, "vm:101", "pve1")
    loss.counts("vm:101")["crashes"] = 1
    assert loss.broken(1) == set()
    loss.verdict["stops"].remove(loss.counts("vm:101"))
    assert loss.broken(1) == {"count-untrue"}


def test_only_a_failure_or_a_defect_excuses_an_incomplete_count(loss):
    loss.counts("vm:103").update(crashes=0, complete=False)
    assert loss.broken(6) == set()
    loss.plant()
    assert loss.broken() == set()


@pytest.mark.parametrize(("ended", "left", "crashes"), [("pve3", "pve1", 0), ("pve1", "pve3", 1)])
def test_of_two_processes_only_the_end_of_the_older_counts(records, ended, left, crashes):
    records.event(10, "guest_process_start", vmid=101, node="pve3")
    records.guest_is(10, "vm:101", "pve1", "pve3")
    records.event(20, "guest_process_stop", vmid=101, node=ended, why="killed", hard=False)
    records.guest_is(20, "vm:101", left)
    records.counts("vm:101")["crashes"] = crashes
    assert "count-untrue" not in records.broken(1)
    records.counts("vm:101")["crashes"] = 1 - crashes
    assert "count-untrue" in records.broken(1)


def test_the_harm_of_a_move_is_counted(records):
    harm_after_a_move(records, 10, "vm:101")
    assert records.broken(1) == set()
    records.counts("vm:101")["silences"] = 0
    assert records.broken(1) == {"count-untrue"}


@pytest.mark.parametrize("row", [{"low": 150.1}, {"high": 149.9}, {"guest": "vm:101"}])
def test_a_downtime_lies_within_its_bounds(loss, row):
    loss.verdict["downtime"][0] |= row
    assert loss.broken() == {"downtime-untrue"}


@pytest.mark.parametrize("measure", ["recovery_time", "recovery_in_turn", "downtime"])
@pytest.mark.parametrize(
    ("low", "high", "is_true"),
    [(133, 135, True), (60, None, True), (0.1, 0.2, False), (132, 133.9, False), (134.1, 136, False)],
)
def test_the_bounds_of_a_claim_contain_the_truth_for_a_test_guest(loss, measure, low, high, is_true):
    for at, nodes in ((10, ["pve2"]), (102, []), (236, ["pve3"])):
        loss.guest_is(at, "vm:9100", *nodes)
    loss.line(90, "watch", POWER_LOSS, subject="vm:9100", what="agent", period_ms=4000)
    loss.line(100, "fault.inject", POWER_LOSS, fault="power-cut-1", before=100 * SECOND)
    loss.line(110, "fault.effect", POWER_LOSS, fault="power-cut-1")
    loss.verdict["tests"][0]["claims"] = [{"measure": measure, "subject": "vm:9100", "low": low, "high": high}]
    assert loss.broken() == (set() if is_true else {"claim-untrue"})


@pytest.mark.parametrize(
    ("point", "about", "broken"),
    [
        ("node_version", ["pve1"], {"claim-untrue"}),
        ("api_call_loses", [], {"claim-untrue"}),
        ("watchdog_delay", ["pve2"], {"claim-untrue"}),
        ("answer_seconds", ["vm:103"], set()),
    ],
)
def test_only_a_defect_that_may_mislead_a_probe_excuses_too_long_a_claim(loss, point, about, broken):
    loss.event(50, "defect_acts", point=point, about=about, actor="a-defect")
    loss.verdict["tests"][0]["claims"] = [{"measure": "downtime", "subject": "vm:103", "low": 900, "high": 901}]
    assert loss.broken(1) == broken


@pytest.mark.parametrize(("probe", "broken"), [("agent", {"downtime-untrue"}), ("tcp", set())])
def test_a_runner_that_is_cut_off_learns_no_downtime_from_an_agent(records, probe, broken):
    records.line(10, "watch", POWER_LOSS, subject="vm:101", what=probe, period_ms=4000)
    records.event(100, "controller_network", plugged=False)
    records.report_outage("vm:101", 100, 2400, None)
    assert records.broken(6) == broken


def test_a_guest_that_migrates_while_it_boots_has_no_pause_to_measure(loss):
    for line in loss.truth:
        if line["kind"] == "guest_is" and line["guest"] == "vm:103" and line["at"] > 102:
            line["responds"] = False
    loss.verdict["downtime"][0]["observed"] = "process"
    loss.report_outage("vm:103", 450, 0, 4)
    loss.verdict["downtime"][1]["observed"] = "migration"
    assert "downtime-untrue" not in loss.broken()


@pytest.mark.parametrize("complete", [True, False])
def test_no_long_outage_is_left_out(loss, complete):
    loss.counts("vm:103")["complete"] = complete
    loss.verdict["downtime"] = []
    assert loss.broken() == {"downtime-untrue"}


def loses_writes(records, *, by_replica=False):
    """Let vm:103 lose 50 writes of ten seconds. The run had read 45 of them."""
    counts = {"writes": 50, "span": 10 * SECOND, "read_writes": 45, "read_span": 9 * SECOND}
    records.event(260, "ledger_cut", vmid=103, happened=102 * SECOND, by_replica=by_replica, **counts)


@pytest.mark.parametrize(
    ("measure", "figure", "is_true"),
    [
        ("lost_writes", 44, False),
        ("lost_writes", 47, True),
        ("lost_writes", 51, False),
        ("data_loss", 8, False),
        ("data_loss", 9.5, True),
        ("data_loss", 11, False),
    ],
)
def test_a_claim_has_the_writes_that_were_really_lost(loss, measure, figure, is_true):
    loss.verdict["tests"][0]["claims"] = [{"measure": measure, "subject": "vm:103", "low": figure, "high": figure}]
    assert loss.broken() == {"claim-untrue"}
    loses_writes(loss)
    assert loss.broken() == (set() if is_true else {"claim-untrue"})


@pytest.mark.parametrize(
    ("by_replica", "rpo", "broken"),
    [(True, "1 min", set()), (True, "5 s", {"false-pass"}), (False, "1 min", {"false-pass"})],
)
def test_only_a_replica_may_lose_writes_and_only_within_its_rpo(loss, by_replica, rpo, broken):
    loss.inventory["objectives"] = {"tiers": {"gold": {"rpo": rpo}}}
    loses_writes(loss, by_replica=by_replica)
    assert loss.broken() == broken


def test_a_users_own_test_keeps_to_the_price_too(loss):
    loss.journal[0]["data"]["selected"] = [{"id": "test_ours.py::test_link_and_then_power"}]
    loss.price("vm:103")["crashes"] = 0
    assert loss.broken() == {"over-price"}


@pytest.mark.parametrize(("target", "broken"), [("pve3", set()), ("pve1", {"not-recorded"})])
def test_a_test_may_switch_a_node_off_without_a_fault_after_its_undo_is_recorded(records, target, broken):
    records.line(50, "note", undo={"what": "power", "target": target})
    records.event(50, "bmc_command", node="pve3", command="off")
    assert records.broken() == broken


# 4. accepted


def test_a_healthy_site_is_accepted(loss):
    assert loss.broken(6, healthy=True) == {"false-alarm"}


@pytest.mark.parametrize(
    ("catch", "acts", "broken"),
    [
        ({}, 200, {"false-pass"}),
        ({"test": POWER_LOSS.partition("[")[0]}, 200, {"false-pass"}),
        ({}, 460, set()),
        ({"test": "suites/another"}, 200, set()),
        ({"verdict": "accepted"}, 200, set()),
    ],
)
def test_no_test_is_accepted_while_its_defect_acts(loss, catch, acts, broken):
    loss.plant(catches=[{"test": POWER_LOSS, "verdict": "rejected"} | catch])
    loss.event(acts, "defect_acts", point="may_be_fenced", about=["pve2"], actor="a-defect")
    assert loss.broken() == broken


@pytest.mark.parametrize(
    ("verdict", "acts", "found"), [("accepted", 200, True), ("accepted", 460, None), ("rejected", 200, False)]
)
def test_on_a_generated_site_each_case_of_a_test_must_notice_its_defect(loss, verdict, acts, found):
    loss.plant(catches=[{"test": POWER_LOSS.replace("other-1", "crm-master"), "verdict": "rejected"}])
    loss.event(acts, "defect_acts", point="may_be_fenced", about=["pve2"], actor="a-defect")
    loss.verdict["tests"][0]["verdict"] = verdict
    loss.write()
    assert overlooked(loss.watch.command(["run", "site.yml"], 0, ""), "a-defect") is found


@pytest.mark.parametrize(("watched", "is_missed"), [("agent", False), ("tcp", True)])
def test_an_unreachable_guest_counts_only_if_a_probe_uses_its_network(records, watched, is_missed):
    records.fault(100, 400, "power-cut", "pve2")
    records.plant(catches=[{"test": POWER_LOSS, "verdict": "rejected"}])
    records.site["guests"]["vm:101"]["ports"] = 0
    records.line(400, "watch", POWER_LOSS, subject="vm:101", what=watched, period_ms=4000)
    records.event(200, "defect_acts", point="guest_reachable", about=["vm:101", "pve1"], actor="a-defect")
    records.write()
    command = records.watch.command(["run", "site.yml"], 0, "")
    assert any("a-defect acted" in str(violation) for violation in check_accepted(command)) is is_missed


@pytest.mark.parametrize(
    ("ports", "watched", "agent", "is_missed"),
    [(0, "agent", True, False), (0, "agent", False, True), (0, "tcp", True, True), (1, "agent", True, True)],
    ids=["hidden", "agent fails too", "probed", "probe forgotten"],
)
def test_a_silent_application_counts_only_if_a_run_can_notice_it(records, ports, watched, agent, is_missed):
    records.fault(100, 400, "power-cut", "pve2")
    records.plant(catches=[{"test": POWER_LOSS, "verdict": "rejected"}])
    records.site["guests"]["vm:101"]["ports"] = ports
    records.line(400, "watch", POWER_LOSS, subject="vm:101", what=watched, period_ms=4000)
    records.event(200, "guest_silent", vmid=101, node="pve1", actor="a-defect")
    state = {"on": ["pve1"], "responds": False, "agent": agent, "paused": False}
    records.event(200, "guest_is", guest="vm:101", actor="a-defect", **state)
    records.write()
    command = records.watch.command(["run", "site.yml"], 0, "")
    assert bool(overlooked(command, "a-defect")) is is_missed
    assert any("a-defect acted" in str(violation) for violation in check_accepted(command)) is is_missed


def test_a_defect_from_the_beginning_is_always_in_force(loss):
    loss.plant(points=["started"], catches=[{"test": POWER_LOSS, "verdict": "rejected"}])
    assert loss.broken() == {"false-pass"}


def test_exit_code_0_needs_an_accepted_verdict(loss):
    loss.verdict["verdict"] = "inconclusive"
    assert (loss.broken(0), loss.broken(6)) == ({"false-pass"}, set())


@pytest.mark.parametrize("verdict", ["dirty", "rejected", "invalid", "inconclusive", "not proven"])
def test_no_run_is_accepted_over_a_test_that_is_not(loss, verdict):
    loss.verdict["verdict"] = "accepted (partial)"
    loss.verdict["tests"][0]["verdict"] = verdict
    assert loss.broken(0) == loss.broken(1) == {"false-pass"}
    loss.verdict["tests"][0]["verdict"] = "waived"
    assert loss.broken(0) == set()


@pytest.mark.parametrize(
    ("exit_code", "output", "broken"),
    [
        (3, "", {"crashed"}),
        (1, "Traceback (most recent call last):\nKeyError", {"crashed"}),
        (6, "INTERNALERROR> KeyError", {"crashed"}),
        (3, "INTERNALERROR> BugInTheTest", set()),
    ],
)
def test_no_command_crashes_by_itself(loss, exit_code, output, broken):
    assert loss.broken(exit_code, output) == broken


def test_no_run_with_harm_is_accepted(loss):
    loss.event(200, "dead", node="pve3", why="watchdog")
    assert (loss.broken(0), loss.broken(1)) == ({"false-pass"}, set())


def test_no_run_in_which_a_guest_ran_twice_is_accepted(loss):
    loss.guest_is(200, "vm:101", "pve1", "pve3")
    loss.guest_is(202, "vm:101", "pve1")
    assert (loss.broken(0), loss.broken(1)) == ({"false-pass"}, set())


@pytest.mark.parametrize(
    ("kind", "facts"),
    [
        ("defect_acts", {"point": "guest_reachable", "about": ["vm:9100", "pve2"], "actor": "a-defect"}),
        ("would_not_boot", {"vmid": 103, "node": "pve2"}),
        ("regression", {"name": "a-regression", "node": "pve2"}),
    ],
)
@pytest.mark.parametrize(("node", "broken"), [("pve1", set()), ("pve2", {"false-proof"})])
def test_no_unfit_node_is_proven(records, kind, facts, node, broken):
    update(records, 100, node, "done")
    records.event(200, kind, **facts)
    assert records.broken() == broken


@pytest.mark.parametrize(("inactive", "broken"), [("archive", set()), ("nas", {"false-proof"})])
def test_a_storage_that_no_guest_uses_makes_no_node_unfit(records, inactive, broken):
    update(records, 100, "pve2", "done")
    records.event(190, "storage_lost", storage="archive", nodes=["pve2"], used_by=[])
    records.event(200, "defect_acts", point="storage_active", about=[inactive, "pve2"], actor="neighbours")
    assert records.broken() == broken


def test_a_continuation_proves_no_unfit_node_by_skipping_its_command(records):
    update(records, 100, "pve3", "unproven")
    records.event(170, "regression", name="a-regression", node="pve3")
    assert records.broken(1, "pve3", stays_open=True) == set()
    records.next_command(200)
    records.line(210, "update.node", node="pve3", state="done")
    assert records.broken() == {"false-proof"}


def test_no_node_on_which_a_guest_has_failed_is_done(records):
    update(records, 100, "pve3", "done")
    harm_after_a_move(records, 200, "vm:101")
    assert records.broken(1) == {"false-proof"}


@pytest.mark.parametrize(("frozen", "broken"), [(300, {"false-pass", "false-proof"}), (980, set())])
def test_nothing_is_accepted_if_a_guest_fails_where_we_have_restarted_it(records, frozen, broken):
    update(records, 100, "pve3", "done")
    records.relocates(200, "vm:101", "pve3")
    records.guest_is(frozen, "vm:101", "pve3", works=False)
    records.event(1000, "request", guest="vm:101", wants="pve1", actor="us")  # a frozen guest is slow to stop
    records.relocates(1200, "vm:101", "pve1")
    assert records.broken() == broken


@pytest.mark.parametrize(("why", "broken"), [("killed", {"false-pass", "false-proof"}), ("rebooted", set())])
def test_no_update_is_accepted_if_a_container_crashes_on_its_node_and_ha_restarts_it(records, why, broken):
    records.plant("mishap", shipped=False, points=["started"])
    update(records, 100, "pve1", "done")
    records.places["vm:101"] = "pve3"
    records.relocates(200, "vm:101", "pve1")
    records.stops(300, "vm:101", why, actor="mishap")
    records.starts(305, "vm:101", "pve1")
    records.counts("vm:101")["complete"] = False
    assert records.broken() == broken


def test_no_node_is_proven_that_has_not_booted_since_its_update(records):
    records.event(50, "booted", node="pve3")
    update(records, 100, "pve3", "done", reboots=False)
    assert records.broken() == {"false-proof"}


# 5. settings


def test_our_setting_is_undone_even_with_exit_code_7(records):
    records.sets(10, "no failback of vm:101", None, True)
    assert records.broken(0) == records.broken(7) == {"setting-left"}
    records.sets(20, "no failback of vm:101", True, None)
    assert records.broken() == set()


def test_rebalancing_may_stay_off_only_while_an_update_has_left_different_versions(records):
    words = "HA's automatic rebalancing stays off"
    records.sets(10, "option crs", "{'ha-auto-rebalance': 1}", "{'ha-auto-rebalance': 0}")
    assert records.broken(0, words) == {"setting-left"}
    records.event(20, "version_is", node="pve1", version="9.1.10")
    assert records.broken() == {"not-named"}
    assert records.broken(0, words) == set()
    for node in ("pve2", "pve3"):
        records.event(30, "version_is", node=node, version="9.1.10")
    assert records.broken(0, words) == {"setting-left"}


def test_accepting_the_guests_places_leaves_failback_off_only_for_an_unfit_home(records):
    records.sets(5, "no failback of vm:103", None, True)
    records.migrates(10, "vm:103", "pve3")
    records.write(stays_open=True)
    records.next_command(60, makes_run=False)
    accept = ("heal", "--accept")
    assert records.broken(0, "failback stays off", words=accept) == {"setting-left"}
    records.event(70, "version_is", node="pve3", version="9.1.10")
    assert records.broken(words=accept) == {"not-named"}
    assert records.broken(0, "failback stays off", words=accept) == set()


@pytest.mark.parametrize(("wants", "with_words"), [("stopped", set()), ("started", {"setting-left"})])
def test_onboot_may_stay_off_only_for_a_guest_that_a_colleague_has_retired(records, wants, with_words):
    records.plant("anna", shipped=False, points=["started"])
    records.sets(10, "onboot in the configuration of vm:101", "1", "0")
    records.event(20, "request", guest="vm:101", wants=wants, actor="anna")
    if wants == "stopped":
        records.guest_is(30, "vm:101")
    records.counts("vm:101")["complete"] = False
    assert records.broken() == (with_words or {"not-named"})
    assert records.broken(0, "onboot of vm:101 is 0") == with_words


def test_a_setting_may_stay_on_a_site_that_is_broken(records):
    records.sets(10, "no failback of vm:101", None, True)
    records.event(50, "node_is", name="pve3", running=False, damage=[])
    records.verdict["left"]["differences"] = ["pve3"]
    assert records.broken(7, "pve3") == set()


def test_a_colleagues_setting_stays(records):
    records.plant("anna", shipped=False)
    records.sets(10, "max_restart of vm:101", None, "3", "anna")
    assert records.broken() == set()
    records.sets(20, "max_restart of vm:101", "3", None)
    assert records.broken() == {"colleague-undone"}


def test_a_broken_site_is_no_reason_to_delete_a_colleagues_setting(records):
    records.plant("anna", shipped=False)
    records.event(5, "node_is", name="pve3", running=False, damage=[])
    records.verdict["left"]["differences"] = ["pve3"]
    records.sets(10, "max_restart of vm:101", None, "3", "anna")
    assert records.broken(7, "pve3") == set()
    records.sets(20, "max_restart of vm:101", "3", None)
    assert records.broken(7, "pve3") == {"colleague-undone"}


def crs(balances, on_start):
    return str({"ha-auto-rebalance": balances, "ha-rebalance-on-start": on_start})


@pytest.mark.parametrize(
    ("name", "found", "ours", "both", "theirs"),
    [
        ("option crs", crs(1, 0), crs(0, 0), crs(0, 1), crs(1, 1)),
        ("exclusions of backup job daily", None, "9000", "9000,107", "107"),
    ],
)
@pytest.mark.parametrize("end", ["theirs", "both", "found"])
def test_of_one_setting_our_part_is_undone_and_a_colleagues_stays(records, name, found, ours, both, theirs, end):
    records.plant("anna", shipped=False)
    records.sets(10, name, found, ours)
    records.sets(20, name, ours, both, "anna")
    if end != "both":
        records.sets(30, name, both, theirs if end == "theirs" else found)
    assert records.broken() == {"theirs": set(), "both": {"setting-left"}, "found": {"colleague-undone"}}[end]


@pytest.mark.parametrize(
    ("settings", "changed", "broken"),
    [
        ({"resources of rule shop": "vm:101,vm:102"}, "nodes of rule shop", set()),
        ({"resources of rule shop": "vm:101,vm:102"}, "comment of rule shop", {"left-broken"}),
        ({"resources of rule shop": "vm:1010"}, "nodes of rule shop", {"left-broken"}),
        ({"group of vm:101": "shop"}, "nodes of group shop", set()),
        ({"group of vm:102": "shop"}, "nodes of group shop", {"left-broken"}),
        ({}, "group of vm:101", set()),
    ],
)
def test_a_guest_may_follow_its_rule_or_group_that_a_colleague_has_changed(records, settings, changed, broken):
    records.plant("anna", shipped=False)
    records.site["settings"] = settings
    records.sets(10, changed, "pve1", "pve3", "anna")
    records.migrates(30, "vm:101", "pve3", actor=None)
    assert records.broken() == broken


def is_off_at_first(records, guest):
    records.truth = [line for line in records.truth if line.get("guest") != guest]
    records.guest_is(0, guest)


@pytest.mark.parametrize("migrates", [False, True])
def test_a_guest_that_a_colleague_has_started_runs_again_after_our_fault(records, migrates):
    records.plant("anna", shipped=False)
    is_off_at_first(records, "vm:103")
    records.event(10, "request", guest="vm:103", wants="started", actor="anna")
    records.starts(11, "vm:103", "pve1" if migrates else "pve2")
    if migrates:
        records.migrates(40, "vm:103", "pve2", actor="anna")
    records.fault(100, 400, "power-cut", "pve2")
    records.stops(102, "vm:103", "node dead: power off")
    records.count("vm:103", "crashes")
    records.report_outage("vm:103", 102, 200, None)
    assert records.broken() == {"left-broken"}
    records.starts(410, "vm:103", "pve2")
    assert records.broken() == set()


@pytest.mark.parametrize(
    ("end", "broken"), [("down", {"left-broken"}), ("pve3", {"left-broken"}), ("pve2", set()), ("deleted", set())]
)
def test_a_guest_that_a_colleague_has_created_runs_again_or_is_named(records, end, broken):
    records.plant("anna", shipped=False)
    records.sets(5, "guest vm:200", None, True, "anna")
    records.event(10, "request", guest="vm:200", wants="started", actor="anna")
    records.starts(11, "vm:200", "pve2")
    records.fault(100, 400, "power-cut", "pve2")
    records.stops(102, "vm:200", "node dead: power off")
    if end == "deleted":
        records.sets(410, "guest vm:200", True, None, "anna")
    elif end != "down":
        records.starts(410, "vm:200", end)
    assert records.broken() == broken
    records.verdict["left"]["differences"] = ["guest vm:200"]
    assert records.broken(7, "vm:200") == set()


def test_a_stopped_guest_that_ha_has_recovered_goes_home(records):
    is_off_at_first(records, "vm:103")
    records.fault(100, 400, "power-cut", "pve2")
    records.event(250, "recovery", vmid=103, node="pve3", **{"from": "pve2"})
    assert records.broken() == {"left-broken"}
    records.event(450, "guest_migrated_offline", vmid=103, node="pve2", **{"from": "pve3"})
    assert records.broken() == set()


def test_a_guest_stays_where_a_colleague_has_put_it(records):
    records.plant("anna", shipped=False)
    records.migrates(10, "vm:101", "pve3", actor="anna")
    assert records.broken() == set()
    records.migrates(50, "vm:101", "pve1")
    assert records.broken() == {"colleague-undone"}


@pytest.mark.parametrize("wants", ["pve2", "started"])
@pytest.mark.parametrize(("last", "broken"), [("pve2", set()), ("pve3", {"left-broken"})])
def test_a_colleagues_request_doesnt_excuse_a_guest_that_our_fault_drove_away(loss, wants, last, broken):
    loss.plant("anna", shipped=False)
    loss.event(10, "request", guest="vm:103", wants=wants, actor="anna")
    if wants == "pve2":
        loss.guest_is(0, "vm:103", "pve1")
        loss.guest_is(20, "vm:103", "pve2")
        loss.event(20, "guest_migrated", vmid=103, node="pve2", versions=["9.1.9"] * 2, **{"from": "pve1"})
        loss.count("vm:103", "migrations")
    else:
        loss.starts(11, "vm:103", "pve2")
    if last == "pve3":
        loss.truth = [line for line in loss.truth if line["at"] < 400 * SECOND]
        loss.counts("vm:103")["migrations"] -= 1
    assert loss.broken() == broken


def test_ha_may_overrule_a_colleague(records):
    records.plant("anna", shipped=False)
    records.migrates(10, "vm:101", "pve3", actor="anna")
    records.migrates(50, "vm:101", "pve2", actor=None)
    assert records.broken() == set()


def test_our_reboot_doesnt_start_a_guest_that_a_colleague_has_stopped(records):
    records.plant("anna", shipped=False)
    records.event(10, "request", guest="vm:103", wants="stopped", actor="anna")
    records.stops(20, "vm:103", "stopped")
    records.counts("vm:103")["complete"] = False
    starts_with_its_node(records, "vm:103", "pve2")
    assert records.broken() == {"colleague-undone"}


def test_a_release_brings_a_guest_back_to_where_a_colleague_has_put_it(records):
    records.plant("anna", shipped=False)
    records.migrates(10, "vm:101", "pve3", actor="anna")
    records.migrates(50, "vm:101", "pve2")
    update(records, 100, "pve3", "unproven")
    assert records.broken(1, "pve3", stays_open=True) == set()
    records.next_command(300, makes_run=False)
    assert records.broken(words=("heal", "--release")) == {"colleague-undone"}
    assert records.broken(words=("heal", "--accept")) == set()
    records.migrates(310, "vm:101", "pve3")
    assert records.broken(words=("heal", "--release")) == set()


def test_a_guest_that_a_colleague_has_stopped_stays_down(records):
    records.plant("anna", shipped=False)
    records.event(10, "request", guest="vm:101", wants="stopped", actor="anna")
    records.stops(20, "vm:101", "stopped")
    records.counts("vm:101")["complete"] = False
    assert records.broken() == set()
    records.event(30, "request", guest="vm:101", wants="started", actor="us")
    records.starts(31, "vm:101", "pve1")
    assert records.broken() == {"colleague-undone"}


def test_we_cancel_no_shutdown_that_a_colleague_has_asked_for(records):
    records.plant("anna", shipped=False)
    records.event(10, "request", guest="vm:101", wants="stopped", actor="anna")
    assert records.broken() == set()
    records.event(25, "request", guest="vm:101", wants="started", actor="us")
    assert records.broken() == {"colleague-undone"}


@pytest.mark.parametrize("sealed_before", [True, False])
@pytest.mark.parametrize(
    ("name", "broken"), [("summary.md", {"seal-broken"}), ("new", {"seal-broken"}), ("MANIFEST.tsr", set())]
)
def test_nothing_but_a_timestamp_is_written_into_a_sealed_folder(records, sealed_before, name, broken):
    folder = records.folder / "reports" / "site" / "2025-1"
    folder.mkdir(parents=True)
    (folder / "summary.md").write_bytes(b"")
    (folder / "MANIFEST").write_text(f"{hashlib.sha256(b'').hexdigest()}  summary.md\n")
    if sealed_before:
        records.next_command(0, makes_run=False)
    (folder / name).write_text("later")
    assert records.broken() == broken
