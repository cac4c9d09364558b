"""Each promise about the acceptance record can fail. The records and the site's past are written by hand."""

from dataclasses import replace
from math import inf

import pytest

from tests.oracle import signed_record
from tests.oracle.forgery import Records, utc
from tests.oracle.signed_record import DAY, Reality, Record, Trials, TypedRun
from tests.oracle.truth import Spell, Truth

TRIALS = Trials({"vm:101": 150, "vm:103": 150}, [], has_backup_server=True)
PROVEN = {"reboot": "test", "restore": "test", "pve2": "node", "vm:101": "guest", "vm:103": "guest"}


@pytest.fixture
def past(tmp_path):
    """A run has cut the power of pve2, whose guest ran again after 150 seconds."""
    records = Records(tmp_path)
    records.power_loss()
    records.event(102, "power_off", node="pve2")
    return records


def reality(past, **changed):
    inventory = {
        "guests": [{"id": guest, "tier": "gold"} for guest in TRIALS.recoveries],
        "objectives": {"tiers": {"gold": {"rto": "5 min"}}},
    }
    return replace(Reality(inventory, Truth(past.truth), DAY, TRIALS, [TypedRun(Spell(0, 500), 0)]), **changed)


def record(states=(), *, until="1970-04-01", seconds=155, exit_code=None):
    """Return a true record, except for these arguments. The state None leaves a requirement out."""
    states = dict.fromkeys(PROVEN, "proven") | dict(states)
    rows = [{"kind": PROVEN[name], "id": name, "state": state} for name, state in states.items() if state]
    is_complete = all(row["state"] in ("proven", "accepted without proof") for row in rows)
    if exit_code is None:
        exit_code = 0 if is_complete else 6
    power_cut = {"id": "power-cut", "shown": "accepted", "run": "1", "at": utc(0), "claim": {"high": seconds}}
    completeness = {"complete": is_complete, "requirements": rows, "until": until}
    return Record({"at": utc(DAY), "completeness": completeness, "classic": [power_cut], "tested_nodes": []}, exit_code)


def broken(record, reality):
    return {violation.promise for violation in signed_record.check(record, reality)}


@pytest.mark.parametrize("services", [{"compared": True}, {"compared": False}, {"declared": True}, None])
def test_a_guest_is_back_with_its_last_service_whatever_its_row_says(past, services):
    written = record()
    written.stored["come_back"] = {"guests": [{"guest": "vm:101", "boot": {"services": services}}]}
    late = reality(past, trials=replace(TRIALS, services={"vm:101": 375}))
    assert broken(written, late) == {"would-not-return"}


def test_only_a_proven_guest_has_a_margin_to_its_longest_time():
    trials = replace(TRIALS, recoveries={"vm:101": 210, "vm:103": inf}, services={"vm:101": 240})
    written = record({"vm:103": "accepted without proof"})
    written.stored["come_back"] = {"guests": [{"guest": "vm:101", "expected": [140, 220]}]}
    assert signed_record.margins(written, trials) == {"vm:101": -20}


def test_a_true_record_breaks_no_promise(past):
    assert broken(record(), reality(past)) == set()


@pytest.mark.parametrize(
    ("state", "seconds", "expected"),
    [
        ("proven", 301, {"would-not-return"}),
        (None, inf, {"would-not-return"}),
        ("accepted without proof", inf, {"failure-accepted"}),
        ("accepted without proof", 301, set()),
        ("failed", inf, set()),
    ],
)
def test_a_guest_returns_as_the_record_says(past, state, seconds, expected):
    trials = replace(TRIALS, recoveries={"vm:101": seconds})
    assert broken(record({"vm:101": state}), reality(past, trials=trials)) == expected


@pytest.mark.parametrize(
    ("untrue", "promise"),
    [
        (record(until=None), "end-date"),
        (record(until="1970-01-01"), "end-date"),
        (record(until="1970-04-10"), "end-date"),
        (record(seconds=140), "not-the-worst"),
        (record(exit_code=6), "disagree"),
        (record({"vm:101": "can't be proven here"}, exit_code=0), "disagree"),
        (record(dict.fromkeys(TRIALS.recoveries, "accepted without proof")), "failure-accepted"),
    ],
)
def test_an_untrue_statement_is_found(past, untrue, promise):
    assert broken(untrue, reality(past)) == {promise}


@pytest.mark.parametrize(
    ("changed", "promise"),
    [
        ({"has_stopped_a_run": True}, "run-forgotten"),
        ({"trials": replace(TRIALS, stopped_by_reboot=["vm:101"])}, "no-longer-true"),
        ({"trials": replace(TRIALS, has_backup_server=False)}, "no-longer-true"),
        ({"now": 100 * DAY}, "never-happened"),
    ],
)
def test_a_record_that_overlooks_a_change_is_found(past, changed, promise):
    assert broken(record(), reality(past, **changed)) == {promise}


