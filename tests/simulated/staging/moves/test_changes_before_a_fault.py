"""What a colleague has done to a guest stays, also if a later fault of ours hits that guest."""

from dataclasses import replace

import pytest

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.fault import Fault, params
from pytest_pveha.faults.guest import GuestMoved
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.faults.shell_fault import ShellFault
from pytest_pveha.logbook.kinds import FaultPlan, Note, SnapshotLine
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.at_the_end import compare
from pytest_pveha.observe.state.before_a_fault import remember_peoples_changes
from pytest_pveha.observe.state.snapshot import Snapshot, take_with_retries
from pytest_pveha.observe.state.started_at_boot import started_by_people
from pytest_pveha.sim.world.configs import config_of
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.staging.healing.since_the_run import recall
from pytest_pveha.staging.healing.site_as_found import heal_site
from tests.proof.safeguards.scenario_kit import scenario_of
from tests.simulated.plugin.test_production import CONSENT
from tests.simulated.staging.moves.night_kit import HOME, Night, guest

ANNA = "anna@pve"
HEALERS = [pytest.param("the run", marks=pytest.mark.slow), "pveha heal"]


def night_with(*guests: dict, **spec) -> tuple[Night, Snapshot]:
    consent = CONSENT | {"cluster": "orcl", "faults": ["maintenance", "test-guests"], "bystanders": "all"}
    night = Night(*guests, blocks={"production": "all", "consent": consent | {"production": "all"}}, **spec)
    night.site.clock.sleep(30)
    found = take_with_retries(night.observer)
    SnapshotLine("found", found.to_json()).write_to(night.observer.write)
    return night, found


def migrate(night: Night, *targets: str) -> None:
    for target in targets:
        night.world.requests.migrate(101, target, ANNA)
        night.site.clock.sleep(90)
        assert night.where(101) == target


@pytest.mark.parametrize("by", ["the run", "pveha heal"])
@pytest.mark.parametrize("keeps_migrations", [True, False])
def test_a_migration_by_ha_manager_stays(keeps_migrations: bool, by: str) -> None:
    night, found = night_with()
    night.world.crm_command("pve1", "migrate vm:101 pve3")
    night.site.clock.sleep(25)
    heal_site(healer(night, by), found, 300, keeps_migrations=keeps_migrations)
    assert night.where(101) == "pve3"


@pytest.mark.parametrize("by", ["the run", "pveha heal"])
def test_a_migration_that_a_fault_has_asked_for_is_undone(by: str) -> None:
    night, found = night_with()
    fault = GuestMoved("vm:101", "pve1", "pve3", alive=True)
    FaultPlan("move-1", type(fault).__name__, params(fault)).write_to(night.observer.write)
    fault.inject(night.observer)
    night.site.clock.sleep(60)
    assert night.where(101) == "pve3"
    heal_site(healer(night, by), found, 300)
    assert night.where(101) == "pve1"


def test_a_stop_by_ha_manager_and_a_setting_by_pct_set_stay_in_a_fault() -> None:
    night, found = night_with(guest(120, kind="ct", ha=True))
    night.resource("ct:120")["state"] = "stopped"
    night.sim.replace("guest_config", lambda own, one: own | {"cores": "7"} if one.vmid == 120 else own)
    lose_power(night, found, "pve1")
    heal_site(night.observer, found, 600)
    assert (night.where(101), night.where(120)) == ("pve1", None)
    assert compare(night.observer, found, take_with_retries(night.observer)).differences == []


@pytest.mark.parametrize("state", ["started", "stopped"])
def test_a_partner_stays_with_the_guest_that_a_colleague_has_migrated(state: str) -> None:
    pair = {"name": "pair", "affinity": "positive", "guests": ["vm:101", "vm:102"]}
    night, found = night_with(guest(102, node="pve1", ha=True, state=state), rules=[pair])
    migrate(night, "pve3")
    night.truth.clear()
    heal_site(night.observer, found, 300)
    assert [event for event in night.truth if event["kind"] == "service_state"] == []
    assert [night.world.guests[vmid].config_node for vmid in (101, 102)] == ["pve3", "pve3"]


