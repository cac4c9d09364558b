"""What must hold on healthy sites besides the promises. Each property yields a sentence for each violation."""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from pytest_pveha.faults.catalogue import by_kind
from pytest_pveha.inventory.consent import grants
from tests.oracle import violations
from tests.proof.generated.first_nights import Night, Plan
from tests.proof.generated.healthy_site import Site
from tests.support.true_plan import recorded


def plan_is_clear(plan: Plan) -> Iterator[str]:
    """With the consent that it printed, the plan refuses nothing."""
    if plan.ended.returncode:
        lines = [line for line in plan.ended.output.splitlines() if re.search("REFUSED|reject|will fail|CLEAR", line)]
        yield f"the plan ends with {plan.ended.returncode}: {' | '.join(lines) or plan.ended.output[-500:]}"


def ends_with_0(site: Site, plan: Plan, night: Night) -> Iterator[str]:
    """The run is accepted, and the real site's consent grants all its faults."""
    if night.ended.returncode:
        bad = [test for test in night.verdict["tests"] if test["verdict"] not in ("accepted", "not applicable")]
        reasons = dict.fromkeys(f"{test['verdict']}: {test['reason']}" for test in bad)
        yield f"the run ends with {night.ended.returncode}: {' | '.join(reasons) or night.ended.output[-500:]}"
    known = {*site.nodes, *(guest["id"] for guest in site.guests)}
    families = {fault.__name__: fault.family for fault in by_kind().values()}
    for line in (line for line in night.journal if line.kind == "fault.plan"):
        params = line.data["params"]
        family = families[line.data["type"]]
        target = next((params[key] for key in ("sid", "node") if params.get(key) in known), None)
        if not grants(plan.inventory, target=target, fault=family):
            yield f"the consent doesn't grant {line.data['type']} on {target} in {line.test}"


def granted_tests_run(site: Site, plan: Plan, night: Night) -> Iterator[str]:
    """The tests that run are those that the run's own plan grants, and on the first night as many as the owner's."""
    verdicts = {test["id"]: test for test in night.verdict["tests"]}
    ran = {row.id for row in recorded(night.journal) if _ran(verdicts.get(row.id))}
    for row in recorded(night.journal):
        if (row.id in ran) is bool(row.refused or row.skipped):
            test = verdicts.get(row.id, {})
            yield f"the plan said {row}, but the test is {test.get('verdict')}: {test.get('reason')}"
    if night.number == 1:
        if others := ran - {test["id"] for test in plan.document["tests"]}:
            yield f"these tests ran, and weren't in the first plan: {sorted(others)}"
        granted = re.search(r"^(\d+) tests? would break something", plan.ended.out, re.MULTILINE)
        if len(ran) != (count := int(granted[1]) if granted else 0):
            yield f"the first plan grants {count} tests, and {len(ran)} ran"


def _ran(test: dict[str, Any] | None) -> bool:
    if test is None or test["verdict"] == "not applicable":
        return False
    return not any(finding["level"] == "unsafe" or finding["code"] == "skipped" for finding in test["findings"])


def model_agrees(site: Site, plan: Plan, night: Night) -> Iterator[str]:
    """The simulator's HA manager recovers each guest of a fenced node where the model said, or nowhere."""
    forecasts = [line for line in night.journal if line.kind == "forecast"]
    if not forecasts and any(event["kind"] == "recovery" for event in night.truth):
        yield "HA recovered guests, and the model said nothing"
    for line, following in zip(forecasts, [*forecasts[1:], None], strict=False):
        end = max(other.mono for other in night.journal if other.test == line.test)
        end = end if following is None else min(end, following.mono)
        events = [event for event in night.truth if line.mono <= event["at"] <= end]
        fenced = {event["node"] for event in events if event["kind"] == "fence"} >= set(line.data["lost"])
        recovered = {event["sid"]: event["node"] for event in reversed(events) if event["kind"] == "recovery"}
        interrupted = following is not None and following.test == line.test
        for sid, said in line.data["guests"].items():
            node = recovered.get(sid)
            if node not in said["nodes"] if node else said["nodes"] and fenced and not interrupted:
                yield f"the model expected {sid} on {said['nodes']} in {line.test}, and HA recovered it on {node}"


def owners_plan_holds(site: Site, plan: Plan, night: Night) -> Iterator[str]:
    """The first night also keeps to the plan that the owner made on the real site, and not only to its own."""
    if night.number == 1 and (run := night.command.run):
        against_it = replace(night.command, run=replace(run, plan=plan.document))
        yield from (one.text for one in violations(against_it) if one.promise == "over-price")


OF_A_NIGHT = (ends_with_0, granted_tests_run, model_agrees, owners_plan_holds)
