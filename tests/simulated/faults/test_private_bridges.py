"""A guest is in doubt if a failover takes away what it reaches over a bridge without a port."""

import pytest

from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.handles.guests import guest_process
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.outlook import outlook
from tests.support.provision_kit import Played

BOTH = ["vm:101", "vm:102"]
PRIVATE = "bridge=vmbr1"


def played(first=PRIVATE, second=PRIVATE, **spec):
    """Return a site whose HA guests vm:101 and vm:102 run on pve1, each with such a second NIC."""
    guests = []
    for vmid, nic in {101: first, 102: second}.items():
        settings = [("net1", f"virtio=BC:24:11:00:01:{vmid - 100:02},{nic}")]
        guests.append({"vmid": vmid, "name": f"g{vmid}", "node": "pve1", "storage": "nas", "settings": settings})
    storages = [{"name": "nas", "kind": "nfs", "server": "10.99.8.8"}]
    return Played(storages=storages, guests=guests, nat_bridges=["vmbr1"], **spec)


def doubts(kit):
    with one_pass(kit.site.clock):
        guests = outlook(ClusterState(kit.site), {}, {}, RecoveryTimes()).guests
    assert [guest.restarts for guest in guests.values()] == [True, True]
    return {sid: guest.why for sid, guest in guests.items() if guest.why}


def test_guests_that_ha_may_part_are_in_doubt():
    found = doubts(played())
    assert list(found) == BOTH
    assert "vmbr1 with g102" in found["vm:101"]


@pytest.mark.parametrize(
    "given",
    [
        {"rules": [{"name": "pair", "affinity": "positive", "guests": BOTH}]},
        {"rules": [{"name": "two", "affinity": "node", "guests": BOTH, "nodes": ["pve1", "pve2"], "strict": True}]},
        {"second": "bridge=vmbr0"},
        {"second": f"{PRIVATE},tag=5"},
        {"second": f"{PRIVATE},link_down=1"},
        {"first": "bridge=vmbr0", "second": "bridge=vmbr0"},
    ],
    ids=["kept together", "one other node", "alone", "another VLAN", "disconnected", "a bridge with a port"],
)
def test_guests_that_keep_their_neighbours_are_not(given):
    assert doubts(played(**given)) == {}


def test_a_guest_is_in_doubt_if_a_recovery_node_lacks_its_gateway():
    kit = played(second="bridge=vmbr0")
    kit.world.points.replace("gateway_address", lambda usual, node: usual if node.name == "pve1" else "10.10.0.2")
    found = doubts(kit)
    assert list(found) == ["vm:101"]
    assert "10.10.0.1" in found["vm:101"]


def test_guests_are_in_doubt_if_the_bridges_of_their_node_cannot_be_read(monkeypatch):
    def unreadable(node):
        raise ProtocolError("unreadable")

    monkeypatch.setattr(guest_process, "unconnected", unreadable)
    found = doubts(played(first="bridge=vmbr0", second="bridge=vmbr0"))
    assert list(found) == BOTH
    assert "(unreadable)" in found["vm:101"]
