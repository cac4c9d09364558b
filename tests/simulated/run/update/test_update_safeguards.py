"""Each safeguard of ``pveha update`` by itself."""

import os
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.cli import main
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.faults.update_command import UpdateCommand, filled
from pytest_pveha.hooks.update import UpdateSession
from pytest_pveha.logbook.open_runs import awaited_node
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.run.update.turns import TESTS
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.staging.moves.changes import Moved, Stopped, line_of
from pytest_pveha.staging.provision.layout import lay_out
from pytest_pveha.terms.updates import STEPS
from tests.simulated.staging.moves.night_kit import HOME, Night, guest, local
from tests.support.provision_kit import Played
from tests.support.whole_run import ROOT


def ended(folder, *words):
    command = UpdateCommand(folder / "command")
    command.start(words)
    while command.runs:
        time.sleep(0.01)
    return command


def test_no_shell_reads_the_command(tmp_path):
    words = filled(["printf", "%s|", "{node}@{address}", "$HOME; {other} *"], "{address}", "fd00::1")
    assert ended(tmp_path, *words).log.read_text() == "{address}@fd00::1|$HOME; {other} *|"


def test_the_command_gets_no_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("PVEHA_TOKEN_SECRET", "hidden")
    monkeypatch.setenv("ANSIBLE_CONFIG", "theirs")
    command = ended(tmp_path, "sh", "-c", 'echo "$PVEHA_TOKEN_SECRET$ANSIBLE_CONFIG"; exit 3')
    assert (command.log.read_text(), command.exit_code) == ("theirs\n", 3)


def test_signals_for_our_session_dont_reach_the_command(tmp_path):
    session = ended(tmp_path, "cut", "-d", " ", "-f6", "/proc/self/stat").log.read_text()
    assert int(session) != os.getsid(0)


def test_a_child_that_stays_doesnt_count_as_the_command(tmp_path):
    child = int(ended(tmp_path, "sh", "-c", "sleep 20 & echo $!").log.read_text())
    os.kill(child, 9)  # raises if we have waited for its end


def test_healing_waits_for_the_command(tmp_path):
    os.mkfifo(gate := tmp_path / "gate")
    fault = NodeUpdated(HOME, "boot", str(tmp_path / "command"))
    fault.command.start(["cat", str(gate)])
    try:
        assert fault.healed(SimpleNamespace(site=SimpleNamespace(simulated=False))).verdict == "no"
    finally:
        gate.write_text("")


def test_no_update_begins_while_dpkg_runs(tmp_path, monkeypatch):
    night = Night()
    fault = NodeUpdated(HOME, "boot", str(tmp_path))
    fault.preflight(night.observer)
    monkeypatch.setattr("pytest_pveha.sim.servers.commands.processes._processes", lambda facts: [(77, 5, "dpkg")])
    with pytest.raises(PreflightRefused, match="dpkg"):
        fault.preflight(night.observer)


@pytest.mark.parametrize("words", [(), ("--", "true"), ("--", "no-such-program", "{node}")])
def test_a_command_that_cant_update_one_node_is_refused(words, monkeypatch):
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr(os, "execv", lambda *_: 0)
    assert main(["update", str(ROOT / "inventories/sim-demo.yml"), *words]) == 4


@pytest.fixture
def unproven():
    night = Night(guest(201, ha=True), guest(202))
    night.prefer_home("vm:201")
    night.empty()
    night.stage.servicing.distrust(HOME)
    return night


@pytest.mark.slow
def test_neither_the_end_nor_healing_nor_a_timer_returns_guests_to_an_unproven_node(unproven):
    unproven.alive = False
    unproven.site.clock.sleep(700)
    assert f"unproven {HOME}" in unproven.end()
    assert f"unproven {HOME}" in unproven.heal()
    unproven.site.clock.sleep(120)
    assert {unproven.where(201), unproven.where(202)} <= {"pve1", "pve3"}


@pytest.mark.slow
def test_a_site_that_only_waits_for_a_proof_isnt_dirty(unproven):
    assert not awaited_node(unproven.changes.lines)  # the test guest is still there
    unproven.end()
    left = unproven.changes.lines
    assert awaited_node(left) == HOME
    for more in (Stopped("vm:202", HOME, 1.0), Moved("vm:101", "pve1", "pve3", 1.0)):
        assert not awaited_node([*left, line_of(more)])
    assert not awaited_node([line for line in left if line.type != "Unproven"])


@pytest.mark.slow
def test_a_fence_that_would_take_too_long_leaves_the_return_to_the_update():
    night = Night(guest(201), local(202))
    night.empty()
    night.stage.servicing.distrust(HOME)
    night.stage.enforce_downtime(7200)
    with pytest.raises(PreflightRefused):
        night.empty()
    night.stage.servicing.trust(HOME)
    night.stage.empty(None)
    assert (night.where(201), night.where(202)) == (HOME, HOME)


@pytest.mark.slow
def test_guests_return_to_a_proven_node_and_nothing_leaves_it_for_an_older_one(unproven):
    before = len(unproven.truth)
    unproven.sim.replace("node_version", lambda old, node: "9.1.12" if node.name == HOME else old)
    unproven.stage.servicing.trust(HOME)
    assert unproven.end() == []
    assert [event["node"] for event in unproven.truth[before:] if event["kind"] == "guest_migrated"] == [HOME, HOME]


@pytest.mark.parametrize(("newer", "targets"), [({"pve1", "pve3"}, {"pve1", "pve3"}), ({HOME, "pve1"}, {"pve1"})])
def test_an_update_moves_guests_to_newer_nodes_but_not_to_older_ones(newer, targets):
    night = Night(*map(guest, range(201, 205)))
    night.sim.replace("node_version", lambda old, node: "9.3.1" if node.name in newer else old)
    inventory = replace(night.inventory, updating=True)
    assert set(Evacuations(inventory, night.site, (), at_once=True).of(HOME).moves.values()) == targets


def test_the_only_updated_node_gets_a_test_guest_when_an_update_continues():
    played = Played()
    Site(played.world).replace("node_version", lambda old, node: "9.3.1" if node.name == HOME else old)
    assert [one.node for one in lay_out(played.site, [HOME], updating=True)] == [HOME]


@pytest.mark.parametrize(
    ("fixture", "verdict", "stops"),
    [
        ("update", "accepted", False),
        ("update", "not proven", True),
        ("power_loss", "not proven", False),
        ("power_loss", "inconclusive", True),
        ("power_loss", "rejected", True),
    ],
)
def test_only_a_fence_that_never_began_may_be_missing(fixture, verdict, stops):
    place = STEPS if fixture == "update" else TESTS[1]
    session = UpdateSession(None, None, UpdateRequest(), None)
    run = SimpleNamespace(verdict_of=lambda test: {"verdict": verdict, "reason": "why"}, dirty=False)
    session._rollout = SimpleNamespace(run=run)
    assert bool(session._failure(SimpleNamespace(id="test", place=place))) == stops
