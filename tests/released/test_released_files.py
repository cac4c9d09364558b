"""Inventories and journals of earlier versions mean what they meant."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from releases import RELEASES, lost, of

from pytest_pveha.faults.catalogue import from_plan
from pytest_pveha.faults.fault import params
from pytest_pveha.inventory import load
from pytest_pveha.judge.verdict import judge
from pytest_pveha.logbook.kinds import KINDS
from pytest_pveha.logbook.open_runs import open_faults
from tests.support.journal_builder import TEST, Entry, accepted_run, chained, changed, replaced
from tests.support.proofs import shown_by

INVENTORIES = [
    pytest.param(release, path.stem, id=f"{release.name}-{path.stem}")
    for release in RELEASES
    for path in sorted(release.glob("inventories/*.yml"))
]


def _forget_changed_defaults(before: dict[str, Any], written: Mapping[str, Any]) -> None:
    """Remove the values that weren't written, and whose default has changed to protect production."""
    if "production" not in written:
        before.pop("production", None)
    for key in ("production", "purpose", "after_first_loss"):
        if before.get("consent") and key not in written["consent"]:
            before["consent"].pop(key, None)


@pytest.mark.parametrize(("release", "name"), INVENTORIES)
def test_an_inventory_means_the_same(release: Path, name: str) -> None:
    """It loads, and every value that it had it has; keys that came later may be there, too."""
    model = load(release / "inventories" / f"{name}.yml").model
    before = of(release, f"models/{name}.json")
    for node in before["nodes"].values():  # the keys of other drivers were there without a value
        node["bmc"] = node["bmc"] and {key: value for key, value in node["bmc"].items() if value is not None}
    _forget_changed_defaults(before, load(release / "inventories" / f"{name}.yml").data)
    assert list(lost(before, json.loads(model.model_dump_json()))) == []


def test_every_planned_fault_can_be_healed(release: Path) -> None:
    """A plan is all there is to undo it by: its kind is known, and each of its values is where it was."""
    plans = of(release, "plans.json")
    assert len({plan["type"] for plan in plans}) >= 30
    for plan in plans:
        planned = [entry for entry in chained(accepted_run()) if entry.kind == "fault.plan"]
        planned[0].data.clear()
        planned[0].data.update(plan)
        (left,) = open_faults(planned)
        fault = from_plan(left.type, left.params)
        assert list(lost(plan["params"], json.loads(json.dumps(params(fault))))) == [], plan["type"]
        assert fault.undo


@pytest.mark.slow
def test_every_fault_is_judged(release: Path) -> None:
    """A journal with that plan is accepted as it was, and proves the same of the same nodes, guests or storages."""
    of_power = "not_before_death"  # the one claim of the builder's run that other faults than a power cut do not bear
    run = [entry for entry in accepted_run() if entry.data.get("measure") != of_power]
    for plan in of(release, "plans.json"):
        proves = plan.pop("proves")
        if not proves:  # a load runs beside a fault, and is no test by itself
            continue
        if "about" in plan:
            plan["about"]["down"].append("pve1")  # in the builder's run it does, whatever the fault
        entries = changed(run, "test.open", roles={})
        entries = replaced(entries, "fault.plan", lambda entry, plan=plan: type(entry)(entry.kind, plan, TEST))
        for kind in ("inject", "effect", "heal", "healed", "close"):
            entries = changed(entries, f"fault.{kind}", fault=plan["fault"])
        verdict = judge(chained(entries))
        cells = shown_by(chained(entries))
        assert [cell.subject for cell in cells] == sorted(proves), plan["type"]
        assert {test.verdict for test in verdict.tests} == {"accepted"}, plan["type"]


def test_no_line_needs_a_field_that_it_did_not_have(release: Path) -> None:
    """A test whose lines lack a field is inconclusive: what came later is optional, or the upgrade supplies it."""
    for kind, fields in of(release, "journal_fields.json").items():
        (line,) = chained([Entry(kind, dict.fromkeys(fields))])
        assert KINDS[kind].required() == line.data.keys() - {"about"}, kind


def test_what_is_lost_is_named() -> None:
    """A key, a word of a list and another value; what came in addition is no loss."""
    then = {"a": {"b": 1, "c": ["x", "y"]}, "g": None}
    now = {"a": {"b": 2, "c": ["y", "z"], "new": 1}, "h": None}
    assert list(lost(then, now)) == ["a/b was 1 and is 2", "a/c/x is gone", "g is gone"]
    assert list(lost(then, then)) == []
