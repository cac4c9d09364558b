"""A copy beside its original gets a link only on a bridge that is seen to be closed. Otherwise its links stay down."""

from contextlib import contextmanager
from dataclasses import asdict, replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.backup_restore import GuestRestored, guest_restored
from pytest_pveha.faults.catalogue import from_plan
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.guests.guest import Guests, TcpProbe
from pytest_pveha.logbook.kinds import BootLine
from pytest_pveha.observe.copies import answers_inside, heard_from, keep_apart
from pytest_pveha.readiness.booted_copies import boot_ends, with_lasting_offer
from pytest_pveha.readiness.copies import apart
from pytest_pveha.scenario.target_needs import NEEDS, TargetSurvey
from pytest_pveha.sim.world import bridges
from pytest_pveha.sim.world.configs import config_of
from tests.simulated.faults.test_closed_network import refused
from tests.support.fake_site import FakeObserver
from tests.support.lasting_site import wait
from tests.support.servers_kit import PlayingGate, shell, told
from tests.support.standby_kit import Standby
from tests.support.standby_site import RELEASED_CONSENT

SID = "vm:101"
MAC = "BC:24:11:00:00:07"
FOR_A_STANDBY = RELEASED_CONSENT | {"faults": ["restore", "closed-network"]}
FOR_COPIES = RELEASED_CONSENT | {"faults": ["restore", "copy-network"]}


class Home(Standby):
    """A node with a VM that has no agent, and the least that a verb needs of a run."""

    def __init__(self, consent=None, sid=SID, **guest):
        self.sid = sid
        blocks = {"standby": None, "guests": [{"id": sid, "tier": "gold"}], "consent": consent}
        blocks["backup"] = {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}}
        super().__init__(blocks, first_site=[], guests=[{"id": sid, "agent": False, **guest}])
        self.gate = PlayingGate(self.world)
        self.node = self.world.nodes["pve1"]

    @contextmanager
    def break_with(self, make, *arguments, **options):
        self.fault = make("pveha-test-1")
        assert self.bridges == {}, "the undo must be on disk before a bridge exists"
        self.fault.inject(self.observer)
        yield

    @property
    def bridges(self):
        return bridges.added(self.world, self.node)

    @property
    def plugs(self):
        return bridges.plugs(self.world, self.world.guests[9000], self.node)

    def restore(self, *, connected=True):
        with guest_restored(Faults(self), self.site.guests[self.sid], connected=connected) as copy:
            wait(self.world, 60)
            if copy.search is None:
                return copy
            wait(self.world, 90)  # for the ports of two addresses
            return with_lasting_offer(self.observer, copy)

    def boot(self, copy):
        keep_apart(self.observer, copy)
        told(self.gate, "qm start 9000")
        wait(self.world, 60)
        return answers_inside(copy).ask(self.observer).verdict


def test_a_vm_without_an_agent_responds_with_its_own_macs_and_our_name():
    nics = {
        "net0": f"virtio={MAC},bridge=vmbr0,firewall=1,tag=20",
        "net1": "virtio=BC:24:11:00:00:08,bridge=vmbr0",
        "net2": "virtio=BC:24:11:00:00:09,bridge=vmbr0,link_down=1",
    }
    home = Home(settings=nics | {"onboot": "1"})
    copy = home.restore()
    assert home.plugs == {}
    assert home.boot(copy) == "yes"
    [(name, bridge)] = home.bridges.items()
    config = config_of(home.world, home.world.guests[9000])
    assert (config["net0"], config["name"], config["onboot"]) == (f"virtio={MAC},bridge={name},tag=20", copy.tag, "0")
    assert (home.plugs, bridge.up) == ({"net0": "closed", "net1": "closed"}, False)
    assert heard_from(home.observer, copy, ()).ports == copy.offer.ports == {22, 80}
    address_of = home.world.network.guest_address
    assert (bridge.neighbour.leases, home.node.port_tries) == (
        {"tap9000i0": address_of(101), "tap9000i1": address_of(101, "net1")},
        {},
    )
    assert apart(copy).ask(home.observer).verdict == "yes"


@pytest.mark.parametrize(
    ("host", "port", "tried", "warning"),
    [
        ("10.1.2.3", 80, {22, 80}, []),
        ("10.1.2.3", 5432, {22, 80, 5432}, ["copy-ports-closed"]),
        ("127.0.0.1", 2280, {22, 80}, []),
    ],
    ids=["open", "shut", "forwarded"],
)
def test_the_ports_of_its_probes_are_tried_and_a_shut_one_only_warns(host, port, tried, warning):
    home = Home()
    probed = replace(home.site.guests[SID], probes=(TcpProbe(host, port),))
    home.site = replace(home.site, guests=Guests([probed]))
    home.observer = FakeObserver(home.site)
    copy = home.restore()
    assert (copy.offer.ports, home.boot(copy)) == (tried, "yes")
    findings = boot_ends(replace(copy, patience=3)).ask(home.observer).findings
    assert [(finding.code, finding.level) for finding in findings] == [(code, "warning") for code in warning]


