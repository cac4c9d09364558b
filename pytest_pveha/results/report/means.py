"""How the tests lost their nodes, in words."""

from __future__ import annotations

from typing import Final

from pytest_pveha.judge.stored_tests import JudgedTest

_SENTENCES: Final = {
    "bmc": "Power was cut at the BMC.",
    "fence-agent": "Power was cut by a fence agent.",
    "pdu": "Power was cut at the PDU.",
    "bmc+pdu": "Power was cut at BMCs and PDUs.",
    "operator": "An operator pulled the power cables.",
    "isolation": "No power was cut on nodes without power control: they were isolated by their packet filter.",
}


def told(test: JudgedTest) -> str:
    """Return a sentence for each means that the test used; empty if it lost no node that way."""
    return " ".join(_SENTENCES.get(means) or f"Power was cut by {means}." for means in sorted(set(test.means)))
