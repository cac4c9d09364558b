"""Production leaves its node with a fault's safeguards: permission first, a test guest ahead, and retreat at harm."""

from types import SimpleNamespace

import pytest

from pytest_pveha.base.errors import HealFailed, PreflightRefused, StopAsked
from pytest_pveha.faults.power import PowerCut
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.results.history import History
from pytest_pveha.run.guard import Guard
from pytest_pveha.scenario.measured_moves import note_lost_nodes
from pytest_pveha.staging.moves import planned_moves
from pytest_pveha.staging.moves.liveness import learn
from pytest_pveha.staging.moves.move_watch import MoveWatch
from pytest_pveha.staging.moves.mover import Goal, Mover
from pytest_pveha.terms.finding import carried_by
from tests.simulated.plugin.test_production import CONSENT
from tests.simulated.staging.moves.night_kit import HOME, TEST_GUEST, Night, freeze, guest, local
from tests.support.provision_kit import ZFS, Played
from tests.support.servers_kit import shell

FOUR = [guest(vmid, ha=vmid < 112) for vmid in (110, 111, 112, 113)]


def refused(night):
    with pytest.raises(PreflightRefused) as caught:
        night.empty()
    return carried_by(caught.value)[0]


@pytest.mark.slow
def test_a_test_guest_takes_each_route_first_and_then_the_least_important_guest():
    night = Night(*(one | {"memory_bytes": 13 * 2**30} for one in FOUR))  # they need both other nodes
    night.empty()
    out = len(night.truth)
    assert night.end() == []

    for events in (night.truth[:out], night.truth[out:]):
        routes = {}
        for move in (event for event in events if event["kind"] == "guest_migrated"):
            routes.setdefault((move["from"], move["node"]), []).append(move["vmid"])
        used = [vmids for vmids in routes.values() if len(vmids) > 1]
        assert [vmids[0] for vmids in used] == [TEST_GUEST, TEST_GUEST]
        assert all(vmids[1] >= 112 for vmids in used)
    assert [night.where(one["vmid"]) for one in FOUR] == [HOME] * 4


def test_migrations_that_freeze_guests_freeze_only_the_test_guest():
    night = Night(*FOUR)
    night.on_arrival(lambda moved, node: freeze(moved))
    refused(night)
    assert (night.harm, night.told("guest_migrated"), night.end()) == ([("silent-after-move", "vm:9100")], [], [])


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["vm", "ct"])
def test_an_unlisted_guest_that_loses_its_network_goes_back_and_none_follows(kind):
    night = Night(guest(110, kind=kind), guest(111, kind=kind), local(112))
    night.sim.replace("guest_reachable", lambda _, one, node: node.name == one.spec.node)
    refused(night)
    assert night.harm == [("silent-after-move", f"{kind}:110")]
    assert {*night.told("guest_migrated"), *night.told("guest_process_stop")} == {110}
    assert (night.world.guest_answering(110), night.end()) == (True, [])


@pytest.mark.slow
@pytest.mark.parametrize("hangs", [False, True])
def test_a_long_trim_is_no_harm_and_hides_none(hangs):
    night = Night(guest(110))
    night.sim.replace("guest_reachable", lambda reachable, one, node: reachable and one.vmid != 110)
    night.sim.replace("trim_seconds", lambda _, one: 550 if one.vmid == 110 else 0)
    if hangs:
        night.on_arrival(lambda one, node: one.vmid == 110 and freeze(one))
        refused(night)
        assert night.harm == [("silent-after-move", "vm:110")]
    else:
        night.empty()
        assert (night.end(), night.harm) == ([], [])


def test_no_guest_follows_one_that_freezes_on_its_way_home():
    night = Night(guest(110), guest(111))
    night.empty()
    night.truth.clear()
    night.on_arrival(lambda one, node: one.vmid != TEST_GUEST and node == HOME and freeze(one))
    night.end()
    assert len({110, 111}.intersection(night.told("guest_migrated"))) == 1


