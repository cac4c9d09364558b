"""Conditions of the site: how to ask one, and the only way to wait for one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import wraps
from inspect import signature
from string import Formatter
from typing import Any, ParamSpec, TypeVar

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import CantTell, NoProxmox, NotMet, NotThere, SiteError
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.observe.answer import Answer, Verdict, cant_tell, not_there, yes
from pytest_pveha.observe.observer import Observer
from pytest_pveha.passes import no_pass
from pytest_pveha.terms import durations
from pytest_pveha.terms.expectations import NOT_MET, never_met, not_met, not_seen
from pytest_pveha.terms.finding import Code, Premise, carrying, define

T = TypeVar("T")
P = ParamSpec("P")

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
LOOKS = 4
"""How often a wait looks for progress within its time limit."""
RARELY = 60.0
"""Most seconds between two looks for progress."""

_SO_FAR: dict[Verdict, str] = {"yes": "", "no": "waiting until: ", "cant_tell": "can't tell yet: ", "not_there": ""}
"""What the terminal shows before the name of the condition, which says what is to become true."""


@dataclass(frozen=True, slots=True)
class Condition:
    """A question about the site. Its name reads well after "waiting for"."""

    name: str
    ask: Callable[[Observer], Answer]
    closely: bool = False
    """Whether a long wait asks as often as a short one, because the moment at which it comes true is measured."""
    code: Code = NOT_MET
    """What a test finds if it doesn't come true; see ``expectation``."""
    fields: Mapping[str, Any] = field(default_factory=dict)
    progress: Progress | None = None
    """The work that makes it come true. A wait then gives up only when that work has stalled."""
    limit: Limit | None = None
    """How long a test waits for it, unless it says ``within``. None: for the RTO of ``guests``."""
    guests: Collection[Guest] | None = None
    """The guests whose recovery it is about."""
    patient: bool = False
    """Whether it waits for a node's boot or shutdown, which no healing can hasten."""


def expectation(
    name: str, headline: str, remedy: str, *, disproves: Premise = Premise.TESTED
) -> Callable[[Callable[P, Condition]], Callable[P, Condition]]:
    """Give the conditions that the function returns a code of their own.

    Headline and remedy may name ``{within:duration}`` and the function's arguments. Nodes and guests are written by
    name and id. The first argument that the headline names is the finding's subject, if it is one of them.
    """
    code = define(name, headline, remedy, ends_test=True, disproves=disproves)
    named = [key for text in (headline, remedy) for _, key, _, _ in Formatter().parse(text) if key]

    def decorate(make: Callable[P, Condition]) -> Callable[P, Condition]:
        parameters = signature(make)

        @wraps(make)
        def coded(*args: P.args, **kwargs: P.kwargs) -> Condition:
            made = make(*args, **kwargs)
            given = parameters.bind(*args, **kwargs)
            given.apply_defaults()
            fields = {key: _plain(given.arguments[key]) for key in named if key in given.arguments}
            first = next(iter(fields.values()), "")
            subject = first[0] if isinstance(first, list) and len(first) == 1 else first
            fields["subject"] = subject if isinstance(subject, str) else ""
            return replace(made, code=code, fields=fields)

        return coded

    return decorate


def _plain(thing: object) -> object:
    """Return a guest's id, another handle's name, or a list of those."""
    if thing is None or isinstance(thing, str | int | float):
        return thing
    if isinstance(thing, Iterable):
        return [_plain(member) for member in (sorted(thing) if isinstance(thing, frozenset | set) else thing)]
    return getattr(thing, "sid", None) or getattr(thing, "name", None) or str(thing)


@dataclass(frozen=True, slots=True)
class Met:
    """A condition that came true after ``low``, when it was last seen not to hold, and by ``high`` (mono ns)."""

    saw: str
    low: int
    high: int


def ask(question: Callable[[T], Answer], of: T) -> Answer:
    """Return the answer now. A site that does not answer gives "can't tell".

    Conditions and readiness checks are asked of an observer, audits of a scene.
    """
    try:
        return question(of)
    except NoProxmox:
        return not_there()
    except SiteError as error:
        return cant_tell(str(error))


