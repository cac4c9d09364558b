"""People who work on a healthy site while a test runs, with the traces that their work leaves on a real one.

Each is a planted "defect" that breaks nothing. They begin when a ring has lost nodes. Sources of the traces:
qemu-server (API2/Qemu.pm, CLI/qm.pm, VZDump/QemuServer.pm), pve-container (API2/LXC.pm, lxc-pve-poststop-hook),
pve-manager (VZDump.pm), pve-http-server (AnyEvent.pm, log_request).
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from random import Random

from pytest_pveha.sim.defects import defect
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.world.configs import config_of, rewrite
from pytest_pveha.sim.world.model import Certificate, Guest, GuestProcess, Node

WHO = "eve@pam"


def planted(folder: Path, *names: str) -> str:
    """Write a file that plants these colleagues, and return its path for ``simulator.defects``."""
    path = folder / "colleagues_at_work.py"
    path.write_text(f'"""Colleagues at work."""\n\nfrom tests.simulated.suites.colleagues import {", ".join(names)}\n')
    return str(path)


def _once_a_node_is_lost(site: Site, seconds: float, act: Callable[[], object]) -> None:
    begun: list[bool] = []

    def lost(nodes: list[Node]) -> None:
        if not begun and len(nodes) > 1:
            begun.append(True)
            site.after(seconds, act)

    site.on("members_lost", lost)


def _bystander(site: Site, kind: str, *, ha: bool) -> tuple[Guest, Node]:
    """The last running guest of that kind on a node that lives."""
    return next(
        (guest, node)
        for node in reversed(site.nodes)
        for guest in reversed(site.guests_on(node))
        if node.running and guest.kind == kind and guest.spec.ha is ha
    )


def _clicked(site: Site, node: Node, method: str, path: str) -> None:
    """The GUI's request in the node's access log."""
    moment = datetime.fromtimestamp(site.world.utc(node), UTC)
    line = f'::ffff:10.99.0.7 - {WHO} [{moment:%d/%m/%Y:%H:%M:%S %z}] "{method} /api2/extjs{path} HTTP/1.1" 200 78\n'
    files = site.world.files[node.name]
    files.make_folder("/var/log/pveproxy", parents=True)
    files.write("/var/log/pveproxy/access.log", line, append=True)


def _task(site: Site, node: Node, kind: str, about: str, seconds: float, ended: Callable[[], object]) -> None:
    task = site.world.open_task(node, kind, about, WHO)
    site.log(node, "pvedaemon", f"<{WHO}> starting task {task.upid}")

    def end() -> None:
        ended()
        site.world.close_task(task, "OK")
        site.log(node, "pvedaemon", f"<{WHO}> end task {task.upid} OK")

    site.after(seconds, end, on=node)


@defect("a colleague types `qm set` on a node")
def types_qm_set(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=True)
        rewrite(site.world, guest, {"cores": "2"}, [])
        site.log(node, "qm", f"<root@pam> update VM {guest.vmid}: -cores 2")

    _once_a_node_is_lost(site, 5.0, act)


@defect("Ansible adds a line to /etc/hosts on every node, and an HA rule with ha-manager")
def runs_ansible(site: Site) -> None:
    done: list[bool] = []

    def act() -> None:
        done.append(True)
        site.world.add_rule("pve1", "node-affinity", "any", {"resources": "vm:101", "nodes": "pve1,pve2,pve3"})

    def edited(text: str | None, node: Node, path: str) -> str | None:
        return f"{text}10.99.0.50 wiki\n" if path == "/etc/hosts" and done else text

    site.replace("file", edited)
    _once_a_node_is_lost(site, 5.0, act)


@defect("a colleague changes a guest in the GUI")
def clicks(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=False)
        rewrite(site.world, guest, {"memory": "3072"}, [])
        path = f"/nodes/{node.name}/qemu/{guest.vmid}/config"
        _clicked(site, node, "POST", path)
        _task(site, node, "qmconfig", str(guest.vmid), 0.5, lambda: None)

    _once_a_node_is_lost(site, 15.0, act)


@defect("a colleague stops a guest, migrates it, and starts it again")
def moves_a_guest(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=False)
        target = next(other for other in site.nodes if other.running and other is not node)
        requests = site.world.requests
        requests.stop(guest.vmid, WHO)
        site.after(10.0, partial(requests.migrate, guest.vmid, target.name, WHO), on=node)
        site.after(30.0, partial(requests.start, guest.vmid, WHO), on=target)

    _once_a_node_is_lost(site, 25.0, act)


@defect("a colleague asks HA to migrate a guest, and leaves it there")
def migrates_with_ha(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=True)
        target = next(other for other in site.nodes if other.running and other is not node)
        site.world.requests.migrate(guest.vmid, target.name, WHO)

    _once_a_node_is_lost(site, 80.0, act)


@defect("a colleague creates a VM and starts it")
def creates_a_guest(site: Site) -> None:
    def act() -> None:
        pattern, node = _bystander(site, "vm", ha=False)
        _clicked(site, node, "POST", f"/nodes/{node.name}/qemu")
        new = Guest(900, "new", "vm", pattern.spec, node.name, wanted=False, config=config_of(site.world, pattern))

        def made() -> None:
            site.world.guests[900] = new
            site.after(3.0, partial(site.world.requests.start, 900, WHO), on=node)

        _task(site, node, "qmcreate", "900", 2.0, made)

    _once_a_node_is_lost(site, 35.0, act)


def _backs_up(site: Site, guest: Guest, node: Node, seconds: float) -> None:
    """Back up one guest; one that is stopped gets a paused process meanwhile."""
    guest.lock = "backup"
    asleep = not guest.processes
    if asleep:
        guest.processes[node.name] = GuestProcess(site.world.new_pid(node), site.world.timeline.now, waiting=True)

    def ended() -> None:
        guest.lock = ""
        if asleep:
            guest.processes.pop(node.name, None)

    _task(site, node, "vzdump", str(guest.vmid), seconds, ended)


@defect("a colleague backs up a running VM and, for half an hour, one that HA keeps stopped")
def backs_up(site: Site) -> None:
    def act() -> None:
        _backs_up(site, *_bystander(site, "vm", ha=True), 60.0)
        nodes = {node.name: node for node in site.nodes if node.running}
        stopped = next(g for g in site.guests if g.spec.state == "stopped" and g.config_node in nodes)
        _backs_up(site, stopped, nodes[stopped.config_node], 1800.0)

    _once_a_node_is_lost(site, 10.0, act)


@defect("DHCP gives a VM and a container a new address while they run, and each recovered guest at its start and later")
def dhcp_gives_new_addresses(site: Site) -> None:
    def lease(guest: Guest) -> None:
        site.give_address(guest, f"127.0.0.{guest.vmid}")

    for kind in ("vm", "ct"):
        _once_a_node_is_lost(site, 20.0, lambda kind=kind: lease(_bystander(site, kind, ha=True)[0]))
    site.on("guest_recovered", lambda guest, node: lease(guest))
    site.on(
        "guest_recovered",
        lambda guest, node: site.after(150, lambda: site.give_address(guest, f"127.0.0.{guest.vmid + 100}")),
    )


@defect("DHCP gives a VM a new address when a corosync link is lost")
def dhcp_gives_an_address_meanwhile(site: Site) -> None:
    def look() -> None:
        if not site.world.network.link_up(*site.nodes[:2], 0) and site.guests[0].address == "127.0.0.1":
            site.give_address(site.guests[0], "127.0.0.88")

    site.every(40.0, look)


@defect("a script moves a VM with ha-manager when a corosync link is lost")
def balances_meanwhile(site: Site) -> None:
    def look() -> None:
        first, second, third = site.nodes
        guest = site.guests[0]
        if not site.world.network.link_up(first, second, 0) and guest.config_node == first.name:
            site.world.crm_command(first.name, f"migrate {guest.sid} {third.name}")

    site.every(40.0, look)


@defect("guests answer in 40 to 200 ms, at random")
def answers_vary(site: Site) -> None:
    luck = Random(3)
    site.replace("answer_seconds", lambda seconds, guest: luck.uniform(0.04, 0.2))


@defect("the certificates of all guests are renewed shortly before they expire")
def renews_certificates(site: Site) -> None:
    renewed: list[bool] = []

    def served(own: Certificate, guest: Guest) -> Certificate:
        site.tell_truth("certificate_served", vmid=guest.vmid, renewed=bool(renewed))
        return own if renewed else replace(own, expires=300.0)

    site.replace("certificate", served)
    _once_a_node_is_lost(site, 20.0, lambda: renewed.append(True))


@defect("the administrator of a VM reboots it from inside")
def vm_reboots_itself(site: Site) -> None:
    _once_a_node_is_lost(site, 20.0, lambda: site.world.guest_acts.reboot(*_bystander(site, "vm", ha=True)))


@defect("the administrator of a container reboots it from inside")
def container_reboots_itself(site: Site) -> None:
    # between two rounds of the LRM, which would start it by a task if it saw it stopped
    _once_a_node_is_lost(site, 22.0, lambda: site.world.guest_acts.reboot(*_bystander(site, "ct", ha=True)))


@defect("the administrators of two VMs, with and without HA, power them off from inside")
def vms_power_themselves_off(site: Site) -> None:
    for ha in (True, False):
        _once_a_node_is_lost(site, 20.0, lambda ha=ha: site.shut_guest_down(_bystander(site, "vm", ha=ha)[0]))


@defect("the administrators of two containers, with and without HA, power them off from inside")
def containers_power_themselves_off(site: Site) -> None:
    for ha in (True, False):
        _once_a_node_is_lost(site, 20.0, lambda ha=ha: site.shut_guest_down(_bystander(site, "ct", ha=ha)[0]))


@defect("a colleague pauses Ceph's scrubbing in the web interface")
def pauses_scrubbing(site: Site) -> None:
    def act() -> None:
        site.world.ceph.set_flag("nodeep-scrub", True)
        _clicked(site, next(node for node in site.nodes if node.running), "PUT", "/cluster/ceph/flags/nodeep-scrub")

    _once_a_node_is_lost(site, 30.0, act)


def _during_a_cut(site: Site, seconds: float, act: Callable[[], object]) -> None:
    """Act so long after the run has begun, which is while a test of a corosync link has cut it."""
    site.on("started", lambda: site.after(seconds, act))


@defect("a colleague adds an HA rule, and HA moves a guest for it")
def adds_a_rule(site: Site) -> None:
    def act() -> None:
        _clicked(site, site.nodes[0], "POST", "/cluster/ha/rules")
        site.world.add_rule("pve1", "node-affinity", "batch", {"resources": "vm:101", "nodes": "pve3"})

    _during_a_cut(site, 40.0, act)


@defect("a colleague pauses a VM without HA, and leaves it paused")
def pauses_a_guest(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=False)

        def paused() -> None:
            guest.paused = True
            site.world.guest_acts.fall_silent(guest, guest.processes[node.name])

        _task(site, node, "qmpause", str(guest.vmid), 0.5, paused)

    _during_a_cut(site, 45.0, act)


@defect("a colleague sets a VM's HA state to stopped")
def stops_by_its_ha_state(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "vm", ha=True)
        _clicked(site, node, "PUT", f"/cluster/ha/resources/{guest.sid}")
        site.world.pmxcfs.store.resources[guest.sid]["state"] = "stopped"

    _during_a_cut(site, 35.0, act)


@defect("a colleague asks HA to move a container, which restarts for that")
def moves_a_container(site: Site) -> None:
    def act() -> None:
        guest, node = _bystander(site, "ct", ha=True)
        site.world.requests.migrate(guest.vmid, site.after_node(node).name, WHO)

    _during_a_cut(site, 30.0, act)
