"""What is configured: the cluster's files below /etc/pve, each node's own state, and who has written by the API.

Sources: pmxcfs (pve-cluster) for the paths and .clusterlog (logger.c, clog_dump_json); qemu-server and pve-container
for the sections of a guest's file; qemu-server, API2/Qemu.pm, update_vm_api, for what `qm set` logs (`pct set` logs
nothing); pve-http-server, AnyEvent.pm, log_request, for the access log; fstab(5); systemctl(1).
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.handles.nodes.leftovers import TAG
from pytest_pveha.handles.shell import piped, quote
from pytest_pveha.handles.shell_reading import Answers, Reading, printed, whatever_printed
from pytest_pveha.handles.storage.storages import MOUNTED_AT, Mount, mounts
from pytest_pveha.terms.configuration import ENABLED, MOUNTED, OTHER, READ_ONLY, RUNS, SAME, USUAL
from pytest_pveha.terms.digests import digested
from pytest_pveha.terms.identity import without_identity
from pytest_pveha.terms.requests import DISK, NODE_FILES, OPTIONS, ChangeRequest

COROSYNC = "/etc/corosync/corosync.conf"
_ROOT = "/etc/pve"
_LOG = "/var/log/pveproxy/access.log"

_FILES = printed(
    "grep", "-ras", "--include=*.conf", "--include=*.cfg", "--include=*.fw", "--include=vzdump.cron",
    "--exclude-dir=priv", "--exclude-dir=ha", "", _ROOT,
)  # fmt: skip
"""HA's own files are left out: ``settings`` compares them. So are keys and passwords."""
_OWN_COROSYNC = printed("sha256sum", COROSYNC)
_CLUSTER_COROSYNC = printed("sha256sum", f"{_ROOT}/corosync.conf")
_FSTAB = printed("cat", "/etc/fstab")
_MOUNTS = printed("cat", "/proc/mounts")
_UNIT_FILES = printed("systemctl", "list-unit-files", "--no-legend", "--plain")
_UNITS = printed("systemctl", "list-units", "--no-legend", "--plain")

_TEXTS = {path: whatever_printed("cat", path) for path in NODE_FILES}

_FILES_OF_USERS = frozenset({"user.cfg", "domains.cfg", "notifications.cfg"})
"""Files about people, which no fault changes."""
_GUEST = re.compile(r"nodes/[^/]+/(qemu-server|lxc)/([0-9]+)\.conf")
_PENDING = frozenset({"[PENDING]", "[pve:pending]"})
_TRANSIENT_KEYS = frozenset({"lock", "parent", "tags", "description", "vmstate"})
"""Keys of guests that come and go with tasks and snapshots, or are notes."""
_OF_VOLUME = re.compile(r"(?:file|volume|format|size)=")
_RISKY = frozenset({"ro", "soft", "softerr"})
"""Options with which a storage's mount refuses writes, or fails them when its server is slow (nfs(5))."""
_RUNNING = "running"
"""Prefix of the keys that a suspended guest has."""
_SOURCE_OR_TARGET = re.compile(r"^\t(?:source|target) ", re.MULTILINE)
"""Lines of a replication job that change when its guest moves."""
_NOT_MOUNTED = frozenset({"noauto", "x-systemd.automount"})

_REQUEST = re.compile(r'^\S+ - (\S+) \[([^\]]+)\] "(?:POST|PUT|DELETE) /api2/[a-z]+(/[^ ?"]*)[^"]*" 2[0-9][0-9] ')
_WRITES = '"(POST|PUT|DELETE) /api2/'
_TO_AGENTS = '"POST /api2/[a-z]+/nodes/[^/]+/qemu/[0-9]+/agent/'
"""Requests that change no configuration. Our own probes fill the log with them."""


def _lines(name: str) -> Reading[list[str]]:
    """Return a reading of the log's lines about writes; none if there is no such log."""
    line = piped(quote("grep", "-E", _WRITES, name), quote("grep", "-vE", _TO_AGENTS))
    return Reading(lambda _: line, lambda node, result: result.stdout.decode(errors="replace").split("\n"))


