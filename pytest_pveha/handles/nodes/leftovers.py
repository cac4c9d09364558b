"""Things on a node that a run may have left: firewall tables and chains, systemd units, the BMC's boot override.

Only things with our tag are ever removed.
"""

import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from pytest_pveha.base.clock import Deadline
from pytest_pveha.base.errors import ProtocolError, SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell_reading import Answers, Reading, printed
from pytest_pveha.handles.wire.bmc import boot_flags

TAG = "pveha"
"""Everything that we create on a node has this in its name or comment."""

LASTING = "changes"
"""Begins the name, after the run's id, of the files and units that a run keeps from one test to the next."""

_OF_A_PROCESS = f"netdev {TAG}_ports_"
"""Begins the tables that end with their process, and that nobody else may delete (``programs/offered_ports.py``)."""
_BOOT_DATA = re.compile(r"^Boot parameter data: ((?:[0-9A-Fa-f]{2}){2,8})\s*$", re.MULTILINE)

UNIT = "unit "
TABLE = "nft table "
RULE = "iptables "

_TABLES = printed("nft", "list", "tables")
_RULES = printed("iptables", "-S")
_UNITS = printed("systemctl", "list-units", "--all", "--plain", "--no-legend", f"{TAG}*")
_BOOT = printed("ipmitool", "chassis", "bootparam", "get", "5")


@dataclass(frozen=True, slots=True)
class RulesAndUnits:
    """The firewall rules and units on a node. None means that they couldn't be read."""

    ours: Mapping[str, frozenset[str] | None]
    """Kind → our things of that kind: ``unit pveha-x.timer``, ``nft table inet pveha``, ``iptables -N PVEHA``."""
    tables: frozenset[str] | None
    """Other nft tables: family and name."""
    policies: frozenset[str] | None
    """iptables' policies, such as ``INPUT ACCEPT``."""


def read(node: Node, deadline: Deadline | None = None) -> RulesAndUnits:
    """Return our own nft tables, iptables rules and units on the node, and its other tables and iptables policies.

    Ours have our tag in their names, and may be left over from a test.
    """
    tables, rules, unit_lines = _lines(node, deadline, _TABLES, _RULES, _UNITS)
    table_names = other_tables = policies = units = None  # each stays None if its command failed
    if tables is not None:
        table_names = [line.removeprefix("table ").strip() for line in tables]
        table_names = [name for name in table_names if not name.startswith(_OF_A_PROCESS)]
        other_tables = frozenset(name for name in table_names if not _tagged(name))
    if rules is not None:
        policies = frozenset(rule.removeprefix("-P ") for rule in rules if rule.startswith("-P "))
    if unit_lines is not None:
        unit_names = [line.split()[0] for line in unit_lines]
        # units that the run keeps between its tests aren't leftovers
        units = [name for name in unit_names if f"-{LASTING}" not in name]
    ours = {TABLE: _ours(TABLE, table_names), RULE: _ours(RULE, rules), UNIT: _ours(UNIT, units)}
    return RulesAndUnits(ours, other_tables, policies)


def remove(node: Node, item: str, deadline: Deadline) -> None:
    """Remove a unit, nft table, iptables rule or chain that ``read`` has listed. Does nothing if it lacks our tag."""
    if not _tagged(item):
        return
    if item.startswith(UNIT):
        node.act(deadline, "systemctl", "stop", item.removeprefix(UNIT))
    elif item.startswith(TABLE):
        node.act(deadline, "nft", "delete", "table", *item.removeprefix(TABLE).split())
    elif item.startswith(f"{RULE}-A "):
        try:
            words = shlex.split(item.removeprefix(f"{RULE}-A "))
        except ValueError as error:
            raise ProtocolError(f"node {node.name}: {item[:200]!r} is no rule that could be read: {error}") from error
        node.act(deadline, "iptables", "-D", *words)
    elif item.startswith(f"{RULE}-N "):
        chain = item.removeprefix(f"{RULE}-N ")
        node.act(deadline, "iptables", "-F", chain)
        node.act(deadline, "iptables", "-X", chain)


def in_order(items: frozenset[str]) -> list[str]:
    """Return the order of removal: first rules that block traffic, then the chains that they jump to, timers last."""
    order: tuple[Callable[[str], bool], ...] = (
        lambda item: item.startswith(TABLE),
        lambda item: item.startswith(f"{RULE}-A"),
        lambda item: item.startswith(RULE),
    )
    return sorted(items, key=lambda item: (next((n for n, test in enumerate(order) if test(item)), 9), item))


def _ours(kind: str, seen: list[str] | None) -> frozenset[str] | None:
    return None if seen is None else frozenset(kind + name for name in seen if _tagged(name))


def _tagged(name: str) -> bool:
    return TAG in name.lower()


def _lines(node: Node, deadline: Deadline | None, *readings: Reading[str]) -> list[list[str] | None]:
    """Return the lines that answer each reading; None if it failed."""
    try:
        answers = node.ask_all(deadline, *readings)
    except SiteError:
        return [None] * len(readings)
    return [_lines_of(answers, reading) for reading in readings]


def _lines_of(answers: Answers, reading: Reading[str]) -> list[str] | None:
    try:
        # splitlines would also split at a U+2028 in a comment, and a part of it could pass for a line of its own
        return [line.strip() for line in answers.of(reading).split("\n") if line.strip()]
    except SiteError:
        return None


def boot_override(node: Node, deadline: Deadline) -> str | None:
    """Return what the node's BMC overrides for the next boot, ``none`` for nothing; None if it didn't answer.

    Uses the BMC of the inventory, or the node's own ``ipmitool`` if the inventory has none.
    """
    if node.bmc is not None:
        try:
            return node.bmc.boot_override(deadline)
        except SiteError:
            return None
    text = "\n".join(_lines(node, deadline, _BOOT)[0] or ())
    data = _BOOT_DATA.search(text)
    return None if data is None else boot_flags(bytes.fromhex(data[1]))
