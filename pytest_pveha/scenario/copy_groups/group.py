"""Restores the copies of several guests, and starts them all at once, in the largest groups that fit on a node."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from typing import Final

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import PreflightRefused
from pytest_pveha.faults.backup_restore import Choice, chosen
from pytest_pveha.faults.safety.objections.backups import NO_ROOM_FOR_A_COPY
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.judge.boot_contention import loads_of
from pytest_pveha.logbook.kinds import BootLoad
from pytest_pveha.observe.concurrent_waits import Steps, side_by_side
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.readiness.backups import verified
from pytest_pveha.scenario.copy_groups.group_capacity import Room, best_company, node_for
from pytest_pveha.scenario.copy_groups.holds import longest_absence
from pytest_pveha.scenario.copy_groups.member import Member
from pytest_pveha.scenario.copy_groups.needs import Needs
from pytest_pveha.scenario.copy_groups.restore_speed import AT_ONCE, RestoreSpeed
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.finding import carried_by
from pytest_pveha.terms.refusals import NO_FREE_ID, RESTORE_SHOOK_RING

_SHORTEST_HOLD: Final = 60.0
_NO_ROOM: Final = NO_ROOM_FOR_A_COPY | {NO_FREE_ID.name}


@dataclass(frozen=True, slots=True)
class GroupTerms:
    """What the inventory and the plan say about a group."""

    objectives: Objectives
    may_join: Callable[[str], bool]
    """Whether that guest may be restored for a copy that needs it."""
    on_recovery_node: Collection[str]
    """The VMs whose copies must show their hardware where HA would start them."""
    starts_together: Mapping[str, int]
    """Guest → how many guests HA may start at once on its recovery node; empty if copies boot one at a time."""

    def hold(self, guest: Guest) -> float:
        """Return the seconds that the guest's RTO leaves after the latest fence. A longer wait makes it late."""
        return max(_SHORTEST_HOLD, self.objectives.rto.of(guest) - ha_timers.MASTER_FENCED[1])


def boot_copies(
    run: Scenario, guests: Sequence[Guest], terms: GroupTerms, speed: RestoreSpeed
) -> dict[str, RestoredCopy | BaseException]:
    """Restore, boot, check and remove a copy of each guest. Return that copy, or the error that has ended it."""
    for guest in guests:
        with run.only_for(guest.sid):
            run.check(verified(guest))
    results: dict[str, RestoredCopy | BaseException] = {}
    while left := [guest for guest in guests if guest.sid not in results]:
        neighbours = [guest for guest in guests if not isinstance(results.get(guest.sid), BaseException)]
        for member in _Group(run, terms, speed).boot(left, neighbours):
            results[member.sid] = member.error or member.copy
    return results


