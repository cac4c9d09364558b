"""Guests that we restore from backups and destroy again.

Sources: the official REST schema of 8.4 and 9 (POST …/qemu and …/lxc, …/config, …/tasks); qm(1), pct(1).

A task's id names its user: ``UPID:NODE:PID:PSTART:START:TYPE:ID:USER@REALM!TOKEN:`` (pve-common 9.2.1, PVE/UPID.pm).
Lists have the token in ``user`` while the task runs, and in ``tokenid`` afterwards; ``userfilter`` reads ``user``
(pve-manager 8.4.21 and 9.2.11, PVE/API2/Tasks.pm).

Destroying a guest frees the volumes that its configuration names and that have its number (qemu-server 9.2.6,
destroy_vm; pve-container 6.1.10, destroy_lxc_container). A VM's restore ends with a rescan, which adds every other
volume with that number as ``unusedN``, whoever created it. So these entries are removed before the copy is destroyed.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.backup.backups import Backup
from pytest_pveha.handles.cluster.cluster import guest_path
from pytest_pveha.handles.cluster.tasks import task_id
from pytest_pveha.handles.json_reply import JsonObject, an_object, kind, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, all_of, ignoring_errors, piped, quote
from pytest_pveha.handles.wire.pve_api import WHOLE_LOG, PveApi, api_path
from pytest_pveha.terms.guest_id import GuestId

_ABSENT = "does not exist"
UNUSED = "unused[0-9]+"
"""The keys of detached volumes, for Python and for ``sed -E``."""
_CREATED = re.compile(r"new volume ID is '(?P<volume>[^']+)'")
_REMOVED = re.compile(r"temporary volume '(?P<volume>[^']+)' success?fully? removed")
_RESCAN = "rescan volumes..."
"""Lines in the log of a VM's restore (qemu-server 9.2.6, QemuServer.pm)."""
_KILLED = (
    "unexpected status",
    "unable to get last line",
    "unable to open file",
    "unable to extract last line",
    "unable to read tail",
)
"""How a task ends whose worker couldn't clean up, as after a reset of its node (pve-common 8.3.8 and 9.2.1)."""


@dataclass(frozen=True, slots=True)
class TaskState:
    """A task's state and result."""

    upid: str
    started: int
    """Epoch seconds of its node's clock."""
    ended: str
    """``OK`` or the error; empty while the task runs."""

    @property
    def running(self) -> bool:
        return not self.ended

    @property
    def succeeded(self) -> bool:
        return self.ended == "OK" or self.ended.startswith("WARNINGS")

    @property
    def killed(self) -> bool:
        """Whether its worker died without cleaning up."""
        return self.ended.startswith(_KILLED)


@dataclass(frozen=True, slots=True)
class CreatedVolumes:
    """What the log of a VM's restore says about its volumes. A container's log names none."""

    volumes: frozenset[str]
    """Those that it created and didn't remove again."""
    attached: bool
    """Whether it wrote the configuration that names them, so that they go with the guest."""


