"""Waits until a restored copy has booted, and offers what its original does.

A copy lacks the other machines, so its units and ports may differ from the original's on a healthy site. That only
warns. ``copy.of`` is the original guest, which is only read.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.handles.backup.isolation import disks_left_out
from pytest_pveha.handles.network.offered_ports import Reached
from pytest_pveha.logbook.kinds import BootLine, Services
from pytest_pveha.observe.answer import Answer, unless, wrong, yes
from pytest_pveha.observe.boot_watch import QUIET, BootWatch, CopyOf
from pytest_pveha.observe.concurrent_waits import side_by_side
from pytest_pveha.observe.copies import RestoredCopy, differences, heard_from, node_of_original, with_found_ports
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.offers import read_offer
from pytest_pveha.readiness.check import Check
from pytest_pveha.terms.expectations import NO_PROGRAMS
from pytest_pveha.terms.finding import Finding, define

PORTS: Final = 180.0
"""Most seconds for which ``check_inside`` waits. Windows starts its delayed services two minutes after the boot."""

RESCUE_MODE = define(
    "standby-boot-failed",
    "{subject} booted into its emergency shell on the standby",
    "Check that its backup has all the disks that it mounts",
)
END_UNSEEN = define(
    "standby-boot-unfinished",
    "the drill didn't see {subject} finish its boot",
    "Give it a `command` in `backup.restore.guests` that shows that it works. If it only boots slowly without an "
    "uplink, raise `backup.restore.boot_within`",
    "warning",
)
STANDBY_UNITS_FAILED = define(
    "standby-units-failed",
    "{units} failed in the copy of {subject}",
    "Repair that at the first site. If the guest works without it, give it a `command` in `backup.restore.guests` that "
    "shows so",
    "warning",
)
UNFINISHED = define(
    "copy-boot-unfinished",
    "the restored copy of {subject} didn't finish its boot",
    "Restore the guest by hand with its links down, and look at its console. If it only boots slowly without a "
    "network, raise `backup.restore.boot_within`",
    "warning",
)
UNITS_FAILED = define(
    "copy-units-failed",
    "the restored copy of {subject} doesn't start all that the original does",
    "Check whether these units need another machine, which the copy doesn't reach. If they don't, check that the "
    "backup has all their disks",
    "warning",
)
PORTS_CLOSED = define(
    "copy-ports-closed",
    "the restored copy of {subject} doesn't listen on all the original's ports",
    "Check whether their services need another machine, which the copy doesn't reach. If they don't, check that they "
    "start at boot, and that the backup has their data. If a service is newer than the backup, make another",
    "warning",
)
DIFFERS = define(
    "copy-lacks-settings",
    "the restored copy of {subject} didn't get {settings}, so it times no boot",
    "Only root may restore a container's `lxc.` lines, so use `pct restore` in an emergency. A restart times the boot",
    "warning",
)


@dataclass(frozen=True, slots=True)
class Boot:
    """How a copy's boot ended in a standby's drill."""

    checked: str = ""
    """What was seen to be good."""
    finding: Finding | None = None
    at: int | None = None
    """When it had ended (mono ns), if that was seen."""


def boot_ends(copy: RestoredCopy) -> Check:
    """Return the check that waits until the copy has its original's services, and so times the boot. It only warns."""
    sid = copy.of.sid

    def ask(observer: Observer) -> Answer:
        if lost := differences(observer, copy):
            now = observer.site.clock.now().mono
            BootLine(sid, of_copy=True, at=now, services=Services(lost_settings=lost)).write_to(observer.write)
            return wrong(DIFFERS(sid, settings=lost))
        watch = watch_of(observer, with_lasting_offer(observer, copy))
        watch.wait(f"the copy of {sid}", copy.patience)
        watch.record(sid, of_copy=True)
        return _how_it_booted(copy, watch)

    return _boot_check(ask)


def has_booted(copy: RestoredCopy, watch: BootWatch) -> Check:
    """Return the same check as ``boot_ends``, for a boot that was followed to its end already."""
    return _boot_check(lambda _: _how_it_booted(copy, watch))


def _boot_check(ask: Callable[[Observer], Answer]) -> Check:
    return Check.of(UNFINISHED, "Copy booted", "The copy finishes its boot", ask)


