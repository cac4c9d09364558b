"""Checks of a restored copy while it exists: isolation, content, and an unharmed original.

``copy.of`` is the original guest, and ``copy.original`` is its node and process as they were before the restore.
"""

from pytest_pveha.base.clock import SECOND, Clock
from pytest_pveha.base.errors import AuthRefused
from pytest_pveha.handles.backup.isolation import disks_left_out
from pytest_pveha.handles.guests.agent import AgentForbids, CannotRun, Inside
from pytest_pveha.handles.guests.guest_system import ProgramFailed, checksum
from pytest_pveha.observe.answer import Answer, cant_tell, no, wrong, yes
from pytest_pveha.observe.busy_agents import despite_freeze
from pytest_pveha.observe.copies import RestoredCopy, node_of_original, original, reaches, settings_of
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.activity_traces import as_task, read_power_offs
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.inside_copies import forbidden
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import BACKUP, STARTS, ChangeKind, PveTask, task_type

HASHED = 60.0
"""Seconds allowed for reading and hashing a file in a guest."""

LONGEST_TASK = 3600.0
"""Seconds before a restore in which we look for a migration or a shutdown of the original that was still under way."""

LINUX_FILES = ("/etc/machine-id", "/etc/passwd", "/etc/fstab", "/etc/os-release", "/bin/sh")
WINDOWS_FILES = (r"C:\Windows\win.ini", r"C:\Windows\System32\drivers\etc\hosts", r"C:\Windows\System32\ntoskrnl.exe")
"""Files that nearly every such guest has. They seldom change, and one update changes less than half of them."""

NOT_ISOLATED = define(
    "copy-apart",
    "the restored copy isn't isolated from production",
    "Check that the original guest is unharmed, and find out what changed the copy's configuration after the restore, "
    "such as a hook script",
)
ORIGINAL_CHANGED = define(
    "original-untouched",
    "the original guest crashed while its backup was restored",
    "Read the journal of the guest's node, and look for lack of memory or storage errors",
)
OTHER_CONTENT = define(
    "same-content",
    "the restored copy doesn't have the original's data",
    "Check that `backup.restore.checksum_file` names a file that never changes; if it does, make a new backup and "
    "restore that",
)
DISK_LEFT_OUT = define(
    "restored-without-disk",
    "{subject} was restored without the data of {disks}, which its backup leaves out",
    "Set `backup=1` on that disk, and back the guest up again",
    "warning",
)


def lacking_disks(copy: RestoredCopy) -> list[Check]:
    """Return the check that warns of the disks whose data the copy lacks; none if its backup has all."""
    disks = disks_left_out(copy.saved)
    if not disks:
        return []
    answer = wrong(DISK_LEFT_OUT(copy.of.sid, disks=disks))
    return [Check.of(DISK_LEFT_OUT, "Restored disks", "The copy has the data of every disk", lambda _: answer)]


def apart(copy: RestoredCopy) -> Check:
    """Return the check that the running copy is isolated."""

    def ask(observer: Observer) -> Answer:
        if leaks := reaches(observer, copy, settings_of(observer, copy)):
            return no("; ".join(leaks))
        if copy.network is not None:
            return yes(f"{copy.sid} is only on closed bridges, and has no volume or device of another guest")
        return yes(f"{copy.sid} has no link, and no volume, device or address of another guest")

    return Check.of(NOT_ISOLATED, "Copy isolated", "The copy is isolated", ask)


def untouched(copy: RestoredCopy) -> Check:
    """Return the check that the original hasn't crashed. Others may edit, migrate or restart it."""
    sid = copy.of.sid
    before = copy.original

    def ask(observer: Observer) -> Answer:
        now = original(observer, copy.of)
        if (now.node, now.process) == (before.node, before.process):
            return yes(f"{sid} has the same process")
        # the first task tells how the old process ended: a start without a stop before it follows a crash
        first_task = min(_starts_and_ends(observer, copy), key=lambda task: task.begin, default=None)
        if first_task is not None and first_task.type not in STARTS:
            return yes(f"{sid} has another process, which its task {first_task.type} explains")
        if _may_have_been_backed_up(observer, copy, before.node):
            return cant_tell(f"{sid} has another process, but a backup in mode `stop` may have caused that")
        if first_task is None and now.node == before.node and GuestId.of(sid).is_container:
            return yes(f"{sid} has rebooted itself")  # only that needs no task
        return no(f"the process of {sid} ended on {before.node}, and no task asked for that")

    return Check.of(ORIGINAL_CHANGED, "Original unchanged", "The original is unchanged", ask)


