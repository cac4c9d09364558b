"""A guest that we stop and start again is back when it offers what it offered before."""

from dataclasses import replace

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed, Interrupted, PreflightRefused
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.handles.guests import guest_processes
from pytest_pveha.handles.guests.guest import Guest as WatchedGuest
from pytest_pveha.logbook.kinds import BootLine, Services
from pytest_pveha.logbook.open_runs import lost_offers, open_offers
from pytest_pveha.observe.offers import Offer
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.scenario.objectives import Objective
from pytest_pveha.scenario.restarted_guests import RestartedGuests
from pytest_pveha.sim.world import guest_programs, guest_services
from pytest_pveha.sim.world.guest_services import serves_all
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.staging.healing.lost_services import require_services_back
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.moves.restarts import PATIENCE
from pytest_pveha.staging.moves.undo import start_stopped
from tests.simulated.staging.moves.night_kit import HOME, Night, guest, local
from tests.support.moves_kit import CONSENT

pytestmark = pytest.mark.slow

LOST = "services-lost-by-restart"
UNHEARD = "unheard-after-restart"
RESTART = {"consent": CONSENT | {"restart_once": ["vm:110"]}}
CLEAN_STOP = {"consent": CONSENT | {"clean_stops": ["ct:110"]}}
BY_PORTS = Services([22, 80], compared=True, from_network=True)
OF_SYSTEM = ["nginx.service", "ssh.service"]


def boots(night: Night) -> list[BootLine]:
    return [BootLine.from_json(line.data) for line in night.lines if line.kind == BootLine.KIND]


def since_its_start(night: Night, mono: int) -> float:
    """Return the seconds from the last start of guest 110 until that moment."""
    (process,) = night.world.guests[110].processes.values()
    return (night.world.timeline.now - process.booted_at - (night.site.clock.now().mono - mono)) / SECOND


@pytest.mark.parametrize(("kind", "blocks"), [("vm", RESTART), ("ct", CLEAN_STOP)])
def test_a_boot_ends_when_its_late_port_opens_even_behind_a_firewall(kind: str, blocks: dict) -> None:
    late = guest(110, kind=kind, ha=True, boot_seconds=20, firewall=True, services=[{"port": 5432, "late": 90}])
    night = Night(late, blocks=blocks)
    night.empty()
    (boot,) = boots(night)
    running = ["nginx.service", "service-5432.service", "ssh.service"]
    assert (boot.ended, boot.services) == (True, Services([22, 80, 5432], compared=True, running=running))
    assert 100 < since_its_start(night, boot.closed_at) < since_its_start(night, boot.at) < 120
    assert night.harm == []


def test_a_failed_unit_is_named_at_once() -> None:
    night = Night(guest(110, ha=True, services=[{"port": 5432, "starts": "fails"}]), blocks=RESTART)
    night.empty()
    assert boots(night)[0].services.missing == ["port 5432", "service-5432.service"]
    assert night.harm == [(LOST, "vm:110")]
    assert since_its_start(night, night.site.clock.now().mono) < PATIENCE / 4


def test_a_guest_that_was_shut_down_is_compared_too() -> None:
    night = Night(local(110, services=[{"port": 8080, "starts": "fails"}]))
    night.empty()
    assert night.end() == []
    assert boots(night)[0].services.missing == ["port 8080", "service-8080.service"]
    assert night.harm == [(LOST, "vm:110")]


WINDOWS = {"settings": [("ostype", "win11")]}


@pytest.mark.parametrize(
    ("service", "system", "missing"),
    [
        ({"port": 1812, "protocol": "udp", "starts": "fails"}, {}, ["service-1812.service", "UDP port 1812"]),
        ({"port": 0, "starts": "crashes"}, {}, ["worker.service"]),
        ({"port": 0, "starts": "crashes"}, WINDOWS, ["worker"]),
        ({"port": 5432, "starts": "on loopback"}, {}, ["port 5432 (open only on loopback)"]),
        ({"port": 50000, "starts": "fails"}, {}, ["service-50000.service"]),
        ({"port": 50000, "needs": "vm:999"}, {}, ["the port of service-50000.service"]),
        ({"port": 0, "held_by": "docker", "starts": "fails"}, {}, ["Docker container worker"]),
        ({"port": 0, "held_by": "docker", "starts": "crashes"}, {}, ["Docker container worker"]),
    ],
    ids=["UDP", "crash loop", "on Windows", "loopback", "high port", "only the high port", "Docker", "Docker's loop"],
)
def test_a_service_that_doesnt_serve_again_is_named(service: dict, system: dict, missing: list[str]) -> None:
    night = Night(guest(110, ha=True, services=[service], **system), blocks=RESTART)
    night.empty()
    assert not serves_all(night.world, night.world.guests[110])
    assert (boots(night)[0].services.missing, night.harm) == (missing, [(LOST, "vm:110")])


