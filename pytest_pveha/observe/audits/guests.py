"""Each guest runs once, and HA has it as it is configured."""

from typing import Final

from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.audited_test import Scene
from pytest_pveha.terms.finding import Premise, define

TWICE: Final = define(
    "guest-runs-twice",
    "{subject} runs on several nodes at once ({nodes})",
    "If the guest is yours, stop it at once where “ha-manager status” doesn't list it, and check its disks. Then "
    "find out what started it there",
    disproves=Premise.WATCHDOG | Premise.TESTED,
)
NOWHERE: Final = define(
    "guest-not-running",
    "{subject} runs on no node after the test",
    "Read the guest's last start task in the task log, and remove the cause. If the guest is yours, start it",
)
NOT_STOPPED: Final = define(
    "guest-not-stopped",
    "{subject} runs on {node}, although HA should keep it {wanted}",
    "Find out from the task log of {node} what started it",
)
REMOVED: Final = define(
    "guest-removed",
    "somebody removed {subject} from the cluster during the run",
    "Take it out of the inventory with “pveha init --update”, and repeat the test",
    "unknown",
)
STUCK: Final = define(
    "service-stuck",
    "HA left {subject} in state {state}",
    "Run “journalctl -u pve-ha-crm” on the CRM master. If a guest of yours is still in the state error, set it to "
    "disabled, and then to started",
)
OTHER_STATE: Final = define(
    "service-in-other-state",
    "HA has {subject} in state {state} instead of {wanted}",
    "Run “ha-manager status”, and “journalctl -u pve-ha-lrm” on the guest's node",
)


@invariant("runs_once", "Each guest runs exactly once", NOWHERE, rank=3)
def _once(scene: Scene) -> Answer:
    """Say whether no guest runs on two nodes, and whether each inventory guest runs or is stopped as HA wants it."""
    wanted = _wanted(scene)
    nodes_by_guest: dict[str, list[str]] = {}
    waiting: set[str] = set()  # VMs whose QEMU was started paused, as for the backup of a stopped VM
    for node in scene.observer.site.nodes:
        processes = scene.processes(node)
        waiting |= processes.waiting
        for sid in processes.ages:
            nodes_by_guest.setdefault(sid, []).append(node.name)
    findings = [TWICE(sid, nodes=nodes) for sid, nodes in sorted(nodes_by_guest.items()) if len(nodes) > 1]
    removed = _removed(scene)
    for sid in scene.observer.site.guests.sids:
        if sid in removed:
            continue
        state = wanted.get(sid, "not under HA")
        if sid not in nodes_by_guest and state not in ("stopped", "disabled", "ignored"):
            findings.append(NOWHERE(sid))
        if sid in nodes_by_guest and sid not in waiting and state in ("stopped", "disabled"):
            findings.append(NOT_STOPPED(sid, node=nodes_by_guest[sid][0], wanted=state))
    return unless([*findings, *map(REMOVED, removed)], yes("each guest's process runs exactly once, where it should"))


@invariant("services", "Every HA service is as asked for, none in error", STUCK, rank=4, of_proxmox=True)
def _services(scene: Scene) -> Answer:
    """Every HA service is in its configured state, and a disabled one is stopped.

    A service whose state others have configured since the run began may still be on its way.
    """
    manager = scene.observer.site.cluster.manager()
    wanted = _wanted(scene)
    wanted_at_first = scene.found.wanted
    expected = {
        sid: "stopped" if state == "disabled" else state
        for sid, state in wanted.items()
        if wanted_at_first is None or wanted_at_first.get(sid) == state  # unchanged, as far as we know
    }
    findings = []
    for sid, row in sorted(manager.services.items()):
        if row.state in ("error", "fence", "recovery"):
            findings.append(STUCK(sid, state=row.state))
        elif row.state != expected.get(sid, row.state):
            findings.append(OTHER_STATE(sid, state=row.state, wanted=expected[sid]))
    return unless(findings, yes("every service is in its configured state, none in error"))


def _wanted(scene: Scene) -> dict[str, str]:
    """Return the configured state of each HA service."""
    cluster = scene.observer.site.cluster
    return cluster.wanted() if cluster.proxmox else {}


def _removed(scene: Scene) -> list[str]:
    """Return the guests of the inventory that were removed from the cluster. Neither HA nor we remove any."""
    site = scene.observer.site
    if not site.cluster.proxmox:
        return []
    listed = site.cluster.guests()
    return [sid for sid in site.guests.sids if sid in scene.found.guests and sid not in listed]
