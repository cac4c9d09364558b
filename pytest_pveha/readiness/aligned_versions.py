"""Checks that all nodes run the same versions, and the configured watchdogs.

They only warn: a site may be tested half-way through an update, and with any watchdog.
"""

from collections.abc import Mapping

from pytest_pveha.base.passes import in_parallel
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.nodes import software, watchdog
from pytest_pveha.observe.answer import Answer, no, unless, yes
from pytest_pveha.observe.failover.mobility import unequal_processors
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts import migration_versions
from pytest_pveha.observe.upkeep import same_version
from pytest_pveha.readiness.check import by_subject, check, check_of_nodes, needs_proxmox
from pytest_pveha.readiness.possible_nodes import Places, allowed_nodes, moved_guests, wherever_allowed
from pytest_pveha.terms.finding import define

UNEXPECTED_VERSION = define(
    "unexpected-version",
    "the nodes run Proxmox VE {version}, and the inventory expects {expected}",
    "If that is intended, correct or remove `site.version` in the inventory",
    "warning",
)


@check_of_nodes(
    "versions",
    "Every node runs the same Proxmox VE and kernel",
    "Finish the update: run `apt update && apt full-upgrade` on the older nodes, and reboot them one by one. "
    "Until then, tests may migrate guests to older packages of the same release, which Proxmox doesn't guarantee",
    short="Same versions",
    headline="the nodes run different versions of Proxmox VE or the kernel",
    level="warning",
    about="nodes",
)
@needs_proxmox
def _versions(observer: Observer, nodes: Nodes) -> Answer:
    """The ``nodes`` run the same Proxmox VE, kernel and packages as the others, and the version in the inventory.

    After a test, ``nodes`` are only those that have booted. One more node stands for the rest, which were alike before.
    """
    site = observer.site
    others = list(site.nodes - nodes)
    compared = site.nodes.only(*nodes, *others[:1])
    alike = same_version(compared).ask(observer)
    if alike.verdict != "yes":
        return alike
    # the run may have read the packages when it began
    if unequal := _unequal_packages(observer.found_software or compared.each(software.installed)):
        return no("; ".join(unequal))
    if not site.expected_version:
        return alike
    unexpected = []
    for version in sorted(set(site.versions().values())):
        if not f"{version}.".startswith(f"{site.expected_version}."):  # 9.1 fits 9.1.4, but not 9.10
            unexpected.append(UNEXPECTED_VERSION(version=version, expected=site.expected_version))
    return unless(unexpected, alike)


def _unequal_packages(installed: Mapping[str, migration_versions.Software]) -> list[str]:
    """Name each package that counts for a migration and differs. Proxmox often updates one without pve-manager."""
    unequal = []
    for package in migration_versions.PACKAGES:
        versions = {node: packages[package] for node, packages in installed.items() if package in packages}
        if len(set(versions.values())) > 1:
            listed = ", ".join(f"{version} on {node}" for node, version in versions.items())
            unequal.append(f"{package} is {listed}")
    return unequal


@check_of_nodes(
    "watchdogs",
    "Every node runs the watchdog that it is configured for",
    "Find out what loads softdog before watchdog-mux starts (`lsmod`, /etc/modules), remove that, and reboot the node",
    short="Watchdog driver",
    headline="{subject} uses the software watchdog instead of the hardware watchdog that is configured",
    level="warning",
    about="nodes",
)
@needs_proxmox
def _watchdogs(observer: Observer, nodes: Nodes) -> Answer:
    """No node runs softdog although it is configured for a hardware watchdog: softdog hangs with the kernel."""
    findings = []
    seen = []
    for name, (running, configured) in nodes.each(watchdog.running_and_wanted).items():
        seen.append(f"{name}: {running}")
        if running == watchdog.SOFTWARE and configured != "softdog":
            findings.append(_watchdogs.code(name, f"it is configured for {configured}", driver=configured))
    return unless(findings, yes("; ".join(seen)))


@check(
    "processors",
    "Guests find an equivalent CPU wherever they may be live-migrated",
    "Run `qm set VMID --cpu x86-64-v2-AES`, or choose the newest type that all nodes support; it applies after a cold "
    "start",
    short="CPU features",
    headline="{subject} may crash after a live migration to a node with an older CPU",
    level="warning",
    about="nodes",
)
def _processors(observer: Observer) -> Answer:
    """After a live migration, a program keeps using the processor features that it found at its start, and crashes
    without them.

    Source: PVE Administration Guide, "CPU Type": ``host`` is for nodes with the same processors.
    """
    return wherever_allowed(observer, lambda may: _compare_cpus(observer, may))


def _compare_cpus(observer: Observer, may: Places) -> Answer:
    """Compare the CPU features of each guest's node with those of every other node that it ``may`` run on."""
    site = observer.site
    features = site.nodes.each(lambda node: site.cluster.processor(node.name)[1])
    if len(set(features.values())) == 1:
        return yes("the CPUs of all nodes have the same features")
    homes = {sid: row.node for sid, row in moved_guests(site).items() if row.node in features}
    hardware = in_parallel(homes, lambda sid: site.cluster.running_hardware(sid, homes[sid]))
    troubles = []
    for sid, home in homes.items():
        for target in sorted(allowed_nodes(may, sid, features) - {home}):
            pair = {home: features[home], target: features[target]}
            troubles += [(sid, hindrance.why) for hindrance in unequal_processors(hardware[sid], pair)]
    return unless(by_subject(_processors.code, troubles), yes("no guest uses CPU features that another node lacks"))
