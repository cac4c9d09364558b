"""The marker ``destructive``: what a test says that it breaks. Plans and consents know nothing else about it."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pytest_pveha.base.errors import UsageError
from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.faults.ceph import OsdNooutSet
from pytest_pveha.faults.ceph_load import CephLoad
from pytest_pveha.faults.power_methods import injected
from pytest_pveha.faults.process import ServiceStopped
from pytest_pveha.inventory import Inventory, parse_duration
from pytest_pveha.terms.similar_names import closest

WORDS = ("blast", "expected", "breaks", "may", "site_reset", "combined", "in_a_row")

MOST_IN_A_ROW = 100


@dataclass(frozen=True, slots=True)
class Declared:
    """The values of a marker ``destructive``."""

    blast: str = ""
    """What may be hit, in words."""
    expected: float = 0.0
    """Seconds that the test takes; 0 if the marker does not say."""
    breaks: tuple[str, ...] = ()
    """Kinds of fault, such as ``power-cut``; none if the marker does not say."""
    may: tuple[str, ...] = ()
    """Kinds of fault that it also injects if the consent grants them, and does without otherwise."""
    site_reset: bool = False
    """Whether more than the victim may be reset."""
    combined: bool = False
    """Whether it injects a second fault while the site still recovers from the first."""
    in_a_row: int | None = None
    """How often at most it injects its faults, one after the other; None if the marker does not say."""

    @classmethod
    def of(cls, words: Mapping[str, Any]) -> Declared:
        """Read the marker's arguments.

        Raises:
            UsageError: an argument or a kind of fault is unknown, or a value has the wrong type.
        """
        unknown = [name for name in words if name not in WORDS]
        if unknown:
            raise UsageError(f"the mark destructive has no {', '.join(unknown)}; it knows {', '.join(WORDS)}")
        kinds, may = (_kinds(name, words.get(name, ())) for name in ("breaks", "may"))
        flags = {name: words.get(name, False) for name in ("site_reset", "combined")}
        for name, value in flags.items():
            if not isinstance(value, bool):
                raise UsageError(f"{name}={value!r}: expected True or False")
        try:
            expected = parse_duration(words["expected"]) if "expected" in words else 0.0
        except ValueError as error:
            raise UsageError(f"expected={words['expected']!r}: {error}") from None
        in_a_row = words.get("in_a_row")
        if in_a_row is not None and (type(in_a_row) is not int or not 1 <= in_a_row <= MOST_IN_A_ROW):
            raise UsageError(f"in_a_row={in_a_row!r}: expected a number from 1 to {MOST_IN_A_ROW}")
        return cls(str(words.get("blast", "")), expected, kinds, may, **flags, in_a_row=in_a_row)

    def on_site(self, inventory: Inventory) -> Declared:
        """Return a copy for this site: with its stand-ins for a power cut, and without a disabled Ceph load.

        If the inventory has no block ``ceph``, setting noout becomes optional.

        ``breaks`` are the kinds of fault that the test injects, and ``may`` those that it adds where they are granted.
        """
        no_load = inventory.ceph is not None and not inventory.ceph.load.enabled
        may = tuple(kind for kind in self.may if not (no_load and kind == CephLoad.kind))
        breaks = self.breaks
        if inventory.ceph is None and OsdNooutSet.kind in breaks:  # only the cluster knows whether it has Ceph
            breaks = tuple(kind for kind in breaks if kind != OsdNooutSet.kind)
            may = (*may, OsdNooutSet.kind)
        return replace(self, breaks=injected(breaks, inventory), may=injected(may, inventory))

    def with_another_master(self) -> Declared:
        """Return a copy that may also stop a service, as ``Scenario.hand_over`` does to move the CRM master."""
        return replace(self, may=tuple(dict.fromkeys([*self.may, ServiceStopped.kind])))

    @property
    def families(self) -> tuple[str, ...]:
        """The families of fault that the consent must grant."""
        known = by_kind()
        return tuple(sorted({known[kind].family for kind in self.breaks}))


def _kinds(name: str, value: Any) -> tuple[str, ...]:
    """Read the kinds of fault in an argument of the marker."""
    if not isinstance(value, (str, tuple, list)):
        raise UsageError(f'{name}={value!r}: expected kinds of fault, as in {name}=("power-cut",)')
    kinds = (value,) if isinstance(value, str) else tuple(value)
    known = by_kind()
    mistakes = []
    for kind in kinds:
        if kind not in known:
            meant = closest(str(kind), known)
            instead = f"write {' or '.join(meant)}" if meant else f"known are {', '.join(sorted(known))}"
            mistakes.append(f"{name}={kind}: no such fault; {instead}")
    if mistakes:
        raise UsageError(". ".join(mistakes))
    return kinds
