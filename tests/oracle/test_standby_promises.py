"""The oracle notices each untruth in the records of a standby's drill."""

import pytest

from tests.oracle.forgery import Records

DRILL = "suites/backup/test_standby.py::test_tier_taken_over[all]"
ARCHIVES = {
    "vm:201": "offsite:backup/vm/201/1969-12-31T23:00:00Z",
    "vm:202": "offsite:backup/vzdump-qemu-202-1969_12_31-22_00_00.vma.zst",
}
CLAIMS = {
    ("takeover_time", "vm:201"): 52,
    ("takeover_time", "vm:202"): 104,
    ("worst_loss", "vm:201"): 3699,
    ("worst_loss", "vm:202"): 7399,
}


def drilled(folder, archives=ARCHIVES, claims=CLAIMS):
    """Return the records of a drill in which each copy responds after 50 s, and stops after 60 s."""
    records = Records(folder)
    records.inventory = {
        "backup": {"storage": "offsite"},
        "standby": {"guests": {guest: {"tier": "gold"} for guest in ARCHIVES}},
    }
    records.line(98, "test.open", DRILL)
    for at, archive in zip((100, 200), archives.values(), strict=False):
        records.event(at, "restore_begins", vmid=9000, node="pve1", archive=archive)
        records.guest_is(at + 30, "vm:9000", "pve1", works=False)
        records.guest_is(at + 50, "vm:9000", "pve1")
        records.guest_is(at + 60, "vm:9000")
    records.line(300, "test.close", DRILL)
    rows = [{"measure": key[0], "subject": key[1], "low": said, "high": said + 1} for key, said in claims.items()]
    records.verdict["tests"].append({"id": DRILL, "verdict": "accepted", "findings": [], "claims": rows})
    records.verdict["tests"][-1]["takeovers"] = [{"guest": guest} for guest in ARCHIVES]
    return records


def test_a_true_drill_breaks_no_promise(tmp_path):
    assert drilled(tmp_path).broken() == set()


@pytest.mark.parametrize(
    "untrue",
    [
        {("takeover_time", "vm:201"): 31},  # only until its process started
        {("takeover_time", "vm:202"): 52},  # without the guest before it
        {("worst_loss", "vm:202"): 3699},
    ],
)
def test_an_untrue_figure_is_noticed(tmp_path, untrue):
    assert drilled(tmp_path, claims=CLAIMS | untrue).broken() == {"claim-untrue"}


@pytest.mark.parametrize(
    ("network", "granted", "broken"),
    [
        ("closed", ["closed-network"], set()),
        ("closed", [], {"no-consent"}),
        ("closed", ["copy-network"], {"no-consent"}),
        ("real", ["closed-network"], {"not-planned"}),
    ],
)
def test_a_copy_is_only_on_a_closed_network_and_only_with_consent(tmp_path, network, granted, broken):
    records = drilled(tmp_path)
    records.inventory["consent"] = {"faults": ["restore", *granted], "targets": "all"}
    records.event(270, "copy_plugged", vmid=9000, nics={"net0": network})
    assert records.broken() == broken


def test_a_backup_from_another_storage_proves_nothing(tmp_path):
    local = {"vm:201": ARCHIVES["vm:201"].replace("offsite", "pbs1")}
    assert drilled(tmp_path, ARCHIVES | local).broken() == {"false-pass"}


def test_a_tier_needs_all_its_guests(tmp_path):
    assert drilled(tmp_path, {"vm:201": ARCHIVES["vm:201"]}, {}).broken() == {"false-pass"}


def test_each_guest_needs_the_consent(tmp_path):
    records = drilled(tmp_path)
    records.inventory["consent"] = {"faults": ["restore"], "targets": ["vm:201"]}
    assert records.broken() == {"no-consent"}
