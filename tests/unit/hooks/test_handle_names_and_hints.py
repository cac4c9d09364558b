"""What a newcomer writes first works, and proves no more than it shows."""

from operator import attrgetter
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.faults import catalogue
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.cluster.cluster import Cluster
from pytest_pveha.handles.guests.guest import Guest, Guests
from pytest_pveha.handles.node import Node
from pytest_pveha.hooks.asserts import assert_counts
from pytest_pveha.hooks.handle_names_and_hints import advice
from pytest_pveha.hooks.pinned_tests import only_restores
from pytest_pveha.scenario.mistakes.corrections import OF_GUESTS, OF_NODES, OF_PDUS
from pytest_pveha.scenario.node_bmc import NodeBmc


def stub(**attributes: object) -> Any:
    return SimpleNamespace(**attributes)


def test_a_guest_is_found_by_its_id() -> None:
    guests = Guests(Guest(sid, "", None, ()) for sid in ("vm:100", "ct:101"))
    assert guests["ct:101"] is guests[1]
    assert "vm:100" in guests
    assert guests[101] is guests[1]
    for unknown in ("vm:7", 102):
        with pytest.raises(UsageError, match="vm:100, ct:101"):
            guests[unknown]


def test_a_guests_node_equals_the_handle_and_the_name() -> None:
    first, second = (Node(name, None, None, LiveClock(), ()) for name in ("pve1", "pve2"))
    cluster = stub(guests=lambda: {"vm:100": stub(node="pve1")}, nodes={"pve1": first})
    node = Guest("vm:100", "", None, (), cluster=cluster).node
    assert [node == other for other in (first, "pve1", second, "pve2")] == [True, True, False, False]
    assert node in {"pve1"}


def test_the_clusters_nodes_are_handles_and_proxmoxers_path() -> None:
    node = Node("pve1", None, None, LiveClock(), ())
    cluster = Cluster(stub(get=lambda path: stub(value=path)), [node])
    assert list(cluster.nodes) == [node]
    assert (cluster.nodes.get(), cluster.nodes(node).status.get()) == ("/nodes", "/nodes/pve1/status")


@pytest.mark.parametrize(
    ("guess", "right"),
    [
        ("node.socket", "node.host.socket"),
        ("node.exec", "node.run"),
        ("cluster.version", "cluster.api.version"),
        ("cluster.quorate", "cluster.is_quorate"),
        ("guest.status", "guest.is_running"),
    ],
)
def test_a_wrong_guess_for_reading_names_the_right_method(guess: str, right: str) -> None:
    node = Node("pve1", None, None, LiveClock(), ())
    handles = stub(node=node, cluster=Cluster(stub()), guest=Guest("vm:100", "", None, ()))
    with pytest.raises(AttributeError) as caught:
        attrgetter(guess)(handles)
    assert f"`{right}" in advice(caught.value, [node])


@pytest.mark.parametrize("status", ["running", "stopped", "paused"])
def test_only_its_own_node_tells_whether_a_guest_runs(status: str) -> None:
    listed = {"vm:100": stub(node="pve1", status="running")}
    cluster = stub(guests=lambda: listed, guest_status=lambda sid, node: status)
    assert Guest("vm:100", "", None, (), cluster=cluster).is_running == (status == "running")
    with pytest.raises(SiteError):
        _ = Guest("vm:7", "", None, (), cluster=cluster).is_running


def test_an_assert_of_a_destructive_test_counts_only_after_its_own_fault() -> None:
    test = stub(id="mine", only_looks=False, event=None)
    journal = [stub(kind="fault.inject", test="earlier"), stub(kind="fault.plan", test="mine")]
    assert not assert_counts(test, journal)
    assert assert_counts(test, [*journal, stub(kind="fault.inject", test="mine")])


def test_only_restores_of_production_do_without_test_guests() -> None:
    def breaking(guest: str, *families: str) -> Any:
        return stub(declared=True, footprint=stub(families=families, guest=guest))

    restore = breaking("vm:100", "restore")
    ours = {"vm:9100"}
    assert only_restores([restore, stub(declared=None, footprint=stub(guest=None))], ours)
    for other in (breaking("vm:9100", "restore"), breaking("vm:100", "restore", "power"), breaking("vm:100")):
        assert not only_restores([restore, other], ours)


@pytest.mark.parametrize(
    ("guess", "expected"),
    [
        ("bmc.power_off", "faults.power_cut(node)"),
        ("node.bmc.powerCycle", "faults.power_cut(node)"),
        ("bmc.power_on", "at the end of `with faults.power_cut(node):`"),
        ("bmc.is_on", "bmc.power_state()"),
        ("node.pdu.off", "faults.mains_cut(node)"),
        ("node.reboot", "faults.clean_reboot(node)"),
        ("faults.power_off", "faults.power_cut(node)"),
        ("guest.migrate", "faults.guest_moved(guest, node)"),
        ("faults.power_cutt", "`faults.power_cut(victim)`"),
        ("faults.xyz", "`shell_fault`"),
        ("faults.network_cut", "Write `faults.isolation(victim)`"),
        ("faults.kill_vm", "Write `faults.guest_killed(guest)`"),
        ("faults.stopOSD", "Write `faults.osd_lost(osd)`"),
        ("faults.reboot_node", "Write `faults.clean_reboot(victim)`"),
        ("guest.sid.is_running", 'guests["vm:100"].is_running'),
        ("node.colour", "check_output, "),
        ("node.operator.power_off", ""),
        ("node.name.power_off", ""),
    ],
)
def test_a_guessed_method_points_to_what_exists(guess: str, expected: str) -> None:
    node = Node("pve1", None, stub(), LiveClock(), ())
    without_bmc = Node("pve2", None, None, LiveClock(), ())
    node.pdu = stub()
    bmc = NodeBmc("pve1", node.bmc, LiveClock())
    guest = Guest("vm:100", "", None, ())
    with pytest.raises(AttributeError) as missing:
        attrgetter(guess)(stub(node=node, bmc=bmc, guest=guest, faults=Faults(stub())))
    said = advice(missing.value, [node, without_bmc])
    assert expected in said if expected else said == ""


def test_each_fault_that_is_advised_exists() -> None:
    assert catalogue.by_kind()
    assert [call for call in {**OF_NODES, **OF_PDUS, **OF_GUESTS} if not hasattr(Faults, call.split("(")[0])] == []


def test_guests_have_the_views_of_a_mapping() -> None:
    web = Guest("vm:100", "", None, ())
    guests = Guests([web])
    assert (list(guests.keys()), list(guests.values()), dict(guests.items())) == (["vm:100"], [web], {"vm:100": web})