_LOGS = (_lines(f"{_LOG}.1"), _lines(_LOG))
_CLUSTER_LOG = printed("cat", f"{_ROOT}/.clusterlog")
"""The last 50 messages of all nodes. They outlive a node whose own journal wasn't on its disk yet."""
_SET = re.compile(r"update VM ([0-9]+): (.*)")
_OPTIONS = re.compile(r"(?:^| )-(?:(?:delete|revert) ([\w,]+)|(\w+))")
_EARLIEST = -2.0
_LATEST = 32.0
"""Seconds from a request's line in the cluster's log to its line in the access log. The first is written when the work
begins, the second with the reply, which waits for it for at most 30 s (``background_delay``).
Both count whole seconds."""
_LOGGED = re.compile(rf"^([0-9.]+) \S+ qm(?:\[[0-9]+\])?: <(\S+)> {_SET.pattern}")


def read(
    node: Node, deadline: Deadline | None = None, *, proxmox: bool, files: bool
) -> tuple[dict[str, str] | None, dict[str, dict[str, str]] | None]:
    """Read the node's configuration in one request, for a later comparison. Return two parts; None for an unread one.

    The first maps the node's watched files, mounts and enabled units to their states. The second, only with ``files``,
    maps each file in /etc/pve to its settings, and these to digests of their values. With ``proxmox``, the node's
    corosync.conf is compared with the one in /etc/pve.
    """
    readings = [_OWN_COROSYNC, _FSTAB, _MOUNTS, _UNIT_FILES, _UNITS, *_TEXTS.values()]
    if proxmox:
        readings.append(_CLUSTER_COROSYNC)
    if files:
        readings.append(_FILES)
    try:
        answers = node.ask_all(deadline, *readings)
    except SiteError:
        return None, None
    state: dict[str, str] | None = None
    with suppress(SiteError):
        state = _state(answers, proxmox=proxmox)
    if not files:
        return state, None
    try:
        return state, digests(answers.of(_FILES))
    except SiteError:
        return state, None


def _state(answers: Answers, *, proxmox: bool) -> dict[str, str]:
    """Return the state of the node's corosync.conf, watched files, mounts, storage mount options and enabled units.

    The keys are paths and unit names. Our own units are left out.
    """
    corosync_hash = answers.of(_OWN_COROSYNC).split()[0]
    corosync_state = corosync_hash[:12]
    if proxmox:
        corosync_state = SAME if corosync_hash == answers.of(_CLUSTER_COROSYNC).split()[0] else OTHER
    unit_states = _unit_states(answers.of(_UNITS), answers.of(_UNIT_FILES))
    mounted = mounts(answers.of(_MOUNTS))
    file_digests = digested({path: _without_comments(answers.of(reading)) for path, reading in _TEXTS.items()})
    return {COROSYNC: corosync_state, **file_digests, **_mount_states(mounted, answers.of(_FSTAB)), **unit_states}


def _unit_states(units: str, unit_files: str) -> dict[str, str]:
    """Return the state of each enabled unit but ours, from systemctl's ``list-units`` and ``list-unit-files``."""
    running = set()
    for words in _columns(units):  # name, load, active, sub-state
        # a timer, path or socket is "running" only while the unit that it started does (systemctl --state=help)
        if words[0].endswith(".service") and words[3:4] == [_RUNNING]:
            running.add(words[0])
    enabled = {words[0] for words in _columns(unit_files) if words[1:2] == [ENABLED]}  # name, state
    return {unit: RUNS if unit in running else ENABLED for unit in sorted(enabled) if TAG not in unit}


def _mount_states(mounted: Sequence[Mount], fstab: str) -> dict[str, str]:
    """Return whether each mounted file system of fstab is read-only, and the risky options of each storage's mount."""
    by_target = {mount.target: READ_ONLY if "ro" in mount.options else MOUNTED for mount in mounted}
    states = {target: by_target[target] for target in _mounted_at_boot(fstab) if target in by_target}
    for mount in mounted:
        if mount.target.startswith(MOUNTED_AT):
            states[f"{mount.target}{OPTIONS}"] = ", ".join(sorted(_RISKY.intersection(mount.options))) or USUAL
    return states


