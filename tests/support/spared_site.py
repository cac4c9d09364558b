"""A simulated site whose node pve2 has a guest of each kind that an evacuation treats in its own way."""

from collections import Counter
from pathlib import Path
from typing import Any

from tests.support.whole_run import Place

SPARE = {"test_guests": {"ids": [9100, 9139]}, "production": "spare"}
WITHOUT_TRIALS = {
    "consent": {
        "destructive": True,
        "cluster": "pveha-sim",
        "granted_by": "Operations",
        "ticket": "CHG-1",
        "purpose": "night",
        "production": "all",
        "not_before": "2026-01-01T00:00:00Z",
        "not_after": "2099-01-01T00:00:00Z",
        "faults": ["power", "process", "network", "guest", "test-guests"],
        "targets": "all",
        "bystanders": "all",
        "clean_stops": ["ct:111", "ct:112", "vm:104", "vm:113"],
    }
}
"""A consent for any tests, but for no trial."""
GUESTS = [
    {"id": "vm:110", "node": "pve2", "ha": False},
    {"id": "ct:111", "node": "pve2", "ha": False},
    {"id": "ct:112", "node": "pve2"},
    {"id": "vm:113", "node": "pve2", "ha": False, "storage": "local-lvm"},
]
RULES = {
    "fails-back": {"affinity": "node", "guests": ["vm:103"], "nodes": {"pve2": 2, "pve1": 1, "pve3": 1}},
    "pinned": {"affinity": "node", "guests": ["vm:104"], "nodes": {"pve2": 1}, "strict": True},
}


def mixed(here: Place, blocks: dict[str, Any] | None = None, **simulator: Any) -> Path:
    """Write its inventory."""
    return here.inventory(SPARE | (blocks or {}), **{"guests": GUESTS, "rules": RULES, "boot_seconds": 40} | simulator)


def crashes(truth: list[dict[str, Any]]) -> list[int]:
    """Return the number of a production guest for each of its unclean stops, by the simulator's own record."""
    stops = [event for event in truth if event["kind"] == "guest_process_stop" and event["vmid"] < 9000]
    return sorted(stop["vmid"] for stop in stops if stop["why"] not in ("stopped", "shutdown"))


def moves(truth: list[dict[str, Any]]) -> Counter[int]:
    """Return how often each production guest was migrated live or stopped, by the simulator's own record."""
    kinds = ("guest_migrated", "guest_process_stop")
    return Counter(event["vmid"] for event in truth if event["kind"] in kinds and event["vmid"] < 9000)
