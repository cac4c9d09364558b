"""Findings of several checks about what they couldn't look at."""

from __future__ import annotations

from pytest_pveha.terms.finding import define

NO_RIGHT = define(
    "token-lacks-right",
    "our API token may not see {what}, so {subject} couldn't be checked",
    "Grant the token {privilege}; `pveha check` lists the rights that it lacks",
    "unknown",
)
UNDECLARED = define(
    "not-in-inventory",
    "the inventory doesn't say {what}, so a single point of failure may go unnoticed",
    "Add {keys} to the inventory",
    "warning",
)
