"""A guest that could migrate stops only if the consent names it for that: to make room, or to have its boot timed."""

import pytest

from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.safety.heartbeat import LOST_AFTER
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.site import Site
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.staging.moves import vm_restart
from pytest_pveha.staging.moves.held_settings import Held, hold
from pytest_pveha.terms.finding import carried_by
from pytest_pveha.terms.refusals import NOT_SHUT_DOWN
from tests.simulated.staging.moves.night_kit import HOME, Night
from tests.simulated.staging.moves.night_kit import guest as at_home
from tests.simulated.staging.moves.test_undo_of_changes import Killed, die_when
from tests.support.moves_kit import CONSENT, GIB, Moving, guest

RESTART = {"consent": CONSENT | {"restart_once": ["vm:110"]}}


def sized(vmid: int, gib: int, node: str = "pve1", **more: object) -> dict[str, object]:
    return guest(vmid, node, memory_bytes=gib * GIB, used_bytes=gib * GIB, **more)


@pytest.fixture
def full(tmp_path) -> Moving:
    """The other nodes have room for about 15 GiB each."""
    leaving = sized(110, 8, ha=True), sized(111, 20), sized(112, 4), sized(113, 4)
    return Moving(tmp_path, *leaving, sized(120, 40, "pve2"), sized(130, 40, "pve3"))


def test_only_as_many_guests_stop_as_the_memory_needs(full: Moving) -> None:
    full.consent(stops_for_memory=["vm:110", "vm:111", "vm:112", "vm:113"])
    emptied = full.evacuations().of("pve1")
    assert (list(emptied.shutdowns), sorted(emptied.moves)) == (["vm:111"], ["vm:110", "vm:112", "vm:113"])
    assert full.refusals() == []


def test_no_guest_stops_while_all_fit(tmp_path) -> None:
    site = Moving(tmp_path)
    site.consent(stops_for_memory=["vm:110"])
    assert site.evacuations().of("pve1").stops == {}


def test_clean_stops_allow_neither_a_stop_for_memory_nor_a_restart(full: Moving) -> None:
    full.consent(clean_stops=["vm:110", "vm:111"])
    assert (full.refusals(), full.evacuations().of("pve1").stops) == (["no-room-to-evacuate"], {})


def test_an_ha_guest_never_stops_for_memory(tmp_path) -> None:
    site = Moving(tmp_path, sized(110, 20, ha=True), sized(120, 40, "pve2"), sized(130, 40, "pve3"))
    site.consent(stops_for_memory=["vm:110"])
    assert site.refusals() == ["no-room-to-evacuate"]


def test_a_guest_with_pending_changes_neither_makes_room_nor_restarts(full: Moving) -> None:
    full.replace("pending_changes", lambda changes, _: {"cores": "8"})
    full.consent(stops_for_memory=["vm:111"], restart_once=["vm:110"])
    emptied = full.evacuations().of("pve1")
    assert (emptied.stops, list(emptied.not_restarted)) == ({}, ["vm:110"])


@pytest.mark.slow
def test_a_vm_migrates_live_and_takes_its_stopped_partner_along() -> None:
    rules = [{"name": "pair", "affinity": "positive", "guests": ["vm:110", "vm:111"]}]
    night = Night(at_home(110, ha=True), at_home(111, ha=True, state="stopped"), blocks=RESTART, rules=rules)
    night.empty()
    partner = night.world.guests[111]
    assert (night.told("guest_process_stop"), partner.config_node) == ([], night.where(110))
    assert (night.end(), night.where(110), partner.config_node) == ([], HOME, HOME)


def test_a_stop_for_memory_allows_no_stop_of_a_guest_that_cannot_move(tmp_path) -> None:
    site = Moving(tmp_path, guest(storage="local-lvm"))
    site.consent(stops_for_memory=["vm:110"], restart_once=["vm:110"])
    assert site.refusals() == ["clean-stops-not-granted"]


@pytest.mark.slow
def test_a_vm_restarts_once_on_another_node_is_under_ha_there_and_comes_back_live() -> None:
    night = Night(at_home(110, ha=True), at_home(111, ha=True), blocks=RESTART)
    before = dict(night.resource("vm:110"))
    night.empty()
    tasks = {task.type for task in night.site.cluster.guest_tasks("vm:110", HOME, 0)}
    assert (tasks - {"qmstart"}, night.told("guest_migrated")) == ({"qmshutdown", "qmigrate"}, [111])
    assert (night.where(110) in ("pve1", "pve3"), night.resource("vm:110")) == (True, before)

    night.stage.empty(None)
    night.empty()
    assert (night.end(), night.harm, night.told("guest_process_stop")) == ([], [], [110])
    assert night.where(110) == HOME


