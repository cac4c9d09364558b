"""Checks of a restored copy while it exists: isolation, content, and an unchanged original."""

from __future__ import annotations

from dataclasses import replace

from pytest_pveha.clock import Clock
from pytest_pveha.errors import AuthRefused
from pytest_pveha.handles.guests.agent import AgentForbids, CannotRun, Inside
from pytest_pveha.handles.guests.guest_system import ProgramFailed, checksum
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.copies import RestoredCopy, original, reaches, settings_of
from pytest_pveha.observe.freezes import despite_freeze
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.inside_copies import forbidden
from pytest_pveha.terms.finding import define
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.tasks import BACKUP

HASHED = 60.0
"""Seconds allowed for reading and hashing a file in a guest."""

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
    "the original guest changed while its backup was restored",
    "Look at the guest's task history to see who changed it, and repeat the test when nobody works on it",
)
OTHER_CONTENT = define(
    "same-content",
    "the restored copy doesn't have the original's data",
    "Check that `backup.restore.checksum_file` names a file that never changes; if it does, make a new backup and "
    "restore that",
)


def apart(copy: RestoredCopy) -> Check:
    """Return the check that the running copy is isolated."""

    def ask(observer: Observer) -> Answer:
        if ways_out := reaches(observer, copy, settings_of(observer, copy)):
            return no("; ".join(ways_out))
        if copy.network is not None:
            return yes(f"{copy.sid} is only on closed bridges, and has no volume or device of another guest")
        return yes(f"{copy.sid} has no link, and no volume, device or address of another guest")

    return Check.of(NOT_ISOLATED, "Copy isolated", "The copy is isolated", ask)


def untouched(copy: RestoredCopy) -> Check:
    """Return the check that the original has the same configuration, process and disks as before."""

    def ask(observer: Observer) -> Answer:
        before, now = copy.original, original(observer, copy.of)
        parts = (
            ("node", before.node, now.node),
            ("configuration", before.digest, now.digest),
            ("process", before.process, now.process),
            ("disks", before.disks, now.disks),
        )
        changed = [f"its {name}: {was} → {is_now}" for name, was, is_now in parts if was != is_now]
        if not changed:
            return yes(f"{copy.of.sid} has its configuration, process and disks")
        only_process_changed = replace(now, process=before.process) == before
        if only_process_changed and _may_have_been_backed_up(observer, copy, now.node):
            return cant_tell(f"{copy.of.sid} has another process, but a backup in mode `stop` may have caused that")
        return no("; ".join(changed))

    return Check.of(ORIGINAL_CHANGED, "Original unchanged", "The original is unchanged", ask)


def _may_have_been_backed_up(observer: Observer, copy: RestoredCopy, node: str) -> bool:
    """Return whether a backup of the original ran on its node during the restore. A job for several names no guest."""
    numbers = ("", GuestId.of(copy.of.sid).number)
    tasks = observer.site.cluster.recent_tasks(copy.since)
    return any(task.type == BACKUP and task.node == node and task.id in numbers for task in tasks)


def same_content(copy: RestoredCopy) -> Check:
    """Return the check that the declared file, or else the system's files, are the same in original and copy."""

    def ask(observer: Observer) -> Answer:
        return despite_freeze(observer.site, copy.of.sid, copy.original.node, lambda: compare(observer))

    def compare(observer: Observer) -> Answer:
        site = observer.site
        guest, restored = site.inside(copy.of.sid, copy.original.node), site.inside(copy.sid, copy.node)
        windows = restored.is_windows()
        if not copy.file or (windows and copy.file.startswith("/")):  # a path for Linux guests doesn't apply
            return _same_system_files(site.clock, guest, restored, windows=windows)
        try:
            expected = checksum(guest, copy.file, site.clock.deadline(HASHED), windows=windows)
            found = checksum(restored, copy.file, site.clock.deadline(HASHED), windows=windows)
        except AgentForbids:
            return forbidden(copy.of.sid)
        if found != expected:
            return no(f"{copy.file}: {expected[:16]}… in {copy.of.sid}, {found[:16]}… in its copy")
        return yes(f"{copy.file} is {expected[:16]}… in both")

    return Check.of(OTHER_CONTENT, "Restored content", "The copy has the original's content", ask)


def _same_system_files(clock: Clock, guest: Inside, restored: Inside, *, windows: bool) -> Answer:
    """Return yes if most of the guest's system files are the same in its copy.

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
