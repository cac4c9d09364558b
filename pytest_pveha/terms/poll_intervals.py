"""How seldom a run may ask a node about itself, and which gap the judge accepts."""

from typing import Final

BLIND: Final = 25_000_000_000
"""What a living node did in a longer time (ns) without an answer was not seen."""

OVERDUE: Final = BLIND // 2
"""Nanoseconds after which the nodes are asked again, whatever else the run waits for. The other half is left for the
questions to dead nodes that come first."""
