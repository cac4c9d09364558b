"""An agent that is busy with Proxmox's work says nothing about its guest, but only for as long as that may take."""

from dataclasses import replace
from itertools import groupby

import pytest

from pytest_pveha.handles.guests.agent import AgentForbids
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.guests.guest_system import run_program
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import AgentProbe, lacks_agent
from pytest_pveha.readiness.cluster import _answering
from pytest_pveha.readiness.probe_once import not_responding
from pytest_pveha.sim.world import backup_job
from pytest_pveha.terms.expectations import NOT_MET
from tests.support.provision_kit import ZFS, Played

SID = "vm:101"


def site(**guest: object) -> Played:
    vm = {"vmid": 101, "name": "erp", "node": "pve1", "storage": "tank", "freeze_seconds": 12, **guest}
    return Played(guests=[vm], storages=[ZFS], replication=[{"guest": SID, "target": "pve2", "schedule": "0:0"}])


def replicate(played: Played) -> None:
    played.world.replication.run_alone(played.world.replication.jobs["101-0"], played.world.nodes["pve1"])


def back_up(played: Played) -> None:
    backup_job.schedule(played.world, 0.1)


def migrate(played: Played) -> None:
    world = played.world
    world.guest_acts.migrate(world.guests[101], world.nodes["pve1"], "pve2", "root@pam", lambda good: None, ("qm", 1))


def answers(played: Played, probe: AgentProbe, seconds: int) -> list[str]:
    """Ask every four seconds, and return the answers without repetitions."""
    seen = []
    for _ in range(seconds // 4):
        played.gate.play(4)
        seen.append(probe.ask()[0])
    return [answer for answer, _ in groupby(seen)]


@pytest.mark.parametrize("work", [replicate, back_up, migrate])
def test_the_silence_during_a_freeze_is_unknown(work) -> None:
    played = site()
    work(played)
    assert answers(played, AgentProbe(played.observer, SID), 16) == ["unknown", "good"]


def test_a_replication_explains_only_a_minute() -> None:
    played = site(freeze_seconds=300)
    probe = AgentProbe(played.observer, SID)
    replicate(played)
    assert (answers(played, probe, 56), answers(played, probe, 20)) == (["unknown"], ["unknown", "bad"])


@pytest.mark.parametrize(
    ("task", "vmid", "answer"),
    [("qmclone", "101", "unknown"), ("qmclone", "102", "bad"), ("vncproxy", "101", "bad"), ("qmreboot", "101", "bad")],
)
def test_a_task_explains_a_silence_while_it_runs(task: str, vmid: str, answer: str) -> None:
    played = site()
    world = played.world
    probe = AgentProbe(played.observer, SID)
    opened = world.open_task(world.nodes["pve1"], task, vmid, "anna@pve")
    world.guests[101].processes["pve1"].agent_up = False
    first = answers(played, probe, 4)
    played.gate.play(100)
    later = answers(played, probe, 4)
    world.close_task(opened, "OK")
    assert (first, later, answers(played, probe, 4)) == ([answer], [answer], ["bad"])


@pytest.mark.slow
def test_a_task_that_never_ends_hides_no_hung_guest() -> None:
    played = site()
    world = played.world
    probe = AgentProbe(played.observer, SID)
    world.open_task(world.nodes["pve1"], "qmclone", "101", "anna@pve")
    world.guests[101].processes["pve1"].agent_up = False
    assert answers(played, probe, 700) == ["unknown", "bad"]


def test_a_frozen_windows_is_still_windows() -> None:
    played = site()
    played.world.points.replace("guest_config", lambda config, guest: config | {"ostype": "win11"})
    replicate(played)
    played.gate.play(12.5)
    assert played.site.inside(SID, "pve1").is_windows(played.site.clock.deadline(30))


def test_a_job_explains_no_silence_that_began_before_it() -> None:
    played = site()
    probe = AgentProbe(played.observer, SID)
    played.world.guests[101].processes["pve1"].agent_up = False
    before = answers(played, probe, 8)
    replicate(played)
    assert [*before, probe.ask()[0]] == ["bad", "bad"]


@pytest.mark.parametrize(("seconds", "verdicts"), [(40, []), (300, ["rejected"])])
def test_a_check_lets_a_freeze_end(seconds: int, verdicts: list[str]) -> None:
    played = site(freeze_seconds=seconds)
    replicate(played)
    findings = not_responding(played.observer, [Guest(SID, "gold", None, (), agent=True)], NOT_MET)
    assert [finding.verdict for finding in findings] == verdicts


def test_a_busy_agent_is_no_missing_agent() -> None:
    played = site()
    replicate(played)
    assert not lacks_agent(played.site, SID, "pve1")


@pytest.mark.parametrize("guest_exec", [True, False])
def test_only_a_thawed_agent_refuses_programs_for_good(guest_exec: bool) -> None:
    played = site(guest_exec=guest_exec)
    replicate(played)
    played.gate.play(12.5)
    agent = played.site.inside(SID, "pve1")
    deadline = played.site.clock.deadline(30)
    assert played.world.timeline.now < played.world.guests[101].processes["pve1"].frozen_until
    if guest_exec:
        assert run_program(agent, deadline, "true").status == 0
    else:
        with pytest.raises(AgentForbids):
            run_program(agent, deadline, "true")


def test_a_migration_doesnt_hide_that_only_a_process_is_observed() -> None:
    """The baseline after an evacuation needs that warning, or the next test would report it as new."""
    played = site(agent=False)
    played.gate.play(60)
    observer = Observer(
        replace(played.site, guests=Guests([Guest(SID, "gold", None, (), process=True)])), lambda kind, data: None
    )
    migrate(played)
    for _ in range(6):
        played.gate.play(10)
        assert {finding.code for finding in _answering.ask(observer).findings} == {"process-only"}
