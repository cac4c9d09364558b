"""Finds out which other guests a copy needs, and whether it waits for them or gives up.

A lucky order of starts would hide both. So no copy reaches another at first, and one that comes up needs nothing. One
that lacks a service gets only the guests that it has asked for, and only after its hold. It may then ask for more.

It first gets those that it asks for most often. If its services come back with these, it only looks the others up now
and then, and the pause between two such lookups isn't one of its waits.

A copy that needs a machine outside the cluster never works. But if it asks for that only once it has its guests, as
after a name lookup, we still see whether it waits for those.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Final, NamedTuple

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.handles.backup import neighbour
from pytest_pveha.handles.backup.closed_network import port_of
from pytest_pveha.handles.backup.neighbour import Heard, Request
from pytest_pveha.handles.guests.guest_devices import nics
from pytest_pveha.logbook.kinds import GroupBoot
from pytest_pveha.observe.concurrent_waits import Steps, side_by_side
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.address_owners import AddressOwners
from pytest_pveha.observe.site_facts.lease_servers import LeaseServers
from pytest_pveha.scenario.copy_groups.holds import longest_wait, staggered_starts
from pytest_pveha.scenario.copy_groups.member import Member

MOST_ROUNDS: Final = 16
"""Each round holds back or connects a layer of needs, such as a name server before a database, or restarts copies."""
_SAME_RHYTHM: Final = 1.5
"""Requests may be those of one service if their pauses differ by no more than this factor, and a second."""
_NEXT_TRY: Final = 60.0
"""Seconds beyond two of its pauses in which a copy that still tries does so."""
_RESUMES: Final = 120.0
"""Seconds beyond two of its pauses in which a copy may resume, before it also gets what it asks for less often."""
_SHORTEST_PAUSE: Final = 1.0
_BY_BOTH_PROTOCOLS: Final = frozenset({53, 88, 389, 464})
"""The ports on which one program serves both TCP and UDP: DNS, Kerberos, LDAP and kpasswd."""


class _Reaction(NamedTuple):
    """What a copy does about guests that come late. The fields are those of ``GroupBoot``."""

    gives_up: bool = False
    resumes: float = 0.0


@dataclass(slots=True)
class _Story:
    """What we have done for one copy, and what came of it. Moments are mono ns."""

    peers: dict[str, str] = field(default_factory=dict)
    """An address that it may reach → the guest that has it."""
    connected_at: int = 0
    followed_since: int = 0
    """When the present round began."""
    requests: Mapping[str, Request] = field(default_factory=dict)
    """What it had asked of each address when we last looked."""
    ports: Mapping[str, Collection[tuple[str, int]]] = field(default_factory=dict)
    """The protocols and ports of those requests."""
    withheld_ports: dict[str, Collection[tuple[str, int]]] = field(default_factory=dict)
    """Peer's address → the ports that the copy tried before we connected them."""
    asked_since: dict[str, int] = field(default_factory=dict)
    """When we first saw it ask for each address."""
    pause_before: dict[str, float] = field(default_factory=dict)
    """Its ``pause`` at each of those moments."""
    earlier_pause: float = 0.0
    """Its ``pause`` when it went on to its newest layer. Later ones, as for a spare name server, are no waits."""
    earlier_tries: int = 0
    """How often it had asked its peers when it was last connected or restarted."""
    retried: set[str] = field(default_factory=set)
    """The addresses of its peers for which it had asked again and again before it got them."""
    is_stuck: bool = False
    """Whether we have stopped waiting for its services in this round."""
    holds: list[float] = field(default_factory=list)
    """The seconds that it went without each layer of its needs."""
    was_restarted_since: bool = False
    restarted_at: int = 0
    """When we first restarted it because it lacked a service."""
    had_failed: bool = False
    """Whether one of its services had failed for good by then."""
    resumes: float = 0.0
    also_asked: Collection[str] = ()
    """The guests that it had asked for when it came up alone."""
    leased: Collection[str] = ()
    """The ports of its NICs that have taken a lease from us."""

    @property
    def tries(self) -> int:
        return sum(request.tries for address, request in self.requests.items() if address in self.peers)

    @property
    def pause(self) -> float:
        """The longest seconds between two tries of a service that waits for its peers."""
        addresses = self.retried or self.peers
        pauses = [request.pause for address, request in self.requests.items() if address in addresses]
        return max([self.earlier_pause, *pauses])


