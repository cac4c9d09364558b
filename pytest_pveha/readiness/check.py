"""Readiness checks: their definition, registration, and findings."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any, Concatenate

from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.site import Site
from pytest_pveha.logbook.kinds import GateCheck
from pytest_pveha.observe.answer import Answer, not_there
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.finding import CODES, Code, Finding, Level, define, literal

Ask = Callable[[Observer], Answer]
AskNodes = Callable[[Observer, Nodes], Answer]

AFTER_BOOT = 60.0
"""Seconds in which a check of nodes must pass again after a test in which they booted."""


# findings of several checks about what they couldn't look at
NO_RIGHT = define(
    "token-lacks-right",
    "our API token may not see {what}, so {subject} couldn't be checked",
    "Grant the token {privilege}; `pveha check` lists the rights that it lacks",
    "unknown",
)
UNDECLARED = define(
    "not-in-inventory",
    "the inventory doesn't say {what}, so a single point of failure may go unnoticed",
    "Add {keys} to the inventory",
    "warning",
)


PARTS: Mapping[str, Callable[[Site], bool]] = {
    **dict.fromkeys(("site", "nodes", "bonds", "homes", "storages"), lambda site: True),
    "storage servers": lambda site: bool(site.served),
    "storage paths": lambda site: bool(site.served) or site.has_san,
    "services": lambda site: bool(site.services),
    "ceph": lambda site: site.has_ceph,
    "backups": lambda site: site.backups is not None,
    "backup server": lambda site: site.pbs is not None,
    "rooms": lambda site: len(site.layout.rooms) > 1,
}
"""Each part that a check can be about → whether a site has it. The suites have one readiness test per part."""


@dataclass(frozen=True, slots=True)
class Check:
    name: str
    title: str
    advice: str
    ask: Ask
    blocks: bool = False
    """Whether its findings that count refuse faults; warnings never do."""
    after: str = ""
    """The check of the same part, from another file, that runs before this one."""
    again: float = 0.0
    """Seconds after a destructive test in which the check must pass again; 0: it isn't asked then."""
    ask_again: Ask | None = None
    """What is asked then, if a test may leave something that ``ask`` objects to."""
    ask_last: Ask | None = None
    """What is asked when the run ends, if that is more than after each test."""
    ask_nodes: AskNodes | None = None
    """Asks only some nodes. After a test, such a check asks only those that have booted."""
    headline: str = ""
    """What is wrong if the answer is no; see ``Code``."""
    level: Level = "fail"
    code_name: str = ""
    """The name of its code, if another code has the check's name."""
    short: str = ""
    """Its name in tables, of two to four words; without one, tables show the title."""
    needs_every_node: bool = False
    """Whether a healthy site may fail it while a node is down."""

    @classmethod
    def of(cls, code: Code, short: str, title: str, ask: Ask) -> Check:
        """Return the check that finds this code. It is for checks that a function makes for one run or one guest."""
        return cls(code.name, title, code.remedy, ask, headline=code.headline, level=code.level, short=short)

    @property
    def code(self) -> Code:
        """The code of its findings, unless an answer has its own."""
        headline = self.headline or f"the check “{literal(self.title)}” failed"
        return Code(self.code_name or self.name, headline, literal(self.advice), self.level)


REGISTERED: dict[str, dict[str, Check]] = {part: {} for part in PARTS}
"""Part of the site → its checks by name."""

GUARDS: set[str] = set()
"""The codes of the checks that only guard our own undo, such as a guest's way home. A failover works without them.

On a site as we found it they warn, and the gate refuses the faults that we couldn't undo. If one first appears after
a test or an update, the site came back broken.
"""


def guard(made: Check) -> Check:
    """Add the code of that check, which has the level ``warning``, to ``GUARDS``."""
    GUARDS.add(made.code.name)
    return made


