"""Conditions of the site: how to ask one, and the only way to wait for one."""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import wraps
from string import Formatter
from typing import Any

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import CantTell, NoProxmox, NotMet, NotThere, SiteError
from pytest_pveha.base.passes import no_pass
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.answer import Answer, Verdict, cant_tell, not_there, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms import durations
from pytest_pveha.terms.expectations import NOT_MET, never_met, not_met, not_seen
from pytest_pveha.terms.finding import Code, Premise, carrying, define
from pytest_pveha.terms.handle_arguments import takes_handles
from pytest_pveha.terms.signatures import signature

Progress = Callable[[Observer], Iterable[Hashable]]
"""Returns marks of how far some work has come, such as a task's id with the bytes that it has sent. A mark that a wait
hasn't seen before is progress."""

Limit = float | Callable[[Observer], float]
"""Seconds, or a function that returns them for the site."""

SELDOM = 5.0
"""Most seconds between two questions in a long wait: the sentinel sees the site at each question, and must not miss
harm for longer."""
SHARE = 50
"""A long wait asks after every fiftieth of the time waited so far: precise enough, and easy on a busy cluster."""
PROGRESS_POLLS = 4
"""How often a wait looks for progress within its time limit."""
LONGEST_PROGRESS_INTERVAL = 60.0
"""Most seconds between two looks for progress."""

_STATUS_PREFIX: dict[Verdict, str] = {
    "yes": "",
    "no": "waiting until: ",
    "cant_tell": "can't tell yet: ",
    "not_there": "",
}
"""What the terminal shows before the name of the condition, which says what is to become true."""


@dataclass(frozen=True, slots=True)
class Condition:
    """A question about the site. Its name reads well after "waiting for"."""

    name: str
    ask: Callable[[Observer], Answer]
    closely: bool = False
    """Whether a long wait asks as often as a short one, because the moment at which it comes true is measured."""
    code: Code = NOT_MET
    """The finding's code if the condition doesn't come true; see ``expectation``."""
    fields: Mapping[str, Any] = field(default_factory=dict)
    progress: Progress | None = None
    """The work that makes the condition come true. A wait then gives up only when that work has stalled."""
    limit: Limit | None = None
    """How long a test without ``within`` waits for the condition. None: for the RTO of ``guests``."""
    guests: Collection[Guest] | None = None
    """The guests whose recovery the condition awaits."""
    patient: bool = False
    """Whether the condition awaits a node's boot or shutdown, which no healing can hasten."""
    held_before: bool = False
    """Whether the condition awaits a return to normal, and so still holds while a move or shutdown has only begun."""


def expectation[**P](
    name: str, headline: str, remedy: str, *, disproves: Premise = Premise.TESTED
) -> Callable[[Callable[P, Condition]], Callable[P, Condition]]:
    """Decorate a function that returns a condition, so that the condition's failure has its own finding code.

    Headline and remedy may contain ``{within:duration}`` and the function's arguments. Nodes are written by name, and
    guests by id. The headline's first argument is the finding's subject, if that argument is one node or guest.
    """
    code = define(name, headline, remedy, ends_test=True, disproves=disproves)
    placeholders = _placeholders(headline) + _placeholders(remedy)

    def decorate(make_condition: Callable[P, Condition]) -> Callable[P, Condition]:
        parameters = signature(make_condition)

        @wraps(make_condition)
        def make_with_code(*args: P.args, **kwargs: P.kwargs) -> Condition:
            condition = make_condition(*args, **kwargs)
            call = parameters.bind(*args, **kwargs)
            call.apply_defaults()
            return replace(condition, code=code, fields=_finding_fields(placeholders, call.arguments))

        return of_handles(make_with_code)

    return decorate


def of_handles[**P](make_condition: Callable[P, Condition]) -> Callable[P, Condition]:
    """Decorate a condition so that it takes guests, nodes and OSDs in any form.

    If it gets several where it expects one, it must hold for each of them.
    """

    def all_hold(conditions: list[Condition]) -> Condition:
        name = " and ".join(condition.name for condition in conditions)
        return each_of(conditions, lambda condition: condition, name)

    return takes_handles(make_condition, all_hold)


def _placeholders(template: str) -> list[str]:
    """Return the names of the fields in a format string."""
    return [name for _literal, name, _format, _conversion in Formatter().parse(template) if name]


def _finding_fields(placeholders: Iterable[str], arguments: Mapping[str, object]) -> dict[str, object]:
    """Return the arguments that the placeholders name. Add ``subject``: the first value, if that is a single name."""
    fields = {name: _field_value(arguments[name]) for name in placeholders if name in arguments}
    subject = next(iter(fields.values()), "")
    if isinstance(subject, list) and len(subject) == 1:
        subject = subject[0]
    fields["subject"] = subject if isinstance(subject, str) else ""
    return fields


def _field_value(argument: object) -> object:
    """Convert an argument for JSON: a guest to its id, another handle to its name, and a collection to a list."""
    if argument is None or isinstance(argument, str | int | float):
        return argument
    if isinstance(argument, frozenset | set):
        argument = sorted(argument)
    if isinstance(argument, Iterable):
        return [_field_value(member) for member in argument]
    return getattr(argument, "sid", None) or getattr(argument, "name", None) or str(argument)


