"""A node's LUNs on a SAN, over iSCSI or Fibre Channel: their paths, their queueing, and what LVM makes of them.

Sources: multipath-tools 0.9.4 to 0.14 (libmultipath/print.c; structs_vec.c, enter_recovery_mode); open-iscsi 2.1
(usr/session_info.c); lsblk(8); pvs(8). tests/daemons has real replies.
"""

import json
import math
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import all_of, into, one_of, piped, quote
from pytest_pveha.handles.shell_reading import Reading, good, printed, whatever_printed
from pytest_pveha.handles.storage import nvme
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.inventory.values import joined

Server = tuple[str, int]
"""An address and a TCP port."""

_FABRICS = ("iscsi", "fc", "fcoe")
"""Transports of disks that are surely on a SAN (lsblk(8), TRAN)."""
_WORKS = ("ready", "ghost", "i/o pending")
"""What the checker says of a path that can take over. A ghost is a standby controller's."""
_LATE = 35.0
"""Seconds by which multipath may miss an iSCSI path for longer than its portal was silent. It fails the path after 10 s
at the earliest, and may reinstate it only at its second check after the login, 45 s after the portal's return (39 s
were seen with multipath-tools 0.11's defaults)."""
_FIELD = re.compile(r"^\s*([A-Za-z][A-Za-z ]+): (.*?)\s*$|^\s*Attached scsi disk (\S+)")
_PORTAL = re.compile(r"\[?(.+?)\]?:(\d{1,5}),-?\d+")
_DEVICE = re.compile(r"[a-z][a-z0-9-]{0,30}")


@dataclass(frozen=True, slots=True)
class IscsiSession:
    """An iSCSI session."""

    number: int
    target: str
    portal: Server
    source: str
    """The NIC that it is bound to, or else the node's address; empty if neither is shown."""
    filtered: bool
    """Whether it goes through the node's firewall. Offloaded sessions and iSER don't."""
    logged_in: bool
    recovery: str
    """Its recovery_tmo."""
    disks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Path:
    """One way to a LUN."""

    device: str
    """Its disk, such as ``sdb``."""
    works: bool
    session: IscsiSession | None = None
    hba: str = ""
    """Fibre Channel: the WWPN of the node's port. NVMe: its NIC or address."""
    target_port: str = ""
    """Fibre Channel: the WWPN of the array's port. NVMe: the portal."""
    in_use: bool = True
    """Whether it is in the group of paths that gets the requests."""
    standby: bool = False
    """Whether it leads to a standby controller, which refuses requests until it takes over."""

    @property
    def port(self) -> str:
        """The array's end: a portal or a WWPN. Empty for other transports, such as SAS."""
        return joined(*self.session.portal) if self.session else self.target_port

    @property
    def source(self) -> str:
        """The node's end: a NIC, an address or a WWPN. Empty if it isn't shown."""
        return self.session.source if self.session else self.hba

    def is_cut_with(self, portals: Collection[Server]) -> bool:
        """Return whether firewall rules against these portals take this path."""
        return self.session is not None and self.session.filtered and self.session.portal in portals

    def __str__(self) -> str:
        return f"{self.device} to {self.port}" if self.port else self.device


@dataclass(frozen=True, slots=True)
class Lun:
    """A LUN as one node has it."""

    wwid: str
    paths: tuple[Path, ...]
    device: str = ""
    """Its multipath device, such as ``dm-3``. Empty if it has none, or LVM bypasses it."""
    queues: float = 0.0
    """Seconds for which multipath keeps requests when no path works; may be infinite."""
    queues_by: str = ""
    """The settings that say so."""
    holds_root: bool = False
    """Whether the node's own system is on it."""
    subsystem: str = ""
    """NVMe: the name of its subsystem."""
    expected: int = 0
    """The paths that Proxmox VE's managed multipath expects; 0 if it doesn't say."""

    @property
    def late(self) -> float:
        """Seconds that multipath may add to a silence of all ports."""
        return _LATE if self.device and any(path.session for path in self.paths) else 0.0

    @property
    def outlasts(self) -> float:
        """Seconds for which all ports may be silent before queued requests fail."""
        return max(0.0, self.queues - self.late)

    @property
    def working(self) -> tuple[Path, ...]:
        return tuple(path for path in self.paths if path.works)

    def __str__(self) -> str:
        return f"LUN {self.wwid or self.paths[0].device}"


