"""How near a claim's value came to its objective."""

import math
from collections.abc import Iterable, Sequence
from typing import Final

from pytest_pveha.judge.stored_tests import Claim

_RANK: Final = {"accepted": 0, "rejected": 2}
"""Accepted claims come before all others, rejected ones after them."""


def origin(claim: Claim) -> float:
    """Return the value of a site on which nothing happened: no second lost, an answer once as slow as before."""
    return 1.0 if claim.unit == "times" else 0.0


def used(claim: Claim) -> float | None:
    """Return the share of the objective that the claim used up: 1 is the limit, more is past it.

    This counts the worst value that the error bounds allow, from that of an undisturbed site: 0 seconds, or a slowdown
    of 1. For a minimum, the ratio is inverted. None if there is no such share, as of a count.
    """
    low = claim.low
    high = claim.high
    limit = claim.objective
    undisturbed = origin(claim)
    if claim.unit == "count" or claim.op == "none":
        return None
    if limit is None or limit <= undisturbed or low is None:
        return None
    if claim.is_minimum:
        return (limit - undisturbed) / (low - undisturbed) if low > undisturbed else math.inf
    return math.inf if high is None else (high - undisturbed) / (limit - undisturbed)


def strain(claim: Claim) -> tuple[int, float]:
    """Return a sort key that is greatest for the claim that is worst, or nearest to its objective."""
    share = used(claim)
    return _RANK.get(claim.verdict, 1), -1.0 if share is None else share


def tightest(claims: Iterable[Claim]) -> Claim | None:
    """Return the claim that failed worst or else came nearest to its objective; None if none has a margin."""
    failed = ("rejected", "inconclusive")
    with_margin = [claim for claim in claims if used(claim) is not None or claim.verdict in failed]
    return max(with_margin, key=strain, default=None)


def worst(claims: Sequence[Claim], most: int) -> list[Claim]:
    """Return the claims in their order, but only the ``most`` worst if there are more."""
    if len(claims) <= most:
        return list(claims)
    chosen = sorted(range(len(claims)), key=lambda index: strain(claims[index]), reverse=True)[:most]
    return [claims[index] for index in sorted(chosen)]
