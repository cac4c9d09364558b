"""Shuts a node down in good order: its guests first, then LRM, CRM and corosync, then power-off or the next boot.

The policy decides how long it takes: the LRM may stay until the node is empty, without a time limit (TimeoutStopSec is
infinity). Steps as measured on a PVE 9.1.9 control plane: LRM asked after 4.6 s, CRM 1.9 s after the LRM has ended,
corosync 3 s later, the machine off 2 s after that.
"""

from functools import partial

from pytest_pveha.sim.world.model import Guest, Node, Shutdown
lazy from pytest_pveha.sim.world.hosting import Hosting
lazy from pytest_pveha.sim.world.power import Power

_PATIENCE = {"vm": 180.0, "ct": 60.0}
"""Seconds that guests without HA may take (pve-guests)."""


class Shutdowns:
    """Shuts the nodes of one world down."""

    def __init__(self, world: Hosting, power: Power) -> None:
        self._world = world
        self._power = power
        self._rng = world.rng("shutdown")

    def begin(self, node: Node, reboot: bool) -> None:
        """Begin the node's shutdown or reboot, unless one is under way."""
        if not node.running or node.going_down is not None:
            return
        node.shutdown = Shutdown(node.life, reboot)
        world = self._world
        world.log(node, "systemd-logind", "System is rebooting." if reboot else "System is powering down.", 1)
        world.truth("going_down", {"node": node.name, "reboot": reboot})
        pause = self._rng.uniform(0.3, 1.0)
        world.on(node, pause, lambda: world.systemd.forget(node), f"{node.name} stops its services")
        others = [
            guest
            for guest in world.guests.values()
            if node.name in guest.processes and guest.sid not in world.pmxcfs.store.resources
        ]
        world.points.tell("node_shuts_down", node)
        self._stop_guests(node, others)

    def _stop_guests(self, node: Node, others: list[Guest]) -> None:
        """Stop all guests without HA together; then ask the LRM to end."""
        world = self._world
        left = {guest.vmid for guest in others}
        task = world.open_task(node, "stopall", "", "root@pam")

        def gone(vmid: int, _good: bool) -> None:
            left.discard(vmid)
            if not left:
                world.close_task(task, "OK")
                pause = self._rng.uniform(3.6, 5.2)
                world.on(node, pause, lambda: self._stop_lrm(node), f"{node.name} stops its LRM")

        if not others:
            gone(0, True)
        by = ("pve-guests", task.pid)
        for guest in others:
            timeout = _PATIENCE[guest.kind]
            world.guest_acts.shut_down(guest, node, "root@pam", partial(gone, guest.vmid), by, timeout)

    def _stop_lrm(self, node: Node) -> None:
        def ended() -> None:
            # only now: the LRM started after pveproxy (pve-ha-lrm.service), so it stops first
            self._world.systemd.daemons.stop(node, "pveproxy")
            pause = self._rng.uniform(1.5, 2.2)
            self._world.on(node, pause, lambda: self._stop_crm(node), f"{node.name} stops its CRM")

        self._world.systemd.daemons.stop(node, "pve-ha-lrm", ended)

    def _stop_crm(self, node: Node) -> None:
        def ended() -> None:
            hanging = self._world.points.ask("shutdown_delay", 0.0, node)
            pause = hanging + self._rng.uniform(2.6, 3.4)
            self._world.on(node, pause, lambda: self._leave_cluster(node), f"{node.name} stops corosync")

        self._world.systemd.daemons.stop(node, "pve-ha-crm", ended)

    def _leave_cluster(self, node: Node) -> None:
        world = self._world
        for guest in world.guests.values():
            world.guest_acts.gone(guest, node.name, "shutdown")
        daemons = world.systemd.daemons
        # Debian's ceph 16.2.15 gives its units no order among themselves, so mons and OSDs stop at the same time
        units = ["corosync", *(daemons.ceph.names(node.name) if daemons.ceph is not None else ())]
        left = set(units)

        def ended(unit: str) -> None:
            left.discard(unit)
            if not left:
                world.on(node, self._rng.uniform(1.5, 3.0), lambda: self._end(node), f"{node.name} is down")

        for unit in units:
            daemons.stop(node, unit, partial(ended, unit))

    def _end(self, node: Node) -> None:
        self._world.files[node.name].disk.sync_all()
        shutdown = node.going_down
        if shutdown is not None and shutdown.reboot:
            self._world.truth("reboot", {"node": node.name})
            self._power.reset_now(node, "reboot")
            return
        node.chassis_on = False
        self._world.truth("power_off", {"node": node.name})
        self._power.die(node, "shutdown")