@dataclass(frozen=True, slots=True)
class Met:
    """A condition that came true after ``low``, when it was last seen not to hold, and by ``high`` (mono ns)."""

    saw: str
    low: int
    high: int


def ask[T](question: Callable[[T], Answer], of: T) -> Answer:
    """Return ``question(of)``. A failed request gives "can't tell", and a site without Proxmox VE "not there".

    Args:
        of: an observer for a condition or readiness check; the facts of a finished test for an audit.
    """
    try:
        return question(of)
    except NoProxmox:
        return not_there()
    except SiteError as error:
        return cant_tell(str(error))


def each_of[T](members: Iterable[T], of: Callable[[T], Condition], name: str) -> Condition:
    """The condition holds for every member. A member for which it held once is not asked again.

    Args:
        of: returns one member's condition.
    """
    conditions = [of(member) for member in members]
    settled: list[Answer] = []

    def ask_all(observer: Observer) -> Answer:
        """Return the first answer that is "no" or "can't tell"; otherwise the first "not there"; otherwise "yes"."""
        unsettled = conditions[len(settled) :]
        for condition in unsettled:
            answer = ask(condition.ask, observer)
            if answer.verdict not in ("yes", "not_there"):
                return answer
            settled.append(answer)
        for answer in settled:
            if answer.verdict == "not_there":
                return answer
        return yes("; ".join(answer.saw for answer in settled) or "there is none")

    guests: list[Guest] = []
    for condition in conditions:
        guests.extend(condition.guests or ())
    return Condition(
        name,
        ask_all,
        closely=any(condition.closely for condition in conditions),
        progress=_combined_progress(conditions),
        limit=_longest_limit(conditions),
        guests=guests or None,
        patient=any(condition.patient for condition in conditions),
        held_before=any(condition.held_before for condition in conditions),
    )


def _combined_progress(conditions: Iterable[Condition]) -> Progress | None:
    """Return a function that collects the progress marks of all conditions; None if no condition reports progress."""
    sources: list[Progress] = []
    for condition in conditions:
        if condition.progress and condition.progress not in sources:
            sources.append(condition.progress)
    if not sources:
        return None

    def all_marks(observer: Observer) -> list[Hashable]:
        marks: list[Hashable] = []
        for source in sources:
            marks.extend(source(observer))
        return marks

    return all_marks


def _longest_limit(conditions: Iterable[Condition]) -> Limit | None:
    """Return a function that computes the longest of the conditions' time limits; None if a condition has no limit."""
    limits = []
    for condition in conditions:
        if condition.limit is None:
            return None
        limits.append(condition.limit)

    def longest(observer: Observer) -> float:
        return max((limit(observer) if callable(limit) else limit for limit in limits), default=0.0)

    return longest


def wait_until(
    condition: Condition,
    within: float,
    observer: Observer,
    *,
    every: float = 1.0,
    share: float = SHARE,
    seldom: float = SELDOM,
    give_up: Callable[[Condition], Answer | None] = lambda condition: None,
) -> Met:
    """Poll the condition until it holds, and return the bounds of the moment at which it came true.

    Args:
        within: seconds to wait. If the condition has ``progress``, the time restarts whenever the work advances.
        every: seconds between two polls, on an even schedule.
        share: a long wait pauses for the time waited so far divided by ``share``, unless ``condition.closely`` is set.
        seldom: the longest pause in seconds.
        give_up: may end the wait early during a fault, by returning the reason. A "no" lets the condition fail.

    Raises:
        NotMet: the condition didn't hold at the deadline, or can never come true.
        CantTell: nothing usable was observed at the deadline.
        NotThere: at once, if the condition is about a part that the site doesn't have.
    """

    clock = observer.site.clock
    with no_pass(), observer.waiting():  # every poll must reach the site, so no_pass turns the read cache off
        wait = Wait(condition, within, observer)
        next_poll = wait.begin
        while (met := wait.poll()) is None:
            if not condition.closely:  # also poll the cluster, unless this wait measures a moment
                observer.keep_looking()
            reason = give_up(condition)
            if reason is not None:
                seconds_since_fault = round((wait.answered_at - observer.incident.broken_at) / SECOND)
                raise _given_up_error(condition, seconds_since_fault, wait.answer, reason)

            pause = every if condition.closely else wait.pause(every, share, seldom)
            next_poll = max(next_poll + round(pause * SECOND), wait.answered_at)
            clock.sleep_until(min(next_poll, wait.deadline))
        return met


def keep_trying[T](name: str, act: Callable[[], T], within: float, observer: Observer, *, every: float = 1.0) -> T:
    """Return the result of the first call of ``act`` without a SiteError. Raises one after ``within`` seconds."""
    results: list[T] = []

    def ask(_: Observer) -> Answer:
        results.append(act())
        return yes("done")

    try:
        wait_until(Condition(name, ask), within, observer, every=every)
    except CantTell as error:
        raise SiteError(error.last_seen) from error
    return results[0]