@pytest.mark.parametrize("system", [{}, WINDOWS], ids=["Linux", "Windows"])
def test_what_starts_on_demand_or_has_a_random_port_is_not_lost(system: dict) -> None:
    services = [{"port": 7680, "starts": "on demand"}, {"port": 17351, "random_port": True, "late": 70}]
    night = Night(guest(110, ha=True, services=services, first_dynamic_port=9000, **system), blocks=RESTART)
    night.empty()
    (boot,) = boots(night)
    assert serves_all(night.world, night.world.guests[110])
    assert (boot.services.is_complete, night.harm) == (True, [])
    assert since_its_start(night, boot.at) > 70


@pytest.mark.parametrize(
    ("service", "seen_less"),
    [
        ({"port": 8080, "held_by": "docker", "late": 200}, {"held": [8080]}),
        ({"port": 8080, "held_by": "systemd", "late": 200}, {"held": [8080]}),
        ({"port": 40000, "starts": "in a session"}, {"unseen": ["port 40000"]}),
    ],
    ids=["Docker", "systemd", "a login's random port"],
)
def test_what_we_cant_ask_is_neither_lost_nor_seen(monkeypatch, service: dict, seen_less: dict) -> None:
    monkeypatch.setattr(guest_processes, "LONG_RUNNING", 7 * 86400)  # an older program would prevent the restart
    night = Night(guest(110, ha=True, services=[service]), blocks=RESTART)
    night.empty()
    services = boots(night)[0].services
    assert seen_less.items() <= services.to_json().items()
    assert (services.is_complete, night.harm) == (False, [])


BY_HAND = [{"port": 0, "starts": "by hand"}]


@pytest.mark.parametrize("is_seen_early", [True, False], ids=["in the plan", "just before the stop"])
@pytest.mark.parametrize("kind", [{"kind": "ct"}, {"storage": "local-lvm"}], ids=["restart", "shutdown"])
def test_no_guest_stops_whose_running_service_isnt_enabled(monkeypatch, kind: dict, is_seen_early: bool) -> None:
    if not is_seen_early:
        monkeypatch.setattr(MoveFacts, "not_enabled", lambda facts, sid: ())
    night = Night(guest(110, services=BY_HAND, **kind))
    with pytest.raises(PreflightRefused, match=r"systemctl enable worker\.service"):
        night.empty()
    assert (night.end(), night.told("guest_process_stop")) == ([], [])


WORKER = {"port": 0, "starts": "in a session"}
STARTED_BY_HAND = [
    pytest.param({"port": 8080, "starts": "in a session"}, "port 8080", id="nohup"),
    pytest.param({"port": 5140, "protocol": "udp", "starts": "in a session"}, "UDP port 5140", id="UDP"),
    pytest.param({"port": 0, "held_by": "docker", "starts": "by hand"}, "Docker container worker", id="Docker"),
]


@pytest.mark.parametrize("is_seen_early", [True, False], ids=["in the plan", "just before the stop"])
@pytest.mark.parametrize(("service", "name"), [*STARTED_BY_HAND, pytest.param(WORKER, "program worker", id="no port")])
def test_no_guest_stops_whose_application_was_started_by_hand(monkeypatch, service, name, is_seen_early) -> None:
    if not is_seen_early:
        monkeypatch.setattr(MoveFacts, "not_enabled", lambda facts, sid: ())
    night = Night(guest(110, kind="ct", services=[service]))
    with pytest.raises(PreflightRefused, match=f"wouldn't start {name}"):
        night.empty()
    assert (night.end(), night.told("guest_process_stop")) == ([], [])


@pytest.mark.parametrize(("service", "name"), STARTED_BY_HAND)
def test_an_application_that_our_restart_has_lost_makes_the_cluster_dirty(monkeypatch, service, name) -> None:
    monkeypatch.setattr(Offer, "would_stay_down", frozenset())
    night = Night(guest(110, kind="ct", ha=True, services=[service]), blocks=CLEAN_STOP)
    night.empty()
    assert boots(night)[0].services.not_enabled == [name]
    recall(night.observer, night.lines)
    with pytest.raises(HealFailed, match=f"ct:110 still lacks {name}"):
        require_services_back(night.observer)
    require_services_back(night.observer, accept=True)
    assert lost_offers(night.lines) == []


