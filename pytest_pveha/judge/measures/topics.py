"""What an event was expected to show about one topic, such as Ceph. Only tests about that topic judge it."""

from collections.abc import Mapping
from dataclasses import replace
from itertools import chain
from typing import Any

from pytest_pveha.base.errors import Inconclusive
from pytest_pveha.judge import recorded_findings
from pytest_pveha.judge.measured import Measured, counted
from pytest_pveha.judge.records import TestFacts
from pytest_pveha.judge.registry import Definition, Measure


def judge_unmet(test: TestFacts, subject: str, params: Mapping[str, Any]) -> Measured:
    """Return how many expectations about the topic were not met. Those that couldn't be told raise the upper bound.

    Raises:
        Inconclusive: nothing was expected about the topic.
    """
    expectations = [row for row in test.expects if row.topic == subject]
    if not expectations:
        raise Inconclusive(f"nothing was expected about {subject}")
    unmet = [row for row in expectations if row.outcome == "not_met"]
    undecided = [row for row in expectations if row.outcome not in ("met", "not_met", "not_there")]
    findings = chain.from_iterable(map(recorded_findings.of_expectation, unmet + undecided))
    return replace(counted(len(unmet), len(unmet) + len(undecided)), findings=tuple(findings))


@Definition(
    judge_unmet,
    "count",
    above="{value} of the expectations about {subject} were not met",
    remedy="Read each of them in the test's details",
    title="unmet expectations",
    without_proxmox=True,
)
def unmet(topic: str) -> Measure:
    """How many of the event's expectations about this topic were not met."""
    return Measure(subject=topic)