def _starts_and_ends(observer: Observer, copy: RestoredCopy) -> list[PveTask]:
    """Return the tasks and power-offs that started or stopped the original on its former node during the restore."""
    site = observer.site
    sid = copy.of.sid
    before = copy.original
    now = site.clock.now().utc / SECOND
    since = int(before.seen) * SECOND
    tasks = []
    for listed in site.cluster.guest_tasks(sid, before.node, max(0.0, before.seen - LONGEST_TASK)):
        task = as_task(listed, now)
        kind = task_type(listed.type)
        has_started = task.type in STARTS and task.begin >= since
        # a request to HA ends none: HA's own task does
        ends_a_process = ChangeKind.DOWN in kind.does and kind.begun != "to ask HA"
        if has_started or (ends_a_process and task.end >= since and not task.failed):
            tasks.append(task)
    return tasks + read_power_offs(site, site.nodes[before.node], [sid], before.seen, tasks, observer.tolerate)


def _may_have_been_backed_up(observer: Observer, copy: RestoredCopy, node: str) -> bool:
    """Return whether a backup of the original ran on its node during the restore. A job for several names no guest."""
    numbers = ("", GuestId.of(copy.of.sid).number)
    tasks = observer.site.cluster.recent_tasks(copy.since)
    return any(task.type == BACKUP and task.node == node and task.id in numbers for task in tasks)


def same_content(copy: RestoredCopy) -> Check:
    """Return the check that the declared file, or else the system's files, are the same in original and copy."""

    def ask(observer: Observer) -> Answer:
        if not copy.has_agent:
            return Answer("not_there", f"we can't read the files of {copy.of.sid}, which has no guest agent")
        node = node_of_original(observer, copy)
        return despite_freeze(observer.site, copy.of.sid, node, lambda: compare(observer, node))

    def compare(observer: Observer, node: str) -> Answer:
        site = observer.site
        in_original = site.inside(copy.of.sid, node)
        in_copy = site.inside(copy.sid, copy.node)
        windows = in_copy.is_windows()
        if not copy.file or (windows and copy.file.startswith("/")):  # a path for Linux guests doesn't apply
            return _same_system_files(site.clock, in_original, in_copy, windows=windows)
        try:
            expected = checksum(in_original, copy.file, site.clock.deadline(HASHED), windows=windows)
            actual = checksum(in_copy, copy.file, site.clock.deadline(HASHED), windows=windows)
        except AgentForbids:
            return forbidden(copy.of.sid)
        if actual != expected:
            return no(f"{copy.file}: {expected[:16]}… in {copy.of.sid}, {actual[:16]}… in its copy")
        return yes(f"{copy.file} is {expected[:16]}… in both")

    return Check.of(OTHER_CONTENT, "Restored content", "The copy has the original's content", ask)


def _same_system_files(clock: Clock, guest: Inside, restored: Inside, *, windows: bool) -> Answer:
    """Return yes if most of the guest's system files are the same in its copy; else "not_there", which decides nothing.

    The site didn't choose these files, and they may have changed since the backup. So a difference proves nothing.
    """

    def checksum_in(inside: Inside, path: str) -> str | None:
        try:
            return checksum(inside, path, clock.deadline(HASHED), windows=windows)
        except ProgramFailed:
            return None

    same: list[str] = []
    different: list[str] = []
    try:
        for path in WINDOWS_FILES if windows else LINUX_FILES:
            expected = checksum_in(guest, path)
            if expected is None:
                continue
            if checksum_in(restored, path) == expected:
                same.append(path)
            else:
                different.append(path)
    except (CannotRun, AuthRefused) as error:
        return Answer("not_there", f"we can't read the files of {guest.sid}: {error}")

    if len(same) > len(different):
        saw = f"the copy of {guest.sid} has the original's {', '.join(same)}"
        return yes(f"{saw}, but another {', '.join(different)}" if different else saw)
    advice = f"set backup.restore.guests.{guest.sid}.checksum_file to a file that never changes"
    if different:
        return Answer("not_there", f"the copy of {guest.sid} has another {', '.join(different)}; {advice}")
    return Answer("not_there", f"{guest.sid} has none of the usual system files; {advice}")
