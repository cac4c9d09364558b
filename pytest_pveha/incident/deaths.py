"""Find the guests that died or couldn't be started while their node kept running."""

from collections.abc import Iterator, Sequence
from itertools import chain
from math import inf
from typing import NamedTuple

from pytest_pveha.incident.boots import AT, SLACK, Boot, LogEvent, around, between
from pytest_pveha.incident.guests import LIFE, GuestLogs, Restart
from pytest_pveha.incident.members import Members
from pytest_pveha.terms.grouping import grouped
from pytest_pveha.terms.ha_timers import ROUND
from pytest_pveha.terms.tasks import MIGRATIONS

DEATHS = {
    "out-of-memory": "{node} ran out of memory, and killed {sid}.",
    "guest-crash": "The process of {sid} on {node} crashed or was killed.",
    "guest-stopped": "{sid} stopped on {node} without a task, and HA had to start it.",
    "ha-error": "HA couldn't start {sid}, and gave it up.",
    "start-failed": "{sid} should have started with {node}, but its start failed.",
}
_UNNAMED = {"vm-oom": "out-of-memory", "vm-crashed": "guest-crash"}
"""The lines of the kernel and of QEMU that name only a process."""
_REQUESTS = ("stopping", "restarting", "work")
_ENDS_WITHIN = 3 * ROUND
"""Seconds from a process's death to the end of its unit, and again to HA's reaction."""


class LoggedDeath(NamedTuple):
    kind: str
    guest: Restart


class _Evidence(NamedTuple):
    kind: str
    sid: str
    lines: list[LogEvent]


def deaths(members: Members, guests: GuestLogs, lost: Sequence[Restart]) -> list[LoggedDeath]:
    """Return the guests that died or failed to start on a running node. ``lost`` are the guests of lost nodes.

    If HA gives up a guest that is down already, that is no new death: the line is appended to that guest's lines.
    """
    found: list[LoggedDeath] = []
    for boot in chain.from_iterable(members.journals.boots.values()):
        for kind, sid, lines in _died(boot):
            # with no line of the death itself: a container's unit ended 6 s after it (seen on PVE 9.2)
            seconds_earlier = ROUND if kind == "guest-stopped" else 0
            stopped = around(lines[0].at - seconds_earlier, lines[-1].at)
            found.append(LoggedDeath(kind, guests.after_death(sid, lines, stopped, ran=True)))
    for line in between(members.events, -inf, inf, "given-up"):
        sid = line.about[0]
        known = (*lost, *(death.guest for death in found))
        if down := [guest for guest in known if guest.sid == sid and guest.down_at(line.at)]:
            down[-1].lines.append(line)
            continue
        lines = [*guests.failed_starts(sid, line.at)[:1], line]
        found.append(LoggedDeath("ha-error", guests.after_death(sid, lines, around(-inf, lines[0].at), ran=False)))
    return [*found, *_failed_at_boot(members, guests, lost)]


def _failed_at_boot(members: Members, guests: GuestLogs, lost: Sequence[Restart]) -> Iterator[LoggedDeath]:
    """Yield the guests with "Start at boot" that didn't start. Nothing tries again, even after a planned reboot.

    ``lost`` are the guests of lost nodes, which show whether one ran before. Further failures while a guest is still
    down don't count.
    """
    latest: dict[str, Restart] = {}
    for line in between(members.events, -inf, inf, "not-started"):
        sid = line.about[0]
        at_boot = line.unit == "pve-guests" or line.text.startswith("Starting ")
        if not at_boot or (sid in latest and latest[sid].down_at(line.at)):
            continue
        ran = any(guest.sid == sid and guest.ran and guest.down_at(line.at) for guest in lost)
        latest[sid] = guests.after_death(sid, [line], around(-inf, line.at), ran=ran)
        yield LoggedDeath("start-failed", latest[sid])


def _died(boot: Boot) -> Iterator[_Evidence]:
    """Yield each death of a guest during the boot, with its kind and its lines.

    The kernel and systemd write several lines about one death, so those that follow within seconds are skipped.
    """
    by_guest = grouped(boot.of(*LIFE, *_REQUESTS, "work-done", "guest-oom", "guest-killed"), _number)
    unmatched_hints = boot.of(*_UNNAMED)  # lines about a killed QEMU, which name no guest
    died_at: dict[str, float] = {}
    for line in boot.of("guest-oom", "guest-killed", "ended", "spawned"):
        sid = line.about[0]
        if line.kind == "spawned":  # it runs again, so it can die again
            died_at.pop(sid, None)
            continue
        if line.unit not in ("kernel", "systemd") or line.at < died_at.get(sid, -inf) + _ENDS_WITHIN:
            continue
        # the kernel's lines may reach the journal seconds after systemd's
        # each hint explains at most one death
        qemu_lines = between(unmatched_hints, line.at - _ENDS_WITHIN, line.at + ROUND) if sid.startswith("vm:") else []
        if kind := _kind(line, by_guest[_number(line)], qemu_lines):
            died_at[sid] = line.at
            qemu_lines = [hint for hint in qemu_lines if _UNNAMED[hint.kind] == kind]
            if qemu_lines:
                unmatched_hints.remove(qemu_lines[0])
            yield _Evidence(kind, sid, sorted([*qemu_lines[:1], line], key=AT))


def _number(line: LogEvent) -> str:
    return line.about[-1].rpartition(":")[2]


def _kind(end: LogEvent, guest_lines: Sequence[LogEvent], hints: Sequence[LogEvent]) -> str | None:
    """Return how the guest died at the line ``end``; None if it may have been stopped on purpose.

    ``hints`` are lines of that time about a killed QEMU, which name no guest. ``work`` lines are starts of tasks.
    """
    if end.kind == "guest-oom" or "'oom-kill'" in end.text:
        return "out-of-memory"
    place = guest_lines.index(end)
    previous = guest_lines[place - 1].kind if place else None
    if previous in ("stopping", "restarting"):
        return None
    if end.kind == "guest-killed":
        return "guest-crash"
    migrated = previous == "work" and guest_lines[place - 1].about[0] in MIGRATIONS
    if hints and hints[0].at <= end.at + SLACK and not migrated:
        return _UNNAMED[hints[0].kind]
    # A QEMU that gets SIGKILL leaves no line of its own (seen on PVE 9.2). Only HA's start shows that it should run.
    # So the end counts if no task or earlier end explains it, and HA starts the guest again at once.
    if previous in ("work", "starting", "not-started", "ended") or end is guest_lines[-1]:
        return None
    if between(guest_lines, end.at - _ENDS_WITHIN, end.at, "work-done"):
        return None
    following = guest_lines[place + 1]
    restarted = (following.kind, following.unit) == ("starting", "pve-ha-lrm") and following.at < end.at + _ENDS_WITHIN
    return "guest-stopped" if restarted else None
