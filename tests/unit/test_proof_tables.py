"""The tables of ``make proof`` show the worst verdicts, and wrong ones apart."""

import json
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[2] / "benchmarks"))
import tables


def played(folder: Path, table: str, *rows: dict[str, Any]) -> None:
    """Write the rows as the table's only results."""
    folder.mkdir(exist_ok=True)
    (folder / f"{table}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def row(site: str, test: str, verdict: str, *, allowed: bool = True) -> dict[str, Any]:
    return {"site": site, "test": f"suites/{test}", "verdict": verdict, "allowed": allowed}


def interruption(way: str, seconds: float) -> dict[str, Any]:
    return {"fault": "power-cut", "line": "after fault.arm", "way": way, "by": "supervisor", "seconds": seconds}


def test_the_worst_role_counts_and_what_is_wrong_stands_apart(tmp_path: Path) -> None:
    """Two roles of a test count as one test; a table without results is left out."""
    rows = [
        row("3-nodes", "nodes/test_power_loss.py::test_power_loss[crm-master]", "accepted"),
        row("3-nodes", "nodes/test_power_loss.py::test_power_loss[other-1]", "rejected", allowed=False),
        row("3-nodes", "upgrade/test_rolling.py::test_reboot", "accepted (simulated)"),
        row("5-nodes", "nodes/test_power_loss.py::test_power_loss[other-1]", "not proven"),
        row("5-nodes", "upgrade/test_rolling.py::test_reboot", "not applicable"),
        {**row("5-nodes", "", "accepted"), "test": "gate"},
    ]
    played(tmp_path, "variants", *rows)
    played(tmp_path, "defects", *rows)
    played(tmp_path, "assess", {"defect": "clock-off", "ssh": False, "token": True})
    page = tables.page(tmp_path)
    assert "| clock-off | MISSED | found |\n" in page
    assert "| 3-nodes | 1 | 0 |  | power_loss rejected |\n" in page
    assert "| 5-nodes | 0 | 1 | power_loss not proven |  |\n" in page
    assert "| 3-nodes | power_loss rejected | 1 |\n" in page
    assert "Interrupted runs" not in page


def test_the_ways_of_one_interruption_share_a_line(tmp_path: Path) -> None:
    played(tmp_path, "crashes", interruption("kill", 12.5), interruption("sigterm", 3))
    line = "| power-cut | after fault.arm | supervisor, 12.5 s |  |  | supervisor, 3 s |  |  |  |\n"
    assert line in tables.page(tmp_path)