def _how_it_booted(copy: RestoredCopy, watch: BootWatch) -> Answer:
    sid = copy.of.sid
    saw = watch.answer.saw
    if watch.has_ended:
        lacking = () if copy.compared else _lacking(copy, watch)  # ``same_services`` names that itself
        return unless(lacking, yes(f"the copy of {sid} has booted: {saw}"))
    if watch.was_seen:
        return wrong(UNFINISHED(sid, saw))
    if watch.is_forbidden and not (copy.file or copy.command):  # the checks of those report it themselves
        return wrong(NO_PROGRAMS(sid))
    return Answer("not_there", f"we can't see when the system of {sid} has started: {saw}")


def same_services(copy: RestoredCopy) -> Check:
    """Return the check that the copy offers what its original does. It may come late, so it times no boot."""
    sid = copy.of.sid

    def ask(observer: Observer) -> Answer:
        watch = watch_of(observer, with_lasting_offer(observer, copy))
        watch.wait(f"the copy of {sid}", min(PORTS, copy.patience))
        if watch.was_seen and not watch.has_ended:  # units that haven't started yet haven't failed either
            return wrong(UNITS_FAILED(sid, watch.answer.saw))
        if watch.services is None or not (watch.services.compared or watch.services.missing):
            return Answer("not_there", f"not checked: we know no port of {sid} to compare; {watch.answer.saw}")
        return unless(_lacking(copy, watch), yes(f"the copy of {sid} is like the original: {watch.answer.saw}"))

    return Check.of(PORTS_CLOSED, "Restored services", "The copy has the original's units and ports", ask)


def await_boot(observer: Observer, copy: RestoredCopy) -> Boot:
    """Wait for a copy's boot on a standby. Return how it ended, with a finding for failed units or an unseen end."""
    # the site's command waits for the application itself, and waiting for further ports would count against the RTO
    sid = copy.of.sid
    watch = BootWatch(observer, copy.sid, copy.node, copy.offer, quiet=0 if copy.command else QUIET)
    watch.wait(f"the copy of {sid}", copy.patience)
    if watch.is_forbidden:
        return Boot(finding=NO_PROGRAMS(sid))
    if watch.is_in_rescue_mode:
        return Boot(finding=RESCUE_MODE(sid))
    if not watch.has_ended:
        return Boot(finding=END_UNSEEN(sid, watch.answer.saw))
    if watch.failed_units:
        return Boot("boot finished", STANDBY_UNITS_FAILED(sid, units=sorted(watch.failed_units)), watch.at)
    return Boot(watch.answer.saw if watch.services else "boot finished, no service failed", at=watch.at)


def with_lasting_offer(observer: Observer, copy: RestoredCopy) -> RestoredCopy:
    """Return the copy, which must offer only what its original offered before the restore, and still offers."""
    if copy.search is not None:
        side_by_side(observer, [copy.search.finish()])
        return with_found_ports(observer, copy)
    if not copy.offer.is_from_inside:
        return copy
    return replace(copy, offer=copy.offer.lasting(read_offer(observer, copy.of.sid, node_of_original(observer, copy))))


def watch_of(observer: Observer, copy: RestoredCopy) -> BootWatch:
    """Return a watch that expects the copy's offer."""

    def try_ports(wanted: Collection[int]) -> Reached:
        return heard_from(observer, copy, wanted)

    from_outside = try_ports if copy.has_neighbour else None
    addresses: set[str] = set()
    for of_card in copy.cards.values():
        addresses.update(str(address.ip) for address in of_card)
    original = CopyOf(addresses, disks_left_out(copy.saved))
    return BootWatch(observer, copy.sid, copy.node, copy.offer, from_outside, copy=original, has_agent=copy.has_agent)


def _lacking(copy: RestoredCopy, watch: BootWatch) -> Iterator[Finding]:
    """Yield a warning for the services that have failed or don't run in the copy, and one for its closed ports."""
    services = watch.services
    if services and services.failed_units:
        yield UNITS_FAILED(copy.of.sid, f"failed in {copy.sid}: {', '.join(services.failed_units)}")
    elif services and services.stopped:
        yield UNITS_FAILED(copy.of.sid, f"missing in {copy.sid}: {', '.join(services.stopped)}")
    if services and services.closed:
        yield PORTS_CLOSED(copy.of.sid, f"closed in {copy.sid}: TCP {', '.join(map(str, services.closed))}")