def network_of_next_boot(node: Node) -> str:
    """Return the digest that ``NETWORK`` has after the next boot. Raises SiteError.

    The boot moves a pending file into its place (pve-manager 9, services/pvenetcommit.service).
    """
    pending = whatever_printed("cat", f"{NETWORK}.new")
    present = _TEXTS[NETWORK]
    answers = node.ask_all(None, pending, present)
    return digested({NETWORK: _without_comments(answers.of(pending) or answers.of(present))})[NETWORK]


def _without_comments(text: str) -> str:
    """Return a file's text without comments and indentation. Programs that write it anew date it in a comment."""
    return "\n".join(" ".join(words) for words in _columns(text) if not words[0].startswith(("#", ";")))


def _columns(text: str) -> Iterator[list[str]]:
    return (line.split() for line in text.split("\n") if line.strip())


def _mounted_at_boot(fstab: str) -> Iterator[str]:
    """Yield the mount points that a boot mounts."""
    for words in _columns(fstab):
        is_path = not words[0].startswith("#") and len(words) > 3 and words[1].startswith("/")
        if is_path and not _NOT_MOUNTED & set(words[3].split(",")):
            yield words[1]


def digests(text: str) -> dict[str, dict[str, str]]:
    """Return file → setting → digest of its value, from the lines of ``grep -r``.

    A guest's file is called ``vm:101`` or ``ct:101``, wherever it lies. ProtocolError if there is no file.
    """
    contents: dict[str, list[str]] = {}
    for line in text.split("\n"):
        path, colon, rest = line.partition(":")
        if colon and path.startswith(f"{_ROOT}/"):
            contents.setdefault(path.removeprefix(f"{_ROOT}/"), []).append(rest)
    if not contents:
        raise ProtocolError(f"no file below {_ROOT} could be read")
    by_file: dict[str, dict[str, str]] = {}
    for name, lines in sorted(contents.items()):
        if guest := _GUEST.fullmatch(name):
            by_file[f"{'ct' if guest[1] == 'lxc' else 'vm'}:{guest[2]}"] = digested(_guest_settings(lines))
        elif name.endswith(".cfg") and name not in _FILES_OF_USERS:
            by_file[name] = digested(_blocks(lines), name)
        elif name not in _FILES_OF_USERS:  # any other file counts as one setting without a name
            by_file[name] = digested({"": "\n".join(lines)}, name)
    return by_file


def _guest_settings(lines: Iterable[str]) -> dict[str, str]:
    """Return the guest's settings at its next start: changes that wait for it included, snapshots left out."""
    sections = _sections(lines)
    pending = sections.get("[PENDING]", {})
    # the pending key ``delete`` lists the settings that the next start removes
    to_delete = {name.strip().lstrip("!") for name in pending.pop("delete", "").split(",")}
    settings = without_identity({key: value for key, value in sections[""].items() if key not in to_delete} | pending)
    # a disk becomes two settings: what describes its volume, and its other options
    for key in list(filter(DISK.fullmatch, settings)):
        volume, *options = settings[key].split(",")
        settings[key] = ",".join([volume, *sorted(filter(_OF_VOLUME.match, options))])
        if others := sorted(option for option in options if not _OF_VOLUME.match(option)):
            settings[f"{key}{OPTIONS}"] = ",".join(others)
    # leave out notes, and the keys that come and go with tasks, snapshots and suspends
    return {
        key: value for key, value in settings.items() if key not in _TRANSIENT_KEYS and not key.startswith(_RUNNING)
    }