@dataclass(frozen=True, slots=True)
class PhysicalVolume:
    """A physical volume of LVM."""

    group: str
    uuid: str
    """Empty if LVM doesn't list it."""
    name: str
    """Its device; ``[unknown]`` if that is missing."""
    lun: Lun | None
    """None if it isn't directly on a SAN: a local disk, DRBD."""


@dataclass(frozen=True, slots=True)
class San:
    """What one node has of all SANs."""

    luns: tuple[Lun, ...] = ()
    sessions: tuple[IscsiSession, ...] = ()
    volumes: tuple[PhysicalVolume, ...] = ()

    def of_target(self, target: str) -> tuple[Lun, ...]:
        """Return the LUNs of that iSCSI target."""
        return tuple(
            lun for lun in self.luns if any(path.session and path.session.target == target for path in lun.paths)
        )

    def of_group(self, group: str) -> tuple[Lun, ...]:
        """Return the LUNs of that volume group."""
        return tuple(dict.fromkeys(one.lun for one in self.volumes if one.group == group and one.lun))


def read(node: Node, deadline: Deadline | None = None, *, lvm: bool = False, for_checks: bool = False) -> San:
    """Return the node's LUNs, by one command. No request goes to a LUN, so this works while they hang.

    Args:
        lvm: also ask LVM, which does read the LUNs.
        for_checks: also read the expected paths, and NVMe over Fabrics, whose paths no fault can break.

    Raises:
        ProtocolError: a tool's answer is invalid, or the node has multipath devices and multipathd doesn't answer.
    """
    lvm_readings = [_VOLUMES] if lvm else []
    check_readings = [nvme.FILES, _MANAGED] if for_checks else []
    answers = node.ask_all(deadline, _DISKS, _SESSIONS, _MAPS, _POLLING, *lvm_readings, *check_readings)
    disks = _Disks(node.name, answers.of(_DISKS))
    sessions = answers.of(_SESSIONS)
    session_by_disk = {disk: session for session in sessions for disk in session.disks}
    luns: list[Lun] = []
    if "mpath" in disks.types.values():
        try:
            luns += _mapped(json.loads(answers.of(_MAPS))["maps"], answers.of(_POLLING), session_by_disk)
        except (ProtocolError, ValueError, LookupError, TypeError) as error:
            raise ProtocolError(
                f"node {node.name} has multipath devices, but `multipathd show maps json` doesn't list them; look at "
                f"`systemctl status multipathd` there"
            ) from error
    luns += _unmapped(disks, session_by_disk, {path.device for lun in luns for path in lun.paths})
    # note which LUNs hold the root file system, and where LVM bypasses multipath
    luns = [_as_used(lun, disks) for lun in luns]
    if for_checks:
        expected = {wwid: int(count) for wwid, count in _EXPECTED.findall(answers.of(_MANAGED))}
        luns = [replace(lun, expected=expected.get(lun.wwid, 0)) for lun in luns]
        luns += _namespaces(list(nvme.controllers(answers.of(nvme.FILES))))
    volumes = tuple(_volumes(answers.of(_VOLUMES), disks, luns)) if lvm else ()
    return San(tuple(luns), sessions, volumes)


def groups_on_drbd(node: Node) -> set[str]:
    """Return the node's volume groups that have active volumes on DRBD. No request goes to a disk."""
    disks = _Disks(node.name, node.ask(None, _DISKS))
    return {group for group, device in disks.groups if device.startswith("drbd")}


def set_path(device: str, verb: str) -> tuple[str, ...]:
    """Return the command that makes multipathd ``fail`` a path and stop checking it, or ``reinstate`` it."""
    return ("multipathd", verb, "path", device)


