"""No test waits for a service's members without HA, so each fault does."""

from contextlib import nullcontext

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.handles.connect import probed
from pytest_pveha.handles.guests.guest import ClusteredService
from pytest_pveha.inventory.workload import Probe
from pytest_pveha.observe.state.snapshot import Snapshot
from pytest_pveha.scenario import watch as watching
from tests.support.fake_site import fake_observer


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "was", "refused"), [("false", "running", True), ("true", "running", False), ("false", "stopped", False)]
)
def test_a_fault_waits_for_members_without_ha(program, was, refused, tmp_path, monkeypatch) -> None:
    """One that ran before the test must respond again; one that was stopped isn't missed."""
    monkeypatch.setattr(watching, "MEMBER_BOOTS", 1.0 if refused else 60.0)
    monkeypatch.setattr("pytest_pveha.observe.ha.LASTING", 0.3)
    probes = [Probe.model_validate({"command": {"run": (program,)}})]
    member = probed("vm:111", probes, tmp_path)
    service = ClusteredService(("vm:111", "vm:112"), 1, 30, probed("service:web", probes, tmp_path))
    observer = fake_observer(clock=LiveClock(), guests=(), without_ha=(member,), services=(service,))
    before = Snapshot("lab", True, nodes={}, services={}, guests={"vm:111": f"{was}@n1"}, boot_ids={})
    watch = watching.Watch(observer, "run", before, None)
    try:
        watch.add_services()
        watch._watches_whole_site = True  # as after the test's first fault
        with pytest.raises(PreflightRefused, match="vm:111") if refused else nullcontext():
            watch.await_members()
    finally:
        watch.stop()