def each_of(members: Iterable[T], of: Callable[[T], Condition], name: str) -> Condition:
    """The condition holds for every member. A member for which it held once is not asked again."""
    conditions = [of(member) for member in members]
    met: dict[int, Answer] = {}

    def ask_all(observer: Observer) -> Answer:
        for index, condition in enumerate(conditions):
            if index in met:
                continue
            answer = ask(condition.ask, observer)
            if answer.verdict not in ("yes", "not_there"):
                return answer
            met[index] = answer
        if absent := [answer for answer in met.values() if answer.verdict == "not_there"]:
            return absent[0]
        return yes("; ".join(answer.saw for answer in met.values()) or "there is none")

    works = dict.fromkeys(condition.progress for condition in conditions if condition.progress)
    limits = [condition.limit for condition in conditions if condition.limit is not None]

    def longest(observer: Observer) -> float:
        return max((one(observer) if callable(one) else one for one in limits), default=0.0)

    return Condition(
        name,
        ask_all,
        closely=any(condition.closely for condition in conditions),
        progress=(lambda observer: [mark for work in works for mark in work(observer)]) if works else None,
        limit=longest if len(limits) == len(conditions) else None,
        guests=[guest for condition in conditions for guest in condition.guests or ()] or None,
        patient=any(condition.patient for condition in conditions),
    )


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
    """Return when the condition was seen to hold.

    Args:
        within: seconds to wait. If the condition has `progress`, they count from the last look that saw some.
        every: seconds between two questions, on an even schedule.
        share: a long wait asks after this part of the time waited so far, unless the condition is watched closely.
        seldom: most seconds between two questions in a long wait.
        give_up: may end the wait early during a fault, by returning why: with "no" if the condition has failed then.

    Raises:
        NotMet: the condition did not hold at the deadline, or its answer is final.
        CantTell: nothing usable was seen at the deadline.
        NotThere: at once, if the condition is about something that the site does not have.
    """
    begin = observer.site.clock.now().mono
    seldom = every if condition.closely else seldom
    with no_pass(), observer.waiting():
        return _wait_until(
            condition, within, observer, lambda waited: max(every, min(seldom, waited / share)), begin, give_up
        )


def _wait_until(
    condition: Condition,
    within: float,
    observer: Observer,
    pause: Callable[[float], float],
    begin: int,
    give_up: Callable[[Condition], Answer | None],
) -> Met:
    clock = observer.site.clock
    end = begin + round(within * SECOND)
    low = due = begin
    work = Work(condition.progress, observer, every=min(within / LOOKS, RARELY), begin=begin)
    while True:
        asked = clock.now().mono
        answer = ask(condition.ask, observer)
        answered = clock.now().mono
        observer.tell(f"{_SO_FAR[answer.verdict]}{condition.name}", answer.saw)
        if answer.verdict == "yes":
            return Met(answer.saw, *(answer.bounds or (low, answered)))
        if answer.verdict == "not_there":
            raise NotThere(condition.name, within, answer.saw)
        if answer.verdict == "no":
            low = asked
        if answer.final:
            finding = never_met(condition.code, condition.name, within, answer.saw, **condition.fields)
            raise carrying(NotMet(finding.text, answer.saw), finding)
        if work.has_advanced(answered, last_chance=answered >= end):
            end = answered + round(within * SECOND)
        if answered >= end:
            break
        if not condition.closely:
            observer.keep_looking()
        waited = (answered - begin) / SECOND
        if why := give_up(condition):
            verdict = answer.verdict if why.verdict == "no" else why.verdict
            broken = round((answered - observer.incident.broken_at) / SECOND)
            raise _ended(condition, broken, replace(answer, verdict=verdict, saw=f"{answer.saw}; {why.saw}"))
        due = max(due + round(pause(waited) * SECOND), answered)
        clock.sleep_until(min(due, max(end, answered)))
    if work.advanced == begin:
        raise _ended(condition, within, answer)
    stalled = replace(answer, saw=f"{answer.saw}; no progress for {durations.limit(within)}")
    raise _ended(condition, round((end - begin) / SECOND), stalled)


def _ended(condition: Condition, waited: float, answer: Answer) -> NotMet | CantTell:
    """Return the error of a wait that ended with this answer after that many seconds."""
    if answer.verdict == "no":
        missed = not_met(condition.code, condition.name, waited, answer.saw, **condition.fields)
        message = f"{condition.name}: not within {waited:g} s; last seen: {answer.saw}"
        return carrying(NotMet(message, answer.saw), missed)
    unseen = not_seen(condition.code, condition.name, waited, answer.saw)
    return carrying(CantTell(condition.name, waited, answer.saw), unseen)


class Work:
    """Follows the progress of the work that a wait depends on."""

    def __init__(self, progress: Progress | None, observer: Observer, every: float, begin: int) -> None:
        self._progress, self._observer = progress, observer
        self._every = round(every * SECOND)
        self._looked = begin
        self.advanced = begin
        """When the last new mark was seen (mono ns)."""
        self._seen: set[Hashable] = set()

    def has_advanced(self, now: int, *, last_chance: bool = False) -> bool:
        """Return whether the work shows a new mark. Asks the site only now and then, and before the wait gives up."""
        if self._progress is None or not (last_chance or now - self._looked >= self._every):
            return False
        self._looked = now
        try:
            new = set(self._progress(self._observer)) - self._seen
        except SiteError:
            return False
        if new and self._seen:  # at the first look every mark is new
            self._observer.advanced = now
        self._seen |= new
        self.advanced = now if new else self.advanced
        return bool(new)