@pytest.mark.slow
def test_a_vlan_that_is_missing_on_the_target_cuts_off_one_guest():
    tagged = {vmid: {"net0": f"virtio=BC:24:11:00:01:{vmid - 100},bridge=vmbr0,tag=20"} for vmid in range(112, 118)}
    night = Night(*(guest(vmid, ha=vmid in tagged) for vmid in range(110, 118)), config=tagged, links=2)
    night.sim.replace("guest_reachable", lambda _, one, node: not (one.vmid in tagged and node.name != HOME))
    refused(night)
    assert (len(night.harm), night.end()) == (1, [])


@pytest.mark.slow
@pytest.mark.parametrize("ha", [True, False])
@pytest.mark.parametrize("how", ["kill_guest", "reboot_guest"])
def test_a_vm_that_dies_after_its_migration_is_counted_and_runs_at_home_again(ha, how):
    night = Night(guest(110, ha=ha, boot_seconds=10))
    die = getattr(night.sim, how)
    night.on_arrival(lambda one, node: one.vmid == 110 and node != HOME and night.sim.after(5, lambda: die(one)))
    refused(night)
    assert (night.harm, night.where(110), night.end()) == ([("crashed-after-move", "vm:110")], HOME, [])
    with pytest.raises(PreflightRefused, match="vm:110 crashed"):
        night.stage.empty("pve1")


@pytest.mark.slow
@pytest.mark.parametrize("ha", [True, False])
def test_a_vm_that_dies_while_it_is_away_is_counted_and_started(ha):
    night = Night(guest(110, ha=ha))
    night.empty()
    night.sim.kill_guest(night.world.guests[110])
    night.gate.play(120)
    assert (night.end(), night.harm, night.where(110)) == ([], [("crashed-after-move", "vm:110")], HOME)


@pytest.mark.slow
def test_a_reboot_that_a_colleague_asks_for_is_no_crash():
    night = Night(guest(110))
    night.empty()
    for ask in (night.world.requests.shut_down, night.world.requests.start):
        ask(110, "anna@pve")
        night.gate.play(90)
    assert (night.end(), night.harm, night.where(110)) == ([], [], HOME)


@pytest.mark.slow
def test_a_guest_that_stays_frozen_is_left_as_ours_and_never_reset():
    night = Night(guest(110))
    night.sim.every(1, lambda: night.told("guest_migrated") and freeze(night.world.guests[110]))
    with pytest.raises(HealFailed, match="qm stop 110 && qm start 110"):
        night.empty()
    assert (night.end(), night.where(110), night.told("guest_process_stop")) == (["silent vm:110"], HOME, [])


@pytest.mark.slow
def test_production_stays_off_a_node_that_came_back_deaf_until_it_is_repaired():
    night = Night(*FOUR)
    deaf = {HOME}
    night.prefer_home("vm:110")
    night.empty()
    night.sim.replace("guest_reachable", lambda _, one, node: node.name not in deaf)
    assert len(night.end()) == 5
    night.alive = False
    night.gate.play(700)
    assert night.told("guest_migrated", "node").count(HOME) == 1
    assert all(night.world.guest_answering(one["vmid"]) for one in FOUR)

    deaf.clear()
    assert (night.heal(), {night.where(one["vmid"]) for one in FOUR}) == ([], {HOME})
    assert "failback" not in night.resource("vm:110")


@pytest.mark.slow
def test_a_setting_that_a_node_has_restored_is_not_listed_as_left():
    night = Night(guest(110, ha=True), guest(111))
    night.prefer_home("vm:110")
    night.empty()
    night.alive = False
    night.gate.play(400)
    night.sim.replace("guest_reachable", lambda _, one, node: node.name != HOME)
    assert night.end() == ["moved vm:111"]


@pytest.mark.slow
def test_a_failed_migration_brings_the_others_back_before_any_shutdown():
    night = Night(guest(110), guest(111, ha=True), local(112))
    night.sim.replace("migration_error", lambda _, one, node, target: "ERROR: no way" if one.vmid == 111 else "")
    assert "no way" in refused(night).text
    assert (night.told("guest_migrated"), night.told("guest_process_stop"), night.end()) == ([110, 110], [], [])


