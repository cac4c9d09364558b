"""Access to the site's API and nodes while ``pveha init`` reads it."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from pytest_pveha.base.clock import Clock, Deadline
from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import in_parallel
from pytest_pveha.cli.describe.access import SITE_TIMEOUT, Access
from pytest_pveha.cli.describe.draft import Where
from pytest_pveha.handles.cluster.cluster import Cluster, GuestRow, Rules
from pytest_pveha.handles.guests.guest_devices import Hardware
from pytest_pveha.handles.json_reply import JsonObject, an_object
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage.replication import Job, Replication
from pytest_pveha.handles.storage.storages import Defined, Storages
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.terms.guest_id import GuestId


@dataclass(frozen=True)
class Source:
    """The site that is being read. Replies that several blocks need are cached."""

    access: Access
    api: PveApi
    clock: Clock
    nodes: Mapping[str, Node]
    """The nodes on which the SSH login worked."""
    trouble: dict[Where, str] = field(default_factory=dict)
    """Blocks that depend on an answer that the site didn't give, each with the reason."""

    def deadline(self) -> Deadline:
        """Return the deadline of a question that is asked now."""
        return self.clock.deadline(SITE_TIMEOUT)

    def object(self, path: str) -> JsonObject:
        """Return the answer to a GET that is an object."""
        return an_object(self.api.get(path, deadline=self.deadline()).value, f"GET {path}")

    def any_node[T](self, read: Callable[[Node], T]) -> T:
        """Return what the first node that answers says. SiteError if none does."""
        refusal = SiteError("no node can be asked over SSH")
        for node in self.nodes.values():
            try:
                return read(node)
            except SiteError as error:
                refusal = error
        raise refusal

    @cached_property
    def cluster(self) -> Cluster:
        return Cluster(self.api)

    @cached_property
    def guests(self) -> Mapping[str, GuestRow]:
        """Every guest of the cluster except templates, by number."""
        rows = sorted(self.cluster.guests(self.deadline()).items(), key=lambda pair: GuestId.of(pair[0]).vmid)
        return {sid: row for sid, row in rows if not row.template}

    @cached_property
    def ha(self) -> Rules:
        """HA's configuration."""
        return self.cluster.ha_rules(self.deadline())

    @cached_property
    def storages(self) -> Mapping[str, Defined]:
        """The configured storages; none if the site doesn't tell."""
        try:
            return Storages(self.api).defined(self.deadline())
        except SiteError as error:
            self.trouble.update(dict.fromkeys((("storages",), ("backup",), ("ceph", "pools")), str(error)))
            return {}

    @cached_property
    def jobs(self) -> Mapping[str, Job]:
        """The replication jobs that are in force; none if the site doesn't tell."""
        try:
            jobs = Replication(self.api).jobs(self.deadline())
        except SiteError as error:
            self.trouble["replication",] = str(error)
            return {}
        return {name: job for name, job in jobs.items() if not (job.disabled or job.removing)}

    @cached_property
    def hardware(self) -> Mapping[str, Hardware]:
        """The disks and network cards of every guest whose configuration can be read."""

        def read(sid: str) -> Hardware | None:
            try:
                return self.cluster.hardware(sid, self.guests[sid].node, self.deadline())
            except SiteError:
                return None

        return {sid: found for sid, found in in_parallel(self.guests, read).items() if found is not None}

    def tested(self) -> list[str]:
        """Return the guests that HA keeps running."""
        wanted = {sid: resource.get("state", "started") for sid, resource in self.ha.resources.items()}
        return [sid for sid in self.guests if wanted.get(sid) in ("started", "enabled")]

    def disks_of(self, sid: str) -> list[Defined]:
        """Return the storages of the guest's disks, without CDs."""
        drives = self.hardware[sid].drives if sid in self.hardware else ()
        names = dict.fromkeys(drive.storage for drive in drives if drive.storage and not drive.medium)
        return [self.storages[name] for name in names if name in self.storages]