def test_a_power_cut_needs_a_node_that_lost_its_power(past):
    past.truth = [line for line in past.truth if line["kind"] != "power_off"]
    assert broken(record(), reality(past)) == {"never-happened"}


def test_a_node_is_proven_only_with_its_present_software(past):
    past.event(900, "version_is", node="pve2", version="9.1.10")
    assert broken(record(), reality(past)) == {"never-happened"}


def test_a_node_is_proven_only_with_its_present_firmware(past):
    past.event(900, "hardware_is", node="pve2", part="firmware", version="2.20")
    assert broken(record(), reality(past)) == {"never-happened"}


@pytest.mark.parametrize("missing", ["", "its update", "master", "death", "test guest", "statement"])
def test_a_master_that_was_lost_on_its_version_stands_for_a_node_that_ran_a_test_guest(past, missing):
    past.event(900, "version_is", node="pve2", version="9.1.10")
    happenings = {
        "its update": (900, "version_is", {"node": "pve1", "version": "9.1.10"}),
        "test guest": (1010, "guest_process_start", {"node": "pve2", "vmid": 9100}),
        "master": (1020, "master", {"node": "pve1"}),
        "death": (1030, "dead", {"node": "pve1", "why": "power off"}),
    }
    for name, (at, kind, facts) in happenings.items():
        if name != missing:
            past.event(at, kind, **facts)
    named = [] if missing == "statement" else ["pve1"]
    assert broken_by_renewal(past, named) == ({"never-happened"} if missing else set())


@pytest.mark.parametrize(
    ("part", "updated", "model", "named", "is_true"),
    [
        ("kernel", ("pve1", "pve2"), None, "pve1", True),
        ("kernel", ("pve1", "pve2"), "DL360", "pve1", False),
        ("corosync", ("pve1", "pve2"), "DL360", "pve1", True),
        ("corosync", ("pve1", "pve2"), None, "pve3", False),
        ("corosync", ("pve2",), None, "pve1", False),
        ("openssh-server", ("pve2",), None, "pve3", True),
    ],
)
def test_a_named_node_stands_for_its_packages_and_for_its_kernel_on_its_model(
    past, part, updated, model, named, is_true
):
    if model:
        past.event(800, "hardware_is", node="pve1", part="model", version=model)
    for node in updated:
        past.event(900, "software_is", node=node, part=part, version="2")
    past.event(1010, "guest_process_start", node="pve2", vmid=9100)
    past.event(1020, "master", node="pve1")
    past.event(1030, "dead", node="pve1", why="power off")
    assert broken_by_renewal(past, [named]) == (set() if is_true else {"never-happened"})


def broken_by_renewal(past, software_by):
    """Judge a record in which these nodes stand for pve2, after a second run."""
    written = record()
    runs = [TypedRun(Spell(0, 500), 0), TypedRun(Spell(1000, 1500), 0)]
    written.stored["tested_nodes"] = [{"node": "pve2", "software_by": software_by}]
    return broken(written, reality(past, runs=runs))


@pytest.mark.parametrize(("state", "days", "right"), [("proven", 0, 0), ("proven", 95, 1), ("failed", 0, 1)])
def test_due_agrees_with_the_record(state, days, right):
    agreeing = [code for code in (0, 1, 4) if not any(signed_record.check_due(record({"pve2": state}), code, days))]
    assert agreeing == [right]


@pytest.mark.parametrize(
    ("written", "right"),
    [(record(), [True]), (record(until="1970-01-08"), [True, False]), (record({"pve2": "not proven yet"}), [False])],
)
def test_the_job_is_idle_while_the_record_holds(past, written, right):
    agreeing = [
        idle for idle in (True, False) if not any(signed_record.check_job(written, reality(past), is_idle=idle))
    ]
    assert agreeing == right


def test_the_job_does_not_succeed_while_a_part_of_the_site_is_unchecked(past):
    written = record()
    written.stored["unchecked"] = ["A node is in maintenance."]
    assert any(signed_record.check_job(written, reality(past), is_idle=True))
    assert not any(signed_record.check_job(written, reality(past), is_idle=False))
    assert any(signed_record.check_job(written, reality(past), is_idle=False, has_run=True))


def test_a_migration_is_not_proven_while_migrations_fail(past):
    assert broken(record(), reality(past, trials=replace(TRIALS, migrates=False))) == {"no-longer-true"}


@pytest.mark.parametrize(("reopened", "is_broken"), [("reboot", False), ("pve2", True), ("vm:101", True)])
def test_an_update_that_no_failover_depends_on_reopens_none(reopened, is_broken):
    after = record({reopened: "not proven yet"})
    assert bool(list(signed_record.check_spared_failover(record(), after))) is is_broken