def _namespaces(controllers: list[nvme.Controller]) -> Iterator[Lun]:
    """Yield each NVMe namespace as a LUN with one path for each controller. It queues as long as any of them does."""
    for device, wwid in sorted({disk for one in controllers for disk in one.disks}):
        serving = [one for one in controllers if (device, wwid) in one.disks]
        paths = tuple(Path(one.name, one.live, None, one.source, one.portal) for one in serving)
        # ``patience``: the seconds until a lost controller fails requests, and the setting that says so
        yield Lun(wwid, paths, device, *max(one.patience for one in serving), subsystem=serving[0].subsystem)


def _as_used(lun: Lun, disks: _Disks) -> Lun:
    """Return the LUN with ``holds_root`` set, and without its multipath device if LVM uses a path directly."""
    devices = {path.device for path in lun.paths}
    lun = replace(lun, holds_root=bool(devices & disks.under_root))
    bypassed = any(device in devices for _, device in disks.groups)
    return replace(lun, device="", queues=0.0, queues_by="") if bypassed else lun


def _volumes(listed: str, disks: _Disks, luns: list[Lun]) -> Iterator[PhysicalVolume]:
    """Yield the physical volumes that ``pvs`` lists, each with its LUN.

    If a group's active volumes bypass multipath, its physical volume gets the name of the path that they use.
    ``pvs`` hides such a path, or names the multipath device that isn't used (seen with lvm2 2.03.31).
    """
    by_path: dict[str, Lun] = {}
    by_map: dict[str, Lun] = {}
    for lun in luns:
        by_path |= {path.device: lun for path in lun.paths}
        by_map |= dict.fromkeys(disks.maps_on(lun.paths[0].device), lun)
    by_nvme_device = {lun.device: lun for lun in luns if lun.subsystem}
    by_device = by_map | by_path | by_nvme_device
    # (volume group, LUN) → the single path that the group's active volumes use
    bypassing = {(group, by_path[device]): f"/dev/{device}" for group, device in disks.groups if device in by_path}

    for line in listed.split("\n"):
        if line.count("|") != 2:
            continue
        group, uuid, name = line.strip().split("|")
        its_lun = by_device.get(disks.below(name))
        if its_lun:
            name = bypassing.pop((group, its_lun), name)
        yield PhysicalVolume(group, uuid, name, its_lun)
    for (group, lun), name in bypassing.items():  # ``pvs`` has hidden these
        yield PhysicalVolume(group, "", name, lun)


def _mapped(maps: list[dict[str, Any]], polling: str, sessions: Mapping[str, IscsiSession]) -> Iterator[Lun]:
    """Yield a LUN for each map of ``multipathd show maps json``. Raises ValueError for an invalid device name."""
    for row in maps:
        groups = row.get("path_groups", [])
        # the next request goes to the active group, or else to the first one that has a path
        usable = [group for group in groups if any(path["dm_st"] == "active" for path in group["paths"])]
        active = min(usable, key=lambda group: group["dm_st"] != "active", default=None)
        listed = []
        for group in groups:
            listed += [_path(path, sessions, in_use=group is active) for path in group["paths"]]
        if paths := tuple(path for path in listed if _DEVICE.fullmatch(path.device)):
            if not _DEVICE.fullmatch(row["sysfs"]):
                raise ValueError(row["sysfs"])
            yield Lun(str(row["uuid"]), paths, row["sysfs"], *_queueing(row, polling))


def _path(row: dict[str, Any], sessions: Mapping[str, IscsiSession], *, in_use: bool) -> Path:
    """Parse a path in multipathd's JSON. It works if device mapper, the checker and any iSCSI session agree."""
    session = sessions.get(row["dev"])
    works = row["dm_st"] == "active" and row["chk_st"] in _WORKS and (session is None or session.logged_in)
    hba, port = (str(row[key]) if str(row.get(key)).startswith("0x") else "" for key in ("host_wwpn", "target_wwpn"))
    return Path(row["dev"], works, session, hba, port, in_use, row["chk_st"] == "ghost")