def test_a_run_that_dies_when_ha_ignores_a_vm_has_recorded_the_undo(monkeypatch: pytest.MonkeyPatch) -> None:
    def hold_and_die(site: Site, setting: Held) -> None:
        hold(site, setting)
        raise Killed

    monkeypatch.setattr(vm_restart, "hold", hold_and_die)
    night = Night(at_home(110, ha=True), blocks=RESTART)
    with pytest.raises(Killed):
        night.empty()
    assert night.resource("vm:110")["state"] == "ignored"
    assert (night.heal(), night.resource("vm:110")["state"], night.where(110)) == ([], "started", HOME)


@pytest.mark.slow
def test_the_undo_of_a_restart_is_recorded_before_the_vm_stops() -> None:
    night = Night(at_home(110, ha=True), blocks=RESTART)
    recorded = []

    def look() -> None:
        if night.where(110) == HOME:
            recorded[:] = [type(change).__name__ for change in night.changes if change.sid == "vm:110"]

    night.sim.every(1, look)
    night.empty()
    assert sorted(recorded) == ["Held", "Moved", "Stopped"]


@pytest.mark.slow
def test_a_vm_that_a_colleague_shuts_down_right_after_its_restart_stays_off() -> None:
    night = Night(at_home(110, ha=True), blocks=RESTART)
    vm = night.world.guests[110]
    answers = []

    def shut_down() -> None:
        answers[:] = [event for event in night.truth if event["kind"] == "guest_answers" and event["vmid"] == 110]
        if answers and night.where(110) and night.sim.now > answers[0]["at"] + 4:
            night.world.requests.shut_down(110, "anna@pve")

    night.sim.every(1, shut_down)
    night.empty()
    assert night.sim.now - answers[0]["at"] < 120
    assert (night.end(), night.harm, night.told("guest_process_start")) == ([], [], [110])
    assert (vm.processes, night.resource("vm:110")["state"]) == ({}, "stopped")


def test_a_vm_whose_agent_has_stopped_responding_is_not_restarted() -> None:
    with_agent = Guest("vm:110", "gold", None, (), agent=True, process=True)
    night = Night(at_home(110, ha=True, agent=False), blocks=RESTART, watched=[with_agent])
    night.sim.replace("guest_reachable", lambda reachable, guest, node: reachable and guest.vmid != 110)
    night.empty()
    assert (night.told("guest_process_stop"), night.told("guest_migrated")) == ([], [110])


@pytest.mark.slow
@pytest.mark.parametrize("point", ["start_error", "migration_error"])
def test_a_vm_whose_restart_fails_runs_at_home_again_and_no_other_follows(point: str) -> None:
    consent = {"consent": CONSENT | {"restart_once": ["vm:110", "vm:111"]}}
    night = Night(at_home(110, ha=True), at_home(111, ha=True), blocks=consent)
    before = dict(night.resource("vm:110"))
    night.sim.replace(point, lambda _, guest, *nodes: "no" if guest.vmid == 110 and nodes[-1].name != HOME else "")
    with pytest.raises(PreflightRefused):
        night.empty()
    assert (night.end(), night.where(110), night.resource("vm:110")) == ([], HOME, before)
    (stopped,), (started,) = night.told("guest_process_stop", "at"), night.told("guest_process_start", "at")
    assert started - stopped < 180


@pytest.mark.slow
@pytest.mark.parametrize(("key", "more"), [("restart_once", {"ha": True}), ("clean_stops", {"storage": "local-lvm"})])
def test_a_guest_that_does_not_shut_down_is_named_with_a_remedy_that_fits(key: str, more: dict) -> None:
    night = Night(at_home(110, acpi=False, **more), blocks={"consent": CONSENT | {key: ["vm:110"]}})
    with pytest.raises(PreflightRefused) as caught:
        night.empty()
    (why,) = carried_by(caught.value)
    assert (why.code, why.subject, why.fields["guests"]) == (NOT_SHUT_DOWN.name, HOME, ["vm:110"])
    assert ("restart_once" in why.remedy) == (key == "restart_once")
    assert ("switch onboot off" in why.remedy) == (key == "clean_stops")
    assert (night.end(), night.told("guest_process_stop")) == ([], [])