class _Group:
    """The copies that run on one node at the same time."""

    def __init__(self, run: Scenario, terms: GroupTerms, speed: RestoreSpeed) -> None:
        self._run = run
        self._observer = run.observer
        self._terms = terms
        self._speed = speed
        self._members: dict[str, Member] = {}
        self._needs = Needs(run.observer, self._members, terms.may_join, self._join)
        self._removals = ExitStack()
        self._too_slow_to_share: list[Member] = []
        self._room: Room | None = None
        """Known once the first copy has its node."""
        self._started: list[Member] = []
        """Those that were started at once, and aren't checked yet."""
        self._boot_ends: dict[str, int] = {}
        self._boot_seconds: dict[str, float] = {}
        self._loads: dict[str, BootLoad] = {}
        self._wanted_size = 0
        """How many copies should start at once; 0 once they have."""
        self._may_shrink = False
        """Whether a needed copy may get less memory than its original."""

    def boot(self, guests: Sequence[Guest], neighbours: Sequence[Guest]) -> list[Member]:
        """Take as many of the guests as fit, and at least one. Return those that have had their turn.

        ``neighbours`` are all guests that fail together with these, and these themselves.
        """
        node = ""
        if len(guests) > 1:
            node, guests = node_for(self._observer, guests, self._terms.on_recovery_node)
        started_by_ha = max(self._terms.starts_together.get(guest.sid, 0) for guest in guests)
        self._wanted_size = min(started_by_ha, len(neighbours))
        members = [self._member(guest) for guest in guests]
        with self._removals:
            self._restore(members, node)
            members = [member for member in members if member.sid in self._members]
            self._start_at_once(members, self._restore_company(members, neighbours))
            self._await_late_requests(neighbours)
            self._needs.hold_those_that_ask(self._started)
            self._settle_in_turns()
            for member in list(self._started):
                self._finish(member)
            self._stop_all()
        return members

    def _stop_all(self) -> None:
        """Stop the copies side by side, because they are removed one after the other."""
        side_by_side(self._observer, (member.stop() for member in self._members.values() if member.is_there))

    def _member(self, guest: Guest, *, is_needed: bool = False) -> Member:
        member = Member(self._run, guest, self._terms.hold(guest), is_needed=is_needed)
        self._removals.enter_context(member.removal)
        return member

    def _restore(self, members: Sequence[Member], node: str) -> None:
        """Restore the group's own copies: side by side, as far as their times have room for that."""
        first = members[:1] if self._speed.is_needed(self._terms.objectives.restore_rto) else []
        self._restore_at_once(first, node)
        self._restore_at_once(members[len(first) :], node)
        for member in self._too_slow_to_share:
            self._restore_at_once([member], node)

    def _restore_at_once(self, members: Sequence[Member], node: str) -> None:
        is_shared = len(members) > 1
        steps = (member.by_itself(self._restore_if_it_fits(member, node, is_shared=is_shared)) for member in members)
        side_by_side(self._observer, steps, AT_ONCE)

    def _restore_if_it_fits(self, member: Member, node: str, *, is_shared: bool) -> Steps[None]:
        """Restore the guest as a member. If it doesn't fit beside the others, it stays for a later group."""
        others = list(self._copies())
        site = self._observer.site
        self._members[member.sid] = member
        if self._speed.shook_ring is not None:
            raise self._speed.shook_ring
        try:
            choice = replace(chosen(self._observer, member.guest, node), is_shared=is_shared)
            if not (others or member.is_needed):
                choice = choice.fitted(site)
            elif self._may_shrink and self._room is not None:
                choice = self._room.shrunk(choice, max(1, self._followers))
            may_share = self._speed.may_share(choice.backup.size, self._terms.objectives.restore_rto)
            if is_shared and not (member.is_needed or may_share):
                self._too_slow_to_share.append(member)
            elif self._takes_room(choice, is_first=not others):
                began = site.clock.now().mono
                yield from member.restore(choice, others)
                if not is_shared:
                    self._speed.size, self._speed.seconds = choice.backup.size, (site.clock.now().mono - began) / SECOND
                return
        except PreflightRefused as refused:
            reasons = {why.code for why in carried_by(refused)}
            if RESTORE_SHOOK_RING.name in reasons:
                self._speed.shook_ring = refused
            if not (others and reasons and reasons <= _NO_ROOM):
                raise
        if not member.is_needed:
            del self._members[member.sid]

    def _takes_room(self, choice: Choice, *, is_first: bool) -> bool:
        """Reserve the copy's memory and space, if it fits. The safety check alone decides about the first."""
        if self._room is None or is_first:
            self._room = Room(self._observer.site, choice.node, choice.storage)
        elif not self._room.fits(choice, self._followers):
            return False
        self._room.reserve(choice)
        return True

    @property
    def _followers(self) -> int:
        """How many copies should follow the next one."""
        return max(0, self._wanted_size - len(list(self._copies())) - 1)

    def _restore_company(self, members: Sequence[Member], neighbours: Sequence[Guest]) -> list[Member]:
        """Fill a small group up with other guests of its node. They get less memory if they need that to fit."""
        vacancies = self._wanted_size - len(list(self._copies()))
        if self._room is None or not 0 < vacancies < self._wanted_size:
            return []
        others = [guest for guest in neighbours if guest.sid not in self._members and self._terms.may_join(guest.sid)]
        guests = best_company(self._observer.site, others, [member.guest for member in members])
        company = [self._member(guest, is_needed=True) for guest in guests[:vacancies]]
        self._may_shrink = True
        self._restore_at_once(company, self._room.node)
        self._may_shrink = False
        return company

    def _start_at_once(self, members: Sequence[Member], company: Sequence[Member]) -> None:
        """Follow the first boots, and remove the company."""
        self._wanted_size = 0
        self._started = self._start(members, company)
        self._boot_ends = {member.sid: member.first_wait_ended for member in self._started}
        boots = {member.sid: member.first_boot for member in (*self._started, *company) if member.is_there}
        self._boot_ends = dict.fromkeys(boots, self._observer.site.clock.now().mono) | self._boot_ends
        self._boot_seconds = {sid: (ended - began) / SECOND for sid, (began, ended) in boots.items()}
        if self._terms.starts_together:
            self._loads = loads_of(boots)
        for member in company:
            self._drop(member)

    def _await_late_requests(self, neighbours: Sequence[Guest]) -> None:
        """Let each copy that has come up run for as long as its neighbours may be away. It may ask for one by then."""
        waits = []
        for member in self._started:
            others = [guest.sid for guest in neighbours if guest.sid != member.sid]
            if others and member.is_there and member.copy.has_neighbour and not member.lacks_a_service:
                seconds = longest_absence(self._observer.outlook, others, self._boot_seconds)
                waits.append(member.by_itself(member.keep_running(seconds)))
        side_by_side(self._observer, waits)

    def _start(self, members: Sequence[Member], company: Sequence[Member] = ()) -> list[Member]:
        restored = [member for member in members if member.is_there]
        boots = [member.by_itself(member.start_only()) for member in company if member.is_there]
        boots += [member.by_itself(member.boot(self._needs.may_be_helped)) for member in restored]
        side_by_side(self._observer, boots)
        return restored

    def _join(self, sids: Collection[str]) -> None:
        """Restore and boot the copies of needed guests. If they don't fit, those that nobody needs make room."""
        assert self._room is not None
        members = [self._member(self._observer.site.guests[sid], is_needed=True) for sid in sorted(sids)]
        # ask that first, because nobody wishes for a guest that didn't fit
        unwanted = [member for member in self._started if not self._needs.is_wanted(member.sid)]
        self._restore_at_once(members, self._room.node)
        if without_room := [member for member in members if member.has_no_room]:
            self._remove(unwanted)
            self._restore_at_once(without_room, self._room.node)
        self._start(members)

    def _settle_in_turns(self) -> None:
        """Find the copies' needs. If those don't all fit at once, the copies that are done make room for the others.

        A needed copy that still doesn't fit gets less memory. Nobody times its boot, and if it fails, it proves nobody.
        Only then do copies that are still waiting make room for the first of them.
        """
        for _ in range(len(self._boot_ends) + 1):
            self._needs.settle(room_may_come=True)
            waiting = list(filter(self._needs.awaits_room, self._started))
            if not waiting:
                return
            if done := self._all_but(waiting):
                self._remove(done)
            elif not self._may_shrink:
                self._may_shrink = True
            elif still_waiting := self._all_but(waiting[:1]):
                self._remove(still_waiting)
            else:
                break
            self._try_again_to_join()
        self._may_shrink = True
        self._try_again_to_join()
        self._needs.settle()

    def _try_again_to_join(self) -> None:
        without_room = [sid for sid, member in self._members.items() if member.has_no_room]
        for sid in without_room:
            del self._members[sid]

    def _all_but(self, members: Sequence[Member]) -> list[Member]:
        """Return the running copies that these don't reach."""
        kept = self._needs.with_peers(members)
        return [member for member in self._members.values() if member.is_there and member not in kept]

    def _remove(self, members: Sequence[Member]) -> None:
        """Check these copies while they still have each other, and free their room."""
        running = [member for member in members if member.is_there]
        for member in running:
            if member in self._started:
                self._finish(member)
        for member in running:
            self._drop(member)

    def _drop(self, member: Member) -> None:
        """Remove the copy and forget it, so that its guest can join again."""
        assert self._room is not None
        member.remove()
        self._room.release(member.sid)
        self._needs.forget(member.sid)
        del self._members[member.sid]

    def _finish(self, member: Member) -> None:
        self._started.remove(member)
        if member.is_there:
            side_by_side(self._observer, [member.by_itself(self._finishing(member))])

    def _finishing(self, member: Member) -> Steps[None]:
        others_booted = [end for sid, end in self._boot_ends.items() if sid != member.sid]
        if others_booted or member.lacks_a_service:
            member.require_room()
        group = self._needs.result(member, len(self._boot_ends))
        group = replace(group, leased_by=self._needs.leased_by(member), load=self._loads.get(member.sid))
        member.finish(group, alone_since=max(others_booted, default=0))
        yield from ()

    def _copies(self) -> Iterator[RestoredCopy]:
        return (member.copy for member in self._members.values() if member.is_there)
