"""Upgrades what is kept about a site between its runs: the last look at it, and its row on the page of all sites."""

from dataclasses import replace

from pytest_pveha.logbook.upgrade.steps import Json, in_object, in_rows
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.words import word


def look(stored: Json) -> Json:
    """Return a look at the site in today's format. A record's inputs.json has one, too."""
    return in_rows(stored, "checks", _as_doubt_during_work)


def _as_doubt_during_work(check: Json) -> Json:
    """Turn a failure during maintenance into "can't tell", because the row doesn't say whether the work explains it."""
    if not check.get("during_work") or not isinstance(check.get("findings"), list):
        return check
    findings = [Finding.from_json(row) for row in check["findings"] if isinstance(row, dict)]
    doubts = [replace(finding, level="unknown", verdict="inconclusive") for finding in findings if finding.counts]
    if not doubts:
        return check
    return check | {"findings": [doubt.to_json() for doubt in doubts], "is_answered": False, "blocks": True}


def overview_row(stored: Json) -> Json:
    """Return the content of .overview.json in today's format."""
    added_later: Json = {"unprovable": [], "extended": 0, "acceptance": None, "open_run": None}
    return in_object(added_later | stored, "acceptance", _unproven_if_incomplete)


def _unproven_if_incomplete(acceptance: Json) -> Json:
    if word(str(acceptance.get("verdict"))) == "accepted" and not acceptance.get("is_complete"):
        return acceptance | {"verdict": "not proven"}
    return acceptance