class RestoredGuests:
    """Guests restored from backups, through the API. Keeps no state."""

    def __init__(self, api: PveApi) -> None:
        self._api = api

    @property
    def user(self) -> str:
        """Return the user that PVE records for our tasks."""
        return self._api.user

    # --- reading -----------------------------------------------------------------------------------------------------

    def free(self, number: int, deadline: Deadline | None = None) -> bool:
        """Return whether no guest of the cluster has that number."""
        try:
            free_id = self._api.get("/cluster/nextid", deadline=deadline, vmid=number).value
        except ProtocolError as error:
            if error.status == HTTPStatus.BAD_REQUEST:
                return "was used before" in str(error)  # no guest has it, but next-id forbids its reuse
            raise
        return str(free_id) == str(number)

    def settings(self, sid: str, node: str, deadline: Deadline | None = None) -> dict[str, str] | None:
        """Return the guest's configuration on that node, with its digest; None if it has none there.

        Includes a container's settings for LXC itself (``lxc.…``), which the API returns as a list of pairs.
        """
        path = guest_path(sid, node, "config")
        try:
            config = an_object(self._api.get(path, deadline=deadline).value, f"GET {path}")
        except ProtocolError as error:
            if error.status == HTTPStatus.INTERNAL_SERVER_ERROR and _ABSENT in str(error):
                return None
            raise
        return config.texts(without=("lxc",)) | _for_lxc(config)

    def restores(
        self, sid: str, node: str, since: float, deadline: Deadline | None = None, *, user: str = ""
    ) -> tuple[TaskState, ...]:
        """Return restores to that number on that node since that moment of its clock, newest first.

        By default only ours. Healing may use another token than the run did, and then names the run's ``user``.
        """
        path = api_path("nodes", node, "tasks")
        number = GuestId.of(sid).number
        wanted: dict[str, Any] = {"vmid": number, "since": int(since), "source": "all", "limit": 50}
        rows = some_rows(self._api.get(path, deadline=deadline, **wanted).value, f"GET {path}")
        tasks = [_task(row) for row in rows if row.word("upid").endswith(_end_of_upid(sid, user or self.user))]
        return tuple(sorted((task for task in tasks if task.started >= int(since)), key=lambda task: -task.started))

    def log(self, upid: str, node: str, deadline: Deadline | None = None) -> tuple[str, ...]:
        """Return the task's log so far."""
        path = api_path("nodes", node, "tasks", upid, "log")
        rows = some_rows(self._api.get(path, deadline=deadline, limit=WHOLE_LOG).value, f"GET {path}")
        return tuple(row.word("t", "") for row in rows)

    def created(self, upid: str, node: str, deadline: Deadline | None = None) -> CreatedVolumes:
        """Return the volumes that this restore created, by its log. A reset of the node may have lost the log."""
        log = self.log(upid, node, deadline)
        new, removed = (
            {match["volume"] for match in map(pattern.match, log) if match} for pattern in (_CREATED, _REMOVED)
        )
        return CreatedVolumes(frozenset(new - removed), _RESCAN in log)

    # --- acting ------------------------------------------------------------------------------------------------------

    def restore(
        self, sid: str, node: str, backup: Backup, storage: str, settings: Mapping[str, str], deadline: Deadline,
        *, live: bool = False,
    ) -> str:  # fmt: skip
        """Start a restore to that number, and return the task's id. Without ``force`` it can't overwrite a guest."""
        number = GuestId.of(sid).number
        vm = GuestId.of(sid).is_vm
        path = api_path("nodes", node, "qemu" if vm else "lxc")
        params: dict[str, Any] = {"vmid": number, "storage": storage, "start": live, **settings}
        # with ``unique``, a container gets the backup's NICs instead of ours, links up (pve-container 6.1.10,
        # LXC/Create.pm, sanitize_and_merge_config); ours have no MAC address, so they get new ones anyway
        params |= {"archive": backup.volume, "unique": True} if vm else {"ostemplate": backup.volume, "restore": True}
        params |= {"live-restore": True} if live else {}
        return task_id(self._api.post(path, deadline=deadline, **params).value, f"POST {path}")

    def drop(self, sid: str, node: Node, keys: tuple[str, ...], deadline: Deadline) -> None:
        """Delete these keys from its configuration, on its node, because only root may delete some of them."""
        node.act(deadline, _tool(sid), "set", GuestId.of(sid).number, "--delete", ",".join(keys))

    def change(self, sid: str, node: Node, settings: Mapping[str, str], deadline: Deadline) -> None:
        """Set these keys, on its node, because our token may use only the site's own bridges, and no CD drive."""
        words = []
        for key, value in sorted(settings.items()):
            words += [f"--{key}", value]
        node.act(deadline, _tool(sid), "set", GuestId.of(sid).number, *words)

    def start(self, sid: str, node: str, deadline: Deadline) -> str:
        """Start the guest; return the task."""
        path = guest_path(sid, node, "status", "start")
        return task_id(self._api.post(path, deadline=deadline).value, f"POST {path}")

    def stop(self, sid: str, node: str, deadline: Deadline) -> str:
        """Stop the guest at once; return the task."""
        path = guest_path(sid, node, "status", "stop")
        return task_id(self._api.post(path, deadline=deadline).value, f"POST {path}")

    def stop_task(self, upid: str, node: str, deadline: Deadline) -> None:
        """Abort the task."""
        self._api.delete(api_path("nodes", node, "tasks", upid), deadline=deadline)

    def destroy(self, sid: str, node: str, deadline: Deadline) -> str:
        """Destroy the guest and those of its own volumes that its configuration names; return the task.

        Without ``purge``, which rewrites the cluster's backup jobs.
        """
        path = guest_path(sid, node)
        return task_id(self._api.delete(path, deadline=deadline).value, f"DELETE {path}")

    def forget(self, sid: str, node: Node, keys: Iterable[str], deadline: Deadline) -> None:
        """Remove these ``unusedN`` from the configuration's file. PVE's own tools would free their volumes."""
        node.act(deadline, *_delete_keys_command("|".join(keys), config_file(sid, node.name)))

    def free_volume(self, volume: str, node: Node, deadline: Deadline) -> None:
        """Delete the volume, on its node, because our token may not."""
        node.act(deadline, "pvesm", "free", volume)

    def unlock(self, sid: str, node: Node, deadline: Deadline) -> None:
        """Remove the guest's lock, on its node, because only root may do that."""
        node.act(deadline, _tool(sid), "unlock", GuestId.of(sid).number)


