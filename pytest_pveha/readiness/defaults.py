"""Advice on defaults of Proxmox VE that weaken HA. These checks only warn."""

from math import inf

from pytest_pveha.handles.nodes import watchdog
from pytest_pveha.observe.answer import Answer, cant_tell, wrong, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import check, needs_proxmox
from pytest_pveha.terms.repairs import command, with_repair
from pytest_pveha.terms.shutdown_policies import command_to_migrate, set_to_migrate
from pytest_pveha.terms.startup import start_delay, start_order

_INSTEAD = {
    "conditional": "they stay down during a reboot, and are restarted elsewhere minutes after a power-off",
    "freeze": "they stay down until the node is back",
    "failover": "they are restarted elsewhere minutes later, unless the node is back by then",
}
"""What happens to the guests under each other policy (PVE Administration Guide, "Shutdown Policy")."""


@check(
    "shutdown-policy",
    "HA migrates guests before their node reboots or shuts down",
    set_to_migrate({}),
    short="Shutdown policy",
    headline="HA guests are stopped instead of migrated when their node reboots (shutdown policy: {policy})",
    level="warning",
)
def shutdown_policy(observer: Observer) -> Answer:
    """HA migrates guests before their node shuts down. Any other known policy gets a warning that says what happens."""
    options = observer.site.cluster.ha_options()
    policy = options["shutdown_policy"]
    if policy == "migrate":
        return yes("the shutdown policy is migrate")
    if policy not in _INSTEAD:
        return cant_tell(f"the shutdown policy is {policy!r}, which this version of pveha doesn't know")
    found = shutdown_policy.code("", _INSTEAD[policy], policy=policy).advising(set_to_migrate(options))
    return wrong(with_repair(found, "Let HA migrate them.", [command(*command_to_migrate(options))]))


@check(
    "ha-coverage",
    "Every running guest is under HA",
    "Run `ha-manager add vm:VMID` (or `ct:VMID`) for each guest that must survive the loss of its node",
    short="Guests without HA",
    headline="running guests without HA stay down if their node fails ({count} of {running})",
    level="warning",
)
def ha_coverage(observer: Observer) -> Answer:
    """Every running guest is under HA. One warning lists the others, which stay down if their node fails."""
    cluster = observer.site.cluster
    managed = {sid for sid, state in cluster.wanted().items() if state != "ignored"}
    running = [row for _, row in sorted(cluster.guests().items()) if row.status == "running"]
    without_ha = [row for row in running if row.sid not in managed]
    if not without_ha:
        return yes(f"all {len(running)} running guests are under HA")
    names = ", ".join(f"{row.sid} ({row.name})" if row.name else row.sid for row in without_ha)
    sids = [row.sid for row in without_ha]
    return wrong(ha_coverage.code("", names, count=len(sids), running=len(running), guests=sids))


@check(
    "startup-ignored",
    "No HA guest relies on a start order",
    "Make the services in these guests retry until what they need is back. The acceptance tries that with their copies",
    short="Start order under HA",
    headline="HA ignores the start order and delay of {guests}, and starts a failed node's guests at once",
    level="warning",
)
def startup_ignored(observer: Observer) -> Answer:
    """No HA guest has an order or a delay in its option `startup`. Only a node's own start of its guests reads those.

    Source: PVE Administration Guide, "Automatic Start and Shutdown of Virtual Machines".
    """
    cluster = observer.site.cluster
    wanted = cluster.wanted()
    homes = {sid: row.node for sid, row in sorted(cluster.guests().items()) if wanted.get(sid) == "started"}
    startups = {sid: hardware.config.get("startup", "") for sid, hardware in cluster.hardware_of(homes).items()}
    if ordered := [sid for sid, startup in startups.items() if start_order(startup) < inf or start_delay(startup)]:
        return wrong(startup_ignored.code("", guests=ordered))
    return yes("no HA guest has one")


@check(
    "softdog",
    "Every node has a hardware watchdog",
    "Set `WATCHDOG_MODULE` in /etc/default/pve-ha-manager to the server's driver (`iTCO_wdt`, `ipmi_watchdog`), reboot "
    "the node, and run the watchdog test",
    short="Hardware watchdog",
    headline="the watchdog of {nodes} is softdog, which can't reset a node whose kernel has stopped",
    level="warning",
    about="nodes",
)
@needs_proxmox
def softdog(observer: Observer) -> Answer:
    """Every node has a hardware watchdog, because softdog can't reset a node whose kernel has stopped."""
    site = observer.site
    drivers = site.nodes.each(watchdog.running)
    if soft := [name for name, driver in drivers.items() if driver == watchdog.SOFTWARE]:
        return wrong(softdog.code(nodes=soft))
    return yes("; ".join(f"{name}: {driver}" for name, driver in drivers.items()))
