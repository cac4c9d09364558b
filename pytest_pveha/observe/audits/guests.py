"""Each guest runs once, and HA has it as it is configured."""

from __future__ import annotations

from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.scene import Scene
from pytest_pveha.observe.observer import READ


@invariant("runs_once", "Each guest runs exactly once", rank=3)
def _once(scene: Scene) -> Answer:
    wanted = _wanted(scene)
    where: dict[str, list[str]] = {}
    waiting: set[str] = set()
    for node in scene.observer.site.nodes:
        processes = scene.processes(node)
        waiting |= processes.waiting
        for sid in processes.ages:
            where.setdefault(sid, []).append(node.name)
    wrong = [f"{sid} on {' and '.join(nodes)}" for sid, nodes in sorted(where.items()) if len(nodes) > 1]
    gone = _removed(scene)
    for sid in scene.observer.site.guests.sids:
        if sid in gone:
            continue
        state = wanted.get(sid, "not under HA")
        if sid not in where and state not in ("stopped", "disabled", "ignored"):
            wrong.append(f"{sid} nowhere")
        if sid in where and sid not in waiting and state in ("stopped", "disabled"):
            wrong.append(f"{sid} on {where[sid][0]}, though {state} is asked for")
    if wrong:
        return no("; ".join(wrong))
    if gone:
        return cant_tell(f"somebody removed {', '.join(gone)}; take it out of the inventory")
    return yes("each guest's process runs exactly once, where it should")


@invariant("services", "Every HA service is as asked for, none in error", rank=4, of_proxmox=True)
def _services(scene: Scene) -> Answer:
    """Every HA service is in its configured state, and a disabled one is stopped.

    A service whose state others have configured since the run began may still be on its way.
    """
    manager = scene.observer.site.cluster.manager(scene.observer.site.clock.deadline(READ))
    wanted, before = _wanted(scene), scene.found.wanted
    asked = {
        sid: "stopped" if state == "disabled" else state
        for sid, state in wanted.items()
        if before is None or before.get(sid) == state
    }
    wrong = [
        f"{sid} {row.state}" + (f" instead of {asked[sid]}" if sid in asked else "")
        for sid, row in sorted(manager.services.items())
        if row.state in ("error", "fence", "recovery") or row.state != asked.get(sid, row.state)
    ]
    return no(", ".join(wrong)) if wrong else yes("every service is in its configured state, none in error")


def _wanted(scene: Scene) -> dict[str, str]:
    """Return the configured state of each HA service. PVE leaves out the default."""
    site = scene.observer.site
    if not site.cluster.proxmox:
        return {}
    resources = site.cluster.ha_rules(site.clock.deadline(READ)).resources
    states = {sid: row.get("state", "started") for sid, row in resources.items()}
    return {sid: "started" if state == "enabled" else state for sid, state in states.items()}


def _removed(scene: Scene) -> list[str]:
    """Return the guests of the inventory that were removed from the cluster. Neither HA nor we remove any."""
    site = scene.observer.site
    if not site.cluster.proxmox:
        return []
    there = site.cluster.guests(site.clock.deadline(READ))
    return [sid for sid in site.guests.sids if sid in scene.found.guests and sid not in there]
