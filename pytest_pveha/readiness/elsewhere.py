"""What an HA guest needs on a node besides its disks: connected bridges, processors, machine types, mapped devices, its
hook script, files for cloud-init, and every path of the node that its settings name.

A finding refuses the faults that take its guest down: a guest that can't start where HA places it ends in state
``error``, which a test couldn't heal.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from pytest_pveha.handles import guest_paths, guest_process, storages
from pytest_pveha.handles.guest import Nodes
from pytest_pveha.handles.guest_devices import Hardware
from pytest_pveha.handles.guest_paths import HostPath
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.storages import PATIENT
from pytest_pveha.readiness.check import by_subject, check_of_nodes
from pytest_pveha.readiness.placed import Places, wherever_allowed
from pytest_pveha.readiness.unseen import NO_RIGHT
from pytest_pveha.terms.finding import Finding


@check_of_nodes(
    "needs",
    "HA guests find everything else that they need wherever they may run",
    "Provide what is missing on that node (`ip -br link` shows NICs without a link), or limit the guest to suitable "
    "nodes with a strict HA rule",
    short="Guest requirements",
    headline="{subject} couldn't start or work on every node to which HA may move it",
    blocks=True,
    after="disks",
)
def needs(observer: Observer, nodes: Nodes) -> Answer:
    """HA starts a guest on any node that its rules allow, without checking what else the guest needs there."""
    return wherever_allowed(observer, lambda may: _needs(observer, nodes, may))


def _needs(observer: Observer, nodes: Nodes, may: Places) -> Answer:
    site, deadline = observer.site, observer.site.clock.deadline
    view = observer.look()
    if view.manager is None:
        return view.unseen()

    homes = view.manager.homes(site.guests.sids)
    needed_by = site.cluster.hardware_of(homes)
    nodes.answering(guest_process.links)  # all at once, into the pass

    @cache
    def links(name: str) -> dict[str, bool]:
        return guest_process.links(site.nodes[name])

    @cache
    def processor(name: str) -> tuple[int, frozenset[str]]:
        return site.cluster.processor(name)

    @cache
    def mapped(kind: str) -> dict[str, frozenset[str]]:
        return site.cluster.mapped(kind)

    @cache
    def broken(kind: str, name: str) -> frozenset[str]:
        return site.cluster.broken_mappings(kind, name)

    @cache
    def machines(name: str) -> frozenset[str]:
        return site.cluster.machines(name)

    @cache
    def volumes(name: str, storage: str) -> frozenset[str]:
        return storages.volumes(site.nodes[name], storage, deadline(PATIENT))

    @cache
    def exists(name: str, path: str) -> bool:
        return guest_paths.exists(site.nodes[name], path)

    @cache
    def own_data(name: str, path: str) -> bool:
        return guest_paths.on_own_disk(site.nodes[name], path)

    def used(hardware: Hardware, home: str) -> list[HostPath]:
        return [needed for needed in hardware.paths if not needed.optional or exists(home, needed.path)]

    def lacking(hardware: Hardware, name: str, home: str) -> Iterator[str]:
        for bridge in sorted(hardware.bridges):
            if bridge not in links(name):
                yield f"bridge {bridge}"
            elif links(home).get(bridge) and not links(name)[bridge]:
                yield f"a link behind bridge {bridge}"
        if hardware.processors > 1 and hardware.processors > processor(name)[0]:  # its home too, after a change
            yield f"{hardware.processors} processors"
        # the guest started although its present node lacks this, too
        if hardware.features and (absent := hardware.features & processor(home)[1] - processor(name)[1]):
            yield f"a processor of type {hardware.processor} ({', '.join(sorted(absent))})"
        if hardware.machine and hardware.machine in machines(home) - machines(name):
            yield f"machine type {hardware.machine}"
        for kind, mapping in sorted(hardware.mapped):
            if mapping in mapped(kind) and name not in mapped(kind)[mapping]:
                yield f"{kind} mapping {mapping}"
            elif mapping in mapped(kind) and mapping in broken(kind, name):
                yield f"the device of {kind} mapping {mapping}"
        for volume, purpose in hardware.files.items():
            if volume not in volumes(name, volume.partition(":")[0]):
                yield f"{purpose} {volume}"
        for needed in used(hardware, home):
            if needed.by_hook or (needed.data and own_data(home, needed.path)):
                continue
            if not exists(name, needed.path):
                yield f"{needed.path} ({needed.setting})"

    wrong: list[tuple[str, str]] = []
    untold: list[Finding] = []
    hooked: list[str] = []
    there = frozenset(site.nodes.names)
    for guest in site.guests:
        service = view.manager.services.get(guest.sid)
        if service is None:
            continue
        hardware = needed_by[guest.sid]
        untold += [
            NO_RIGHT(guest.sid, what=f"{kind} mapping {mapping}", privilege="Mapping.Audit")
            for kind, mapping in sorted(hardware.mapped)
            if mapping not in mapped(kind)
        ]
        hooked += [f"{needed.path} of {guest.sid}" for needed in hardware.paths if needed.by_hook]
        allowed = may.get(guest.sid, there) & there
        wrong += [
            (guest.sid, f"it keeps data in {folder.path} ({folder.setting}), on a disk of {service.node}")
            for folder in used(hardware, service.node)
            if folder.data and allowed - {service.node} and own_data(service.node, folder.path)
        ]
        for name in sorted(allowed.intersection(nodes.names)):
            if short := list(lacking(hardware, name, service.node)):
                wrong.append((guest.sid, f"it needs {' and '.join(short)}, missing on {name}"))
    found = f"every node that may run one of {len(site.guests)} HA guests has what it needs besides its disks"
    found += f"; not checked, because a hook may create it: {', '.join(hooked)}" if hooked else ""
    return unless([*by_subject(needs.code, wrong), *untold], yes(found))