class Needs:
    """The needs of one group's copies.

    Args:
        members: the copies by their guests' ids. ``join`` adds to them.
        may_join: whether a guest's copy may run in the group.
        join: restores and boots the copies of these guests, as far as that is possible.
    """

    def __init__(
        self,
        observer: Observer,
        members: Mapping[str, Member],
        may_join: Callable[[str], bool],
        join: Callable[[Collection[str]], None],
    ) -> None:
        self._observer = observer
        self._clock = observer.site.clock
        self._members = members
        self._may_join = may_join
        self._join = join
        self._stories: dict[str, _Story] = {}
        self._room_may_come = False
        self._lease_servers = LeaseServers(observer)
        self._longest_waits: dict[tuple[str, frozenset[str]], float] = {}

    def may_be_helped(self, member: Member) -> bool:
        """Return whether a further connection or a restart may bring the copy's services back."""
        return bool(self._wishes(member)) or self._may_restart(member)

    def is_wanted(self, sid: str) -> bool:
        """Return whether the guest's copy needs others, or another copy has it or asks for it."""
        for asker, story in self._stories.items():
            if story.peers and sid in (asker, *story.peers.values()):
                return True
        return any(sid == member.sid or sid in self._wishes(member).values() for member in self._lacking())

    def with_peers(self, members: Iterable[Member]) -> list[Member]:
        """Return these copies, and all that they may reach, directly or through others."""
        found = list(members)
        for member in found:
            found += [need for need in dict.fromkeys(self._needs_of(member)) if need not in found]
        return found

    def awaits_room(self, member: Member) -> bool:
        """Return whether the copy lacks a service, and it or a peer has asked for a guest that didn't fit."""
        asked_for = self._asked_in_vain(member)
        return any(other.has_no_room for other in self._members.values() if other.sid in asked_for)

    def forget(self, sid: str) -> None:
        """Forget a copy that was removed, so that its guest can join again."""
        self._stories.pop(sid, None)

    def hold_those_that_ask(self, members: Iterable[Member]) -> None:
        """Hold the copies that have come up, but have asked for another guest. They may lack a service later."""
        held = []
        for member in members:
            if member.is_there and member.watch is not None and not member.lacks_a_service:
                asked = {sid for address in self._asked(member) for sid in self._having(address, member)}
                self._story(member).also_asked = asked
                if asked and member.watch.answer.verdict == "yes":
                    held.append(member)
        self._take(member.by_itself(member.compare_after_its_hold()) for member in held)

    def settle(self, *, room_may_come: bool = False) -> None:
        """Connect and restart the copies that lack a service, until all are back or nothing more can help.

        Args:
            room_may_come: those that await room get neither lookups nor a restart, which would hide how they wait.
        """
        self._room_may_come = room_may_come
        for _ in range(MOST_ROUNDS):
            if not (self._connect_wishes() or self._restart_who_gave_up()):
                break
        # the hold has hidden how long these boot by themselves
        waiting = [member for member in self._members.values() if self._has_waited(member) and not member.is_needed]
        self._boot_before_needs(waiting)
        self._take(member.by_itself(member.restart(lambda _: inf)) for member in waiting if member.is_there)

    def result(self, member: Member, copies: int) -> GroupBoot:
        """Return what the copy has shown, among so many that were started at once."""
        story = self._story(member)
        needs = set(story.peers.values())
        unmet = self._asked_in_vain(member)
        if not (needs or unmet or member.lacks_a_service):
            return GroupBoot(copies, also_asked=sorted(story.also_asked))
        also_asked: set[str] = set()
        for address, request in self._asked(member).items():
            if address in story.peers:
                for router in self._having(request.via, member):
                    (needs if router in self._observer.site.guests.sids else unmet).add(router)
            else:
                also_asked.update(self._having(address, member))
        gives_up, resumes = self._how_it_went_on(member) if member.lacks_a_service else self._how_it_came_back(member)
        return GroupBoot(
            copies,
            needs=sorted(needs),
            unmet=sorted(unmet - needs - {member.sid}),
            gives_up=gives_up,
            waited=round(min(story.holds, default=0.0), 1),
            resumes=round(resumes, 1),
            also_asked=sorted(also_asked - needs - unmet),
        )

    def leased_by(self, member: Member) -> list[str]:
        """Return the guests that give the copy's original its address, if the copy has taken one from us."""
        copy = member.copy
        leased = self._story(member).leased
        networks = [str(nic.link) for key, nic in nics(copy.saved).items() if port_of(copy.sid, key) in leased]
        sids: set[str] = set()
        for server in self._lease_servers.of(member.sid, networks) if networks else ():
            sids.update(self._having(server.address, member) or self._owners.of_mac(server.mac))
        return sorted(sids - {member.sid})

    def _how_it_came_back(self, member: Member) -> _Reaction:
        story = self._story(member)
        if story.restarted_at:
            return _Reaction(gives_up=True)
        if len(story.holds) > 1:  # we haven't seen how long it works between two needs
            return _Reaction(resumes=story.resumes + member.after_first_response)
        return _Reaction(resumes=story.resumes)

    def _how_it_went_on(self, member: Member) -> _Reaction:
        """Return what a copy that still lacks a service did once it had its guests; nothing if we can't tell.

        It waits for them if it then asked for all its other machines, and a restart has brought it no further.
        """
        story = self._story(member)
        unreached = self._asked(member).keys() - story.peers.keys()
        has_working_peers = not any(peer.lacks_a_service for peer in self.with_peers([member])[1:])
        if not (story.restarted_at and unreached and has_working_peers):
            return _Reaction()
        first_asked = [story.asked_since[address] for address in unreached]
        if min(first_asked) > story.restarted_at:
            return _Reaction(gives_up=True)
        if story.had_failed or min(first_asked) <= story.connected_at or max(first_asked) > story.restarted_at:
            return _Reaction()
        return _Reaction(resumes=max(_SHORTEST_PAUSE, *(story.pause_before[address] for address in unreached)))

    # --- services that the hold and a need's own boot haven't shown

    def _boot_before_needs(self, waiting: Iterable[Member]) -> None:
        """Boot these copies again, and then such needs, so that they meet the needs' services one by one.

        What follows a need's boot counts as resuming. A copy that doesn't come back has given up.
        """
        unshown = {member: needs for member in waiting if (needs := self._needs_with_unshown_ports(member))}
        pauses = staggered_starts(unshown, lambda member: min(member.first_boot_seconds, member.hold))
        last_start = max(pauses.values(), default=0.0)
        self._take(member.by_itself(member.boot_aside(pause, last_start - pause)) for member, pause in pauses.items())
        for member, needs in unshown.items():
            story = self._story(member)
            if not member.back_again_at:
                story.restarted_at = self._clock.now().mono
                continue
            for need in needs:
                assert member.watch is not None
                assert need.watch is not None
                later = member.watch.at - need.watch.at  # that includes the hold, so it is only a bound
                if need.back_again_at:
                    later = member.back_again_at - need.back_again_at
                story.resumes = max(story.resumes, later / SECOND + story.pause)

    def _needs_with_unshown_ports(self, member: Member) -> list[Member]:
        """Return the needed copies on which this one uses a port that we haven't withheld, or haven't timed."""
        story = self._story(member)
        self._asked(member)
        needs = []
        for address, sid in story.peers.items():
            need = self._members[sid]
            services = need.watch.services if need.is_there and need.watch else None
            if services is None or need.lacks_a_service:
                continue
            shown = set(story.withheld_ports[address])
            if not need.copy.offer.is_from_inside:
                timed = {("tcp", port) for port in services.ports}
                timed.update(("udp", port) for port in _BY_BOTH_PROTOCOLS.intersection(services.ports))
                shown &= timed
            if not shown.issuperset(story.ports.get(address, ())):
                needs.append(need)
        return needs

    # --- the two kinds of round

    def _connect_wishes(self) -> bool:
        """Give each copy its next guests once it was held long enough, and follow it. Return False if none has any."""
        while absent := self._absent():
            self._join(absent)
        wishes = {member: wished for member in self._lacking() if (wished := self._next_wishes(member))}
        for member, wished in wishes.items():
            if not self._hold_left(member, wished):
                self._connect(member, wished)
        if wishes:
            self._follow_again(wishes.keys())
        return bool(wishes)

    def _restart_who_gave_up(self) -> bool:
        """Restart the copies that have all they asked for, and still lack a service. Return False if there is none."""
        stuck = [member for member in self._lacking() if self._may_restart(member)]
        stuck = [member for member in stuck if not (self._room_may_come and self.awaits_room(member))]
        # one whose need has given up may only be waiting for that
        restarting = [member for member in stuck if set(stuck).isdisjoint(self._needs_of(member))] or stuck
        for member in restarting:
            story = self._story(member)
            story.was_restarted_since = True
            if not story.restarted_at:
                story.restarted_at = self._clock.now().mono
                story.had_failed = member.has_failed
            story.earlier_tries = story.tries
        if restarting:
            self._follow_again(restarting, restarting=True)
        return bool(restarting)

    def _connect(self, member: Member, wishes: Mapping[str, str]) -> None:
        story = self._story(member)
        site = self._observer.site
        story.holds.append(self._held_for(member, wishes))
        if all(story.asked_since[address] > story.connected_at for address in wishes):
            story.earlier_pause = max(story.pause_before[address] for address in wishes)
            story.retried.clear()
        story.peers |= wishes
        story.withheld_ports |= {address: story.ports.get(address, ()) for address in wishes}
        story.retried.update(address for address in wishes if story.requests[address].tries > 1)
        story.earlier_tries = story.tries
        story.connected_at = self._clock.now().mono
        story.was_restarted_since = False
        networks = {address: self._members[sid].copy.network for address, sid in story.peers.items()}
        peers = {address: network for address, network in networks.items() if network is not None}
        assert member.copy.network is not None
        neighbour.connect(site.nodes[member.copy.node], member.copy.network, peers, self._clock.deadline(READ))

    def _follow_again(self, helped: Collection[Member], *, restarting: bool = False) -> None:
        """Follow these copies, and those that lack a service and reach one of them. Nothing has changed for others."""
        reaching = [member for member in self._lacking() if not set(helped).isdisjoint(self.with_peers([member]))]
        for member in reaching:
            self._story(member).followed_since = self._clock.now().mono
            self._story(member).is_stuck = False
        self._take(
            member.by_itself(self._following(member, restarts=restarting and member in helped)) for member in reaching
        )
        for member in filter(self._has_waited, reaching):
            self._story(member).resumes = self._time_to_resume(member)

    def _following(self, member: Member, *, restarts: bool) -> Steps[None]:
        yield from (member.restart if restarts else member.follow)(self._until_help)
        self._story(member).is_stuck = member.lacks_a_service

    def _time_to_resume(self, member: Member) -> float:
        """Return the most seconds from its needs' return until its own. It may have tried again at a lucky moment."""
        story = self._story(member)
        assert member.watch is not None
        back = member.watch.at
        needs_back = [need.watch.at for need in self._needs_of(member) if need.watch and need.watch.at <= back]
        self._asked(member)  # its last pause has ended only now
        return (back - max([story.connected_at, *needs_back])) / SECOND + story.pause

    def _take(self, steps: Iterator[Steps[None]]) -> None:
        side_by_side(self._observer, steps)

    # --- how long a copy is left alone

    def _until_help(self, member: Member) -> float:
        """Return for how many seconds more we wait, before a copy that had its first hold gets guests or a restart."""
        story = self._story(member)
        if wishes := self._next_wishes(member):
            if self._members.keys() >= set(wishes.values()):
                return self._hold_left(member, wishes)
            # the others are restored during its hold, but nobody watches it meanwhile
            return self._hold_left(member, wishes, only_to_resume=True)
        is_in_vain = any(self._story(need).is_stuck for need in self.with_peers([member])[1:])
        if not (self._may_restart(member) or is_in_vain or member.lacks_what_is_not_enabled):
            return inf
        patience = member.hold
        if is_in_vain or story.tries == story.earlier_tries:
            patience = min(patience, 2 * story.pause + _NEXT_TRY)
        followed = (self._clock.now().mono - max(story.followed_since, member.started_at)) / SECOND
        return max(0.0, patience - followed)

    def _hold_left(self, member: Member, wishes: Mapping[str, str], *, only_to_resume: bool = False) -> float:
        """Return for how many seconds more the copy must do without these guests.

        Its first hold has lasted for its RTO. A later one lasts only as long as its needs can take. If it had asked
        for them before its last connection, it also gets the time to resume without them.
        """
        story = self._story(member)
        if not story.peers or member.has_failed:
            return 0.0
        hold = 0.0 if member.is_needed or only_to_resume else self._longest_wait(member, wishes.values())
        if all(story.asked_since[address] <= story.connected_at for address in wishes):
            boot = member.first_boot_seconds if story.was_restarted_since else 0.0
            hold = max(hold, boot + 2 * story.pause + _RESUMES)
        return max(0.0, min(hold, member.hold) - self._held_for(member, wishes))

    def _longest_wait(self, member: Member, wished: Iterable[str]) -> float:
        """Return how long its peers and these guests may take after a failover; ``inf`` if they need others too."""
        needs = [*self._needs_of(member), *(self._members[sid] for sid in wished)]
        if any(need.lacks_a_service or self._story(need).peers for need in needs):
            return inf
        boots = {need.sid: need.first_boot_seconds for need in needs}
        key = member.sid, frozenset(boots)
        if key not in self._longest_waits:
            self._longest_waits[key] = longest_wait(self._observer.outlook, member.sid, boots)
        return self._longest_waits[key]

    def _held_for(self, member: Member, wishes: Iterable[str]) -> float:
        """Return the seconds for which the copy has gone without these addresses, as the only ones that it lacks."""
        story = self._story(member)
        since = member.started_at
        if story.peers:
            since = max(since, story.connected_at, *(story.asked_since[address] for address in wishes))
        return (self._clock.now().mono - since) / SECOND

    # --- who asks for whom

    def _asked_in_vain(self, member: Member) -> set[str]:
        """Return the guests and addresses that a copy which lacks a service has asked for, or a peer that lacks one."""
        unmet: set[str] = set()
        if not member.lacks_a_service:
            return unmet
        for asker in self.with_peers([member]):
            if asker.lacks_a_service:
                for address in self._asked(asker).keys() - self._story(asker).peers.keys():
                    unmet.update(self._having(address, asker) or [address])
        return unmet

    def _story(self, member: Member) -> _Story:
        return self._stories.setdefault(member.sid, _Story())

    def _lacking(self) -> list[Member]:
        return [member for member in self._members.values() if member.lacks_a_service]

    def _needs_of(self, member: Member) -> list[Member]:
        return [self._members[sid] for sid in self._story(member).peers.values()]

    def _has_waited(self, member: Member) -> bool:
        is_back = member.is_there and not member.lacks_a_service
        return is_back and bool(self._story(member).peers) and not member.was_restarted

    def _may_restart(self, member: Member) -> bool:
        story = self._story(member)
        return bool(story.peers) and not story.was_restarted_since

    def _absent(self) -> set[str]:
        wished: set[str] = set()
        for member in self._lacking():
            wished.update(self._next_wishes(member).values())
        return wished - self._members.keys()

    def _wishes(self, member: Member) -> dict[str, str]:
        """Return address → guest for what the copy has asked for, hasn't got yet, and may still get."""
        wishes = {}
        for address in self._asked(member).keys() - self._story(member).peers.keys():
            if reachable := list(filter(self._can_be_reached, self._having(address, member))):
                wishes[address] = reachable[0]
        return wishes

    def _next_wishes(self, member: Member) -> dict[str, str]:
        """Return the wishes that its missing service most likely waits for: asked only once, or most often."""
        wishes = self._wishes(member)
        if member.has_failed and self._may_restart(member):  # a restart shows whether it needs more
            return {}
        requests = self._story(member).requests
        pauses = {address: requests[address].pause for address in wishes if requests[address].tries > 1}
        asked_once = {address: sid for address, sid in wishes.items() if address not in pauses}
        if member.has_failed and asked_once:  # a failed service doesn't ask again
            return asked_once
        awaited = [request.pause for address, request in requests.items() if self._awaits_room_for(address, member)]
        longest = _SAME_RHYTHM * min([*pauses.values(), *awaited], default=0.0) + 1
        return asked_once | {address: wishes[address] for address, pause in pauses.items() if pause <= longest}

    def _awaits_room_for(self, address: str, member: Member) -> bool:
        """Return whether the copy keeps asking for a guest that didn't fit, and may still."""
        if not self._room_may_come or self._story(member).requests[address].tries == 1:
            return False
        return any(self._members[sid].has_no_room for sid in self._having(address, member) if sid in self._members)

    def _can_be_reached(self, sid: str) -> bool:
        other = self._members.get(sid)
        return self._may_join(sid) if other is None else other.is_there and other.copy.has_neighbour

    def _asked(self, member: Member) -> Mapping[str, Request]:
        """Return what the copy has asked of each address, and keep that in its story."""
        story = self._story(member)
        heard = member.heard() if member.copy.has_neighbour else Heard()
        story.requests = heard.asked
        story.ports = heard.asked_ports
        story.leased = heard.leased
        story.asked_since = dict.fromkeys(story.requests, self._clock.now().mono) | story.asked_since
        story.pause_before = dict.fromkeys(story.requests, story.pause) | story.pause_before
        return story.requests

    def _having(self, address: str, asker: Member) -> list[str]:
        """Return the other guests that have the address. A VM without an agent may have told it only as a copy."""
        if not address:
            return []
        sids = self._owners.of(address, asker.copy.node)
        if not sids:
            mute = [other for other in self._members.values() if other.is_there and not other.copy.has_agent]
            sids = [other.sid for other in mute if other.copy.has_neighbour and address in other.heard().addresses]
        return [sid for sid in sids if sid != asker.sid]

    @cached_property
    def _owners(self) -> AddressOwners:
        copies = {member.copy.sid for member in self._members.values() if member.is_there}
        return AddressOwners(self._observer.site, copies)
