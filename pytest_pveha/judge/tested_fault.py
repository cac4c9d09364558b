"""The fault that a test is about: when it was injected, when it took effect and when it was undone."""

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge.records import FaultRecord, TestFacts


def effect_of(test: TestFacts) -> tuple[FaultRecord, int, int]:
    """Return the test's fault, and between which moments (mono ns) it took effect.

    Raises:
        Inconclusive: there is no fault, or nobody saw when it took effect.
    """
    fault = test.fault()
    if fault is None:
        raise Inconclusive("the test broke nothing, so there is nothing to measure from")
    bounds = fault.bounds
    if bounds is None:
        raise Inconclusive(f"when {fault.fault} took effect was not seen")
    return fault, bounds[0], bounds[1]


def begin_of(test: TestFacts) -> int:
    """Return the moment (mono ns) right before the test's fault was injected.

    Raises:
        Inconclusive: there is no fault, or nobody saw when it took effect.
    """
    fault, low, _ = effect_of(test)
    return low if fault.before is None else fault.before


def cut_of(test: TestFacts) -> tuple[FaultRecord, int, int]:
    """Return the test's fault, and when it was injected and undone (mono ns).

    Raises:
        Inconclusive: one of the two moments is not in the journal.
    """
    fault, _, _ = effect_of(test)
    if fault.heal_at is None:
        raise Inconclusive("when the cut was undone is not on record")
    return fault, begin_of(test), fault.heal_at
