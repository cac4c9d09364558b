"""An acceptance on three nodes of Proxmox VE 9.2.11 with Ceph 18.2.7, which was killed while it emptied the last node.

``pveha heal`` has closed the journal. ceph/75cec951_truth.txt has each node's power, and the silences that a ping from
another machine saw twice a second. vm:102 has no backup, and vm:104 has a USB device.
"""

import re

import pytest

from tests.real_runs.test_real_ceph import HERE, moment, verdict

pytestmark = pytest.mark.slow

RUN = "75cec951"
TRUTH = (HERE / f"{RUN}_truth.txt").read_text()


def test_the_finished_tests_count_and_the_one_that_was_cut_off_does_not():
    tests = [test for test in verdict(RUN)["tests"] if "::" in test["id"] and test["verdict"] != "not applicable"]
    assert [test["verdict"] for test in tests] == ["accepted"] * 12 + ["not proven"] * 4
    assert verdict(RUN)["nodes"] == {"pve1": "not proven", "pve2": "accepted", "pve3": "accepted"}


def test_only_the_announced_guests_went_down_and_when_the_ping_saw_it():
    true = {guest: float(at) for at, guest in re.findall(r"(\S+) (\S+) silent", TRUTH)}
    rows = [row for row in verdict(RUN)["downtime"] if row["low"] and not row["guest"].startswith("vm:91")]
    assert [row["guest"] for row in rows] == list(true) == ["vm:102", "vm:104"]
    for row in rows:
        assert moment(row["began"]) == pytest.approx(true[row["guest"]], abs=2)


def test_a_restart_times_the_boot_of_a_vm_without_a_backup():
    silent_for = float(re.search(r"vm:102 responds .* after (\S+) s", TRUTH)[1])
    (outage,) = (row for row in verdict(RUN)["downtime"] if row["guest"] == "vm:102" and row["low"])
    (guest,) = (row for row in verdict(RUN)["come_back"]["guests"] if row["guest"] == "vm:102")
    assert outage["low"] < silent_for < outage["high"]
    assert (guest["boot"]["by"], guest["boot"]["nodes"]) == ("restart", ["pve3"])
    assert guest["boot"]["high"] < silent_for


def test_the_outage_of_a_vm_that_cannot_move_includes_its_boot():
    silent_for = float(re.search(r"vm:104 responds .* after (\S+) s", TRUTH)[1])
    (outage,) = (row for row in verdict(RUN)["downtime"] if row["guest"] == "vm:104")
    assert silent_for - 15 < outage["low"] < silent_for < outage["high"]
