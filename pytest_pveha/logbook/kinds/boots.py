"""Lines about a guest's boot, and about the services that it offers before and after it."""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final

from pytest_pveha.logbook.json_models import Omitted, Shape, model
from pytest_pveha.logbook.kinds.base import MOST, LineData
from pytest_pveha.terms.autostart import containers_among, port_name, programs_among, settings_among

DATA_OF: Final = "the data of "
"""In ``Services.unseen``, this precedes the key of a disk that the backup lacks."""


@model
class Services(Shape):
    """What a guest offered at the end of a boot."""

    ports: Sequence[int] = ()
    """The TCP ports that accepted connections."""
    compared: bool = False
    """Whether we knew which ports to expect. Otherwise ``ports`` are those that happened to open."""
    closed: Omitted[Sequence[int]] = ()
    """The expected ports that stayed closed."""
    failed_units: Omitted[Sequence[str]] = ()
    """The systemd units that have failed, and had worked before."""
    declared: Omitted[bool] = False
    """Whether we expected only the ports of its probes, because we couldn't look into it."""
    from_network: Omitted[bool] = False
    """Whether we expected the TCP ports that it offers to the network, because we couldn't look into it."""
    moved: Omitted[Sequence[int]] = ()
    """The expected ports that stayed closed while it lacked a floating address. Another machine may have both."""
    failed_again: Omitted[Sequence[str]] = ()
    """The systemd units that have failed, and hadn't worked before either."""
    probed: Omitted[Sequence[int]] = ()
    """The ports of its probes in the inventory."""
    local: Omitted[Sequence[int]] = ()
    """Those of ``ports`` and ``closed`` that listened only on loopback."""
    running: Omitted[Sequence[str]] = ()
    """The expected services that ran steadily, and their other sockets, such as ``UDP port 161``."""
    stopped: Omitted[Sequence[str]] = ()
    """Those that didn't, without having failed."""
    held: Omitted[Sequence[int]] = ()
    """The ports that Docker or systemd holds for an application from which we got no response."""
    newer: Omitted[Sequence[str]] = ()
    """The services that a copy lacks, because they are newer than its backup."""
    unseen: Omitted[Sequence[str]] = ()
    """What else it had before and lacks now, which may be harmless."""
    lost_settings: Omitted[Sequence[str]] = ()
    """The settings of the backup that a copy didn't get. Such a copy times nothing."""
    not_enabled: Omitted[Sequence[str]] = ()
    """Those of ``stopped`` and ``closed`` that somebody had started by hand, and that nothing starts at boot."""
    started_anyway: Omitted[Sequence[str]] = ()
    """The ports and containers that seemed started by hand, and that a copy's boot has started, as cron may."""
    not_awaited: Omitted[Sequence[str]] = ()
    """The further units that it had, and that a healthy guest may or may not run."""

    @property
    def missing(self) -> list[str]:
        """What the guest no longer offers, such as ``port 5432``."""
        ports = [
            f"port {port} (open only on loopback)" if port in self.local else f"port {port}" for port in self.closed
        ]
        return [*ports, *self.failed_units, *self.stopped]

    @property
    def unanswered(self) -> list[int]:
        """The ports that the network reaches, and behind which no application has responded."""
        return [port for port in self.held if port not in self.local]

    @property
    def not_in_backup(self) -> list[str]:
        """The units and containers that a copy lacks, and that a newer backup should have."""
        return [*self.newer, *(() if self.moved else containers_among(self.unseen))]

    @property
    def empty_disks(self) -> list[str]:
        """The disks whose data a copy lacks."""
        return [name.removeprefix(DATA_OF) for name in self.unseen if name.startswith(DATA_OF)]

    @property
    def doubtful(self) -> list[str]:
        """What it lacks and may not need, unless its probes say which ports its users need.

        Units that start on demand, and the programs of logins, are nothing that a boot must bring back. A port also
        opens without a mount or a further address, so no probe excuses those.
        """
        others = {*self.not_awaited, *self.not_in_backup, *programs_among(self.unseen)}
        names = [name for name in self.unseen if name not in others and not name.startswith(DATA_OF)]
        names += [port_name("tcp", port) for port in self.moved]
        probed = {port_name("tcp", port) for port in self.probed}
        needed = {*probed, *settings_among(names)}
        return [name for name in names if name in needed or not probed]

    @property
    def is_complete(self) -> bool:
        """Whether the guest was seen to offer all that it had offered before."""
        is_in_doubt = self.unanswered or self.not_in_backup or self.empty_disks or self.doubtful
        return self.compared and not (self.missing or self.lost_settings or is_in_doubt)


