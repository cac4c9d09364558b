"""Follows the boots of one copy in a group. Its moments are mono ns."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Final

from pytest_pveha.base.clock import READ, SECOND
from pytest_pveha.base.errors import CantTell, NoEffect, NotMet, PreflightRefused, SiteError, UnsafeTarget
from pytest_pveha.faults.backup_restore import Choice
from pytest_pveha.faults.safety.objections.backups import NO_MEMORY
from pytest_pveha.handles.backup.isolation import configured_memory
from pytest_pveha.handles.backup.neighbour import Heard
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.logbook.kinds import BootLine, GroupBoot
from pytest_pveha.observe import copies
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.boot_watch import BootWatch
from pytest_pveha.observe.concurrent_waits import Steps
from pytest_pveha.observe.condition import Condition, Met
from pytest_pveha.observe.copies import RestoredCopy
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness.booted_copies import boot_ends, has_booted, watch_of
from pytest_pveha.readiness.check import Check
from pytest_pveha.readiness.copies import apart, lacking_disks, same_content, untouched
from pytest_pveha.readiness.inside_copies import application
from pytest_pveha.scenario.copy_groups.one_copy import OneCopy, Waiting
from pytest_pveha.scenario.scenario import Scenario
from pytest_pveha.terms.finding import carrying
from pytest_pveha.terms.refusals import SITE_CHANGING, refusal
from pytest_pveha.terms.sizes import gib

_OWN_ERRORS: Final = (NotMet, CantTell, NoEffect, PreflightRefused, SiteError, UnsafeTarget)
"""These end only the copy that they concern."""
_STOPS: Final = 10.0
"""Seconds for which we wait until a checked copy has stopped."""
_NEEDED_HOLD: Final = 120.0
"""The hold of a copy that only others need. Nobody asks how long it waits, but it may only be slow."""
_STALLED: Final = 30.0
"""Seconds without a further service after which we expect that a copy waits for another."""
_AFTER_A_HOLD: Final = 120.0
"""Seconds in which a held copy usually resumes, and boots once more."""

type UntilHelp = Callable[[Member], float]
"""Returns for how many seconds a copy that lacks a service should still be left alone; ``inf`` if nothing can help."""


@dataclass(slots=True)
class _Start:
    """One start of the copy."""

    began: int
    responded: int
    booted: int = 0
    """When its system had finished, if that was seen before we connected it."""

    def slower_than(self, other: _Start, other_ended: int, alone_since: int) -> int:
        """Return how much longer this start's boot would have taken than the other one, which has ended.

        Without systemd, we only see how much later the first response came. We then slow the whole boot by that
        factor, but only while other copies were booting (until ``alone_since``).
        """
        first_response = other.responded - other.began
        delays = [0, (self.responded - self.began) - first_response]
        if self.booted and other.booted:
            delays.append((self.booted - self.began) - (other.booted - other.began))
        elif first_response > 0:
            in_proportion = max(delays) * (other_ended - other.began) // first_response
            delays.append(min(in_proportion, alone_since - self.began))
        return max(delays)


class Member(OneCopy):
    """A copy whose boot is timed among others.

    Args:
        hold: the seconds for which it must do without a guest that it needs.
        is_needed: it is there only for other copies, and no test judges it.
    """

    def __init__(self, run: Scenario, guest: Guest, hold: float, *, is_needed: bool = False) -> None:
        super().__init__(run, guest, self.require_room)
        self.is_needed = is_needed
        self.hold = hold
        self.error: BaseException | None = None
        """What has ended it early."""
        self.watch: BootWatch | None = None
        """The newest; None if its boot isn't followed."""
        self.first_wait_ended = 0
        self.back_again_at = 0
        """When its services were back in ``boot_aside``; 0 if they weren't."""
        self._queued = self._first_ports_at = 0
        self._starts: list[_Start] = []

    @property
    def lacks_a_service(self) -> bool:
        watch = self.watch
        return self.is_there and watch is not None and watch.was_seen and watch.answer.verdict == "no"

    @property
    def has_failed(self) -> bool:
        """Whether it lacks a service that no waiting brings back, such as a failed unit."""
        return self.lacks_a_service and self.watch is not None and self.watch.answer.final

    @property
    def lacks_what_is_not_enabled(self) -> bool:
        services = self.watch.services if self.watch else None
        return services is not None and bool(services.not_enabled)

    @property
    def has_no_room(self) -> bool:
        """Whether it should have joined, and didn't fit."""
        return self.is_needed and not (self.is_there or self.error)

    @property
    def started_at(self) -> int:
        return self._starts[-1].began

    @property
    def first_boot(self) -> tuple[int, int]:
        """When it began to run, and when it had come as far as it could alone."""
        first = self._starts[0]
        return first.began, max(first.responded, first.booted, self._first_ports_at)

    @property
    def first_boot_seconds(self) -> float:
        began, ended = self.first_boot
        return (ended - began) / SECOND

    @property
    def was_restarted(self) -> bool:
        return len(self._starts) > 1

    @property
    def after_first_response(self) -> float:
        """The seconds of its newest boot that came after its system's first response."""
        assert self.watch is not None
        return max(0, self.watch.at - self._starts[-1].responded) / SECOND

    def heard(self) -> Heard:
        return copies.heard_from(self._observer, self.copy, self.copy.offer.ports)

    # --- steps

    def by_itself(self, steps: Steps[None]) -> Steps[None]:
        """Take the steps. If they fail, keep the error and remove this copy, so that the others go on."""
        try:
            yield from steps
        except _OWN_ERRORS as error:
            if self._run.is_dirty:
                raise
            self.error = error
            self.remove()

    def restore(self, choice: Choice, beside: Iterable[RestoredCopy]) -> Steps[None]:
        self.begin_restore(choice, beside, connected=self._run.site.may_connect_copies, is_needed=self.is_needed)
        yield from self.end_restore(self._expect)

    def start_only(self) -> Steps[None]:
        """Start a copy that only loads the node, and wait for its first response."""
        yield from self._start(self.wait_for)

    def boot(self, may_be_helped: Callable[[Member], bool]) -> Steps[None]:
        """Start the copy for the first time, and follow its boot."""
        self._queued = self._clock.now().mono - self.restored_at
        yield from self._start(partial(self._expect, excuse=self._lack_of_memory()))
        self._check(apart(self.copy))
        if not copies.differences(self._observer, self.copy):
            hold = self._clock.deadline(min(self.hold, _NEEDED_HOLD) if self.is_needed else self.hold)

            def until_help(_: Member) -> float:
                if not hold.expired():
                    return hold.remaining()
                return 0.0 if self.lacks_what_is_not_enabled or may_be_helped(self) else inf

            yield from self.follow(until_help)
        self.first_wait_ended = self.watch.at if self.watch and self.watch.has_ended else self._clock.now().mono
        if self.watch and self.watch.services and self.watch.services.ports:
            self._first_ports_at = self.first_wait_ended

    def keep_running(self, seconds: float) -> Steps[None]:
        """Wait until the copy has run for so many seconds, or for its hold if that is shorter."""
        has_run = (self._clock.now().mono - self.started_at) / SECOND
        left = min(seconds, self.hold, self.copy.patience) - has_run
        yield from self._pause(left, f"we watch whom the copy of {self.sid} asks for")

    def _pause(self, seconds: float, why: str) -> Steps[None]:
        if seconds <= 0:
            return
        end = self._clock.deadline(seconds)

        def ask(_: Observer) -> Answer:
            return yes("it has") if end.expired() else no(why)

        with self._telling_its_end():
            self._expect_end(seconds)
            limit = seconds + self.copy.patience
            yield from self.wait_for(Condition(f"the copy of {self.sid} has waited long enough", ask, limit=limit))

    def compare_after_its_hold(self) -> Steps[None]:
        """Compare the copy's services again after its hold, because one may fail only when its connection times out."""
        watch = self.watch
        held = (self._clock.now().mono - self.started_at) / SECOND
        assert watch is not None
        hold = self._clock.deadline(max(0.0, min(self.hold, self.copy.patience) - held))

        def ask(_: Observer) -> Answer:
            if not hold.expired():
                return no(f"the copy of {self.sid} does without the guests that it asks for")
            answer = watch.look()
            return answer if answer.verdict == "cant_tell" else yes(answer.saw)

        limit = self.hold + self.copy.patience
        with self._telling_its_end(), suppress(NotMet, CantTell):  # the watch says how it ended
            self._expect_end(hold.remaining())
            yield from self.wait_for(Condition(f"the copy of {self.sid} keeps its services", ask, limit=limit))

    def restart(self, until_help: UntilHelp, pause: float = 0.0, longer: float = 0.0) -> Steps[None]:
        """Stop the copy, start it after that pause, and follow its boot. A failure says nothing against its backup."""
        self._run.site.copies.stop(self.copy.sid, self.copy.node, self._clock.deadline(READ))
        try:
            yield copies.stopped(self.copy)
            yield from self._pause(pause, f"the copy of {self.sid} lets the guests that need it start first")
            copies.keep_apart(self._observer, self.copy)
            yield from self._start(self.wait_for)
        except NotMet as error:
            raise CantTell(f"the copy of {self.sid} boots a second time", 0.0, error.last_seen) from None
        yield from self.follow(until_help, longer)

    def boot_aside(self, pause: float, needs_later: float) -> Steps[None]:
        """Restart the copy after that pause, only to see when it is back. Its earlier boot stays the one that counts.

        Args:
            needs_later: the most seconds by which the copies that it needs start later.
        """
        watch = self.watch
        starts = len(self._starts)
        self.back_again_at = 0
        yield from self.restart(lambda _: inf, pause, needs_later)
        if self.watch is not None and self.watch.answer.verdict == "yes":
            self.back_again_at = self.watch.at
        self.watch = watch
        del self._starts[starts:]

    def stop(self) -> Steps[None]:
        """Stop the checked copy if it still has our tag. If that fails, its removal tries again."""
        copy = self.copy
        with suppress(SiteError, NotMet, CantTell):
            if copies.has_tag(copies.settings_of(self._observer, copy), copy.tag):
                self._run.site.copies.stop(copy.sid, copy.node, self._clock.deadline(READ))
                yield replace(copies.stopped(copy), limit=_STOPS)

    def follow(self, until_help: UntilHelp, longer: float = 0.0) -> Steps[None]:
        """Wait until its services are back, or until it is time to help it. ``longer`` adds to our patience."""
        is_new_boot = not self._starts[-1].booted and (self.watch is None or self.watch.at < self.started_at)
        watch = self.watch = watch_of(self._observer, self.copy)
        limit = self.copy.patience + longer
        patience = self._clock.deadline(limit)

        def ask(_: Observer) -> Answer:
            answer = watch.look()
            if not self.lacks_a_service:
                return answer
            left_alone = until_help(self)
            if self._clock.now().mono - watch.at >= _STALLED * SECOND:
                self._expect_end(min(left_alone + _AFTER_A_HOLD, patience.remaining()))
            return answer if left_alone else yes(answer.saw)

        with self._telling_its_end(), suppress(NotMet, CantTell):  # the watch says how it ended
            yield from self.wait_for(Condition(f"the copy of {self.sid} has booted", ask, limit=limit))
        if is_new_boot:
            self._starts[-1].booted = watch.booted_at

    def finish(self, group: GroupBoot, alone_since: int) -> None:
        """Record the boot, and check what is inside the copy."""
        copy = self.copy
        if self.watch is None:
            self._check(boot_ends(copy))  # it says at once which settings the copy lacks
        else:
            # a firewall may have hidden its boot, but not what it has asked for
            untimed = BootLine(self.sid, of_copy=True, at=self.watch.at, afterwards=True)
            line = self.watch.line(self.sid, of_copy=True) or untimed
            group = replace(group, had_less_memory=bool(copy.less_memory))
            queued = self._queued if alone_since or self.waited_for_ports else 0
            line = replace(line, group=group, queued=queued, alone_since=alone_since)
            replace(line, held_back=self._held_back(line.at, alone_since)).write_to(self._observer.write)
            self._check(has_booted(copy, self.watch))
        for check in (same_content(copy), *lacking_disks(copy), *application(copy), untouched(copy)):
            self._check(check)

    def _expect_end(self, seconds: float) -> None:
        self._observer.expected_ends[self.sid] = self._clock.now().mono + round(seconds * SECOND)

    @contextmanager
    def _telling_its_end(self) -> Iterator[None]:
        """Let what ``_expect_end`` has told the screen last no longer than the block."""
        try:
            yield
        finally:
            self._observer.expected_ends.pop(self.sid, None)

    def _held_back(self, end: int, alone_since: int) -> int:
        """Return how much of the time since its first start wasn't its own boot.

        Its last start had all that it needs, but not the load of the whole group. So that delay is added.
        """
        first = self._starts[0]
        last = self._starts[-1]
        own_boot = end - last.began + first.slower_than(last, end, alone_since)
        return max(0, end - first.began - own_boot)

    def _start(self, waiting: Waiting) -> Steps[None]:
        running = yield from self.start(waiting)
        responding = yield from waiting(copies.answers_inside(self.copy))
        self._starts.append(_Start(running.low, responding.high))

    def _check(self, check: Check) -> None:
        if not self.is_needed:
            with self._run.only_for(self.sid):
                self._run.check(check)

    def _expect(self, condition: Condition, excuse: PreflightRefused | None = None) -> Steps[Met]:
        return self.wait_for(condition) if self.is_needed else self.expect(condition, excuse)

    def _lack_of_memory(self) -> PreflightRefused | None:
        """Return the refusal to raise if the copy doesn't boot; None if it has all its memory."""
        copy = self.copy
        whole = configured_memory(self.copy.saved)
        if not copy.less_memory:
            return None
        figures = f"the copy didn't come up with {gib(copy.less_memory)}, and its original has {gib(whole)}"
        why = NO_MEMORY(self.sid, figures, node=copy.node, needs=whole)
        return carrying(PreflightRefused(why.text), why)

    def require_room(self) -> None:
        """Raise PreflightRefused if the copy was stopped because production needed its memory."""
        with suppress(SiteError):
            if self.restored_at and self.copy.has_neighbour and self.heard().gave_way:
                why = f"the copy of {self.sid} was stopped, because production needed the memory of {self.copy.node}"
                raise refusal(SITE_CHANGING, why)
