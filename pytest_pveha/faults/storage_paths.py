"""Take single paths to a SAN away, or make its controller or an NFS server fail over. Guests must go on."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from pytest_pveha.base.clock import READ
from pytest_pveha.base.errors import RuledOut, SiteError
from pytest_pveha.faults.expected_log_lines import News
from pytest_pveha.faults.fault import Danger, DeadMan, Fault, GuestLoss, Reach
from pytest_pveha.faults.network import check_free, everybody
from pytest_pveha.faults.operator_steps import owed, until_done
from pytest_pveha.faults.prerequisites import Prerequisites
from pytest_pveha.faults.storage import LOOKED_AT, UNDO, Disks, Undone, beyond_consent, paths_now
from pytest_pveha.faults.verbs import TRIAL_GRACE, Broken, Faults, dry_run, verb
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.storage import multipath, storages, timed_reads
from pytest_pveha.handles.storage.multipath import Path
from pytest_pveha.handles.storage.storage_failover import Failover
from pytest_pveha.handles.storage.storage_server import Served, StorageLink, served
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.responsibility import Consent
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.operator import LOOK, ask_operator
from pytest_pveha.terms.packages import PACKET_FILTER, SYSTEMD_RUN
from pytest_pveha.terms.refusals import ALREADY_DOWN, INVENTORY_INCOMPLETE, NO_SPARE_PATH, WRONG_TARGET, refusal


@dataclass(frozen=True, slots=True)
class StoragePathLoss(Undone, Fault):
    """Take the paths to one port of a SAN from one node or from all.

    Blast radius: requests on these paths wait until multipath sends them over another one. Undo: remove the rules and
    reinstate the paths; a reboot does, too.
    """

    kind = "storage-path-loss"
    alert_topic = "storage"
    family = "storage"
    danger = Danger.NETWORK
    prerequisites = Prerequisites(programs=(PACKET_FILTER, SYSTEMD_RUN))
    undo = UNDO
    takes = 180.0
    hits = "storage"

    tag: str
    nodes: tuple[str, ...]
    storage: str
    port: str
    """The portal or WWPN."""
    servers: tuple[tuple[str, int], ...]
    """The portal, if firewall rules cut it off."""
    failed: Disks
    """The paths that multipathd is told to fail instead."""
    disks: Disks
    """All of the storage's paths that are lost."""
    guests: tuple[str, ...]
    lasting: float
    shared: Disks = ()
    """The paths of other LUNs to the same portal, which are lost with them."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=frozenset(self.guests)))

    def beyond(self, consent: Consent) -> str:
        return beyond_consent(consent, f"a path to {self.storage}", self.lasting)

    def preflight(self, observer: Observer) -> None:
        """Refuse if any LUN would lose its last working path, including the LUNs of other storages."""
        site = observer.site
        if self.servers:
            check_free(observer, self.tag, self.nodes)
        for name in self.nodes:
            for lun in multipath.read(site.nodes[name], lvm=True).luns:
                if not (lost := [path for path in lun.working if self._is_lost(name, path)]):
                    continue
                if not lun.device:
                    raise refusal(
                        NO_SPARE_PATH,
                        f"{name} uses {lun} without multipath, so the loss of {lost[0]} may stop its requests; put it "
                        f"on a multipath device",
                    )
                if len(lost) == len(lun.working):
                    raise refusal(
                        NO_SPARE_PATH,
                        f"{lost[0]} is the last working path of {lun} on {name}; look at `multipath -ll` there, and "
                        f"repair or add another path",
                    )
        if dead := [f"{path} on {node}" for node, path in paths_now(observer, self.disks) if not path.works]:
            raise refusal(ALREADY_DOWN, f"the path {dead[0]} is down already; look at `multipath -ll` there")

    def _is_lost(self, node: str, path: Path) -> bool:
        return path.is_cut_with(self.servers) or (node, path.device) in self.failed

    def inject(self, observer: Observer) -> None:
        self.cut(observer)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether each node has noticed that these paths don't work."""
        observer.look()
        if left := [f"{path} on {node}" for node, path in paths_now(observer, self.disks) if path.works]:
            return no(f"the path {left[0]} still counts as working")
        how = "cut off" if self.servers else "failed by multipathd, which only simulates a lost link"
        return yes(f"the paths from {', '.join(self.nodes)} to {self.port} are {how}")


