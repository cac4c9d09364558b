"""The check that an HA guest finds what it needs besides its disks on every node to which HA may move it.

A finding refuses the faults that take its guest down: a guest that can't start where HA places it ends in state
``error``, which a test couldn't heal.
"""

from pytest_pveha.handles.guests import guest_process
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.observe.answer import Answer, unless, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.guest_needs import Needs
from pytest_pveha.readiness.check import GUARDS, NO_RIGHT, by_subject, check_of_nodes
from pytest_pveha.readiness.possible_nodes import Places, allowed_nodes, wherever_allowed
from pytest_pveha.terms.finding import define

LEFT_DATA = define(
    "data-stays-behind",
    "{subject} would start on another node without the data in a folder of its node",
    "Mount the same share at that path on each node, or move the data to a volume on shared or replicated storage",
    "warning",
)
GUARDS.add(LEFT_DATA.name)  # what the guest wrote to the other node's folder would stay there
UNCONFIRMED_SHARE = define(
    "share-unconfirmed",
    "we can't tell whether {subject} would find the same data in its folder on another node",
    "Mount the same share at that path on each node, by the same server name and export, or move the data to a volume "
    "on shared storage",
    "warning",
)
GUARDS.add(UNCONFIRMED_SHARE.name)
LEFT_DEVICE = define(
    "device-stays-behind",
    "{subject} would start on another node without a device that it has now",
    "Give that node such a device too, keep the guest off it with a strict HA rule, or remove the line if the guest "
    "works without the device",
    "warning",
)
GUARDS.add(LEFT_DEVICE.name)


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
    site = observer.site
    view = observer.look()
    if view.manager is None:
        return view.unseen()
    homes = view.manager.homes(site.guests.sids)
    site_needs = Needs(site)
    hardware = site.cluster.hardware_of(homes)
    nodes.answering(guest_process.links)  # reads all nodes at once; the pass caches that for ``troubles``
    unseen = []
    left_to_hooks = []
    for sid in homes:
        for kind, mapping in site_needs.hidden_mappings(hardware[sid]):
            unseen.append(NO_RIGHT(sid, what=f"{kind} mapping {mapping}", privilege="Mapping.Audit"))
        left_to_hooks += [f"{needed.path} of {sid}" for needed in hardware[sid].all_paths if needed.by_hook]
    good = f"every node that may run one of {len(site.guests)} HA guests has what it needs besides its disks"
    if left_to_hooks:
        good += f"; not checked, because a hook may create it: {', '.join(left_to_hooks)}"

    def ask(may: Places) -> Answer:
        missing = []
        left_data = []
        unconfirmed = []
        left_devices = []
        for sid, home in homes.items():
            for node in sorted(allowed_nodes(may, sid, nodes.names)):
                lacking = [(sid, why) for why in site_needs.missing(hardware[sid], home, node)]
                folders = list(site_needs.left_folders(hardware[sid], home, node))
                data = [(sid, folder.why) for folder in folders if folder.is_certain]
                if lacking:
                    missing += [*lacking, *data]
                else:
                    left_data += data
                    unconfirmed += [(sid, folder.why) for folder in folders if not folder.is_certain]
                left_devices += [(sid, why) for why in site_needs.left_devices(hardware[sid], home, node)]
        warnings = by_subject(LEFT_DATA, left_data)
        warnings += by_subject(UNCONFIRMED_SHARE, unconfirmed)
        warnings += by_subject(LEFT_DEVICE, left_devices)
        return unless([*by_subject(needs.code, missing), *unseen, *warnings], yes(good))

    return wherever_allowed(observer, ask)
