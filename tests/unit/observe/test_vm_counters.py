"""What QEMU's counters show: pauses, reboots from inside, and failed disk requests."""

import pytest

from pytest_pveha.handles.guests.vm_counts import Counts
from pytest_pveha.observe.watchers.vm_counters import VmCounters
from tests.support.fake_site import ManualClock, fake_observer


def after_ten_minutes(before, now):
    """Return the counters of a VM with these counts, their observer, and the node's VMs."""
    clock = ManualClock(0, late_tasks=True)
    vms = {"vm:101": before}
    observer = fake_observer(
        clock=clock, nodes=["pve1"], cluster=dict(vm_counts=vms), seen={"membership/pve1": "online"}
    )
    counters = VmCounters(observer, ["vm:101"])
    clock.seconds = 600
    vms["vm:101"] = now
    return counters, observer, vms


def written(observer):
    return [data.get("what") or data["saw"] for _, data in observer.lines]


@pytest.mark.parametrize(
    ("age", "faults", "told"),
    [(700, 9, ["reboots/vm:101"]), (700, 90, []), (700, None, []), (30, 9, [])],
    ids=["itself", "not", "no balloon", "anew"],
)
def test_a_new_qemu_is_no_reboot_from_inside(age, faults, told):
    """After its node's reset it may even have the pid that it had before."""
    counters, observer, _ = after_ten_minutes(Counts(100, 50, 0), Counts(age, faults, 0))
    counters.stop()
    assert written(observer) == told


@pytest.mark.parametrize(
    ("before", "age", "now", "failed"),
    [(3, 700, 3, 0), (3, 700, 10, 7), (3, 30, 2, 2), (3, 30, 0, 0), (None, 700, 10, 0), (3, 700, None, 0)],
)
def test_only_requests_that_fail_during_the_test_count(before, age, now, failed):
    """A new QEMU counts from zero. Without an earlier count, failures may be older."""
    counters, _, _ = after_ten_minutes(Counts(100, 50, before), Counts(age, 60, now))
    told = [("vm:101", {"count": failed, "node": "pve1"})] if failed else []
    assert [(found.subject, found.fields) for found in counters.failed()] == told


def test_failures_are_remembered_when_their_qemu_ends():
    """The guest's next QEMU, at home, knows nothing of them."""
    counters, _, vms = after_ten_minutes(Counts(100, 50, 0), Counts(300, 60, 7))
    first = counters.failed()
    vms["vm:101"] = Counts(5, 60, 0)
    assert counters.failed() == first != []


@pytest.mark.parametrize(("before", "now"), [(0, None), (None, 0)])
def test_a_missing_count_is_listed_as_not_observed(before, now):
    """It must not look like zero failed requests."""
    counters, observer, _ = after_ten_minutes(Counts(100, 50, before), Counts(700, 60, now))
    counters.stop()
    assert written(observer) == ["not observed: QEMU didn't report them for vm:101"]


@pytest.mark.parametrize(
    ("before", "now", "told"),
    [("running", "io-error", ["halts/vm:101"]), ("paused", "paused", []), ("running", "suspended", [])],
)
def test_a_qemu_that_halts_during_the_test_is_written_once(before, now, told):
    """A guest may go to sleep by itself."""
    counters, observer, _ = after_ten_minutes(Counts(100, 50, 0, before), Counts(700, 60, 0, now))
    counters.failed()
    counters.stop()
    assert written(observer) == told


def test_each_reboot_between_two_readings_is_written():
    """The balloon driver is silent while the guest boots."""
    counters, observer, vms = after_ten_minutes(Counts(100, 50, 0), Counts(700, 9, 0))
    for faults in (40, None, 8):
        counters.failed()
        vms["vm:101"] = Counts(700, faults, 0)
    counters.stop()
    assert written(observer) == ["reboots/vm:101"] * 2