class Wait:
    """One wait for a condition, which may go ``within`` seconds without progress. Its moments are mono ns."""

    def __init__(self, condition: Condition, within: float, observer: Observer) -> None:
        self._condition = condition
        self._within = within
        self._observer = observer
        self.begin = self.answered_at = self._last_seen_false = observer.site.clock.now().mono
        self.deadline = self.begin + round(within * SECOND)
        self.answer = cant_tell("it wasn't asked")
        progress_interval = min(within / PROGRESS_POLLS, LONGEST_PROGRESS_INTERVAL)
        self._work = Work(condition.progress, observer, every=progress_interval, begin=self.begin)

    def poll(self) -> Met | None:
        """Ask once, and return when the condition came true; None if it may still. Raises as ``wait_until`` does."""
        condition = self._condition
        within = self._within
        clock = self._observer.site.clock
        asked_at = clock.now().mono
        self.answer = answer = ask(condition.ask, self._observer)
        self.answered_at = now = clock.now().mono
        self._observer.tell(f"{_STATUS_PREFIX[answer.verdict]}{condition.name}", answer.saw)
        if answer.verdict == "yes":
            earliest, latest = answer.bounds or (self._last_seen_false, now)
            return Met(answer.saw, earliest, latest)
        if answer.verdict == "no":
            self._last_seen_false = asked_at
        if answer.final and answer.verdict == "cant_tell":
            raise _timeout_error(condition, round((now - self.begin) / SECOND), answer)
        _raise_if_hopeless(condition, within, answer)

        if self._work.has_advanced(now, last_chance=now >= self.deadline):
            self.deadline = now + round(within * SECOND)
        if now < self.deadline:
            return None
        if self._work.advanced == self.begin:  # no progress has ever extended the deadline
            raise _timeout_error(condition, within, answer)
        stalled = replace(answer, saw=f"{answer.saw}; no progress for {durations.limit(within)}")
        raise _timeout_error(condition, round((self.deadline - self.begin) / SECOND), stalled)

    def pause(self, every: float = 1.0, share: float = SHARE, seldom: float = SELDOM) -> float:
        """Return the seconds until the next poll; ``wait_until`` explains the arguments."""
        return max(every, min(seldom, (self.answered_at - self.begin) / SECOND / share))


def _raise_if_hopeless(condition: Condition, within: float, answer: Answer) -> None:
    """Raise NotThere or NotMet if the answer shows that waiting can't make the condition true."""
    if answer.verdict == "not_there":
        raise NotThere(condition.name, within, answer.saw)
    if answer.final:
        finding = never_met(condition.code, condition.name, within, answer.saw, **condition.fields)
        raise carrying(NotMet(finding.text, answer.saw), finding)


def _given_up_error(condition: Condition, waited: float, answer: Answer, reason: Answer) -> NotMet | CantTell:
    """Return the error of a wait that ended early: NotMet only if both the last answer and the reason are "no"."""
    verdict = answer.verdict if reason.verdict == "no" else reason.verdict
    return _timeout_error(condition, waited, replace(answer, verdict=verdict, saw=f"{answer.saw}; {reason.saw}"))


def _timeout_error(condition: Condition, waited: float, answer: Answer) -> NotMet | CantTell:
    """Return the error of a wait that ended after ``waited`` seconds: NotMet after a "no", otherwise CantTell."""
    if answer.verdict == "no":
        missed = not_met(condition.code, condition.name, waited, answer.saw, **condition.fields, **answer.fields)
        message = f"{condition.name}: not within {waited:g} s; last seen: {answer.saw}"
        return carrying(NotMet(message, answer.saw), missed)
    unseen = not_seen(condition.code, condition.name, waited, answer.saw)
    return carrying(CantTell(condition.name, waited, answer.saw), *answer.findings or [unseen])


class Work:
    """Follows the progress of the work that a wait depends on."""

    def __init__(self, progress: Progress | None, observer: Observer, every: float, begin: int) -> None:
        self._progress = progress
        self._observer = observer
        self._interval = round(every * SECOND)
        self._last_poll = begin
        self.advanced = begin
        """When the last new mark was seen (mono ns)."""
        self._seen_marks: set[Hashable] = set()
        """The progress marks so far, such as counts of bytes sent. Only a new one is progress."""

    def has_advanced(self, now: int, *, last_chance: bool = False) -> bool:
        """Return whether the work reports a progress mark, such as a count of bytes sent, that we haven't seen yet.

        Polls only once per interval, unless this is the ``last_chance`` before a timeout. A failed poll is no progress.
        """
        if self._progress is None:
            return False
        if now - self._last_poll < self._interval and not last_chance:
            return False
        self._last_poll = now
        try:
            new_marks = set(self._progress(self._observer)) - self._seen_marks
        except SiteError:
            return False
        if not new_marks:
            return False

        if self._seen_marks:  # at the first poll every mark is new, which is no reason to prolong a fault
            self._observer.advanced = now
        self._seen_marks |= new_marks
        self.advanced = now
        return True
