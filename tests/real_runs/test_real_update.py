"""``pveha update`` on Proxmox VE 9.2.11 with Ceph 18.2.7 agrees with the independent probe in ceph/update_truth.txt."""

import re

import pytest

from pytest_pveha.results.report.stored_run import StoredRun
from pytest_pveha.results.report.summary import summarise
from tests.real_runs.test_real_ceph import HERE, moment, verdict

QUICK = "570a4b1d"
"""The quick preset, before the updates."""
BROKEN = "368f5321"
REPAIRED = "87f0c4b3"
"""The first command took the uplink off the guests' bridge. The second repaired that, and ran ``dist-upgrade``."""


def truth(name, pattern):
    """Return the time and the pattern's group for each such line of the probe during that run."""
    start = moment(verdict(name)["started"])
    end = moment(verdict(name)["finished"])
    found = re.findall(rf"(?m)^(\S+) {pattern}", (HERE / "update_truth.txt").read_text())
    return [(moment(f"{at}Z"), value) for at, value in found if start < moment(f"{at}Z") < end]


def test_a_broken_bridge_stops_the_update_at_its_first_node():
    judged = verdict(BROKEN)
    assert judged["verdict"] == "rejected"
    assert [row["state"] for row in judged["updated_nodes"]] == ["waiting", "waiting", "unproven"]


@pytest.mark.slow
def test_no_rto_is_promised_while_ha_can_recover_guests_to_the_failed_node():
    broken, repaired = (verdict(name)["come_back"]["guests"] for name in (BROKEN, REPAIRED))
    assert all(row["doubt"] and row["in_time"] != "yes" for row in broken if row["ha"])
    assert [row["doubt"] for row in repaired if row["guest"] == "vm:101"] == [""]


def test_the_repaired_update_is_accepted_with_its_packages_and_eases_nothing():
    judged = verdict(REPAIRED)
    assert judged["verdict"] == "accepted (partial, test guests)"
    rows = [(row["state"], row["before"]["tree"], row["after"]["tree"]) for row in judged["updated_nodes"]]
    assert rows == [("done", "2.1.0-1", "2.2.1-1")] * 3
    assert not any("level" in note for note in summarise(StoredRun.read(judged)).notes)


@pytest.mark.parametrize("name", [BROKEN, REPAIRED])
def test_only_the_container_restarts_and_its_outage_is_reported(name):
    assert [number for _, number in truth(name, r"guest (\d+) \S+ boot_id")] == ["105"]
    ((_, seconds),) = truth(name, r"guest 105 \S+ back after outage of (\S+)")
    (row,) = (row for row in verdict(name)["downtime"] if row["guest"] == "ct:105")
    assert row["low"] < float(seconds) < row["high"]


@pytest.mark.parametrize(("name", "count"), [(QUICK, 20), (BROKEN, 3), (REPAIRED, 13)])
def test_every_true_stall_is_reported(name, count):
    """A canary writes to few placement groups. Once, a VM waited for 4.2 s where the canary waited for 2.3 s."""
    true = [(end - float(took), end) for end, took in truth(name, r"guest .* write stall of (\S+)")]
    reported = [(moment(row["began"]), row["high"]) for row in verdict(name)["stalls"]]
    assert len(true) == count
    for began, ended in true:
        meanwhile = [seconds for start, seconds in reported if start < ended and began < start + seconds]
        assert max(meanwhile) > ended - began - 2
