"""The steps of ``pveha update`` for one emptied node, on an in-process simulated site."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import NotMet, PreflightRefused, Unreachable
from pytest_pveha.faults.update import NodeUpdated
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.handles.nodes.system import SCHEDULED
from pytest_pveha.hooks.update import UpdateSession
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.progress import STALLED
from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.run.assignment import Staging
from pytest_pveha.run.update.node_steps import NodeSteps
from pytest_pveha.run.update.record import UpdateRecord
from pytest_pveha.run.update.request import UpdateRequest
from pytest_pveha.run.update.rollout import Rollout
from pytest_pveha.terms.updates import STEPS
from tests.proof.safeguards.scenario_kit import scenario_of
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.support.provision_kit import RUN

GUESTS = (201, 202)


class Update:
    """An update whose first node is emptied."""

    def __init__(self, *guests):
        self.night = night = Night(*guests or (guest(201, ha=True), guest(202)))
        night.empty()
        journal = SimpleNamespace(lines=night.lines, write_for=lambda test, *line: night.observer.write(*line))
        run = SimpleNamespace(id=RUN, site=night.site, stage=night.stage, journal=journal, over="", time_left=None)
        run.observer, run.declared, run.asked = night.observer, night.inventory, SimpleNamespace(staging=Staging())
        run.found_by_test = take_with_retries(night.observer)
        run.guard = SimpleNamespace(finishing=lambda node: nullcontext(), endangered=())
        self.rollout = Rollout(run, UpdateRecord())
        self.rollout.begin()
        night.stage.servicing.take_out(HOME)

    @property
    def at_home(self):
        """The production guests that run on the emptied node."""
        return [vmid for vmid in GUESTS if self.night.where(vmid) == HOME]

    def steps(self):
        scenario = scenario_of(self.night, "update", "clean-reboot")
        return NodeSteps(self.rollout, scenario, self.night.site.nodes[HOME])

    def plan_trial(self, outcome):
        """Give the run one trial with this outcome. Return a list that gets ``at_home`` whenever it runs."""
        seen = []

        def run(trial_run, node):
            seen.append(self.at_home)
            yield Trial("hardware", "UEFI", node, outcome, ("vm:201",), "as the test says")

        trial = SimpleNamespace(
            name="hardware", title="", guards_moves=False, seconds=lambda node: 1.0, step="trial[{}]".format, run=run
        )
        stage = self.night.stage
        trial.guards_faults = True
        stage.trials.planned = (trial,)
        return seen

    def go_on(self):
        """Do what follows the node's accepted test ``test_update_of_one_node``."""
        session = UpdateSession(None, SimpleNamespace(line=lambda text, green=False: None), UpdateRequest(), None)
        test = SimpleNamespace(place=STEPS, pin=SimpleNamespace(node=HOME))
        session._rollout = self.rollout
        session._tests = [test]
        session._go_on(test)
        return session


@pytest.fixture
def update(tmp_path, monkeypatch):
    monkeypatch.setenv("PVEHA_STATE", str(tmp_path))
    monkeypatch.setattr("pytest_pveha.faults.update.PAUSE", 0.01)
    return Update()


def test_production_stays_away_if_the_run_ends_once_the_command_has_begun(update):
    update.rollout.command_begins(HOME)
    left = update.night.end()
    assert (update.at_home, f"unproven {HOME}" in left) == ([], True)


@pytest.mark.slow
def test_production_returns_only_after_the_nodes_trials(update):
    seen = update.plan_trial(Trial.PASSED)
    update.rollout.command_begins(HOME)
    update.go_on()
    assert (seen, update.at_home, update.rollout.record.state(HOME)) == ([[]], [*GUESTS], "done")


def test_production_stays_away_after_a_failed_trial(update):
    update.plan_trial(Trial.FAILED)
    update.rollout.command_begins(HOME)
    with pytest.raises(PreflightRefused):
        update.go_on()
    update.night.end()
    assert (update.at_home, update.rollout.record.state(HOME)) == ([], "unproven")


@pytest.mark.slow
def test_a_node_loses_its_proof_if_a_trial_fails_on_it_later(update):
    update.plan_trial(Trial.PASSED)
    update.rollout.command_begins(HOME)
    update.go_on()
    update.plan_trial(Trial.FAILED)
    update.night.stage.run_trials(HOME)
    update.rollout.note_harm()
    assert update.rollout.record.state(HOME) == "harmful"


@pytest.mark.slow
def test_a_node_whose_command_has_brought_less_than_another_node_has_is_behind(update):
    assert not update.rollout.why_behind(HOME)
    update.night.sim.replace("node_version", lambda old, node: old if node.name == HOME else "9.1.12")
    assert f"{HOME} has older software" in update.rollout.why_behind(HOME)


