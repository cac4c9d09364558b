"""The checks that nodes and HA guests start by themselves when the mains power returns.

No destructive test can show this: none switches the whole site off, and healing switches on every node that is off.
"""

from collections.abc import Mapping

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.observe.answer import Answer, cant_tell, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.readiness.check import Check, check, needs_proxmox
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.finding import define

STAYS_OFF = define(
    "after-outage",
    "{subject} would stay off when the power returns after an outage",
    "Run `ipmitool chassis policy previous` on the node, or set the power restore policy in its BMC (HPE: Auto "
    "Power-On; Dell and Supermicro: AC power recovery in the BIOS setup)",
    "warning",
)
POLICY_UNKNOWN = define(
    "power-restore-unknown",
    "we can't tell whether {nodes} would start when the power returns, because no BMC reports it",
    "Check in each node's BIOS setup that “Restore on AC power loss” is “Power on” or “Last state”",
    "warning",
)


def after_outage(nodes: Nodes) -> Check:
    """Return the check that each node's BMC switches it on again when the mains power returns after an outage."""

    def ask(observer: Observer) -> Answer:
        clock = observer.site.clock
        policies = nodes.each(lambda node: node.bmc.after_outage(clock.deadline(BMC)) if node.bmc else None)
        findings = [STAYS_OFF(name) for name, policy in policies.items() if policy == "off"]
        if unknown := [name for name, policy in policies.items() if policy is None]:
            findings.append(POLICY_UNKNOWN(nodes=unknown))
        return unless(findings, yes("; ".join(f"{name}: {policy}" for name, policy in policies.items())))

    return Check.of(STAYS_OFF, "Power restore policy", "Every node starts by itself when the mains power returns", ask)


@check(
    "late-storage",
    "No HA guest depends on a storage outside the cluster after a power outage",
    "Make the nodes boot after that storage, with a power-on delay in their BIOS or UPS. Or let HA try for longer: "
    "`ha-manager set SID --max_restart 10`",
    short="Storage after an outage",
    headline="after a power outage, HA guests may stay down if the storage {subject} returns more than "
    "{seconds:duration} after the nodes",
    level="warning",
    about="storages",
)
@needs_proxmox
def late_storage(observer: Observer) -> Answer:
    """HA doesn't wait for a storage. A guest ends in state ``error`` once it has used up its starts.

    Each start may fail at once, and the next follows a round later. That HA first waits for its old locks isn't
    counted, because a clean shutdown releases them.
    """
    site = observer.site
    outside = {name for name, storage in site.storages.defined().items() if _is_outside(storage)}
    cluster = ClusterState.of_pass(site)
    wanted = site.cluster.wanted()
    resources = site.cluster.ha_rules().resources
    sids = [sid for sid in site.guests.sids if outside and wanted.get(sid) == "started" and sid in cluster.guests]
    read = cluster.read_hardware(sids)
    fewest_starts: dict[str, int] = {}
    for sid in read.keys() & sids:
        starts = _starts(resources.get(sid, {}))
        for name in outside.intersection(drive.storage for drive in read[sid].drives):
            fewest_starts[name] = min(starts, fewest_starts.get(name, starts))
    findings = []
    for name, starts in sorted(fewest_starts.items()):
        details = f"HA gives a guest up after {counted(starts, 'failed start')}, and leaves it in state error"
        findings.append(late_storage.code(name, details, seconds=(starts - 1) * ha_timers.ROUND))
    if not findings and (unread := set(sids) - read.keys()):
        return cant_tell(f"the configuration of {min(unread)} can't be read")
    return unless(findings, yes("no HA guest has a disk on a NAS, a SAN or another Ceph cluster"))


def _is_outside(storage: Defined) -> bool:
    """Return whether another machine serves it. A vendor's plug-in doesn't tell, and may run on the nodes."""
    return storage.type in ("nfs", "cifs", "glusterfs") or storage.external or storage.may_be_on_san or storage.in_qemu


def _starts(resource: Mapping[str, str]) -> int:
    """Return how often HA starts a guest that always fails (pve-ha-manager 5.2, LRM.pm and Manager.pm)."""
    return (int(resource.get("max_restart", 1)) + 1) * (int(resource.get("max_relocate", 1)) + 1)
