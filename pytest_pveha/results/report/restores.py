"""Each guest's last proven restore, and the time for whole tiers, in words."""

from collections.abc import Mapping
from typing import Any

from pytest_pveha.judge.measures.restores import MIB
from pytest_pveha.judge.stored_verdict import GuestRestore, Restores, TierRestore
from pytest_pveha.results.report.badges import badge
from pytest_pveha.terms import durations, words


def table(restores: Restores | None, names: Mapping[str, str]) -> dict[str, Any] | None:
    """Return the report's section, with the oldest proof first; None if the verdict lists no restores."""
    if restores is None:
        return None
    oldest_first = sorted(restores.guests, key=lambda guest: guest.proven or "")
    return {
        "told": _proven(restores),
        "rows": [_guest_row(guest, names) for guest in oldest_first],
        "tiers": [_tier_row(tier, names) for tier in restores.tiers],
    }


def lines(restores: Restores | None) -> list[str]:
    """Return the lines for the terminal."""
    if restores is None:
        return []
    return [f"restores: {_proven(restores)}", *(f"  {_tier(tier)}" for tier in restores.tiers)]


def _guest_row(guest: GuestRestore, names: Mapping[str, str]) -> dict[str, Any]:
    """Return the cells of one guest: its last proven restore, and under ``here`` its result in this run, if any."""
    return {
        "guest": words.named(guest.guest, names),
        "proven": words.moment(guest.proven) if guest.proven else "never",
        "took": "" if guest.seconds is None else durations.duration(guest.seconds),
        "run": guest.run or "",
        "here": badge(guest.here) if guest.here else None,
    }


def _tier_row(tier: TierRestore, names: Mapping[str, str]) -> dict[str, Any]:
    order = words.named(", ".join(tier.order), names)
    return {"badge": badge(tier.verdict), "told": words.capital(_tier(tier)), "order": order}


def _proven(restores: Restores) -> str:
    proven = [guest for guest in restores.guests if guest.proven is not None]
    return f"{len(proven)} of {len(restores.guests)} guests have a proven restore"


def _tier(tier: TierRestore) -> str:
    """Return how long the tier's restore took, and the estimate for all guests at that speed."""
    if tier.seconds is None:
        return f"tier {tier.tier} was not restored completely"
    text = f"tier {tier.tier} took {durations.duration(tier.seconds)}"
    if tier.estimate.seconds is None or tier.bytes_per_second is None:
        return text
    unsaved = f"; guests without a backup: {tier.without_backup}" if tier.without_backup else ""
    return (
        f"{text} at {tier.bytes_per_second / MIB:.1f} MiB/s. Estimate, not measured: all {tier.estimate.guests} "
        f"guests would take {durations.duration(tier.estimate.seconds)}, one after the other{unsaved}"
    )