def dead_man(sid: str, node: str, tag: str, user: str, since: int) -> tuple[ShellLine, ...]:
    """Return the shell lines by which the node destroys the copy itself if no run does.

    They act only if our restore's task is listed, and the guest is either a stub locked by a restore or a copy with our
    tag. While the restore runs, or if the copy can't be destroyed yet, they restart the undo timer and end the script.
    Volumes that a killed restore left stay for ``pveha heal``.
    """
    number = GuestId.of(sid).number
    tool = _tool(sid)
    conf = config_file(sid, node)

    def is_listed(source: str) -> ShellLine:
        list_restores = quote(
            "pvenode", "task", "list", "--source", source, "--vmid", number, "--typefilter", _restore_task_type(sid),
            "--since", str(since), "--output-format", "json",
        )  # fmt: skip
        return piped(list_restores, quote("grep", "-qF", _end_of_upid(sid, user)))

    is_our_restore = is_listed("all")
    try_later = (quote("systemctl", "restart", f"{tag}.timer"), quote("exit", "0"))
    # drop the lines ``unusedN`` first: they may name volumes that aren't ours, which ``destroy`` would free
    destroy = (quote(*_delete_keys_command(UNUSED, conf)), quote(tool, "destroy", number))
    stop = ignoring_errors(quote(tool, "stop", number))
    is_locked, is_tagged = (quote("grep", "-qs", text, conf) for text in ("^lock: create", f"^tags:.*{tag}"))
    return (
        all_of(is_listed("active"), *try_later),
        all_of(is_locked, is_our_restore, quote(tool, "unlock", number), *destroy),
        all_of(is_tagged, is_our_restore, stop),
        all_of(is_tagged, is_our_restore, *destroy),
        all_of(is_locked, is_our_restore, *try_later),
        all_of(is_tagged, is_our_restore, *try_later),
    )


def config_file(sid: str, node: str) -> str:
    """Return the path of that guest's configuration, which is the same on every node."""
    folder = "qemu-server" if GuestId.of(sid).is_vm else "lxc"
    return f"/etc/pve/nodes/{node}/{folder}/{GuestId.of(sid).number}.conf"


def _delete_keys_command(keys: str, conf: str) -> tuple[str, ...]:
    """Return the command that deletes from that file the lines whose keys match."""
    return "sed", "-i", "-E", f"/^({keys}):/d", conf


def _restore_task_type(sid: str) -> str:
    """Return the type of the task that restores such a guest."""
    return "qmrestore" if GuestId.of(sid).is_vm else "vzrestore"


def _end_of_upid(sid: str, user: str) -> str:
    """Return the end of the task id of a restore to that number by that user or token."""
    return f":{_restore_task_type(sid)}:{GuestId.of(sid).number}:{user}:"


def _tool(sid: str) -> str:
    return "qm" if GuestId.of(sid).is_vm else "pct"


def _for_lxc(config: JsonObject) -> dict[str, str]:
    """Return the settings that PVE passes on to LXC. If a key occurs several times, the last counts."""
    pairs = config.values.get("lxc") or []
    if not isinstance(pairs, list) or not all(
        isinstance(pair, list) and len(pair) == 2 and all(isinstance(word, str) for word in pair) for pair in pairs
    ):
        raise ProtocolError(f"{config.where}: lxc is {kind(pairs)}, expected pairs of texts")
    return {key: value for key, value in pairs}


def _task(row: JsonObject) -> TaskState:
    ended = row.word("status", "") if row.values.get("endtime") else ""
    return TaskState(row.word("upid"), row.count("starttime"), ended or ("?" if row.values.get("endtime") else ""))
