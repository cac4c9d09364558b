"""A site whose sealed runs are handmade journals."""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.acceptance.advice import next_steps
from pytest_pveha.acceptance.counting.site_as_seen import OUR_RESTORE
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.proving_runs import AdvisedStatus, with_proving_runs
from pytest_pveha.acceptance.record import combine
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.inventory.objectives import as_json
from pytest_pveha.judge.classic import classic_of
from pytest_pveha.logbook.evidence.manifest import INCIDENT, write_manifest
from pytest_pveha.logbook.rules_version import RULES
from pytest_pveha.logbook.upgrade.scenarios import scenario_by_path
from pytest_pveha.run.read_present_site import PresentSite
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.scenarios import PARTS
from tests.support.journal_builder import TEST, Entry, accepted_run, changed, run_open, seen
from tests.unit.results.history.test_coverage import sealed

POWER = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"
RESTORE = OUR_RESTORE.removeprefix("suites/")
OTHERS = [
    {"id": f"suites/{path}", "reason": "not here"}
    for path in (
        "nodes/test_clean_reboot.py::test_clean_reboot",
        "quorum/test_partition.py::test_minority_stops_before_majority_starts",
        "quorum/test_partition.py::test_node_without_device_and_peer_stops",
        "quorum/test_partition.py::test_even_split_has_one_winner",
        "storage/test_osd_failure.py::test_killed_osd_comes_back",
        RESTORE,
        "nodes/test_failback.py::test_failback",
    )
]
NOW = datetime(2026, 2, 1, 12, tzinfo=UTC)
NODES = ("pve1", "pve2", "pve3")
FOUND = {"nodes": dict.fromkeys(NODES, "online"), "guests": {"vm:101": "running@pve1", "vm:102": "running@pve1"}}


def restore_test(sid: str) -> str:
    return f"{OUR_RESTORE}[{sid}]"


def advised_record(reports: Path, status: Status) -> Record:
    """Return the unsigned record with its next steps."""
    steps = next_steps(reports, status)
    record = combine(status)
    return replace(record, completeness=replace(record.completeness, steps=steps))


