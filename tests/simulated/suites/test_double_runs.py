"""A guest that runs on two nodes."""

from tests.support.servers_kit import PlayingGate, small_site


def test_a_vm_does_not_migrate_onto_its_other_instance() -> None:
    gate = PlayingGate(small_site())
    world = gate.world
    guest = gate.world.guests[102]
    world.guest_acts.run(guest, world.nodes["pve1"])
    world.requests.migrate(102, "pve1", "anna@pve")
    gate.play(120)
    assert (guest.config_node, set(guest.processes)) == ("pve2", {"pve1", "pve2"})