def boot_of(home, copy, patience=400):
    """Start the copy, and return the codes of its boot's findings, its line in the journal, and the boot's seconds."""
    clock = home.site.clock
    keep_apart(home.observer, copy)
    home.site.copies.start(copy.sid, copy.node, clock.deadline(10))
    began = clock.now().mono
    world_began = home.world.timeline.now
    home.observer.keep_looking = lambda: home.world.timeline.run_until(world_began + clock.now().mono - began)
    answer = boot_ends(replace(copy, patience=patience)).ask(home.observer)
    (line,) = BootLine.each(home.observer.written(BootLine.KIND))
    return [finding.code for finding in answer.findings], line.services, (line.at - began) / SECOND


@pytest.mark.slow
@pytest.mark.parametrize("mute", [{}, {"agent": True, "guest_exec": False}, {"sid": "ct:101", "programs": False}])
@pytest.mark.parametrize(("starts", "missing"), [("yes", []), ("not in the backup", ["port 5432"])])
def test_a_copy_must_open_the_ports_that_its_original_offers_today(mute, starts, missing):
    home = Home(**mute, services=[{"port": 5432, "late": 50, "starts": starts}])
    codes, services, seconds = boot_of(home, home.restore(), patience=100)
    assert (services.from_network, services.missing, services.is_complete) == (True, missing, not missing)
    assert (codes, seconds > 50) == (["copy-ports-closed"] if missing else [], not missing)


@pytest.mark.parametrize(
    ("home", "is_searched"), [({}, True), ({"consent": RELEASED_CONSENT}, False), ({"agent": True}, False)]
)
def test_we_try_an_originals_ports_only_if_its_copy_is_compared_by_them(home, is_searched):
    home = Home(**home)
    with guest_restored(Faults(home), home.site.guests[SID], connected=True):
        assert bool(home.node.port_tries) == is_searched
    assert home.node.port_tries == {}


@pytest.mark.slow
@pytest.mark.parametrize("holder", ["docker", "systemd"])
@pytest.mark.parametrize("firewall", [False, True])
def test_a_held_port_is_asked_from_outside_or_stays_unseen(holder, firewall):
    home = Home(sid="ct:101", agent=True, firewall=firewall, services=[{"port": 8080, "held_by": holder, "late": 100}])
    codes, services, seconds = boot_of(home, home.restore(), patience=200)
    assert (codes, services.missing, services.is_complete) == ([], [], not firewall)
    assert (list(services.held), seconds > 100) == ([8080] * firewall, not firewall)


@pytest.mark.slow
def test_a_service_that_is_newer_than_the_backup_is_untimed_and_not_lost():
    home = Home(sid="ct:101", agent=True, services=[{"port": 8080, "starts": "not in the backup"}])
    codes, services, _ = boot_of(home, home.restore())
    assert (codes, services.missing, services.newer, services.is_complete) == ([], [], ["service-8080.service"], False)


@pytest.mark.parametrize(
    ("service", "name"),
    [({"port": 8080}, "port 8080"), ({"port": 0, "held_by": "docker"}, "Docker container worker")],
)
@pytest.mark.parametrize("starts", ["in a session", "by cron"])
def test_only_a_copy_shows_whether_a_boot_starts_what_seems_started_by_hand(service, name, starts):
    home = Home(sid="ct:101", agent=True, services=[service | {"starts": starts}])
    _, services, _ = boot_of(home, home.restore(), patience=100)
    expected = ([], [name]) if starts == "by cron" else ([name], [])
    assert (list(services.not_enabled), list(services.started_anyway)) == expected


def test_a_restart_policy_that_only_the_backup_has_excuses_nothing():
    home = Home(sid="ct:101", agent=True, services=[{"port": 0, "held_by": "docker", "starts": "by hand"}])
    copy = home.restore()
    restored = home.world.guests[9000]
    restored.spec = replace(restored.spec, services=tuple(replace(one, starts="yes") for one in restored.spec.services))
    _, services, _ = boot_of(home, copy, patience=100)
    assert ("Docker container worker" in services.running, list(services.started_anyway)) == (True, [])