def _queueing(row: dict[str, Any], polling: str) -> tuple[float, str]:
    """Return the seconds for which the map keeps requests when no path works, and the setting that says so.

    ``polling`` is the line ``polling_interval`` of multipathd's configuration.
    """
    # multipathd shows "N chk", "N sec", "on", "off" or "-"
    number, _, unit = str(row["queueing"]).partition(" ")
    if "queue_if_no_path" not in row["features"]:
        return 0.0, "no_path_retry isn't set" if number == "-" else "no_path_retry fail"
    if unit == "chk":  # a number of path checks
        interval = int(polling.split()[1].strip('"'))
        return float(int(number) * interval), f"no_path_retry {number} × polling_interval {interval} s"
    if unit == "sec":  # no path works now, and the countdown runs
        return float(number), f"{number} s of no_path_retry are left"
    if number not in ("on", "-", "off"):
        raise ValueError(row["queueing"])
    return (0.0, "no_path_retry fail") if number == "off" else (math.inf, "no_path_retry queue")


def _unmapped(disks: _Disks, sessions: Mapping[str, IscsiSession], mapped: set[str]) -> Iterator[Lun]:
    """Yield the LUNs without a multipath device. Disks with the same WWN are paths to one LUN."""
    paths_by_wwn: dict[str, list[Path]] = {}
    for device, (wwn, transport) in disks.whole.items():
        session = sessions.get(device)
        if device not in mapped and (session or transport in _FABRICS) and _DEVICE.fullmatch(device):
            paths_by_wwn.setdefault(wwn or device, []).append(
                Path(device, session is None or session.logged_in, session)
            )
    for key, paths in paths_by_wwn.items():  # scsi_id(8) writes a 3 before a WWN
        yield Lun(f"3{key[2:]}" if key.startswith("0x") else "", tuple(paths))


class _Disks:
    """The node's block devices, and which is on which."""

    def __init__(self, node: str, listed: str) -> None:
        """Parse the output of ``lsblk``, which has a line for each device and parent."""
        self.types: dict[str, str] = {}
        """Each device's kernel name → its type, such as ``disk`` or ``mpath``."""
        self.whole: dict[str, tuple[str, str]] = {}
        """Disk → its WWN and its transport."""
        self._named: dict[str, str] = {}
        """Each path in /dev → the device's kernel name."""
        self._parents: dict[str, set[str]] = {}
        """Each device → the devices directly below it."""
        roots = []
        volumes = []
        for line in filter(None, listed.split("\n")):
            if len(fields := line.split(" ")) != 7:
                raise ProtocolError(f"node {node}: `lsblk` printed {line[:80]!r}, expected seven columns")
            path, name, parent, kind, wwn, transport, mounted = fields
            self.types[name] = kind
            self._named |= {path: name, f"/dev/{name}": name}
            self._parents.setdefault(name, set()).update(filter(None, [parent]))
            if kind == "disk" and not parent:
                self.whole[name] = (wwn, transport)
            if mounted == "/":
                roots.append(name)
            # LVM calls it GROUP-VOLUME, and doubles the dashes in both
            if kind == "lvm" and (group := re.match(r"/dev/mapper/((?:[^-]|--)+)-", path)):
                volumes.append((group[1].replace("--", "-"), f"/dev/{parent}"))
        self.groups = sorted({(group, self.below(parent)) for group, parent in volumes})
        """Volume groups with active volumes, each with a device that these are on."""
        for name in roots:  # the list grows by every device below the root file system
            roots += self._parents.get(name, set()).difference(roots)
        self.under_root = set(roots)
        """The device of the root file system, and all below it."""

    def maps_on(self, disk: str) -> list[str]:
        return [name for name, kind in self.types.items() if kind == "mpath" and disk in self._parents[name]]

    def below(self, path: str) -> str:
        """Return the device at that path, or the one that it is a partition of or encrypts; empty if there is none."""
        name = self._named.get(path, "")
        while self.types.get(name) in ("part", "crypt") and self._parents[name]:
            name = min(self._parents[name])
        return name


class _SessionBlock(NamedTuple):
    fields: dict[str, str]
    disks: list[str]