@verb
@dry_run(StoragePathLoss.kind, of="path")
def storage_path_loss(
    faults: Faults, storage: Served, link: StorageLink, node: Node | None = None, *, lasting: str = "30 s"
) -> Broken:
    """Keep these paths to the storage down on that node, or on all nodes, for that long.

    Firewall rules cut an iSCSI portal off. Where they can't tell the paths apart or don't see them, as with Fibre
    Channel, multipathd fails the paths.
    """
    candidates = (node.name,) if node else everybody(faults.run, "a storage's port").names
    paths_to_port = [(name, path) for name, _, path in storage.paths(candidates) if path.port == link.port]
    lost_paths = [(name, path) for name, path in paths_to_port if link.carries(path)]
    if not lost_paths:
        raise refusal(WRONG_TARGET, f"{', '.join(candidates)} has no path to {link.port} of storage {storage.name}")
    # rules cut a whole portal, so they serve only if all its paths are to go
    servers = _portals_to_filter([path for _, path in lost_paths]) if lost_paths == paths_to_port else ()
    nodes = tuple(dict.fromkeys(name for name, _ in lost_paths))
    disks = tuple((name, path.device) for name, path in lost_paths)
    # QEMU connects to these storages itself, without multipath
    if single_path_storages := [name for name, portal in storage.in_qemu.items() if portal in servers]:
        raise RuledOut(f"storage {single_path_storages[0]} uses {link.port} too, and has no other path")
    seconds = parse_duration(lasting)
    paths_of_other_luns = storage.shared(nodes, servers)
    return faults.run.break_with(
        lambda tag: StoragePathLoss(
            tag=tag,
            nodes=nodes,
            storage=storage.name,
            port=link.port,
            servers=servers,
            failed=() if servers else disks,
            disks=disks,
            guests=storage.guests_on(nodes),
            lasting=seconds,
            shared=paths_of_other_luns,
        ),
        StoragePathLoss.kind,
        (storage.name,),
        at_most=seconds + LOOKED_AT * (len(nodes) + 1),  # confirming the loss takes some seconds for each node
        dies=False,  # no node may be reset
        grace=TRIAL_GRACE,
    )


def _portals_to_filter(paths: list[multipath.Path]) -> tuple[multipath.Server, ...]:
    """Return the iSCSI portals of these paths; none if any path's traffic doesn't pass its node's firewall."""
    portals = [path.session.portal for path in paths if path.session and path.session.filtered]
    return tuple(set(portals)) if len(portals) == len(paths) else ()


@dataclass(frozen=True, slots=True)
class StorageFailover(Fault):
    """A command of the inventory, or an operator, makes a storage's other controller or server take over.

    Blast radius: the requests of all its users wait meanwhile. Undo: the command ``back``, or the operator.
    """

    kind = "storage-failover"
    alert_topic = "storage"
    is_routine = True
    family = "storage"
    danger = Danger.STORAGE
    prerequisites = Prerequisites()
    undo = "give the storage's work back to its first controller or server; no operator fails it over any more"
    takes = 420.0
    hits = "storage"

    storage: str
    name: str
    """The fault's name, with which the names of its questions begin."""
    nodes: tuple[str, ...]
    servers: tuple[tuple[str, int], ...]
    disks: Disks
    in_use: Disks
    """Those of the paths that get the requests."""
    guests: tuple[str, ...]
    shared: Disks = ()
    """The paths of the server's other LUNs, which fail over with them."""

    @property
    def reach(self) -> Reach:
        return Reach(frozenset(), costs_membership=False, guests=GuestLoss(hung=frozenset(self.guests)))

    def causes(self) -> News:
        return News(paths=tuple(device for _, device in self.disks + self.shared))

    def summon(self, observer: Observer) -> None:
        if operator := self._failover(observer).operator:
            text = f"log in to the server of storage {self.storage}, change nothing yet, and say when you are ready."
            ask_operator(observer, f"{self.name}-ready", text, operator)

    def preflight(self, observer: Observer) -> None:
        """Refuse unless all paths work, the nodes would wait out the failover, and the storage is healthy."""
        site = observer.site
        outage = self._failover(observer).outage
        storage = served(site, self.storage, lambda: site.clock.deadline(READ), machine=True)
        for node, luns in storage.all_luns.items():
            for lun in luns:
                _check_can_change_paths(node, lun)
        if storage.gives_up is not None and storage.gives_up < outage:
            raise RuledOut(
                f"a failover of {self.storage} may take {outage:g} s (storages.{self.storage}.failover.outage), but "
                f"after {storage.gives_up:g} s {storage.gives_up_by}: guests would get errors and go read-only"
            )
        if (health := site.storage_health.get(self.storage)) and (trouble := health.trouble(site.clock)):
            raise refusal(ALREADY_DOWN, f"storage {self.storage} isn't healthy, so it is not failed over: {trouble}")

    def dead_man(self, observer: Observer, kept: str) -> DeadMan:
        """Arm nothing: no node may command the storage."""
        return DeadMan.on_every()

    def inject(self, observer: Observer) -> None:
        """Run the inventory's failover command, or ask the operator and wait until they say that it is done."""
        failover = self._failover(observer)
        clock = observer.site.clock
        if failover.operator is None:
            failover.run(self.storage, "command", clock)
            return
        deed = f"fail storage {self.storage} over to its other controller or server"
        text = f"{deed} now, and leave it so until you are asked to give it back."
        observer.questions.put(
            f"{self.name}-over", text, failover.operator, failover.operator.answer_within, harmful=True
        )

        def watch_meanwhile(observer: Observer) -> Answer:
            if clock.now().mono - observer.looked >= LOOK:
                observer.look()
            return no("no operator says that it is done")

        until_done(observer, f"{self.name}-over", failover.operator, deed, watch_meanwhile)

    def took_effect(self, observer: Observer) -> Answer:
        """Whether a node noticed it. A command that does nothing must not prove a failover."""
        observer.look()
        sign = next(self._signs(observer), "")
        return yes(sign) if sign else no(f"no node lost a path to {self.storage}, changed to another one, or waited")

    def _signs(self, observer: Observer) -> Iterator[str]:
        """Yield signs of the failover: a lost or changed path, reads that stalled, or a server that doesn't respond."""
        for node, path in paths_now(observer, self.disks):
            if not path.works:
                yield f"{node} lost the path {path}"
            elif path.in_use and (node, path.device) not in self.in_use:
                yield f"{node} changed to the path {path}"
        for name in self.nodes:
            with suppress(SiteError):  # the test may time no reads
                if timed_reads.stall(observer.site.nodes[name], observer.incident.broken_at).noticeable:
                    yield f"requests of {name} to {self.storage} waited"
        for address, port in self.servers:
            if not storages.reaches(observer.site.nodes[self.nodes[0]], address, port):
                yield f"{address} doesn't respond to {self.nodes[0]}"

    def heal(self, observer: Observer) -> None:
        """Ask the operator to fail back if they may have failed over. Otherwise run the command ``back``, if any."""
        failover = self._failover(observer)
        clock = observer.site.clock
        if failover.operator is not None and owed(observer, f"{self.name}-over"):
            text = f"give storage {self.storage} back to its first controller or server, and leave it so from now on."
            observer.questions.remind(f"{self.name}-back", text, failover.operator, failover.operator.answer_within)
        elif failover.back:
            asked = clock.now()
            failover.run(self.storage, "back", clock)
            observer.note(f"failover/{self.name}", "back", asked, clock.now(), "command")

    def healed(self, observer: Observer) -> Answer:
        """Whether the operator or the command says that it is given back. The test waits for the paths."""
        observer.look()
        failover = self._failover(observer)
        # an operator who was asked for the failover, and didn't refuse, must also confirm the giveback
        if failover.operator is not None and owed(observer, f"{self.name}-over"):
            answer = observer.questions.said(f"{self.name}-back")
            if answer is None or answer.word != "done":
                return no(f"no operator has said that storage {self.storage} is given back")
            return yes(f"{answer.user} says that storage {self.storage} is given back")
        # ``failover.back`` is the inventory's command for the giveback, if any
        if failover.back and observer.last(f"failover/{self.name}") != "back":
            return no(f"storages.{self.storage}.failover.back hasn't succeeded")
        return yes(f"storage {self.storage} is given back" if failover.back else "nothing is to be given back")

    def _failover(self, observer: Observer) -> Failover:
        if self.storage not in observer.site.failovers:
            raise SiteError(f"the inventory has no storages.{self.storage}.failover")
        return observer.site.failovers[self.storage]