def test_a_logins_program_that_our_restart_has_lost_is_named_but_not_dirty(monkeypatch) -> None:
    monkeypatch.setattr(Offer, "would_stay_down", frozenset())
    night = Night(guest(110, kind="ct", ha=True, services=[WORKER]), blocks=CLEAN_STOP)
    night.empty()
    assert (boots(night)[0].services.unseen, lost_offers(night.lines)) == (["program worker"], [])


@pytest.mark.parametrize("is_seen_early", [True, False], ids=["in the plan", "just before the stop"])
def test_no_guest_without_systemd_stops_whose_container_lacks_a_policy(monkeypatch, is_seen_early: bool) -> None:
    monkeypatch.setattr(guest_programs, "LINUX", guest_programs.LINUX - {"systemctl", "ss"})
    if not is_seen_early:
        monkeypatch.setattr(MoveFacts, "not_enabled", lambda facts, sid: ())
    night = Night(guest(110, kind="ct", services=[{"port": 0, "held_by": "docker", "starts": "by hand"}]))
    with pytest.raises(PreflightRefused, match="wouldn't start Docker container worker"):
        night.empty()
    assert (night.end(), night.told("guest_process_stop")) == ([], [])


@pytest.mark.parametrize("lacks", [set(), {"systemctl", "ss"}], ids=["systemd", "Alpine"])
def test_a_container_with_a_restart_policy_prevents_no_restart(monkeypatch, lacks: set[str]) -> None:
    monkeypatch.setattr(guest_programs, "LINUX", guest_programs.LINUX - lacks)
    night = Night(guest(110, kind="ct", ha=True, services=[{"port": 0, "held_by": "docker"}]), blocks=CLEAN_STOP)
    night.empty()
    services = boots(night)[0].services
    assert (services.is_complete, night.harm) == (True, [])
    assert "Docker container worker" in services.running


def test_a_vm_whose_service_isnt_enabled_migrates_live_although_it_may_restart() -> None:
    night = Night(guest(110, ha=True, services=BY_HAND), blocks=RESTART)
    night.empty()
    assert (night.told("guest_migrated"), boots(night)) == ([110], [])


def test_no_fault_crashes_a_guest_whose_running_service_isnt_enabled() -> None:
    night = Night(guest(110, ha=True, services=BY_HAND), watched=[WatchedGuest("vm:110", "gold", None, (), agent=True)])
    with pytest.raises(PreflightRefused, match=r"systemctl enable worker\.service"):
        RestartedGuests(night.observer, Objective("rto", {"gold": 300})).before(PowerCut(HOME))


@pytest.mark.parametrize("ending", ["somebody starts it", "somebody accepts it"])
def test_a_lost_service_keeps_the_cluster_dirty_even_after_the_next_restart(ending: str) -> None:
    night = Night(guest(110, kind="ct", ha=True, services=[{"port": 5432, "starts": "fails"}]), blocks=CLEAN_STOP)
    night.empty()
    assert night.end() == []
    recall(night.observer, night.lines)
    with pytest.raises(HealFailed, match="ct:110 still lacks port 5432"):
        require_services_back(night.observer)
    if ending == "somebody starts it":
        container = night.world.guests[110]
        container.spec = replace(container.spec, services=(replace(container.spec.services[0], starts="yes"),))
    require_services_back(night.observer, accept=ending == "somebody accepts it")
    assert lost_offers(night.lines) == []


@pytest.fixture(autouse=True)
def _name_keepalived(monkeypatch) -> None:
    usual = guest_services._name_of

    def name_of(world, vm: Guest, service) -> str:
        has_address = any(other.port == 443 for other in vm.spec.services)
        return "keepalived.service" if has_address and not service.port else usual(world, vm, service)

    monkeypatch.setattr(guest_services, "_name_of", name_of)


def keepalived(*, returns: bool, starts: str = "by hand") -> Night:
    """Return a VM that has a floating address. Its service on port 443 doesn't come back from a restart."""
    night = Night(guest(110, ha=True, services=[{"port": 0}, {"port": 443, "starts": starts}]), blocks=RESTART)

    def floating(_: object, vm: Guest) -> tuple[str, ...]:
        is_master = returns or all(process.is_from_before for process in vm.processes.values())
        return ("192.0.2.80",) if vm.vmid == 110 and is_master else ()

    night.sim.replace("floating_in_guest", floating)
    return night