@pytest.mark.slow
def test_a_continuation_compares_the_node_with_what_it_had_at_first(update):
    update.rollout.command_begins(HOME)
    continued = Rollout(update.rollout.run, update.rollout.record)
    assert continued.lost_since_baseline(HOME) == []
    update.night.sim.replace("node_memory", lambda whole, node: whole // 2 if node.name == HOME else whole)
    update.night.site.clock.sleep(30)
    continued.command_begins(HOME)
    (lost,) = continued.lost_since_baseline(HOME)
    assert "MiB of memory instead of" in lost


@pytest.mark.parametrize(("command", "ending"), [("true", nullcontext()), ("false", pytest.raises(NotMet))])
def test_a_node_is_rebooted_only_after_its_command_has_succeeded(update, monkeypatch, command, ending):
    monkeypatch.setattr(NodeUpdated, "inject", lambda self, observer: self.command.start([command]))
    node = update.night.site.nodes[HOME]
    before = node.boot_id()
    steps = update.steps()
    with ending:
        steps.install_and_reboot()
    assert (node.boot_id() != before) == (command == "true")


def command_that(monkeypatch, act=lambda: None):
    """Let the user's command do that to the simulated site, and succeed."""

    def inject(fault, observer):
        act()
        fault.command.start(["true"])

    monkeypatch.setattr(NodeUpdated, "inject", inject)


def test_a_node_with_a_half_installed_package_is_not_rebooted_whatever_the_exit_code(update, monkeypatch):
    command_that(monkeypatch, lambda: update.night.sim.replace("unfinished_packages", lambda *_: ("qemu-server",)))
    node = update.night.site.nodes[HOME]
    before = node.boot_id()
    with pytest.raises(NotMet, match="dpkg hasn't finished qemu-server"):
        update.steps().install_and_reboot()
    assert node.boot_id() == before


@pytest.mark.slow
def test_a_lost_call_does_not_start_the_command_while_a_colleagues_apt_runs(update, monkeypatch):
    node = update.night.site.nodes[HOME]
    looks = []
    started = []
    run = node.ssh.run

    def ssh(line, **how):
        if "aptitude" not in line:
            return run(line, **how)
        looks.append(line)
        if len(looks) == 1:
            raise Unreachable("sshd restarts")
        return run("echo 77", **how)

    command_that(monkeypatch, lambda: started.append(HOME))
    monkeypatch.setattr(node.ssh, "run", ssh)
    with pytest.raises(PreflightRefused, match="apt or dpkg runs"):
        update.steps().install_and_reboot()
    assert started == []


@pytest.mark.slow
def test_a_lost_call_does_not_show_that_apt_has_ended(update, monkeypatch):
    """The command leaves apt running, which downloads for longer than any wait without progress, and then fails."""
    node = update.night.site.nodes[HOME]
    downloads = []
    looks = []
    run = node.ssh.run
    before = node.boot_id()

    def apt_runs():
        return bool(downloads) and not downloads[0].expired()

    def start_apt():
        downloads.append(update.night.site.clock.deadline(STALLED + 30))
        update.night.sim.replace("unfinished_packages", lambda *_: () if apt_runs() else ("qemu-server",))

    def ssh(line, **how):
        if "aptitude" not in line or not apt_runs():
            return run(line, **how)
        looks.append(line)
        if len(looks) == 3:
            raise Unreachable("sshd restarts")
        return run("echo 77", **how)

    command_that(monkeypatch, start_apt)
    monkeypatch.setattr(node.ssh, "run", ssh)
    with pytest.raises(NotMet, match="dpkg hasn't finished qemu-server"):
        update.steps().install_and_reboot()
    assert node.boot_id() == before


@pytest.mark.slow
@pytest.mark.parametrize(("kernels", "boots"), [((), 1), (("7.0.2-1-pve",), 2)])
def test_the_commands_own_reboot_counts_only_if_no_newer_kernel_waits(update, monkeypatch, kernels, boots):
    night = update.night
    booted = []
    night.sim.on("node_booted", booted.append)
    night.sim.replace("kernels", lambda running, node: (*running, *kernels))
    command_that(monkeypatch, lambda: night.world.shutdown(HOME, reboot=True))
    update.steps().install_and_reboot()
    assert len(booted) == boots
    update.rollout.prove(HOME)  # a simulated node always boots the same kernel
    assert list(update.rollout.record.nodes[HOME].untried) == [f"the kernel {one} of its next boot" for one in kernels]


@pytest.mark.slow
def test_a_reboot_that_the_command_has_scheduled_is_waited_for(update, monkeypatch):
    night = update.night
    booted = []
    night.sim.on("node_booted", booted.append)

    def schedule():
        text = f"USEC={night.site.clock.now().utc // 1000 + 40_000_000}\nWARN_WALL=1\nMODE=reboot\n"
        night.sim.replace("file", lambda own, node, path: text if path == SCHEDULED and not booted else own)
        night.sim.after(40, lambda: night.world.shutdown(HOME, reboot=True))

    command_that(monkeypatch, schedule)
    update.steps().install_and_reboot()
    assert len(booted) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("home", "watched"), [(HOME, True), ("pve3", False)])
def test_the_wait_is_kept_for_the_first_node_that_has_production(home, watched):
    update = Update(guest(201, node=home))
    update.rollout.run.asked.staging = Staging(wait=30)
    update.rollout.command_begins(HOME)
    assert update.go_on()._has_watched == watched
    assert update.rollout.record.has_watched_a_node == watched


@pytest.mark.slow
def test_a_network_change_that_the_command_has_staged_is_booted_and_put_down_to_it(update, monkeypatch):
    night = update.night
    files = {}
    night.sim.replace("file", lambda own, node, path: files.get(path, own) if node.name == HOME else own)
    update.rollout.run.found_by_test = take_with_retries(night.observer, settings_too=True)
    pinned = "auto vmbr0\niface vmbr0 inet manual\n\tbridge-ports nic0\n"
    command_that(monkeypatch, lambda: files.update({f"{NETWORK}.new": pinned}))
    before = night.site.nodes[HOME].boot_id()
    update.steps().install_and_reboot()
    assert night.site.nodes[HOME].boot_id() != before
    assert [change.item for change in night.observer.explained] == [NETWORK]
