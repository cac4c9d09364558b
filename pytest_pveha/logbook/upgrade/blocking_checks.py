"""Marks the readiness checks that refused faults before rules 11, whose rows don't say so."""

from typing import Final

from pytest_pveha.logbook.upgrade.steps import Json, in_rows

_BLOCKING: Final = frozenset({
    "answering", "armed", "boot", "boot-cards", "boot-pools", "boot-units", "ceph-copies", "ceph-flags", "ceph-whole",
    "clocks", "daemons", "disks", "lifelines", "links", "lrms", "master", "migration", "needs", "nodes-named",
    "one-process", "one-way-migration", "own-names", "pages-and-mtu", "quorate", "replicas", "room", "rules",
    "services", "services-apart", "services-respond", "themselves", "times", "unmoved", "warnings", "way-home",
})  # fmt: skip


def with_blocking_checks(gate: Json) -> Json:
    """Mark them in a journal's gate line, or in a verdict's gate."""
    for key in ("checks", "others"):
        gate = in_rows(gate, key, _marked)
    return gate


def _marked(row: Json) -> Json:
    if row.get("answer") == "yes" or str(row.get("id")) not in _BLOCKING:
        return row
    return row | {"blocks": True}
