"""No guest migrates to older software: not on its way out or home, not in retreat, and not by HA's failback."""

from dataclasses import replace

import pytest

from pytest_pveha.base.errors import HealFailed, PreflightRefused, SiteError, Unreachable
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.state.snapshot import take
from pytest_pveha.readiness import aligned_versions
from pytest_pveha.run.evacuations import Evacuations
from pytest_pveha.run.planning.readiness import risks_of_versions
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.staging.moves.mover import Goal, Mover
from tests.simulated.staging.moves.night_kit import HOME, Night, freeze, guest
from tests.support.provision_kit import Played

OLD = {"pve-manager": "9.1.9", "pve-qemu-kvm": "10.1.2-7"}
NEW = {"pve-manager": "9.1.12", "pve-qemu-kvm": "10.1.2-7"}
NEXT_RELEASE = NEW | {"pve-manager": "9.2.4"}
OTHERS = {"pve1", "pve3"}


def with_versions(night, version, nodes, *, updating=False):
    """Give these nodes that version, for as long as they are in the set."""
    night.sim.replace("node_version", lambda old, node: version if node.name in nodes else old)
    night.stage._inventory = replace(night.inventory, updating=updating)


def downgrades(night):
    moves = [event for event in night.truth if event["kind"] == "guest_migrated"]
    return [move["vmid"] for move in moves if move["versions"] in (["9.1.12", "9.1.9"], ["9.1.9", "9.0.3"])]


@pytest.mark.parametrize(
    ("source", "target", "found", "allowed"),
    [
        (OLD, OLD, {}, True),
        (OLD, NEW, {}, True),
        (NEW, OLD, {}, False),
        (OLD | {"pve-qemu-kvm": "10.1.2-10"}, NEW, {}, False),
        (NEW, OLD, {"a": NEW, "b": OLD}, True),
        (NEW, OLD, {"a": NEW, "b": NEW}, False),
        (NEW, OLD, {"a": OLD, "b": OLD}, False),
        (NEXT_RELEASE, OLD, {"a": NEXT_RELEASE, "b": OLD}, False),
        (OLD, NEXT_RELEASE, {"a": OLD, "b": NEXT_RELEASE}, True),
    ],
)
def test_only_nodes_of_one_release_that_are_as_the_run_found_them_may_differ(source, target, found, allowed):
    assert (not migration_versions.objection("a", "b", {"a": source, "b": target}, found)) == allowed


def test_a_package_that_only_one_node_names_is_no_permission():
    with pytest.raises(SiteError, match="pve-qemu-kvm"):
        migration_versions.objection("a", "b", {"a": OLD, "b": {"pve-manager": "9.1.12"}}, {})


def test_no_guest_migrates_while_a_version_cannot_be_read(monkeypatch):
    def silent(cluster, deadline, node):
        raise Unreachable("no answer")

    played = Played()
    monkeypatch.setattr(Cluster, "versions", silent)
    mover = Mover(played.observer, None, {"vm:101": Goal("pve3")})
    mover.reach("vm:101 is on pve3", within=30)
    assert (list(mover.failed), list(played.world.guests[101].processes)) == (["vm:101"], ["pve1"])


@pytest.mark.slow
def test_guests_stay_off_an_older_node_whoever_ends_the_update():
    night = Night(guest(201, ha=True), guest(202))
    newer = set(OTHERS)
    night.prefer_home("vm:201")
    with_versions(night, "9.1.12", newer, updating=True)
    night.empty()
    night.alive = False
    night.gate.play(400)
    assert "older software" in night.stage.servicing.way_home_barred(HOME)
    assert (
        night.end() == night.heal() == ["held failback of /cluster/ha/resources/vm:201", "moved vm:201", "moved vm:202"]
    )

    newer.add(HOME)
    assert (night.heal(), night.where(201), night.where(202), downgrades(night)) == ([], HOME, HOME, [])


@pytest.mark.parametrize("ending", ["accept", "timers"])
def test_failback_stays_off_if_the_node_comes_back_older(ending):
    night = Night(guest(201, ha=True))
    night.prefer_home("vm:201")
    night.empty()
    with_versions(night, "9.0.3", {HOME})
    night.alive = False
    if ending == "accept":
        assert night.heal(accept=True) == []
    night.gate.play(400)
    assert (night.resource("vm:201")["failback"], downgrades(night)) == (0, [])


@pytest.mark.slow
def test_an_ordinary_run_uses_a_cluster_whose_versions_differ():
    night = Night(guest(201))
    with_versions(night, "9.1.12", OTHERS)
    night.observer.found_software = {node: migration_versions.software(night.site, node) for node in night.world.nodes}
    night.empty()
    assert (night.end(), night.told("guest_migrated"), night.where(201)) == ([], [201, 201], HOME)


@pytest.mark.parametrize(("version", "risks"), [("9.1.9", 0), ("9.1.12", 1)])
def test_the_plan_announces_migrations_to_older_packages(version, risks):
    nodes = [{"name": f"pve{at}", "nodeid": at, "version": version if at == 1 else "9.1.9"} for at in (1, 2, 3)]
    check = aligned_versions._versions
    findings = check.ask(Played(nodes=nodes).observer).found(check.code, check.title)
    assert len(risks_of_versions(findings)) == risks


def test_a_harmed_vm_does_not_retreat_to_older_software():
    night = Night(guest(201))
    with_versions(night, "9.1.12", OTHERS, updating=True)
    night.on_arrival(lambda one, node: freeze(one))
    with pytest.raises(HealFailed, match="older software"):
        night.empty()
    assert (night.end(), downgrades(night)) == (["moved vm:201", "silent vm:201"], [])


@pytest.mark.slow
def test_a_harmed_container_may_restart_where_it_worked():
    night = Night(guest(201, kind="ct"))
    with_versions(night, "9.1.12", OTHERS, updating=True)
    night.sim.replace("guest_reachable", lambda _, one, node: node.name == one.spec.node)
    with pytest.raises(PreflightRefused):
        night.empty()
    assert (night.end(), night.where(201)) == ([], HOME)


def test_healing_moves_no_guest_home_to_a_node_that_came_back_older():
    night = Night()
    found = take(night.observer)
    night.world.requests.migrate(101, "pve3", "root@pam")
    night.gate.play(90)
    night.observer.opened += 3600  # as after a failover, no task shows who moved it
    with_versions(night, "9.0.3", {"pve1"})
    with pytest.raises(HealFailed, match="pve1 has older software"):
        heal_site(night.observer, found, 60)
    assert night.where(101) == "pve3"


def test_guests_prefer_a_node_with_their_own_software():
    night = Night(*map(guest, range(201, 205)))
    with_versions(night, "9.3.1", {"pve3"})
    evacuations = Evacuations(replace(night.inventory, updating=True), night.site, (), at_once=True)
    assert set(evacuations.of(HOME).moves.values()) == {"pve1"}