@verb
@dry_run(StorageFailover.kind, of="storage")
def storage_failover(faults: Faults, storage: Served, *, at_most: str = "10 min") -> Broken:
    """Keep the storage on its other controller or server, as ``storages.NAME.failover`` says.

    Args:
        at_most: without the time that the operator has to do it.
    """
    nodes = everybody(faults.run, "a storage").names
    failover = faults.run.site.failovers.get(storage.name)
    if failover is None:
        raise refusal(
            INVENTORY_INCOMPLETE, f"nobody can fail storage {storage.name} over; add storages.{storage.name}.failover"
        )
    disks = tuple((node, path.device) for node, _, path in storage.paths())
    in_use = tuple((node, path.device) for node, _, path in storage.paths() if path.in_use)
    site = faults.run.site
    # a failover reaches all LUNs and exports of the server, and so the guests of other storages too
    whole_server = served(site, storage.name, lambda: site.clock.deadline(READ), machine=True)
    return faults.run.break_with(
        lambda tag: StorageFailover(
            storage.name,
            name=tag.split("-", 2)[2],  # the tag is pveha-RUN-FAULT
            nodes=nodes,
            servers=storage.servers,
            disks=disks,
            in_use=in_use,
            guests=whole_server.guests,
            shared=whole_server.shared(nodes),
        ),
        StorageFailover.kind,
        (storage.name,),
        parse_duration(at_most) + (failover.operator.answer_within if failover.operator else 0.0),
        dies=False,
    )


def _check_can_change_paths(node: str, lun: multipath.Lun) -> None:
    """Refuse a failover if one of the LUN's paths is down on that node, or it has several paths without multipath."""
    if dead := [path for path in lun.paths if not path.works]:
        raise refusal(
            ALREADY_DOWN,
            f"the path {dead[0]} of {lun} is down on {node}, and may be the one to the other controller; look "
            f"at `multipath -ll` there",
        )
    if not lun.device and len(lun.paths) > 1:
        raise refusal(NO_SPARE_PATH, f"{node} uses {lun} without multipath, so it can't change to another path")
