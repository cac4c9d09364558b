"""One reading of the site for trials: production's guests, and the room for ours. Only reads."""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property

from pytest_pveha.base.clock import READ
from pytest_pveha.base.passes import in_parallel, one_pass
from pytest_pveha.handles.guests.guest_devices import Hardware, hardware
from pytest_pveha.handles.network import learned_vlans, underlying_nics
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import software
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storages import Defined
from pytest_pveha.logbook.kinds import Trial
from pytest_pveha.observe.site_facts.move_facts import MoveFacts
from pytest_pveha.staging.provision import disk_image, layout
from pytest_pveha.staging.provision.own_guest import MARK, TAG, OwnGuest
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.refusals import NO_STORAGE, refusal


class TrialSurvey:
    """Asks each question once, at its first use. All may raise SiteError."""

    def __init__(
        self, site: Site, never_touch: Collection[str] = (), earlier: Sequence[Trial] = (), *, updating: bool = False
    ) -> None:
        self.updating = updating
        """Whether the trials belong to an update, in which any node may get the new software first."""
        self.site = site
        self.facts = MoveFacts(site)
        self.nodes = tuple(name for name in site.nodes.names if name not in never_touch)
        """The nodes on which test guests may run."""
        self.earlier = earlier
        """The results of the trials so far, with those of an update's baseline."""
        self._usable: dict[tuple[str, str], list[Defined]] = {}
        self._tagged: dict[str, learned_vlans.LearnedVlans] = {}

    @cached_property
    def production(self) -> dict[str, dict[str, str]]:
        """The configuration of each running guest that is no test guest."""
        return self._configs(running=True)

    @cached_property
    def hardware(self) -> dict[str, Hardware]:
        """The hardware of each of those guests."""
        return {sid: hardware(config) for sid, config in self.production.items()}

    @cached_property
    def configured(self) -> dict[str, dict[str, str]]:
        """The configuration of each guest that is no test guest, running or not."""
        return self.production | self._configs(running=False)

    def _configs(self, *, running: bool) -> dict[str, dict[str, str]]:
        listed = sorted(self.site.cluster.guests().items())
        rows = {sid: row for sid, row in listed if (row.status == "running") == running}
        configs = in_parallel(rows, lambda sid: self.site.copies.settings(sid, rows[sid].node))
        return {sid: config for sid, config in configs.items() if config and MARK not in config.get("description", "")}

    @cached_property
    def wiring(self) -> dict[str, underlying_nics.RingWiring]:
        return self.site.nodes.each(underlying_nics.wiring)

    def tagged_on(self, node: Node, nics: Iterable[tuple[str, str]]) -> learned_vlans.LearnedVlans:
        """Return the VLANs in which these NICs of that node's guests send. That takes some seconds."""
        if node.name not in self._tagged:
            self._tagged[node.name] = learned_vlans.listen(node, nics, self.site.clock.deadline(READ))
        return self._tagged[node.name]

    @property
    def avoided_bridges(self) -> tuple[str, ...]:
        return self.site.test_guests.avoid_bridges if self.site.test_guests else ()

    def common_bridge(self, nodes: Collection[str]) -> str:
        """Return production's most used bridge that these nodes have with one MTU; empty if there is none.

        A VNet without a port doesn't count, because SDN may give a guest there an address and a name in DNS.
        """

        def fits(bridge: str) -> bool:
            mtus = {self.wiring[node].mtu(bridge) for node in nodes}
            is_plain = bridge.startswith("vmbr") or all(self.wiring[node].cards(bridge) for node in nodes)
            return is_plain and len(mtus) == 1 and None not in mtus and bridge not in self.avoided_bridges

        used = Counter[str]()
        for devices in self.hardware.values():
            used.update(sorted(devices.bridges))
        return next(filter(fits, [*(bridge for bridge, _ in used.most_common()), "vmbr0"]), "")

    @cached_property
    def means(self) -> dict[str, disk_image.NodeCapabilities]:
        """What each node has for building and running test guests."""
        return self.site.nodes.named(self.nodes).each(disk_image.means)

    @cached_property
    def defined(self) -> dict[str, Defined]:
        return self.site.storages.defined()

    @cached_property
    def states(self) -> layout.States:
        return layout.storage_states(self.site)

    @property
    def without(self) -> set[str]:
        """What our disk must do without on some node: drivers, ``uefi`` and ``kvm``."""
        parts = {part for means in self.means.values() for part in means.without}
        return parts if all(means.kvm for means in self.means.values()) else parts | {"kvm"}

    @cached_property
    def versions(self) -> dict[str, list[tuple[int, ...]]]:
        """The versions of each node that a live migration depends on."""
        return self.site.nodes.named(self.nodes).each(software.for_migrations)

    def active(self, node: str) -> set[str]:
        """Return the names of the node's active storages."""
        return {name for name, state in self.states[node].items() if state.active}

    def storages(self, node: str, content: str = "images") -> list[Defined]:
        """Return the node's active storages that take new volumes of that content, shared ones first."""
        if (node, content) not in self._usable:
            self._usable[node, content] = self._find_usable(node, content)
        return list(self._usable[node, content])

    def _find_usable(self, node: str, content: str) -> list[Defined]:
        active = self.active(node)
        here = [storage for storage in self.defined.values() if storage.name in active]
        usable = [storage for storage in here if storage.allocates and content in storage.content]
        return sorted(usable, key=lambda storage: (not storage.shared, storage.name))

    def plain_guests(self, nodes: Sequence[str], storages: Sequence[str] = (), least: int = 0) -> list[OwnGuest]:
        """Return a plain VM for each of these nodes, with a number that is free now.

        Args:
            storages: the storage of each; by default its node's first.
            least: if numbers are short, the first so many guests will do.

        Raises:
            PreflightRefused: there are too few numbers, or a node has no storage.
        """
        with one_pass(self.site.clock):
            storages = storages or [self.first_storage(node) for node in nodes]
            numbers = layout.numbers_for(self.site, storages, least)
            kvm = "kvm" not in self.without
        return [
            OwnGuest(str(GuestId.vm(number)), f"{TAG}-{number}", node, storage, kvm=kvm)
            for number, node, storage in zip(numbers, nodes, storages, strict=False)
        ]

    def first_storage(self, node: str) -> str:
        if not (usable := self.storages(node)):
            raise refusal(NO_STORAGE, f"no storage for new disks is active on {node}")
        return usable[0].name
