"""How the tests lost their nodes, in words."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from pytest_pveha.results.report import words

_SENTENCES: Final = {
    "bmc": "Power was cut at the BMC.",
    "fence-agent": "Power was cut by a fence agent.",
    "pdu": "Power was cut at the PDU.",
    "bmc+pdu": "Power was cut at BMCs and PDUs.",
    "operator": "An operator pulled the power cables.",
    "isolation": "No power was cut on nodes without power control: they were isolated by their packet filter.",
}


def told(tests: Iterable[Mapping[str, Any]]) -> str:
    """Return a sentence for each means that these tests used; empty if none lost a node that way."""
    used = sorted({means for test in tests for means in test.get("means") or ()})
    return " ".join(_SENTENCES.get(means) or f"Power was cut by {words.clean(means)}." for means in used)