@model
class BootLoad(Shape):
    """A boot's load and the delay that the other copies gave it, in seconds. See ``judge/boot_contention.py``."""

    own: float = 0.0
    delay: float = 0.0


@model
class GroupBoot(Shape):
    """What a restored copy has shown among the copies that were started with it. A single copy is a group of one."""

    copies: int = 1
    """How many were started at once, with this one."""
    needs: Omitted[Sequence[str]] = ()
    """The HA guests that it asked for while it lacked a service, and with whose copies it was connected."""
    unmet: Omitted[Sequence[str]] = ()
    """What else it asked for and didn't get: guests by their ids, and other machines by their addresses."""
    gives_up: Omitted[bool] = False
    """Whether its services came back, or asked for ``unmet``, only after a restart when its ``needs`` were up."""
    waited: Omitted[float] = 0.0
    """The fewest seconds for which we kept one of its ``needs`` from it."""
    resumes: Omitted[float] = 0.0
    """The most seconds from the moment that its ``needs`` are back until its own services are, or ask for ``unmet``."""
    also_asked: Omitted[Sequence[str]] = ()
    """The guests that it asked for in vain, although it lacked no service that we know of."""
    leased_by: Omitted[Sequence[str]] = ()
    """The guests that are its original's DHCP servers. The copy never waited for them, because we answered it."""
    load: Omitted[BootLoad | None] = None
    """That of its first boot; None if the run booted its copies one at a time."""
    had_less_memory: Omitted[bool] = False
    """Whether the copy got only half its memory, because its node had too little free."""


@model
class BootLine(LineData):
    """How far a guest that we have restarted, or its restored copy, had come by ``at`` (mono ns)."""

    KIND = "boot"

    guest: str = ""
    of_copy: bool = False
    at: int = 0
    ended: bool = False
    """Whether its system had finished the boot. Otherwise it was still booting when we stopped waiting."""
    services: Omitted[Services | None] = None
    afterwards: Omitted[bool] = False
    """Whether ``at`` times no boot: we looked only at the end of a test, or saw nothing of a copy's system."""
    after_crash: Omitted[bool] = False
    """Whether it is the guest's first boot after a ``crash`` line."""
    closed_at: Omitted[int] = 0
    """When a port that the guest itself had offered before was last seen closed (mono ns); 0 if none was."""
    group: Omitted[GroupBoot | None] = None
    """Only a copy has one, since version 0.8."""
    queued: Omitted[int] = 0
    """The nanoseconds from a copy's restore to its start, in which we waited for other copies or for a port search."""
    held_back: Omitted[int] = 0
    """The nanoseconds between a copy's first start and ``at`` that weren't its own boot, because it needs others."""
    alone_since: Omitted[int] = 0
    """When the last other copy of its group had booted (mono ns); 0 if there was none."""

    @property
    def own_end(self) -> int:
        """When the boot would have ended if we hadn't held it back (mono ns)."""
        return self.at - self.held_back


@model
class CrashLine(LineData):
    """A fault after ``since`` (mono ns) may crash this production guest."""

    KIND = "crash"

    guest: str = ""
    since: int = 0
    compared: bool = False
    """Whether we know what it offers. It is then back only when a ``boot`` line shows that again."""


@model
class OfferLine(LineData):
    """What a guest offers before we stop it, or how it came back. The last line of each guest counts."""

    KIND = "offer"
    CONTROL = True

    guest: str = ""
    since: float = 0.0
    """A moment before its stop (epoch s)."""
    offered: Omitted[Mapping[str, Any] | None] = None
    """The stored ``Offer``; None for a VM whose boot only an ARP packet shows."""
    addresses: Omitted[Sequence[tuple[str, str, str]]] = ()
    """The name and the MAC address of a NIC, with one of its IP addresses."""
    listener: Omitted[tuple[str, str] | None] = None
    """The node and the name of the program that waits for its ARP packet."""
    settled: Omitted[bool] = False
    """Whether it needs no further comparison."""
    warned: Omitted[bool] = False
    """Whether it has lost a service, or wasn't heard."""
    lost: Omitted[Services | None] = None
    """What it offered afterwards, if it has lost a service."""
    loss_is_over: Omitted[bool] = False
    """Whether all that it had lost runs again, or a person has accepted the loss. Such a line is no reading."""


