"""Upgrades plan.json. No step changes a field that an approval binds."""

from pytest_pveha.logbook.upgrade.steps import Json, in_rows


def plan(stored: Json) -> Json:
    """Return the content of plan.json in today's format. A plan without a price gets none."""
    return in_rows(stored, "tests", _with_spares_guests)


def _with_spares_guests(test: Json) -> Json:
    """Before rules 5, only a restore was known to take no guest down."""
    if "spares_guests" in test:
        return test
    return test | {"spares_guests": test.get("families") == ["restore"]}