def test_a_service_that_moves_with_a_floating_address_is_neither_lost_nor_seen() -> None:
    night = keepalived(returns=False)
    night.empty()
    (boot,) = boots(night)
    services = Services(
        [22, 80], compared=True, moved=[443], running=["keepalived.service", *OF_SYSTEM], unseen=["service-443.service"]
    )
    assert (boot.ended, boot.services, night.harm) == (True, services, [])
    assert not boot.services.is_complete
    assert since_its_start(night, night.site.clock.now().mono) < PATIENCE / 2


def test_a_floating_address_excuses_no_failed_unit() -> None:
    night = keepalived(returns=False, starts="fails")
    night.empty()
    assert night.harm == [(LOST, "vm:110")]


def test_a_closed_port_is_named_long_before_it_counts_as_lost() -> None:
    """The guest has its floating address again, so that explains nothing."""
    night = keepalived(returns=True)
    told = []

    def tell(waiting_for: str, saw: str) -> None:
        if not waiting_for and "port 443" in saw:
            told.append(since_its_start(night, night.site.clock.now().mono))

    night.observer.tell = tell
    night.empty()
    named, lost = told
    assert named < PATIENCE / 4 < PATIENCE < lost
    assert night.harm == [(LOST, "vm:110")]


def test_what_had_failed_before_or_came_and_went_is_no_loss() -> None:
    night = Night(guest(110, ha=True), blocks=RESTART)
    once = [(4000,)]
    night.sim.replace("listening_ports", lambda ports, _: (*ports, *(once.pop() if once else ())))
    night.sim.replace("failed_units", lambda units, _: ("fwupd.service",))
    night.empty()
    services = Services([22, 80], compared=True, failed_again=["fwupd.service"], running=OF_SYSTEM)
    assert (once, boots(night)[0].services, night.harm) == ([], services, [])


@pytest.mark.parametrize("mute", [{"agent": False}, {"guest_exec": False}, {"programs": False}])
def test_a_vm_that_runs_none_of_our_programs_is_compared_by_its_ports(mute: dict[str, bool]) -> None:
    night = Night(local(110, **mute))
    night.empty()
    assert (night.end(), [boot.services for boot in boots(night)]) == ([], [BY_PORTS])
    assert since_its_start(night, night.site.clock.now().mono) < PATIENCE / 4
    assert not any(node.port_tries for node in night.world.nodes.values())


def test_a_distroless_container_responds_and_moves() -> None:
    night = Night(guest(110, kind="ct", ha=True, programs=False))
    night.site.inside("ct:110", night.where(110)).ping()
    night.empty()
    assert (night.end(), night.harm, [boot.services for boot in boots(night)]) == ([], [], [BY_PORTS] * 2)


def without_agent_or_probe(**more) -> Night:
    only_process = WatchedGuest("vm:110", "gold", None, (), process=True)
    night = Night(guest(110, ha=True, agent=False, boot_seconds=100, **more), blocks=RESTART, watched=[only_process])
    night.sim.replace("guest_reachable", lambda reachable, vm, node: reachable and vm.vmid != 110)
    return night


def is_mute_after_its_restart(night: Night) -> None:
    night.sim.replace("sends_arp", lambda sends, vm: all(process.is_from_before for process in vm.processes.values()))


def test_its_last_port_times_a_vm_without_agent_or_probe() -> None:
    night = without_agent_or_probe(services=[{"port": 5432, "late": 90}])
    night.empty()
    (boot,) = boots(night)
    assert (boot.ended, boot.services) == (True, replace(BY_PORTS, ports=[22, 80, 5432]))
    assert 190 <= since_its_start(night, boot.at) < 205
    assert {LOST, UNHEARD}.isdisjoint(code for code, _ in night.harm)


def test_a_port_that_our_restart_has_lost_keeps_the_cluster_dirty_until_it_opens() -> None:
    night = without_agent_or_probe(services=[{"port": 5432, "starts": "fails"}])
    night.empty()
    assert ((LOST, "vm:110") in night.harm, night.end()) == (True, [])
    recall(night.observer, night.lines)
    with pytest.raises(HealFailed, match="vm:110 still lacks port 5432 since our restart\\."):
        require_services_back(night.observer)
    vm = night.world.guests[110]
    vm.spec = replace(vm.spec, services=(replace(vm.spec.services[0], starts="yes"),))
    require_services_back(night.observer)
    assert lost_offers(night.lines) == []


def test_a_port_that_changes_with_each_boot_is_not_lost() -> None:
    night = without_agent_or_probe(services=[{"port": 40000, "random_port": True}])
    night.empty()
    assert boots(night)[0].services == replace(BY_PORTS, running=["its changing ports"])


def test_a_vm_of_which_we_see_no_port_isnt_restarted_in_vain() -> None:
    night = without_agent_or_probe(firewall=True)
    night.empty()
    assert (night.told("guest_migrated"), boots(night), open_offers(night.lines)) == ([110], [], {})