def _sessions(node: str, result: CommandResult) -> tuple[IscsiSession, ...]:
    """Parse ``iscsiadm -m session -P 3``. It names a target and a portal only before their first session."""
    latest_fields: dict[str, str] = {}
    blocks: list[_SessionBlock] = []
    for line in good(node, _SESSIONS.line(0), result).stdout.decode(errors="replace").split("\n"):
        if (match := _FIELD.match(line)) is None:
            continue
        # a line is either "Key: value" or "Attached scsi disk NAME"
        key, value, disk = match.groups()
        if key == "SID":
            blocks.append(_SessionBlock({**latest_fields, key: value}, disks=[]))
        elif blocks and disk:
            blocks[-1].disks.append(disk)
        elif blocks and key in ("iSCSI Session State", "Recovery Timeout"):
            blocks[-1].fields[key] = value
        elif key:
            latest_fields[key] = value
    try:
        return tuple(_session(fields, disks) for fields, disks in blocks)
    except (KeyError, ValueError) as error:
        raise ProtocolError(f"node {node}: `iscsiadm -m session -P 3` doesn't tell {error} of a session") from None


def _session(fields: Mapping[str, str], disks: list[str]) -> IscsiSession:
    """Return the session with these fields of ``iscsiadm``. Raises KeyError or ValueError for a missing or bad one."""
    portal = _PORTAL.fullmatch(fields["Current Portal"]) or _PORTAL.fullmatch(fields["Persistent Portal"])
    if portal is None:
        raise KeyError("Portal")
    sources = (fields.get(key, "").strip("[]") for key in ("Iface Netdev", "Iface IPaddress"))
    return IscsiSession(
        number=int(fields["SID"]),
        target=fields["Target"].split(" ")[0],
        portal=(portal[1], int(portal[2])),
        source=next((source for source in sources if source not in ("", "default", "<empty>")), ""),
        filtered=fields["Iface Transport"] == "tcp",
        logged_in=fields["iSCSI Session State"] == "LOGGED_IN",
        recovery=fields["Recovery Timeout"],
        disks=tuple(disks),
    )


def _text(node: str, result: CommandResult) -> str:
    if result.exit_status != 0:
        errors = " ".join(result.stderr.decode(errors="replace").split())[-200:]
        raise ProtocolError(f"node {node}: multipathd or `pvs` doesn't answer: {errors}")
    return result.stdout.decode(errors="replace")


_RUNS = into(quote("pidof", "multipathd"), "/dev/null")
"""A question to a stopped multipathd would start it, by its socket."""
_MANAGED = whatever_printed("cat", "/etc/pve/multipath.cfg")
_EXPECTED = re.compile(r"^wwid: *(\S+)\n(?:[ \t].*\n)*?[ \t]+paths-expected +(\d+)", re.MULTILINE)
"""Source: pve-storage of Proxmox VE 9.3, Multipath/Config.pm. Its maps are multipathd's, like all others."""
_DISKS = printed("lsblk", "--raw", "--noheadings", "-o", "PATH,KNAME,PKNAME,TYPE,WWN,TRAN,MOUNTPOINT")
_SESSIONS: Reading[tuple[IscsiSession, ...]] = Reading(
    lambda seconds: one_of(quote("timeout", seconds, "iscsiadm", "-m", "session", "-P", "3"), quote("true")), _sessions
)
"""iscsiadm fails if there is no session."""
_MAPS: Reading[str] = Reading(
    lambda seconds: all_of(_RUNS, quote("timeout", seconds, "multipathd", "show", "maps", "json")), _text
)
_POLLING: Reading[str] = Reading(
    lambda seconds: all_of(
        _RUNS, piped(quote("timeout", seconds, "multipathd", "show", "config"), quote("grep", "\\spolling_interval"))
    ),
    _text,
)
_VOLUMES: Reading[str] = Reading(
    lambda seconds: quote(
        "timeout", seconds, "pvs", "--readonly", "--noheadings", "--separator", "|", "-o", "vg_name,pv_uuid,pv_name"
    ),
    _text,
)
