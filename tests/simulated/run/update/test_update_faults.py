"""The faults of an update, on an in-process simulated site."""

import os
import time
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import Interrupted, PreflightRefused, StopAsked
from pytest_pveha.faults.ceph import OsdNooutSet
from pytest_pveha.faults.safety.dead_man import DeadMen
from pytest_pveha.faults.safety.heal_fault import HEAL_PATIENCE
from pytest_pveha.faults.safety.session import FaultSession
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.sim.defects.site import Site
from tests.support.provision_kit import RUN, Played
from tests.support.servers_kit import shell

NODE = "pve2"


def update_of(played, folder):
    return NodeUpdated(NODE, played.site.nodes[NODE].boot_id(), str(folder))


@pytest.mark.parametrize("by_a_node", [False, True])
def test_noout_covers_only_the_nodes_osds_and_a_colleagues_flag_stays(by_a_node):
    played = Played(ceph={})
    observer = played.observer
    ceph = played.world.ceph

    def flagged():
        return {number for number, osd in ceph.osds.items() if "noout" in osd.flags}

    shell(played.gate, "ceph osd add-noout 2")
    fault = OsdNooutSet.of(observer, NODE)
    fault.inject(observer)
    assert (flagged(), fault.took_effect(observer).verdict) == ({2, 3}, "yes")
    assert "noout" not in ceph.flags
    if by_a_node:
        undo, _ = fault.dead_man(observer, "").undos
        shell(played.gate, *undo.script, undo.node)
    else:
        fault.heal(observer)
    assert (flagged(), fault.healed(observer).verdict) == ({2}, "yes")


def test_a_flag_set_meanwhile_is_not_ours():
    played = Played(ceph={})
    fault = OsdNooutSet.of(played.observer, NODE)
    shell(played.gate, "ceph osd add-noout 2")
    with pytest.raises(PreflightRefused, match="has just set noout"):
        fault.preflight(played.observer)


@pytest.mark.parametrize(
    ("code", "event", "verdict"), [(255, "reboot", "yes"), (255, "reset", "no"), (255, "", "no"), (1, "reboot", "no")]
)
def test_only_a_clean_reboot_excuses_a_lost_connection(tmp_path, code, event, verdict):
    played = Played()
    fault = update_of(played, tmp_path)
    (tmp_path / "exit-code").write_text(str(code))
    if event == "reboot":
        played.world.shutdown(NODE, reboot=True)
    elif event == "reset":
        Site(played.world).reset(played.world.nodes[NODE], "watchdog")
    wait_until(Condition("the node is up", fault.is_up), 600, played.observer, every=5)
    assert fault.succeeded(played.observer).verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize("error", [StopAsked, Interrupted])
def test_a_stop_and_a_signal_wait_for_the_command_however_long_it_takes(tmp_path, monkeypatch, error):
    """``pveha stop`` and the window's end both reach a fault as a reason to stop."""
    os.mkfifo(gate := tmp_path / "gate")
    monkeypatch.setattr("pytest_pveha.faults.update.PAUSE", 0)
    monkeypatch.setattr(NodeUpdated, "inject", lambda self, observer: self.command.start(["cat", str(gate)]))
    played = Played()
    monkeypatch.setattr(type(played.site.cluster), "shun", lambda *_: None)
    fault = update_of(played, tmp_path / "command")

    def stop_asked():
        if fault.command.started and error is Interrupted:
            raise Interrupted
        return "the window closes" if fault.command.started else None

    def finish():
        gate.write_text("")
        while fault.command.runs:
            time.sleep(0.01)

    Site(played.world).after(2 * HEAL_PATIENCE, finish)
    register = SimpleNamespace(opened=lambda: None, stop_asked=stop_asked)
    session = FaultSession(played.observer, register, DeadMen(played.site, RUN))
    with pytest.raises(error), session.injected(fault, "update-1", at_most=2700):
        fault.ended(played.observer)
    assert (fault.command.exit_code, session.unhealed) == (0, [])
    assert played.site.nodes[NODE].boot_id() == fault.boot_id


@pytest.mark.parametrize(("lasts", "ending"), [(20, nullcontext()), (3600, pytest.raises(PreflightRefused))])
def test_the_command_waits_for_a_daily_refresh_of_the_package_lists(tmp_path, monkeypatch, lasts, ending):
    played = Played()
    over = played.site.clock.deadline(lasts)
    monkeypatch.setattr(NodeUpdated, "_work_on_node", lambda *_: "" if over.expired() else "apt runs")
    with ending:
        update_of(played, tmp_path).preflight(played.observer)