def test_nothing_moves_before_the_interlock_has_agreed():
    def object_(seconds):
        raise PreflightRefused(f"{seconds:.0f}")

    night = Night(guest(110), local(111), downtime=1234)
    before = len(night.lines)
    with pytest.raises(PreflightRefused, match="1234"):
        night.stage.empty(HOME, object_)
    assert [line for line in night.lines[before:] if line.kind == "change"] == []


@pytest.mark.parametrize(
    "narrower", [{"never_touch": {"guests": ["vm:110"]}}, {"bystanders": []}, {"targets": ["pve1"]}]
)
def test_nothing_moves_without_consent(narrower):
    night = Night(guest(110), blocks={"consent": CONSENT | {"cluster": "orcl"} | narrower})
    refused(night)
    assert night.told("guest_migrated") == []


@pytest.mark.slow
def test_no_guest_leaves_after_pveha_stop():
    night = Night(*FOUR, local(114))
    night.on_arrival(lambda one, node: one.vmid < TEST_GUEST and setattr(night, "stop", "anna asked"))
    with pytest.raises(StopAsked):
        night.empty()
    assert (night.end(), len(night.told("guest_migrated")), night.told("guest_process_stop")) == ([], 2, [])


@pytest.mark.slow
def test_the_loss_of_another_node_ends_the_moves_and_is_a_finding():
    nodes = [{"name": f"pve{number}", "nodeid": number} for number in (1, 2, 3, 4)]
    night = Night(*FOUR, nodes=nodes)
    boot_ids = night.site.nodes.each(lambda node: node.boot_id())
    night.on_arrival(lambda one, node: one.vmid < TEST_GUEST and night.sim.power_off(night.world.nodes["pve4"]))
    assert refused(night).code == "already-down"
    note_lost_nodes(night.observer, boot_ids)
    assert (len(night.told("guest_migrated")), night.harm) == (2, [("node-lost-during-moves", "pve4")])


@pytest.mark.slow
def test_a_guest_that_a_balancer_brings_back_leaves_again_once():
    night = Night(guest(110, ha=True))
    for _ in range(2):
        night.empty()
        assert night.where(110) != HOME
        night.world.requests.migrate(110, HOME, "balancer@pve")
        night.gate.play(90)
    assert "balancer@pve" in refused(night).text


@pytest.mark.slow
def test_guests_stop_and_start_in_their_order():
    night = Night(local(110), local(111), config={110: {"startup": "order=1,up=60"}, 111: {"startup": "order=2"}})
    night.empty()
    assert night.end() == []
    assert (night.told("guest_process_stop"), night.told("guest_process_start")) == ([111, 110], [110, 111])
    server, client = night.told("guest_process_start", "at")
    assert client - server >= 60


@pytest.mark.parametrize(("links", "count"), [(1, 1), (2, 4)])
def test_guests_move_one_at_a_time_over_corosyncs_only_nic(links, count):
    assert planned_moves.at_once(Night(links=links).site, [HOME, "pve1"]) == count


@pytest.mark.slow
def test_no_two_migrations_overlap_on_corosyncs_only_nic():
    night = Night(*(guest(vmid, ha=True) for vmid in range(110, 116)), links=1)
    counts = set()

    def count():
        running = [task.type for node in night.world.nodes.values() for task in node.tasks if task.endtime is None]
        counts.add(running.count("qmigrate"))

    night.sim.every(0.5, count)
    night.empty()
    assert (night.end(), max(counts)) == ([], 1)


@pytest.mark.slow
@pytest.mark.parametrize("ha", [True, False])
@pytest.mark.parametrize("turn", [3, 4])
def test_a_guest_in_single_file_is_still_watched_after_it_has_responded(turn, ha):
    night = Night(*(guest(vmid, ha=ha, boot_seconds=10) for vmid in range(110, 114)), links=1)
    arrivals = []

    def dies_in_its_turn(one, node):
        if one.vmid < TEST_GUEST and node != HOME:
            arrivals.append(one.vmid)
            if len(arrivals) == turn:
                night.sim.after(8, lambda: night.sim.kill_guest(one))

    night.on_arrival(dies_in_its_turn)
    refused(night)
    assert [sid for _, sid in night.harm] == [f"vm:{arrivals[turn - 1]}"]
    assert night.end() == []
    assert all(night.world.guest_answering(vmid) for vmid in arrivals)


