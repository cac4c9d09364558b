"""One thing that goes wrong at a random step of a run that empties a node.

A step is any start, stop or migration of a guest, from the first migration on.
"""

from __future__ import annotations

from contextlib import suppress

from pytest_pveha.sim.world.model import Refused

CUT_OFF = 2400
"""Seconds for which the runner is cut off: longer than the timers of a fault and of the changes together."""


def plant(site, mishap: str, node: str, step: int) -> None:
    """Let the mishap happen at that step. ``node`` is the one that the run empties."""
    homes, last, steps = {}, set(), 0

    def count() -> None:
        nonlocal last, steps
        under_ha = [guest for guest in site.guests if guest.sid in site.world.pmxcfs.store.resources]  # no trial's
        now = {(guest.vmid, name) for guest in (*_production(site), *under_ha) for name in guest.processes}
        away = [vmid for vmid, name in now if homes.setdefault(vmid, name) != name]
        if now != last and (steps or away):
            steps += 1
            if steps == step:
                site.tell_truth("mishap")
                MISHAPS[mishap](site, site.world.nodes[node])
        last = now

    site.every(1, count)


def _production(site):
    return [guest for guest in site.guests if guest.vmid < 9000]


def _on_the_next_route(site, harm) -> None:
    """Harm every production VM that takes the route of the next live migration."""
    routes, places = [], {guest.vmid: set(guest.processes) for guest in _production(site)}

    def look() -> None:
        for guest in _production(site):
            route = places[guest.vmid], set(guest.processes)
            places[guest.vmid] = route[1]
            if guest.kind == "vm" and all(route) and route[0] != route[1]:
                routes.append(route)
                if route == routes[0]:
                    site.tell_truth("harmed", vmid=guest.vmid)
                    harm(guest)

    site.every(1, look)


def migration_fails(site, node) -> None:
    until = site.now + 400
    site.replace("migration_error", lambda error, guest, source, target: "ERROR: no way" if site.now < until else error)


def migration_kills(site, node) -> None:
    _on_the_next_route(site, lambda guest: site.after(4, lambda: site.kill_guest(guest)))


def migration_freezes(site, node) -> None:
    def freeze(guest) -> None:
        for process in guest.processes.values():
            site.world.guest_acts.fall_silent(guest, process)
            process.agent_up = False

    _on_the_next_route(site, freeze)


def node_stays_dead(site, node) -> None:
    """The node dies just after each boot. During the hook itself, its daemons would still be started afterwards."""
    site.on("node_booted", lambda booted: booted is node and site.after(0.1, lambda: site.power_off(node)))


def node_comes_back_deaf(site, node) -> None:
    boot, cut = node.boot_id, set()

    def look() -> None:
        for guest in _production(site):
            if node.name not in guest.processes and guest.processes:
                cut.add(guest.vmid)
            elif guest.processes and guest.vmid in cut and node.boot_id != boot:
                cut.remove(guest.vmid)
                site.tell_truth("harmed", vmid=guest.vmid)

    site.replace("guest_reachable", lambda reached, guest, on: reached and (on is not node or node.boot_id == boot))
    site.every(1, look)


def second_node_fails(site, node) -> None:
    site.reset(site.after_node(node), "a mishap")


def backup_starts(site, node) -> None:
    task = site.world.open_task(site.after_node(node), "vzdump", "", "root@pam")
    site.after(3600, lambda: site.world.close_task(task, "OK"))


def colleague_acts(site, node) -> None:
    def shut_down() -> None:
        moved = [one for one in _production(site) if one.spec.node == node.name != one.config_node and one.answering]
        services = site.world.pmxcfs.store.manager["service_status"]
        # HA drops a request for a guest that it is still moving
        moved = [one for one in moved if services.get(one.sid, {"state": "started"})["state"] == "started"]
        with suppress(Refused, IndexError):
            site.world.requests.shut_down(moved[0].vmid, "anna@pve")
            site.tell_truth("stopped_by_colleague", vmid=moved[0].vmid)
            return
        site.after(30, shut_down)

    shut_down()


def runner_is_cut_off(site, node) -> None:
    simulator = site.world.truth.__self__
    simulator.plugged(False)
    site.after(CUT_OFF, lambda: simulator.plugged(True))


MISHAPS = {
    mishap.__name__: mishap
    for mishap in (
        migration_fails, migration_kills, migration_freezes, node_stays_dead, node_comes_back_deaf, second_node_fails,
        backup_starts, colleague_acts, runner_is_cut_off,
    )
}  # fmt: skip
