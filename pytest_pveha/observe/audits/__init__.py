"""Invariants that must hold after every test, whatever it broke.

An audit is a function with the decorator ``invariant`` in any file here. Those that need more than a ``Scene`` are in
``scenario/audits.py``. They may import what ``observe`` may.
"""

from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module
from pkgutil import iter_modules
from typing import Any

from pytest_pveha.base.passes import Pass, no_pass
from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.audits.audited_test import Scene as Scene
from pytest_pveha.observe.condition import ask
from pytest_pveha.terms.finding import CODES, Code, literal


@dataclass(frozen=True, slots=True)
class Audit:
    """An invariant. The judge knows it by its name."""

    name: str
    title: str
    ask: Callable[[Any], Answer]
    of_proxmox: bool = False
    """Whether it is about Proxmox VE, so that it is not asked on a site without it."""
    found: Code | None = None
    """The code of its findings, if it has words of its own."""
    only_if: Callable[[Any], bool] | None = None
    """Says whether the test has anything that the audit is about."""

    @property
    def code(self) -> Code:
        """The code of its findings, unless an answer has its own."""
        return self.found or Code(self.name, f"the check “{literal(self.title)}” failed", "Read what it found")


AUDITS: dict[str, Audit] = {}
"""Every audit by its name."""

_RANKS: dict[str, int] = {}
"""The audits that follow every test, each with its place among them."""


def invariant[S: Scene](
    name: str,
    title: str,
    code: Code | None = None,
    *,
    rank: int = 100,
    of_proxmox: bool = False,
    always: bool = True,
    only_if: Callable[[S], bool] | None = None,
) -> Callable[[Callable[[S], Answer]], Callable[[S], Answer]]:
    """Register the function as an audit. Unless it is asked ``always``, a test must ask for it with ``run.audit``.

    Args:
        code: the finding code for an answer that brings none, such as "can't tell" when a node doesn't respond.
        rank: its place among the audits that follow every test; the lowest runs first.
        of_proxmox: skip it on a site without Proxmox VE.
        only_if: says whether the test has anything that the audit is about.
    """

    def register(function: Callable[[S], Answer]) -> Callable[[S], Answer]:
        if name in AUDITS:
            raise ValueError(f"two audits have the name {name}")
        AUDITS[name] = Audit(name, title, function, of_proxmox, code, only_if)
        if code is None:
            CODES.append(AUDITS[name].code)
        if always:
            _RANKS[name] = rank
        return function

    return register


def _after_every_test() -> tuple[Audit, ...]:
    return tuple(AUDITS[name] for name in sorted(_RANKS, key=_RANKS.__getitem__))


for _file in iter_modules(__path__):
    import_module(f"{__name__}.{_file.name}")

CLUSTER = _after_every_test()
"""The audits of this folder that follow every test. The judge expects the answer of each."""

RING = AUDITS["ring_quiet"]
"""For tests that break nothing. Then corosync has no reason to complain."""


def audit(scene: Scene) -> list[tuple[Audit, Answer]]:
    """Run each audit that follows a test and applies to this site, and return the audits with their answers.

    The audits of this folder share one read cache (a pass). The others may measure times, so they get none.
    """
    site = scene.observer.site
    answers = []
    shared_reads = Pass(site.clock)
    for each_audit in _after_every_test():
        if each_audit.of_proxmox and not site.cluster.proxmox:
            continue
        if each_audit.only_if is None or each_audit.only_if(scene):
            with shared_reads.open() if each_audit in CLUSTER else no_pass():
                answers.append((each_audit, asked(each_audit, scene)))
    return answers


def asked(one: Audit, scene: Scene) -> Answer:
    """Return the audit's answer now."""
    return ask(one.ask, scene)