def _sections(lines: Iterable[str]) -> dict[str, dict[str, str]]:
    """Parse a guest's file into heading → key → value. The present settings come first, under the empty heading.

    The values of a repeated key are joined by line ends.
    """
    sections: dict[str, dict[str, str]] = {"": {}}
    heading = ""
    for line in lines:
        if line.startswith("["):
            heading = "[PENDING]" if line.strip() in _PENDING else line.strip()
        elif not line.startswith("#") and ":" in line:
            key, _, value = line.partition(":")
            settings = sections.setdefault(heading, {})
            settings[key] = f"{settings[key]}\n{value.strip()}" if key in settings else value.strip()
    return sections


def _blocks(lines: Iterable[str]) -> dict[str, str]:
    """Split a .cfg file into its sections (``nfs: vault`` → indented lines) or its settings (key → whole line).

    A replication job loses the words ``source`` and ``target``, which swap when its guest moves.
    """
    blocks: dict[str, str] = {}
    name = ""
    for line in lines:
        if line[:1].isspace() and name:
            blocks[name] += f"\n{line}"
        elif line.strip() and not line.startswith("#"):
            name = line.strip()
            blocks[name] = ""
    parts = {}
    for first_line, body in blocks.items():
        if body:
            parts[first_line] = _SOURCE_OR_TARGET.sub("\t", body)
        else:  # a single setting
            parts[first_line.partition(":")[0]] = first_line
    return parts


def writes(node: Node, since: float, deadline: Deadline) -> list[ChangeRequest]:
    """Return the change requests since that time (epoch s), each with its user, its time and its API path.

    They come from pveproxy's access log, from ``qm set`` in the node's journal, and from the cluster's log.
    """
    journal = printed("journalctl", "-o", "short-unix", "--no-pager", "--since", f"@{int(since)}", "-t", "qm")
    answers = node.ask_all(deadline, *_LOGS, journal, _CLUSTER_LOG)
    requests = []
    for line in (line for log in _LOGS for line in answers.of(log)):
        if request := _REQUEST.match(line):  # groups: user, time, path
            with suppress(ValueError):
                at = datetime.strptime(request[2], "%d/%m/%Y:%H:%M:%S %z").timestamp()
                requests.append(ChangeRequest(request[1], at, request[3]))
    with suppress(SiteError):
        qm_lines = map(_LOGGED.match, answers.of(journal).split("\n"))  # groups: time, user, VMID, options
        requests += [_qm_set_request(line[2], float(line[1]), line[3], line[4]) for line in qm_lines if line]
    with suppress(SiteError):
        requests += _cluster_log_requests(answers.of(_CLUSTER_LOG))
    return [write for write in requests if write.at >= since]


def itemised(writes: Sequence[ChangeRequest]) -> list[ChangeRequest]:
    """Return the writes without duplicates: drop an access log's entry if another log has that change in detail.

    The access log has only a request's path, which would explain any change of that guest.
    """
    detailed = [write for write in writes if write.items]  # ``items`` are the names of the changed settings

    def has_details(request: ChangeRequest) -> bool:
        """Return whether a detailed entry has the same VM and user, and about the same time."""
        vm = re.fullmatch(r"/nodes/[^/]+(/qemu/[0-9]+/config)", request.path)
        return vm is not None and any(
            line.path.endswith(vm[1]) and line.who == request.who and _EARLIEST <= request.at - line.at <= _LATEST
            for line in detailed
        )

    return [write for write in writes if write.items or not has_details(write)]


def _cluster_log_requests(text: str) -> Iterator[ChangeRequest]:
    """Yield a change request for each ``update VM`` in the JSON of /etc/pve/.clusterlog. Stop at a malformed row."""
    try:
        rows = json.loads(text)["data"]
        for row in rows:
            if changed := _SET.match(row["msg"]):  # groups: VMID, options
                yield _qm_set_request(str(row["user"]), float(row["time"]), changed[1], changed[2])
    except ValueError, KeyError, TypeError:
        return


def _qm_set_request(who: str, at: float, vmid: str, options: str) -> ChangeRequest:
    items = frozenset(name for deleted, one in _OPTIONS.findall(options) for name in (deleted or one).split(","))
    return ChangeRequest(who, at, f"/nodes/localhost/qemu/{vmid}/config", items)