def test_a_guest_is_watched_by_whatever_responds():
    night = Night(guest(110), guest(111), guest(112, agent=False))
    night.sim.replace("guest_reachable", lambda _, one, node: one.vmid == 110)
    ways = [list(learn(night.observer, f"vm:{vmid}", HOME, "pve3").ways) for vmid in (110, 111, 112)]
    assert ways == [["its address 10.97.0.110"], ["its agent"], []]


@pytest.mark.slow
def test_a_migration_waits_for_the_guests_replication():
    job = {"guest": "vm:110", "target": "pve1", "seconds": 200, "minutes": 60}
    night = Night(guest(110, storage="tank"), storages=[ZFS], replication=[job])
    during = []
    running = night.world.replication.jobs["110-0"]
    night.world.replication.run_alone(running, night.world.nodes[HOME])

    def note(error, one, node, target):
        if one.vmid == 110:
            during.append(bool(running.state(HOME).pid))
        return error

    night.sim.replace("migration_error", note)
    night.empty()
    assert during == [False]


@pytest.mark.parametrize(("source", "target", "kept"), [(1, 1, "1"), (1, 0, None), (0, 1, None)])
def test_connections_are_handed_over_if_both_nodes_can(source, target, kept):
    def get(path, **_):
        return SimpleNamespace(value={"has-dbus-vmstate": target if "/pve2/" in path else source})

    posted = {}
    cluster = Cluster(SimpleNamespace(get=get, post=lambda path, **given: posted.update(given)))
    cluster.migrate_without_ha("vm:110", "pve1", "pve2", None, live=True)
    assert posted.get("with-conntrack-state") == kept


@pytest.mark.slow
def test_a_fault_is_refused_while_production_runs_on_its_node():
    night = Night(guest(110))
    guard = Guard(night.inventory, night.observer, None, History())
    with pytest.raises(PreflightRefused, match="vm:110"):
        guard.spare(PowerCut(HOME))
    night.empty()
    guard.spare(PowerCut(HOME))


def test_production_once_crashes_no_guest_a_second_time():
    night = Night(guest(110), blocks={"production": "once"})
    guard = Guard(night.inventory, night.observer, None, History())
    guard.may_crash = True
    guard.spare(PowerCut(HOME))
    with pytest.raises(PreflightRefused, match="vm:110"):
        guard.spare(PowerCut(HOME))


def test_no_guest_leaves_for_a_node_that_has_filled_up_meanwhile():
    night = Night(*FOUR)

    def memory(size, node):
        return 2**30 if night.told("guest_migrated") and node.name != HOME else size

    night.sim.replace("node_memory", memory)
    assert refused(night).code == "node-not-emptied"
    tried = {int(task.id) for task in night.world.nodes[HOME].tasks if task.type == "qmigrate"} - {TEST_GUEST}
    assert len(tried) == 1, "the simulator refuses such a migration too, so only the attempts tell"
    assert [night.where(one["vmid"]) for one in FOUR] == [HOME] * 4


def test_an_ha_guest_waits_until_the_lrm_of_its_target_works():
    night = Night(guest(110, ha=True))
    shell(night.gate, "systemctl stop pve-ha-lrm", "pve3")
    night.gate.play(90)
    mover = Mover(night.observer, night.changes.dead_men, {"vm:110": Goal("pve3")})
    mover.reach("vm:110 is on pve3", within=120)
    assert (list(mover.failed), night.where(110)) == (["vm:110"], HOME)

    shell(night.gate, "systemctl start pve-ha-lrm", "pve3")
    mover.reach("vm:110 is on pve3")
    assert night.where(110) == "pve3"


def test_one_look_at_a_vm_asks_its_node_for_its_state_once(monkeypatch):
    played = Played()
    asked = []
    guest_state = Cluster.guest_state
    row = played.site.cluster.guests()["vm:101"]
    watch = MoveWatch(played.observer, planned_moves.prepare(played.observer, row, row.node), settles=0, boots=None)
    monkeypatch.setattr(Cluster, "guest_state", lambda *words: asked.append(words[1]) or guest_state(*words))
    watch.look(row, moving=False)
    assert (watch.works, asked) == (True, ["vm:101"])