@model
class SharedBoot(Shape):
    """The boot of a guest's copy that was started together with other copies."""

    copies: int = 1
    high: float = 0.0
    run: str = ""
    load: Omitted[BootLoad | None] = None


@model
class MeasuredCrash(Shape):
    """A guest's real return after the loss of its node."""

    seconds: float = 0.0
    """The upper bound from that loss until its services were back."""
    boot: float = 0.0
    """The upper bound of its boot in that run. A later boot after a clean stop may be faster."""
    at: str = ""
    """When the node was lost, in UTC."""
    run: str = ""
    fault: str = ""
    """How it was lost, such as ``power-cut``."""


@model
class Timed(Shape):
    """The bounds of a failover or a boot in seconds, and the run that measured them."""

    RESTART: ClassVar[str] = "restart"
    COPY: ClassVar[str] = "copy"
    LIVE_COPY: ClassVar[str] = "live copy"

    low: float = 0.0
    high: float = MOST
    run: str = ""
    by: str = ""
    """What booted: the guest itself after a crash or a clean stop, or its restored copy."""
    nodes: Sequence[str] = ()
    """Where it booted."""
    settings: Omitted[Mapping[str, str] | None] = None
    """The virtual hardware with which it booted."""
    ended: Omitted[bool] = False
    """Whether the boot was timed until the system had started or a service responded. An agent or a ping responds
    earlier. Versions before 0.6 didn't record this."""
    unfinished: Omitted[bool] = False
    """Whether the system said that it was still booting when we stopped waiting. Then ``high`` is no upper bound."""
    slow_start: Omitted[float] = 0.0
    """The seconds by which a copy's start task took longer than a quick one."""
    services: Omitted[Services | None] = None
    """What it offered by ``high``; None if we saw none of its ports and units."""
    services_within: Omitted[float] = 0.0
    """The upper bound of the boot that showed ``services``, if ``high`` may be that of another one that didn't."""
    afterwards: Omitted[Services | None] = None
    """What it offered at the end of the test that restarted it, which says nothing about the time."""
    lacked_alone: Omitted[Sequence[str] | None] = None
    """What its newest restored copy didn't offer, which reaches no other machine; None if no copy was compared. A
    restart beside its running neighbours doesn't change that."""
    ran_alone: Omitted[Sequence[str]] = ()
    """The services that this copy had, if ``services`` are those of another boot and differ."""
    group: Omitted[GroupBoot | None] = None
    """What that copy has shown in its group. A restart doesn't change that either."""
    not_enabled: Omitted[Sequence[str]] = ()
    """The units that this copy lacked because they aren't enabled."""
    shared: Omitted[SharedBoot | None] = None
    """Its boot in a group of several copies. ``high`` is never below that."""
    starts_together: Omitted[int] = 0
    """That figure of its outlook when it was timed; 0 before version 0.8."""
    after_failover: Omitted[bool] = False
    """Whether it booted after the loss of its node, so that the other guests of that node were down too."""
    crash: Omitted[MeasuredCrash | None] = None
    """The slowest of the newest run that crashed the guest with this hardware. Other boots don't replace it."""

    @property
    def missing(self) -> list[str]:
        """The ports and units that didn't come back. With any, the boot proves nothing."""
        return self.services.missing if self.services else []

    @property
    def had_its_neighbours(self) -> bool:
        """Whether its services came up only in a restart, so that we can't tell all the machines that it needs."""
        return self.by == self.RESTART and (self.lacked_alone is None or bool(self.lacked_alone))

    @property
    def shows_services(self) -> bool:
        """Whether the boot was timed until the guest offered all that it had offered before."""
        return self.ended and self.services is not None and self.services.is_complete

    @property
    def is_by_probes(self) -> bool:
        """Whether its own boot was timed until its probes of ports or pages responded, and we can see no more of it."""
        return self.ended and self.by == self.RESTART and self.services is None and self.afterwards is None

    @property
    def can_prove(self) -> bool:
        """Whether we saw the guest offer again all that we know it to offer."""
        return self.shows_services or self.is_by_probes

    @property
    def shows_system(self) -> bool:
        """Whether we saw more of the boot than an agent's or an address's first response."""
        return self.ended or self.unfinished