def with_guards_counting(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings, with those of ``GUARDS`` raised so that they count."""
    return [finding.at("fail") if finding.code in GUARDS else finding for finding in findings]


def check(
    name: str,
    title: str,
    advice: str,
    *,
    short: str = "",
    headline: str = "",
    level: Level = "fail",
    code: str = "",
    blocks: bool = False,
    about: str = "site",
    after: str = "",
    again: float = 0.0,
    ask_again: Ask | None = None,
    strict_at_end: bool = False,
    needs_every_node: bool = False,
) -> Callable[[Ask], Check]:
    """Register the function below as a readiness check.

    Args:
        name: the check's id in journals and in the ids of tests; unique in its part.
        title: the statement that is true if the answer is yes.
        advice: what to do if it is no.
        short: its name in tables, of two to four words.
        headline: what is wrong then, as a sentence without its capital and full stop. It may name ``{subject}`` and
            fields if the function makes its findings itself, with ``code``.
        level: ``warning`` for advice and inferences.
        code: the name of its findings, if another code has its own name.
        blocks: a finding that counts refuses the faults that take its subject down, or all faults if it has no subject.
            A warning refuses nothing.
        about: one of PARTS. The check is skipped on sites without that part.
        after: the check of the same part, from another file, that runs before this one.
        again: seconds in which the check must pass again after each destructive test, if a fault can affect it. It
            then costs each test a question or more.
        ask_again: what is asked then instead, if a test may leave something that the check objects to.
        strict_at_end: the check itself must pass again when the run ends, not only ``ask_again``.
        needs_every_node: a healthy site may fail it while a node is down. ``pveha check`` then reports only that node.
    """

    def register(ask: Ask) -> Check:
        if name in REGISTERED[about]:
            raise ValueError(f"two readiness checks about {about} are called {name}")
        last = ask if strict_at_end else None
        made = Check(
            name,
            title,
            advice,
            ask,
            blocks=blocks,
            after=after,
            again=again,
            ask_again=ask_again,
            ask_last=last,
            headline=headline,
            level=level,
            code_name=code,
            short=short,
            needs_every_node=needs_every_node,
        )
        REGISTERED[about][name] = made
        CODES.append(made.code)
        return made

    return register


def check_of_nodes(
    name: str,
    title: str,
    advice: str,
    *,
    short: str = "",
    headline: str = "",
    level: Level = "fail",
    code: str = "",
    blocks: bool = False,
    about: str = "site",
    after: str = "",
) -> Callable[[AskNodes], Check]:
    """Register the function below as a check of something that a node's boot can change; see ``check``.

    The function gets the nodes to ask: all at first, after a test those that booted, and the rest when the run ends.
    """

    def register(ask: AskNodes) -> Check:
        def of_all(observer: Observer) -> Answer:
            return ask(observer, observer.site.nodes)

        of_all.__module__ = ask.__module__  # checks run in the order of their files
        made = check(
            name,
            title,
            advice,
            short=short,
            headline=headline,
            level=level,
            code=code,
            blocks=blocks,
            about=about,
            after=after,
            again=AFTER_BOOT,
        )(of_all)
        REGISTERED[about][name] = replace(made, ask_nodes=ask)
        return REGISTERED[about][name]

    return register


def needs_proxmox[**P](
    question: Callable[Concatenate[Observer, P], Answer],
) -> Callable[Concatenate[Observer, P], Answer]:
    """Decorate a question, so that its answer is "not there" on a site without Proxmox VE."""

    @wraps(question)
    def ask(observer: Observer, /, *args: P.args, **kwargs: P.kwargs) -> Answer:
        if not observer.site.cluster.proxmox:
            return not_there()
        return question(observer, *args, **kwargs)

    return ask


def by_subject(code: Code, troubles: Iterable[tuple[str, str]]) -> list[Finding]:
    """Return one finding for each guest or node in these pairs of a subject and something that is wrong with it."""
    details: dict[str, dict[str, None]] = {}  # each inner dict is an ordered set
    for subject, trouble in troubles:
        details.setdefault(subject, {})[trouble] = None
    return [code(subject, "; ".join(texts)) for subject, texts in details.items()]


@dataclass(frozen=True, slots=True)
class CheckResult:
    check: Check
    answer: Answer
    objections: tuple[Finding, ...] = ()
    """Why the safety check would refuse a node's loss. Its answer is then "can't tell", which rejects no run."""

    @property
    def findings(self) -> tuple[Finding, ...]:
        """What the check found; nothing if its answer is yes."""
        return self.answer.found(self.check.code, self.check.title)

    @property
    def row(self) -> GateCheck:
        """Its row in the journal's gate line."""
        check = self.check
        answer = self.answer
        row = GateCheck(check.name, check.title, answer.verdict, answer.saw, check.advice, check.short, self.findings)
        return replace(row, blocks=check.blocks and answer.verdict != "yes")

    def to_json(self) -> dict[str, Any]:
        return self.row.to_json()
