"""Ask the user for what can't be read from the site: rooms, power feeds, switches, and who is responsible."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from pytest_pveha.describe.draft import Draft, Where
from pytest_pveha.inventory import node_digest


@dataclass(frozen=True, slots=True)
class InventoryQuestion:
    """A question about one value of the inventory."""

    where: Where
    text: str
    example: str
    """The value's place holder in a line that marks it as missing."""
    several: bool = False
    """Whether the answer may be several names."""


def questions(draft: Draft) -> Iterator[InventoryQuestion]:
    """Yield a question for each value that only people know. Later ones depend on the answers to earlier ones."""
    for node in draft.get("nodes"):
        yield InventoryQuestion(("nodes", node, "room"), f"Room or rack of {node}", "ROOM")
        yield InventoryQuestion(("nodes", node, "feed"), f"Power feeds of {node}", "[FEED, FEED]", several=True)
    feeds = dict.fromkeys(feed for node in draft.get("nodes").values() for feed in node.get("feed", ()))
    for feed in feeds:
        yield InventoryQuestion(("feeds", feed, "ups"), f"UPS or supply of {feed}", "UPS")
    for network in draft.get("networks") or ():
        where = ("networks", network, "switch")
        yield InventoryQuestion(where, f"Switches of the network {network}", "SWITCH", several=True)
    yield InventoryQuestion(("evidence", "operator"), "Who runs the tests", "NAME")
    yield InventoryQuestion(("evidence", "approver"), "Who accepts the result", "NAME")


def fill_in(draft: Draft, ask: Callable[[InventoryQuestion, str], str]) -> None:
    """Ask each question, and mark what stays open.

    Args:
        ask: takes a question and a suggested answer. Returns the answer, or an empty one to leave it open.
    """
    for question in questions(draft):
        guess = draft.get(*question.where) or ""
        answer = ask(question, guess)
        names = [name.strip() for name in answer.split(",") if name.strip()]
        if names:
            value: Any = names if question.several else answer.strip()
            draft.put(*question.where, value=value)
            if value != guess:
                draft.guesses.pop(question.where, None)
        else:
            *block, key = question.where
            draft.lack(*block, line=f"{key}: {question.example}")
    team = "acknowledged_by: TEAM, acknowledged_on: YYYY-MM-DD, on_call: CONTACT"
    draft.lack("organisation", line=f"organisation: {{runbook: FILE, {team}}}")


def outline_consent(draft: Draft, bystanders: list[str], now: datetime) -> None:
    """Add the consent block as a comment, with what is known of it, for the evening after ``now``."""
    evening = now.replace(hour=20, minute=0, second=0, microsecond=0) + timedelta(days=1)
    approver = draft.get("evidence", "approver") or "WHO"
    also = [f"bystanders: [{', '.join(bystanders)}]  # without HA; they go down with their node"] if bystanders else []
    block = [
        "destructive: true",
        f"cluster: {draft.get('cluster', 'name')}",
        f"node_digest: {node_digest(list(draft.get('nodes')))}",
        f"granted_by: {approver}",
        "ticket: TICKET",
        f"not_before: {evening.isoformat()}",
        f"not_after: {(evening + timedelta(hours=8)).isoformat()}",
        "faults: [power, process, network, guest, maintenance]  # also: quorum, storage, restore",
        "targets: all",
        *also,
    ]
    missing = "missing: without consent nothing is broken; `pveha plan FILE --consent` prints the block for all tests"
    for line in (missing, "consent:", *(f"  {line}" for line in block)):
        draft.note("consent", line=line)
