"""Guests reboot and get snapshots while a node is emptied. That is no harm, and it hides none."""

from dataclasses import replace

import pytest

from pytest_pveha.base.errors import PreflightRefused
from tests.simulated.staging.moves.night_kit import HOME, Night, guest


def once(night, condition, act):
    done = []

    def look():
        if not done and condition():
            done.append(act())

    night.sim.every(1, look)


@pytest.mark.slow
def test_a_vm_that_has_worked_on_its_new_node_may_reboot_while_others_move():
    night = Night(guest(201, boot_seconds=70), guest(202, kind="ct", boot_seconds=100))
    vm = night.world.guests[201]
    container = night.world.guests[202]
    once(night, lambda: container.config_node != HOME, lambda: night.sim.after(80, lambda: night.sim.reboot_guest(vm)))
    night.empty()
    assert (night.harm, night.told("guest_migrated")) == ([], [201])


@pytest.mark.slow
def test_a_vm_that_installs_updates_for_long_while_others_move_is_not_harmed():
    night = Night(guest(201), guest(202, kind="ct", boot_seconds=100))
    vm = night.world.guests[201]
    container = night.world.guests[202]

    def update():
        vm.spec = replace(vm.spec, boot_seconds=1500)
        night.sim.reboot_guest(vm)

    once(night, lambda: container.config_node != HOME, lambda: night.sim.after(80, update))
    with pytest.raises(PreflightRefused, match="can't tell why vm:201 is silent"):
        night.empty()
    assert (night.end(), night.harm) == ([], [])


@pytest.mark.slow
def test_a_vm_that_reboots_before_its_turn_moves_when_it_responds_again():
    night = Night(guest(201), guest(202, boot_seconds=120))
    once(night, lambda: night.told("guest_migrated"), lambda: night.sim.reboot_guest(night.world.guests[202]))
    night.empty()
    assert (night.harm, night.told("guest_migrated")) == ([], [201, 202])


@pytest.mark.slow
def test_a_paused_vm_does_not_leave():
    night = Night(guest(201))
    night.world.guests[201].paused = True
    with pytest.raises(PreflightRefused, match="vm:201 is paused"):
        night.empty()
    assert (night.harm, night.told("guest_migrated"), night.end()) == ([], [], [])


@pytest.mark.slow
def test_a_vm_is_not_blamed_while_we_restart_its_router():
    night = Night(guest(201), guest(202, kind="ct", boot_seconds=70))
    router = night.world.guests[202]
    night.sim.replace("guest_reachable", lambda own, one, node: own and (one.vmid != 201 or router.answering))
    night.empty()
    assert (night.end(), night.harm) == ([], [])


@pytest.mark.parametrize("harm", [pytest.param("silent-after-move", marks=pytest.mark.slow), "crashed-after-move"])
def test_a_snapshot_after_a_migration_hides_no_harm_and_lets_no_guest_follow(harm):
    night = Night(guest(201, boot_seconds=10), guest(202))
    world = night.world
    vm = night.world.guests[201]
    if harm == "silent-after-move":
        night.sim.replace("guest_reachable", lambda _, one, node: one is not vm or node.name == HOME)

    def take_snapshot():
        world.close_task(world.open_task(world.nodes[vm.config_node], "qmsnapshot", "201", "anna@pve"), "OK")
        if harm == "crashed-after-move":
            night.sim.kill_guest(vm)

    once(night, lambda: night.told("guest_migrated"), lambda: night.sim.after(10, take_snapshot))
    with pytest.raises(PreflightRefused):
        night.empty()
    assert (night.harm, night.where(201)) == ([(harm, "vm:201")], HOME)
    assert 202 not in night.told("guest_migrated")
