"""The nodes undo a fault five minutes after the test machine's last sign, and never while a healthy run needs it."""

from contextlib import AbstractContextManager
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import DeadManFired, PreflightRefused, SiteError
from pytest_pveha.faults.crash import KernelCrash
from pytest_pveha.faults.fault import Fault
from pytest_pveha.faults.network import Partition
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heartbeat import LOST_AFTER, RENEWAL
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.faults.shutdown import CleanPowerOff
from pytest_pveha.observe.site_facts.boots import LEAST
from tests.simulated.faults.test_late_bmcs import CUT, NAME, VICTIM, Rack, rack_with

__all__ = ["rack_with"]


def session_of(rack: Rack) -> FaultSession:
    return FaultSession(rack.observer, SimpleNamespace(opened=lambda: None, stop_asked=lambda: None), rack.dead_men)


def broken(session: FaultSession, fault: Fault, name: str = NAME) -> AbstractContextManager[None]:
    return session.injected(fault, name, at_most=2700)


def test_a_node_stays_off_while_the_run_waits_without_looking(rack_with) -> None:
    rack = rack_with()
    with rack.cut():
        rack.clock.sleep(2600)
        assert not rack.victim.chassis_on
    assert "fault.fired" not in rack.last_lines


def test_a_node_is_switched_on_five_minutes_after_the_last_sign(rack_with) -> None:
    rack = rack_with()
    session = session_of(rack)
    with pytest.raises(DeadManFired), broken(session, CUT):  # noqa: PT012
        rack.clock.sleep(600)
        session.close()
        rack.clock.sleep(LOST_AFTER - RENEWAL - 5)
        assert not rack.victim.chassis_on
        rack.clock.sleep(RENEWAL + 15)
        assert rack.victim.chassis_on


def test_a_run_that_hangs_gets_no_more_than_the_faults_time(rack_with) -> None:
    rack = rack_with()
    with pytest.raises(DeadManFired), rack.cut(at_most=600):  # noqa: PT012
        rack.clock.sleep(600)
        assert not rack.victim.chassis_on
        rack.clock.sleep(130)
        assert rack.victim.chassis_on


def test_a_partition_lasts_although_its_victim_resets(rack_with) -> None:
    rack = rack_with()
    addresses = tuple((node.name, tuple(node.own_addresses())) for node in rack.site.nodes)
    name = "partition-1"
    with broken(session_of(rack), Partition(rack.dead_men.tag(name), (VICTIM,), ("pve1", "pve2"), addresses), name):
        rack.clock.sleep(100)
        rack.world.chassis(VICTIM, "reset")
        rack.clock.sleep(3 * LOST_AFTER)
        assert not rack.site.cluster.membership().online[VICTIM]
    assert "fault.fired" not in rack.last_lines


def test_a_fault_that_may_lock_us_out_lengthens_the_timers_around_it(rack_with, monkeypatch) -> None:
    rack = rack_with()
    monkeypatch.setattr("pytest_pveha.faults.process.serves_logins", lambda unit: True)
    stopped = ServiceStopped("pve1", "pvestatd", rack.site.nodes["pve1"].units.main_pid("pvestatd"))
    session = session_of(rack)
    with broken(session, CUT), broken(session, stopped, "service-stopped-2"):
        session.close()
        rack.clock.sleep(3 * LOST_AFTER)
        assert not rack.victim.chassis_on
    assert "fault.fired" not in rack.last_lines


def test_a_fault_that_may_lock_us_out_is_refused_unless_the_timers_around_it_can_wait(rack_with, monkeypatch) -> None:
    def unreachable(*arguments, **options) -> None:
        raise SiteError("no login")

    rack = rack_with()
    monkeypatch.setattr("pytest_pveha.faults.process.serves_logins", lambda unit: True)
    stopped = ServiceStopped("pve1", "pvestatd", rack.site.nodes["pve1"].units.main_pid("pvestatd"))
    session = session_of(rack)
    with broken(session, CUT), monkeypatch.context() as patch:
        patch.setattr(DeadMen, "withdraw", unreachable)
        with pytest.raises(PreflightRefused, match="can't wait longer"), broken(session, stopped, "service-stopped-2"):
            pass
    assert rack.site.nodes["pve1"].units.main_pid("pvestatd") == stopped.pid


def test_a_node_that_is_still_shutting_down_is_switched_on_afterwards(rack_with) -> None:
    rack = rack_with()
    fault = CleanPowerOff(VICTIM, rack.victim.boot_id)
    rack.dead_men.arm(NAME, fault.dead_man(rack.observer, rack.dead_men.base_path(NAME)), LOST_AFTER)
    rack.clock.sleep(4 * LOST_AFTER)
    rack.world.chassis(VICTIM, "off")
    rack.clock.sleep(180)
    assert rack.victim.running


@pytest.mark.parametrize(("returns", "seconds"), [(False, LOST_AFTER), (True, 120 + LEAST)])
def test_no_timer_resets_a_crashed_node_that_may_be_booting(rack_with, returns: bool, seconds: float) -> None:
    rack = rack_with()
    rack.clock.sleep(60)  # until the LRM of pve1 is active
    name = "kernel-crash-1"
    with broken(session_of(rack), KernelCrash(rack.dead_men.tag(name), "pve1", returns), name):
        assert rack.last_lines["fault.arm"]["seconds"] == seconds
