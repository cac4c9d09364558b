"""Replace a guest with a clone under the same number, as Cluster API and CI runners do."""

from dataclasses import replace

from pytest_pveha.sim.world.configs import config_of, new_uuid, with_new_mac
from pytest_pveha.sim.world.model import Guest
lazy from pytest_pveha.sim.defects import Site


def replace_guest(site: Site, guest: Guest, name: str, user: str) -> None:
    """That user stops the guest, destroys it 10 s later, and starts a clone under its number after 30 s.

    The guest must not be under HA. Raises Refused if its node can't stop it.
    """
    world = site.world
    node = site.world.nodes[guest.config_node]
    settings = dict(guest.spec.settings)
    for key, text in config_of(world, guest).items():
        if key.startswith("net"):
            settings[key] = with_new_mac(world, text)
        elif key == "smbios1":
            settings[key] = f"uuid={new_uuid(world)}"
    spec = replace(guest.spec, name=name, node=node.name, settings=tuple(settings.items()))

    def destroy() -> None:
        if world.quorate(node) and guest.config_node == node.name and not (guest.processes or guest.lock):
            world.restores.destroy(guest, user)

    def clone() -> None:
        if guest.vmid in world.guests or not world.quorate(node):
            return
        world.guests[guest.vmid] = Guest(guest.vmid, name, guest.kind, spec, node.name, disk_node=node.name)
        task = world.open_task(node, "qmclone" if guest.kind == "vm" else "vzclone", str(guest.vmid), user)
        world.close_task(task, "OK")
        world.requests.start(guest.vmid, user)
        site.tell_truth("guest_replaced", vmid=guest.vmid)

    world.requests.stop(guest.vmid, user)
    site.after(10, destroy, on=node)
    site.after(30, clone, on=node)