def test_a_vm_that_we_dont_find_again_gets_a_warning_and_no_time() -> None:
    night = without_agent_or_probe()
    is_mute_after_its_restart(night)
    night.empty()
    assert (boots(night), night.end(), lost_offers(night.lines)) == ([], [], [])
    assert (UNHEARD, "vm:110") in night.harm


@pytest.mark.parametrize(("is_heard", "restarts"), [(True, 2), (False, 1)])
def test_a_second_vm_without_a_probe_restarts_only_if_we_have_heard_the_first(is_heard: bool, restarts: int) -> None:
    sids = ["vm:110", "vm:111"]
    night = Night(
        guest(110, ha=True, agent=False),
        guest(111, ha=True, agent=False),
        blocks={"consent": CONSENT | {"restart_once": sids}},
        watched=[WatchedGuest(sid, "gold", None, (), process=True) for sid in sids],
    )
    night.sim.replace("guest_reachable", lambda reachable, vm, node: reachable and vm.sid not in sids)
    if not is_heard:
        is_mute_after_its_restart(night)
    night.empty()
    assert (len(night.told("guest_process_stop")), len(night.told("guest_migrated"))) == (restarts, 2 - restarts)


def interrupt_in_its_boot(night: Night, *, unnoticed: float = 0) -> None:
    """End the evacuation as soon as the run waits for guest 110 on its new node."""

    def tell(waiting_for: str, saw: str) -> None:
        if waiting_for and night.where(110) not in (None, "pve2"):
            night.observer.tell = lambda waiting_for, saw: None
            raise Interrupted("Ctrl-C")

    night.observer.tell = tell
    with pytest.raises(Interrupted):
        night.empty()
    night.site.clock.sleep(unnoticed)


@pytest.mark.parametrize("ending", [Night.end, Night.heal])
@pytest.mark.parametrize(("service", "harm"), [({"starts": "fails"}, [(LOST, "ct:110")]), ({"late": 200}, [])])
def test_after_an_interruption_a_guest_is_compared_with_its_first_offer(ending, service: dict, harm: list) -> None:
    night = Night(guest(110, kind="ct", ha=True, services=[{"port": 5432, **service}]), blocks=CLEAN_STOP)
    interrupt_in_its_boot(night)
    assert (ending(night), night.harm, open_offers(night.lines)) == ([], harm, {})


def test_a_heal_knows_the_floating_address_that_a_guest_had() -> None:
    night = keepalived(returns=False)
    interrupt_in_its_boot(night)
    assert (night.heal(), night.harm, open_offers(night.lines)) == ([], [], {})


@pytest.mark.parametrize("ending", [Night.end, Night.heal])
@pytest.mark.parametrize("is_heard", [True, False])
def test_after_an_interruption_a_vm_without_an_agent_is_heard_or_named(ending, is_heard: bool) -> None:
    night = without_agent_or_probe()
    if not is_heard:
        is_mute_after_its_restart(night)
    interrupt_in_its_boot(night)
    assert (ending(night), (UNHEARD, "vm:110") in night.harm, open_offers(night.lines)) == ([], not is_heard, {})


def test_a_heal_compares_the_ports_although_the_program_has_ended() -> None:
    night = without_agent_or_probe(services=[{"port": 5432, "starts": "fails"}])
    interrupt_in_its_boot(night, unnoticed=200)
    assert (night.heal(), (LOST, "vm:110") in night.harm, open_offers(night.lines)) == ([], True, {})


def shut_down_without_a_port() -> Night:
    night = Night(local(110, agent=False, firewall=True))
    night.sim.replace("guest_reachable", lambda reachable, vm, node: reachable and vm.vmid != 110)
    return night


@pytest.mark.parametrize("sends_arp", [True, False])
def test_a_vm_without_a_port_that_we_shut_down_is_heard_or_named(sends_arp: bool) -> None:
    night = shut_down_without_a_port()
    night.sim.replace("sends_arp", lambda sends, vm: sends_arp)
    night.empty()
    assert (night.end(), night.harm) == ([], [] if sends_arp else [(UNHEARD, "vm:110")])


def test_a_heal_listens_anew_if_the_program_has_ended() -> None:
    night = shut_down_without_a_port()
    night.empty()
    start_stopped(night.changes)
    night.site.clock.sleep(200)
    night.world.nodes[night.where(110)].arp_listeners.clear()
    assert (night.heal(), (UNHEARD, "vm:110") in night.harm, open_offers(night.lines)) == ([], False, {})