def test_a_container_without_its_lxc_lines_times_nothing_and_may_end_without_failing():
    home = Home(sid="ct:101", agent=True, settings={"lxc.init.cwd": "/srv/app"})
    copy = replace(home.restore(), since=0)
    codes, services, _ = boot_of(home, copy)
    assert (codes, services.lost_settings, services.missing) == (["copy-lacks-settings"], ["lxc.init.cwd"], [])
    assert config_of(home.world, home.world.guests[9000])["hostname"] == home.world.guests[101].name
    wait(home.world, 60)
    assert answers_inside(copy).ask(home.observer).verdict == "yes"
    home.world.guest_acts.gone(home.world.guests[9000], "pve1", "its application ended")
    assert refused(answers_inside(copy).ask, home.observer) == "restore-lacks-settings"


def test_a_copy_is_offered_its_originals_address_and_gets_its_name_for_cloud_init():
    home = Home(agent=True, settings={"ide2": "local-lvm:vm-101-cloudinit,media=cdrom"})
    home.boot(home.restore())
    [bridge] = home.bridges.values()
    assert bridge.neighbour.leases == {"tap9000i0": home.world.network.guest_address(101)}
    assert config_of(home.world, home.world.guests[9000])["name"] == home.world.guests[101].name


@pytest.mark.parametrize(("point", "answer"), [("guest_boots", False), ("copy_address", "")])
def test_firmware_is_no_sign_of_life_and_silence_no_failure(point, answer):
    home = Home()
    home.world.points.replace(point, lambda usual, guest: answer)
    copy = home.restore()
    assert home.boot(copy) == "cant_tell"
    assert refused(answers_inside(replace(copy, patience=0)).ask, home.observer) == "restore-no-response"


def test_the_links_stay_down_if_the_bridge_isnt_seen_to_be_closed(monkeypatch):
    home = Home()
    monkeypatch.setattr(bridges, "Bridge", lambda real=bridges.Bridge, **options: real(uplinks=["eno2"], **options))
    copy = home.restore()
    assert (copy.network, home.boot(copy), home.plugs) == (None, "cant_tell", {})
    assert apart(copy).ask(home.observer).verdict == "yes"


def test_no_copy_starts_on_a_bridge_that_was_opened_during_its_restore():
    home = Home()
    copy = home.restore()
    next(iter(home.bridges.values())).uplinks.append("eno2")
    with pytest.raises(PreflightRefused):
        keep_apart(home.observer, copy)


@pytest.mark.parametrize(
    ("home", "connected"),
    [
        ({"consent": RELEASED_CONSENT}, True),
        ({"consent": FOR_A_STANDBY}, True),
        ({}, False),
        ({"settings": {"net1": f"virtio={MAC},bridge=vmbr7"}}, True),
    ],
    ids=["released consent", "the word of a standby", "released test", "the node lacks a bridge"],
)
def test_no_bridge_is_created(home, connected):
    home = Home(**home)
    assert (home.restore(connected=connected).network, home.bridges) == (None, {})


def test_after_a_reboot_of_its_node_the_copy_cant_start():
    home = Home()
    home.boot(home.restore())
    home.world.guest_acts.gone(home.world.guests[9000], "pve1", "node dead")
    home.bridges.clear()
    shell(home.gate, "qm start 9000")
    wait(home.world, 60)
    assert not home.world.guests[9000].processes


def test_the_undo_timer_leaves_a_copy_that_it_couldnt_stop_on_its_bridge():
    home = Home()
    home.boot(home.restore())
    shell(home.gate, home.fault.dead_man(home.observer, "").undos[0].script[-1])
    assert home.plugs == {"net0": "closed"}


@pytest.mark.parametrize("by", ["heal", "undo timer"])
def test_the_stored_undo_deletes_only_our_bridge(by):
    home = Home()
    home.boot(home.restore())
    home.bridges["pveha000000n0"] = bridges.Bridge()
    told(home.gate, "qm stop 9000")
    told(home.gate, "qm destroy 9000")
    wait(home.world, 60)
    fault = replace(from_plan(GuestRestored.__name__, asdict(home.fault)), since=0)
    assert fault.healed(home.observer).verdict == "no"
    if by == "heal":
        fault.heal(home.observer)
    else:
        shell(home.gate, fault.dead_man(home.observer, "").undos[0].script[-1])
    assert (list(home.bridges), fault.healed(home.observer).verdict) == (["pveha000000n0"], "yes")


@pytest.mark.parametrize(
    ("home", "has_turn"),
    [
        ({}, True),
        ({"consent": FOR_COPIES}, True),
        ({"consent": FOR_A_STANDBY}, False),
        ({"consent": RELEASED_CONSENT}, False),
        ({"consent": RELEASED_CONSENT, "agent": True}, True),
        ({"settings": {"net0": f"virtio={MAC},bridge=vmbr0,link_down=1"}}, False),
    ],
)
def test_a_vm_has_a_turn_if_its_copy_can_respond(home, has_turn):
    home = Home(**home)
    survey = TargetSurvey(home.inventory.model, home.observer)
    assert (NEEDS["sign-of-life"].lacked_by(survey, SID) is None) == has_turn
