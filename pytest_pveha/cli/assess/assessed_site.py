"""The site that is assessed: that of an inventory, or one that describes itself."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.cli.assess.ways_in import Denials, WayIn
from pytest_pveha.cli.describe.access import Access, refuse_large
from pytest_pveha.cli.describe.draft import Draft, as_inventory
from pytest_pveha.cli.describe.guest_blocks import GOLD
from pytest_pveha.cli.describe.network_blocks import quorum_device
from pytest_pveha.cli.describe.site_access import Source
from pytest_pveha.cli.describe.storage_blocks import backup, ceph, replication, storages
from pytest_pveha.handles.connect import site_over
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.inventory import InventoryFile
from pytest_pveha.inventory.load import described
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.agents import by_process_without_agent
from pytest_pveha.readiness.silent_nodes import each_node_asked
from pytest_pveha.terms.pasteable_paths import shell_word


@dataclass(frozen=True, slots=True)
class AssessedSite:
    """A site that is open for one pass."""

    observer: Observer
    inventory: InventoryFile
    declared: bool
    """Whether a person wrote the inventory. Otherwise its limits are guesses, and it promises nothing."""
    logins: Mapping[str, str | SiteError]
    """Each node's boot id, or why its shell doesn't answer. Empty with a token alone."""
    denials: Denials = field(default_factory=Denials)
    unread: Mapping[str, str] = field(default_factory=dict)
    """Parts of the site that couldn't be described, each with the reason."""

    @property
    def site(self) -> Site:
        return self.observer.site


def observer_of(site: Site, tested: float = 0.0) -> Observer:
    """Return an observer that keeps no journal."""
    return Observer(site, lambda kind, data: None, tested=tested)


@contextmanager
def declared(inventory: InventoryFile, site: Site, tested: float) -> Iterator[AssessedSite]:
    """Yield the site of an inventory, without agent probes. UsageError if the API answers for no or another cluster.

    Args:
        tested: when its last run ended, in epoch seconds; 0 if there was none.
    """
    if not site.cluster.proxmox:
        raise UsageError(
            f"{inventory.path}: the nodes have no Proxmox VE; type: pveha run {shell_word(inventory.path)} -m readiness"
        )
    answers_for = site.cluster.membership().cluster
    if answers_for != inventory.model.cluster.name:
        raise UsageError(
            f"{inventory.path}: the API answers for cluster {answers_for}, and the inventory is for "
            f"{inventory.model.cluster.name}; correct cluster.api.endpoints"
        )
    site = by_process_without_agent(site)
    with_ha = Guests(replace(guest, agent=False) for guest in site.guests)  # an agent's ping is a POST
    others = Guests(replace(guest, agent=False) for guest in site.without_ha)
    observer = observer_of(replace(site, guests=with_ha, without_ha=others), tested)
    with each_node_asked(observer) as logins:
        yield AssessedSite(observer, inventory, declared=True, logins=logins)


def _outline(way: WayIn) -> Draft:
    """Return a minimal inventory of the cluster. Its site name and its RTO are placeholders."""
    draft = Draft()
    draft.put("site", "name", value="assessed")
    draft.put("cluster", "name", value=way.cluster)
    draft.put("nodes", value={name: {} for name in way.shells})
    draft.put("objectives", "tiers", GOLD, value={"rto": "10 min"})
    return draft


def bare_site(way: WayIn) -> Site:
    """Return the site with only its nodes. Nothing is read for that."""
    nodes = Nodes(Node(name, shell, None, way.clock, ()) for name, shell in way.shells.items())
    return site_over(described(_outline(way).data), way.api, nodes, way.clock)


@contextmanager
def self_described(way: WayIn) -> Iterator[AssessedSite]:
    """Yield the site as ``pveha init`` describes it, without BMCs, probes, rooms and networks."""
    # ``bare`` is the site with only its API and its nodes
    draft = _outline(way)
    bare = bare_site(way)
    with each_node_asked(observer_of(bare)) as logins:
        # without shells: rooms and failure domains that are guessed from Ceph's CRUSH map must not alarm
        source = Source(Access((), "", "", Path()), way.api, way.clock, nodes={})
        refuse_large(source.cluster, way.clock)
        for sid in source.tested():
            draft.put("guests", sid, "tier", value=GOLD)
        for read in (quorum_device, ceph, storages, replication, backup):
            read(source, draft)
        draft.data.get("backup", {}).pop("restore", None)  # an assessment restores nothing
        # only whole top-level blocks are reported as unread
        unread = {
            where[0].replace("_", " "): why for where, why in (draft.unread | source.trouble).items() if not where[1:]
        }
        inventory = described(as_inventory(draft.data))
        observer = observer_of(site_over(inventory, way.api, bare.nodes, way.clock))
        yield AssessedSite(
            observer,
            inventory,
            declared=False,
            logins=logins if way.has_shells else {},
            denials=way.denials,
            unread=unread,
        )