def test_a_failed_shutdown_refuses_its_node_only_while_that_guest_must_stop(tmp_path) -> None:
    site = Moving(tmp_path, guest(ha=True))
    failed = NOT_SHUT_DOWN("pve1", guests=["vm:110"], way_round="")
    for restart_once, refusals in ((["vm:110"], (failed,)), ([], ())):
        site.consent(restart_once=restart_once)
        evacuations = Evacuations(site.inventory(), site.site, (), failed_shutdowns={"pve1": failed})
        assert evacuations.refusals("pve1") == refusals


@pytest.mark.slow
@pytest.mark.parametrize("has_left", [False, True])
def test_a_vm_runs_again_if_the_runner_is_lost_during_its_restart(*, has_left: bool) -> None:
    night = Night(at_home(110, ha=True), blocks=RESTART)
    before = dict(night.resource("vm:110"))

    def is_down() -> bool:
        return night.where(110) is None and (night.site.cluster.guests()["vm:110"].node != HOME) == has_left

    die_when(night, is_down)
    assert night.where(110) is None
    night.gate.play(LOST_AFTER + 60)
    assert (night.where(110) is not None, night.resource("vm:110")) == (True, before)
    assert (night.heal(), night.where(110)) == ([], HOME)


def test_a_run_restarts_no_vm_that_its_plan_has_not_announced() -> None:
    night = Night(at_home(110, ha=True), blocks=RESTART, announces=False)
    night.empty()
    assert (night.told("guest_process_stop"), night.told("guest_migrated")) == ([], [110])


# --- a guest of a target makes room


def crowded_night(**more: object) -> Night:
    """The HA guest of pve2 fits only where vm:120 or vm:130 is down."""
    guests = [at_home(110, ha=True), at_home(120, node="pve1"), at_home(130, node="pve3")]
    sizes = [{"memory_bytes": gib * GIB, "used_bytes": gib * GIB} for gib in (30, 40, 40)]
    consent = {"consent": CONSENT | {"stops_for_memory": ["vm:130"]}}
    return Night(*(guest | size for guest, size in zip(guests, sizes, strict=True)), blocks=consent, **more)


def test_a_guest_of_a_target_stops_only_if_those_of_the_node_dont_suffice(full: Moving, tmp_path) -> None:
    everybody = ["vm:111", "vm:112", "vm:113", "vm:120", "vm:130"]
    full.consent(stops_for_memory=everybody)
    assert list(full.evacuations().of("pve1").shutdowns) == ["vm:111"]

    site = Moving(tmp_path, sized(110, 20, ha=True), sized(112, 4), sized(120, 40, "pve2"), sized(130, 40, "pve3"))
    site.consent(stops_for_memory=everybody)
    emptied = site.evacuations().of("pve1")
    assert (list(emptied.shutdowns), emptied.elsewhere) == (["vm:130"], {"vm:130": "pve3"})
    assert (emptied.moves["vm:110"], site.refusals()) == ("pve3", [])


def test_a_guest_that_makes_room_never_shares_its_node_with_the_visitor() -> None:
    night = crowded_night()
    together = []
    night.sim.every(1, lambda: together.append(night.where(110) == night.where(130)))
    night.empty()
    assert (night.where(110), night.where(130)) == ("pve3", None)
    assert (night.end(), night.harm, night.where(110), night.where(130)) == ([], [], HOME, "pve3")
    assert (any(together), night.told("guest_process_stop")) == (False, [130])
    # a start that the node refuses for lack of memory would come too early as well
    assert [task.error for task in night.site.cluster.guest_tasks("vm:130", "pve3", 0) if task.error] == []


def test_a_run_shuts_down_no_guest_of_a_target_that_its_plan_has_not_announced() -> None:
    night = crowded_night(announces=False)
    with pytest.raises(PreflightRefused):
        night.empty()
    assert night.told("guest_process_stop") == []


@pytest.mark.slow
@pytest.mark.parametrize("has_arrived", [False, True])
def test_without_the_runner_a_guest_that_makes_room_starts_only_if_no_visitor_came(*, has_arrived: bool) -> None:
    night = crowded_night()
    die_when(night, lambda: night.where(110) == "pve3" if has_arrived else night.where(130) is None)
    night.gate.play(LOST_AFTER + 60)
    assert night.where(130) == (None if has_arrived else "pve3")
    assert (night.heal(), night.where(110), night.where(130)) == ([], HOME, "pve3")


@pytest.mark.slow
def test_a_guest_that_makes_room_stays_down_and_listed_while_the_visitor_cannot_leave() -> None:
    night = crowded_night()
    night.empty()
    assert (night.heal(barred="a fault isn't healed"), night.where(130)) == (["moved vm:110", "stopped vm:130"], None)
    assert (night.heal(), night.where(130)) == ([], "pve3")
