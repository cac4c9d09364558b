"""Ask the user for what can't be read from the site: the RTO, future VLANs, the layout, and who is responsible."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Protocol

from pytest_pveha.cli.describe.draft import Draft, Where
from pytest_pveha.cli.describe.guest_blocks import GOLD
from pytest_pveha.inventory import parse_duration
from pytest_pveha.inventory.own_guests import MOST_VLANS, VLANS

LAYOUT = "Describe rooms, power feeds, UPSes and switches now? Only the tests and checks about them need that."


class Person(Protocol):
    """The user who answers."""

    def say(self, line: str) -> None: ...

    def confirm(self, text: str) -> bool: ...

    def ask(self, text: str, default: str = "") -> str:
        """Return the answer; empty if the user leaves it open."""

    def secret(self, name: str, text: str) -> str:
        """Ask for a secret, keep it in a file with that name, and return the reference to it."""


@dataclass(frozen=True, slots=True)
class InventoryQuestion:
    """A question about one value of the inventory."""

    where: Where
    text: str
    example: str
    """The value's place holder in a line that marks it as missing."""
    several: bool = False
    """Whether the answer may be several names."""


def layout_questions(draft: Draft) -> Iterator[InventoryQuestion]:
    """Yield the questions about rooms, power feeds and switches. Later ones depend on the answers to earlier ones."""
    for node in draft.get("nodes"):
        yield InventoryQuestion(("nodes", node, "room"), f"Room or rack of {node}", "ROOM")
        yield InventoryQuestion(("nodes", node, "feed"), f"Power feeds of {node}", "[FEED, FEED]", several=True)
    feeds = dict.fromkeys(feed for node in draft.get("nodes").values() for feed in node.get("feed", ()))
    for feed in feeds:
        yield InventoryQuestion(("feeds", feed, "ups"), f"UPS or supply of {feed}", "UPS")
    for network in draft.get("networks") or ():
        where = ("networks", network, "switch")
        yield InventoryQuestion(where, f"Switches of the network {network}", "SWITCH", several=True)


def fill_in(draft: Draft, person: Person | None, user: str) -> None:
    """Ask for RTOs, VLANs, layout and names, and put the answers into the draft. Mark what stays open.

    Args:
        user: who probably runs the tests.
    """
    if person is not None:
        _ask_rto(draft, person)
    _fill_in_vlans(draft, person)
    if person is None:
        draft.note("nodes", line="to test them, give each node its `room` and `feed`, and each network its `switch`")
    elif person.confirm(LAYOUT):
        feeds = ""
        for question in layout_questions(draft):
            if question.where[-1] == "feed":  # mostly the same for all nodes
                feeds = _answer(draft, question, person, feeds)
            else:
                _answer(draft, question, person)
    ask_names(draft, person, user)


def ask_names(draft: Draft, person: Person | None, user: str) -> None:
    """Ask who is responsible, and mark what stays open."""
    _answer(draft, InventoryQuestion(("evidence", "operator"), "Who runs the tests", "NAME"), person, user)
    _answer(draft, InventoryQuestion(("evidence", "approver"), "Who accepts the result", "NAME"), person)
    team = "acknowledged_by: TEAM, acknowledged_on: YYYY-MM-DD, on_call: CONTACT"
    draft.lack("organisation", line=f"organisation: {{runbook: FILE, {team}}}")


def _answer(draft: Draft, question: InventoryQuestion, person: Person | None, default: str = "") -> str:
    """Put the answer into the draft, or mark the value as missing. Return the answer."""
    guess = draft.get(*question.where) or default
    answer: str = guess if person is None else person.ask(question.text, guess)
    if names := [name.strip() for name in answer.split(",") if name.strip()]:
        value: Any = names if question.several else answer.strip()
        draft.put(*question.where, value=value)
        if value != guess:
            draft.guesses.pop(question.where, None)
    else:
        *block, key = question.where
        draft.lack(*block, line=f"{key}: {question.example}")
    return answer


def _ask_rto(draft: Draft, person: Person) -> None:
    """Ask for each tier's RTO until the answer is a duration, or is skipped."""
    tiers = draft.get("objectives", "tiers")
    if why := draft.guesses.get(("objectives", "tiers", GOLD)):
        person.say(f"About the RTO: {why}.")
    for tier, promise in tiers.items():
        guests = [guest.get("name", sid) for sid, guest in (draft.get("guests") or {}).items() if guest["tier"] == tier]
        if draft.get("guests") and not guests:
            continue
        shown = ", ".join(guests[:3]) + (", …" if len(guests) > 3 else "")
        who = shown if len(tiers) > 1 and guests else "an HA guest"
        while answer := person.ask(f"RTO: how long may {who} be down after a node fails?", promise["rto"]):
            if _is_duration(answer):
                promise["rto"] = answer
                if "rpo" not in promise:  # with an RPO, which we don't ask for, the tier stays a guess
                    draft.guesses.pop(("objectives", "tiers", tier), None)
                break
            person.say("Type a time with its unit, such as 5 min or 300 s.")


def _fill_in_vlans(draft: Draft, person: Person | None) -> None:
    """Ask which VLANs the first guests will use, so that the network trial tries them. Mark them if nobody tells."""
    for bridge in draft.bridges_for_vlans:
        if person is not None and (vlans := _ask_vlans(bridge, person)):
            draft.put("test_guests", "try_vlans", bridge, value=vlans)
    if draft.bridges_for_vlans and not draft.get("test_guests", "try_vlans"):
        draft.lack("test_guests", line=f"try_vlans: {{{draft.bridges_for_vlans[0]}: [VLAN, VLAN]}}")


def _ask_vlans(bridge: str, person: Person) -> list[int]:
    while answer := person.ask(f"VLANs that guests will use on {bridge}, such as 20, 30-32 (empty: none)"):
        if vlans := _as_vlans(answer):
            return vlans
        person.say(f"Type up to {MOST_VLANS} VLANs from {VLANS[0]} to {VLANS[-1]}, with commas between them.")
    return []


def _as_vlans(text: str) -> list[int]:
    """Return the VLANs of a list with ranges; none if a part isn't understood, or if they are too many."""
    vlans: set[int] = set()
    for part in re.split(r"[,;\s]+", text.strip(",; ")):
        match = re.fullmatch(r"([0-9]{1,4})(?:-([0-9]{1,4}))?", part)
        if match is None:
            return []
        first = int(match[1])
        last = int(match[2] or match[1])
        if first not in VLANS or last not in VLANS or first > last:
            return []
        vlans.update(range(first, last + 1))
    return sorted(vlans) if len(vlans) <= MOST_VLANS else []


def _is_duration(text: str) -> bool:
    try:
        return parse_duration(text) > 0
    except ValueError:
        return False