@pytest.mark.parametrize("cause", ["a failed start", "our request"])
def test_a_migration_that_we_may_have_caused_is_undone(cause: str) -> None:
    night, found = night_with()
    if cause == "our request":
        night.observer.requested.add("vm:101")
    else:
        start = night.world.open_task(night.world.nodes["pve1"], "qmstart", "101", "root@pam")
        night.world.close_task(start, "start failed")
    night.world.crm_command("pve1", "migrate vm:101 pve3")
    night.site.clock.sleep(25)
    heal_site(night.observer, found, 300, keeps_migrations=True)
    assert night.where(101) == "pve1"


@pytest.mark.parametrize(
    ("fault", "may_move"),
    [
        (ServiceStopped(HOME, "pvestatd", 1), False),
        (ServiceStopped(HOME, "corosync", 1), True),
        (PowerCut(HOME), True),
        (ShellFault(HOME, "true", "true", resets_node=False), True),
    ],
)
def test_only_some_faults_can_make_guests_migrate(fault: Fault, may_move: bool) -> None:
    assert fault.may_move_guests is may_move


def in_a_test(night: Night, line: FaultPlan | Note) -> None:
    line.write_to(night.observer.write)
    night.lines[-1].test = "a test"


def lose_power(night: Night, found: Snapshot, name: str) -> None:
    remember_peoples_changes(night.observer, found, night.site.cluster.guests())
    in_a_test(night, FaultPlan("power-cut-1"))
    node = night.world.nodes[name]
    night.sim.power_off(node)
    night.site.clock.sleep(240)
    night.sim.power_on(node)
    night.site.clock.sleep(300)


def healer(night: Night, by: str) -> Observer:
    if by == "the run":
        return night.observer
    observer = Observer(night.site, lambda kind, data: None)
    recall(observer, night.lines)
    return observer


@pytest.mark.parametrize("by", HEALERS)
@pytest.mark.parametrize("targets", [["pve3"], pytest.param(["pve3", "pve1"], marks=pytest.mark.slow)], ids="-".join)
def test_a_guest_returns_to_the_node_that_a_colleague_chose(targets: list[str], by: str) -> None:
    night, found = night_with()
    migrate(night, *targets)
    lose_power(night, found, targets[-1])
    assert night.where(101) not in (None, targets[-1])
    observer = healer(night, by)
    heal_site(observer, found, 600)
    assert night.where(101) == targets[-1]
    assert compare(observer, found, take_with_retries(observer)).differences == []


@pytest.mark.parametrize("by", HEALERS)
@pytest.mark.slow
def test_a_colleagues_later_migration_stays_too(by: str) -> None:
    night, found = night_with()
    migrate(night, "pve3")
    remember_peoples_changes(night.observer, found, night.site.cluster.guests())
    migrate(night, HOME)
    heal_site(healer(night, by), found, 600)
    assert night.where(101) == HOME


@pytest.mark.parametrize("by", HEALERS)
def test_a_guest_that_a_colleague_stopped_is_shut_down_after_its_nodes_boot(by: str) -> None:
    night, found = night_with(guest(110), guest(111))
    night.world.requests.shut_down(110, ANNA)
    night.site.clock.sleep(60)
    lose_power(night, found, HOME)
    assert night.where(110) == HOME
    observer = healer(night, by)
    heal_site(observer, found, 600)
    assert (night.where(110), night.where(111)) == (None, HOME)
    left = compare(observer, found, take_with_retries(observer))
    assert (left.differences, left.by_others) == ([], [f"guest vm:110: running@{HOME} → stopped@{HOME}"])


@pytest.mark.slow
@pytest.mark.parametrize("onboot", [True, False])
def test_a_guest_that_a_colleague_started_again_runs_after_its_nodes_boot(onboot: bool) -> None:
    night, found = night_with(guest(110, onboot=onboot))
    night.world.requests.shut_down(110, ANNA)
    night.site.clock.sleep(60)
    remember_peoples_changes(night.observer, found, night.site.cluster.guests())
    night.world.requests.start(110, ANNA)
    night.site.clock.sleep(60)
    lose_power(night, found, HOME)
    heal_site(night.observer, found, 600)
    assert night.where(110) == HOME


