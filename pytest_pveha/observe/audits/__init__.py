"""Invariants that must hold after every test, whatever it broke.

An audit is a function with the decorator ``invariant`` in any file here.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module
from pkgutil import iter_modules

from pytest_pveha.observe.answer import Answer
from pytest_pveha.observe.audits.scene import Scene as Scene
from pytest_pveha.observe.condition import ask
from pytest_pveha.terms.finding import CODES, Code, literal

Ask = Callable[[Scene], Answer]


@dataclass(frozen=True, slots=True)
class Audit:
    """An invariant. The judge knows it by its name."""

    name: str
    title: str
    ask: Ask
    of_proxmox: bool = False
    """Whether it is about Proxmox VE, so that it is not asked on a site without it."""
    found: Code | None = None
    """The code of its findings, if it has words of its own."""

    @property
    def code(self) -> Code:
        """The code of its findings, unless an answer has its own."""
        return self.found or Code(self.name, f"the check “{literal(self.title)}” failed", "Read what it found")


_REGISTERED: dict[str, Audit] = {}
_RANKS: dict[str, int] = {}
"""The audits that follow every test, each with its place among them."""


def invariant(
    name: str, title: str, code: Code | None = None, *, rank: int = 100, of_proxmox: bool = False, always: bool = True
) -> Callable[[Ask], Ask]:
    """Register the function as an audit. Unless it is asked ``always``, a test must ask for it with ``run.audit``."""

    def register(function: Ask) -> Ask:
        if name in _REGISTERED:
            raise ValueError(f"two audits have the name {name}")
        _REGISTERED[name] = Audit(name, title, function, of_proxmox, code)
        if code is None:
            CODES.append(_REGISTERED[name].code)
        if always:
            _RANKS[name] = rank
        return function

    return register


for _file in iter_modules(__path__):
    import_module(f"{__name__}.{_file.name}")

CLUSTER = tuple(_REGISTERED[name] for name in sorted(_RANKS, key=_RANKS.__getitem__))
"""The audits that follow every test."""

RING = _REGISTERED["ring_quiet"]
"""For tests that break nothing. Then corosync has no reason to complain."""


def audit(scene: Scene) -> list[tuple[Audit, Answer]]:
    """Ask every audit that is about something the site has."""
    proxmox = scene.observer.site.cluster.proxmox
    return [(audit, asked(audit, scene)) for audit in CLUSTER if proxmox or not audit.of_proxmox]


def asked(one: Audit, scene: Scene) -> Answer:
    """Return the audit's answer now."""
    return ask(one.ask, scene)