class Lab:
    """In each of its runs, a node loses power and a guest responds after 147 s. No other classic test applies."""

    def __init__(self, place: Path) -> None:
        self.path = place / "lab.yml"
        self.reports = place / "reports"
        self._runs: list[dict[str, str]] = []
        self.guests = dict(FOUND["guests"])
        self.snapshot: dict[str, Any] = {}
        """What the next run finds."""
        self.blocks: dict[str, Any] = {
            "site": {"name": "lab"},
            "cluster": {"name": "lab"},
            "nodes": {node: {} for node in NODES},
            "guests": [{"id": "vm:101", "tier": "gold"}, {"id": "vm:102", "tier": "gold"}],
            "production": "all",
            "objectives": {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}},
            "simulator": {},
        }

    def inventory(self) -> InventoryFile:
        self.path.write_text(json.dumps(self.blocks, ensure_ascii=False), encoding="utf-8")
        return load(self.path)

    def promise(self, rto: str) -> Lab:
        self.blocks["objectives"]["tiers"]["gold"]["rto"] = rto
        return self

    def run(
        self,
        audit: str = "yes",
        *,
        test: str | None = POWER,
        node: str = "pve1",
        guest: str = "vm:101",
        spare: bool = False,
        fault: str = "",
        role: str = "crm-master",
        more: tuple[Entry, ...] = (),
        judged: Mapping[str, Any] | None = None,
        **opened: Any,
    ) -> Path:
        """Seal the next day's run. Without a test, it ends before the power cut. ``judged`` amends its verdict."""
        inventory = self.inventory()
        name = f"r{len(self._runs) + 1}"
        rto = inventory.model.objectives.tiers["gold"].rto
        entries = []
        played = changed(accepted_run(), "audit", answer=audit)[2:]
        played = changed(played, "test.open", roles={role: "pve1"})
        scenario = opened.get("scenarios", {}).get(without_target(test or "")) or scenario_by_path(test)
        if classic_of(scenario):
            fault = fault or PARTS[scenario].faults[0]
        if fault not in ("", "power-cut"):
            about = {"proves": fault, "of": [guest if fault == "guest-restored" else "pve1"]}
            if fault == "daemon-killed":  # its watchdog resets the node
                about |= {"down": ["pve1"], "bites_when_seen": True, "ends_feeding": True}
            played = changed(played, "fault.plan", about=about)
        back = played.index(seen("membership/pve1", "offline", "online", 400, 401))
        played.insert(back, seen("boot_id/pve1", "a", "b", -20, 400))
        for entry in played:
            text = re.sub("pve1|" + node, lambda name: node if name[0] == "pve1" else "pve1", json.dumps(entry.data))
            text = text.replace('101"', f'{guest[3:]}"')
            data = json.loads(text.replace("vm:101", guest).replace(TEST, test or ""))
            data |= {"objective": rto} if data.get("objective") == 300 else {}
            entries += [replace(entry, data=data, test=entry.test and test)] if test or not entry.test else []
        usual = {
            "run": name,
            "selected": [{"id": test or POWER, "title": ""}],
            "not_applicable": OTHERS,
            "objectives": as_json(inventory),
            "levels": inventory.levels.to_json(),
            "inventory_sha256": inventory.sha256,
            "rules": RULES + bool(spare or judged),  # under other rules, the sealed verdict.json counts as it is
        }
        head = [
            run_open(**usual | opened),
            Entry("history", {"earlier": {"runs": self._runs[-1:]}, "wanted": [{"fault": "power-cut", "of": "nodes"}]}),
            Entry("snapshot", {"as": "found", "site": FOUND | {"guests": self.guests} | self.snapshot}),
        ]
        folder = sealed(self.reports, f"202601{len(self._runs) + 1:02d}T080000Z-{name}", [*head, *more, *entries])
        verdict = json.loads((folder / "verdict.json").read_bytes())
        if spare or judged:
            production = {"production": {"mode": "spare", "test_guests": [guest]}} if spare else {}
            amended = verdict | production | dict(judged or {})
            amended["tests"] = [{"scenario": scenario_by_path(test["id"]), **test} for test in amended["tests"]]
            (folder / "verdict.json").write_text(json.dumps(amended))
            write_manifest(folder)
        self._runs.append({"run": name, "verdict": verdict["verdict"]})
        return folder

    def incident(self, name: str, *moments: str) -> Path:
        """Seal an analysis of outages of pve1."""
        folder = self.reports / "lab" / "incidents" / name
        folder.mkdir(parents=True)
        outage = {"headline": "pve1 stopped.", "planned": False, "nodes": [{"node": "pve1"}]}
        outages = [{**outage, "at": at, "guests": [{"sid": "vm:101", "rto_missed": True}]} for at in moments]
        about = {"site": "lab", "cluster": "lab", "simulated": True}
        (folder / INCIDENT).write_text(json.dumps({**about, "outages": outages}))
        write_manifest(folder)
        return folder

    def status(self, *accepted: str, days: int = 0, **present: Any) -> AdvisedStatus:
        """The status of 1 February, or so many days later."""
        now = NOW + timedelta(days)
        return with_proving_runs(
            read_status(self.reports, self.inventory(), PresentSite(**present), now, accepted=accepted)
        )

    def combined(self, *accepted: str, **present: Any) -> Record:
        return advised_record(self.reports, self.status(*accepted, **present))

    def record(self, *accepted: str, **present: Any) -> dict[str, Any]:
        """The content of acceptance.json."""
        return json.loads(json.dumps(self.combined(*accepted, **present).to_json()))


@pytest.fixture
def lab(tmp_path: Path) -> Lab:
    return Lab(tmp_path)