@pytest.mark.parametrize("by", HEALERS)
def test_a_guest_that_was_off_and_that_a_colleague_started_runs_after_its_nodes_boot(by: str) -> None:
    night, found = night_with(guest(110, state="stopped", onboot=False))
    night.world.requests.start(110, ANNA)
    night.site.clock.sleep(60)
    lose_power(night, found, HOME)
    assert night.where(110) is None
    # as if the run had failed to start it
    SnapshotLine("left", take_with_retries(night.observer).to_json()).write_to(night.observer.write)
    night.lines[:] = [line for line in night.lines if line.kind != FaultPlan.KIND]
    observer = healer(night, by)
    heal_site(observer, found, 600)
    assert night.where(110) == HOME
    left = compare(observer, found, take_with_retries(observer))
    assert (left.differences, left.by_others) == ([], [f"guest vm:110: stopped@{HOME} → running@{HOME}"])


def create(night: Night, *, onboot: bool = False, **config: str) -> None:
    """Create vm:110 on its home, like vm:111."""
    pattern = night.world.guests[111]
    settings = config_of(night.world, pattern) | {"onboot": str(int(onboot))} | config
    spec = replace(pattern.spec, vmid=110, name="new", onboot=onboot)
    night.world.guests[110] = Guest(110, "new", "vm", spec, HOME, wanted=False, config=settings)


def starts(night: Night) -> None:
    night.world.requests.start(110, ANNA)


def creates_and_starts(night: Night) -> None:
    create(night)
    starts(night)


def migrates(night: Night) -> None:
    night.world.requests.migrate(110, "pve3", ANNA)


def takes_out_of_ha(night: Night) -> None:
    del night.world.pmxcfs.store.resources["vm:110"]


@pytest.mark.parametrize("by", HEALERS)
@pytest.mark.parametrize(
    ("known", "deed", "node"),
    [
        (guest(111), creates_and_starts, HOME),
        (guest(110, onboot=False), migrates, "pve3"),
        (guest(110, onboot=False, ha=True), takes_out_of_ha, HOME),
        (guest(110, state="stopped", ha=True), starts, HOME),
    ],
)
def test_a_guest_runs_again_where_it_ran_after_a_colleagues_work(known: dict, deed, node: str, by: str) -> None:
    night, found = night_with(known)
    deed(night)
    night.site.clock.sleep(60)
    lose_power(night, found, node)
    assert night.where(110) != node
    observer = healer(night, by)
    (difference, *_) = compare(observer, found, take_with_retries(observer)).differences
    assert "vm:110" in difference
    heal_site(observer, found, 600)
    assert night.where(110) == node
    assert compare(observer, found, take_with_retries(observer)).differences == []


@pytest.mark.slow
def test_a_new_guest_that_was_off_is_shut_down_after_its_nodes_boot() -> None:
    night, found = night_with(guest(111))
    create(night, onboot=True)
    night.site.clock.sleep(30)
    lose_power(night, found, HOME)
    assert night.where(110) == HOME
    heal_site(night.observer, found, 600)
    assert night.where(110) is None


def test_a_new_guest_of_ours_is_no_colleagues_work() -> None:
    night, found = night_with(guest(111))
    create(night, tags="pveha-test")
    starts(night)
    night.site.clock.sleep(30)
    remember_peoples_changes(night.observer, found, night.site.cluster.guests())
    assert night.observer.placed_by_people == {}


def test_a_stopped_vm_that_counts_as_running_during_its_backup_was_started_by_nobody() -> None:
    night, found = night_with(guest(110, state="stopped", onboot=False))
    night.world.open_task(night.world.nodes[HOME], "vzdump", "110", "root@pam")
    now = replace(found, guests=found.guests | {"vm:110": f"running@{HOME}"})
    assert started_by_people(night.observer, found, now) == []


def test_a_fault_first_records_what_a_colleague_has_done_within_its_test() -> None:
    night, _ = night_with(guest(110))
    scenario = scenario_of(night, "maintenance")
    night.world.requests.shut_down(110, ANNA)
    migrate(night, "pve3")
    with Faults(scenario).maintenance(night.site.nodes[HOME]):
        pass
    told = [line.data.get("placed") for line in night.lines if "placed" in line.data or line.kind == "fault.plan"]
    assert told == [{"vm:101": "running@pve3", "vm:110": f"stopped@{HOME}"}, None]
    assert scenario._without_ha._guests["vm:110"].state == "stopped"
