"""A year of the Jenkinsfile's job, after one ``init`` and one standing consent. To see the months:

pytest tests/simulated/cli/commands/test_one_year.py -m proof -s

Init and plan reach the simulator like a real cluster. The job runs in virtual time, on the copy that ``pveha simulate``
makes, so the consent's limits apply, but not its window. Each month's cluster is started behind the same inventory.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from tests.simulated.cli.commands.cli_kit import Shell
from tests.simulated.cli.commands.job_commands import JENKINS, begin
from tests.simulated.cli.commands.new_user import add_consent
from tests.simulated.cli.commands.test_init import described, undescribed

NODES = ["pve1", "pve2", "pve3"]
GUESTS = {"vm:100": "pve1", "vm:101": "pve2", "vm:102": "pve3", "vm:104": "pve1", "ct:110": "pve2"}
SITE = {
    "site": {"name": "office"},
    "cluster": {"name": "office"},
    "nodes": {name: {} for name in NODES},
    "guests": [{"id": sid, "tier": "gold"} for sid in GUESTS],
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}},
    "simulator": {"shutdown_policy": "migrate", "guests": [{"id": sid, "node": on} for sid, on in GUESTS.items()]},
}
COPY = "my-site.rehearsal.yml"
CALENDAR = """import os, time
today = time.time_ns
time.time_ns = lambda: today() + int(os.environ.get("DAYS_LATER", 0)) * 86400 * 10**9
"""
UPKEEP = """from pytest_pveha.sim.defects import defect

@defect("a certificate is renewed during the job, and the token has an expiry")
def upkeep(site):
    site.replace("api_certificate", lambda own, node: {renewed!r}.get(node.name, own) if site.now > 300 else own)
    site.replace("token_expires", lambda never: {token_expires})
"""
WARNINGS = {"token": "warning: the API token", "consent": "warning: the standing", "certificate": "warning: the API of"}


@dataclass(frozen=True)
class Month:
    """What changes before the job, and how its run must end."""

    outcome: str
    guests: dict[str, str | None] = field(default_factory=dict)
    """Guest → its node from now on; None retires it."""
    simulator: dict[str, Any] = field(default_factory=dict)
    renewed: dict[str, str] = field(default_factory=dict)
    """Node → the certificate that it gets during the run. The inventory trusts only the cluster's CA."""
    token_days: int = 365
    """How long the token is still valid."""
    warns_of: tuple[str, ...] = ()


YEAR = [
    Month("accepted"),
    Month("accepted", {"vm:104": None, "vm:105": "pve2"}, renewed=dict.fromkeys(NODES, "renewed")),
    Month("accepted"),  # the last node
    Month("idle", {"vm:106": "pve1", "vm:100": "pve3"}),  # without backups, no run could time the new VM
    Month("idle", token_days=20, warns_of=("token",)),
    Month("accepted"),  # the quarter ends
    Month("idle", {"vm:101": None, "ct:110": "pve1"}),
    Month("accepted", simulator={"version": "9.1.10"}, renewed={"pve1": "acme"}, warns_of=("certificate",)),
    Month("accepted"),  # after an update, each node has another turn
    Month("rejected", simulator={"version": "9.2.10", "defects": ["guest-does-not-restart"]}),
    Month("accepted", simulator={"version": "9.2.11", "defects": []}),
    Month("accepted", warns_of=("consent",)),
]


@pytest.mark.night
def test_a_year_passes_without_an_edit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each node is tested, idle months touch nothing, and a regression or a due renewal is reported in its month."""
    with undescribed(tmp_path, json.dumps(SITE)) as site:
        _, inventory = described(site, "my-site.yml")
        add_consent(site.shell, inventory, "--preset", "quick", "--standing", "sat 22:00-04:00 Europe/Berlin")
        assert site.shell.pveha("simulate", inventory).code == 0
        site.site.stop()
        for name in ("PVEHA_RUNTIME", "PVEHA_STATE"):
            monkeypatch.setenv(name, site.shell.environment[name])
        job = Job(site.shell)
        records = [job.play(number, month) for number, month in enumerate(YEAR, start=1)]
    assert [row["node"] for row in records[2]["tested_nodes"] if not row["stale"]] == NODES
    assert [bool(record["earlier_rejections"]) for record in records] == [False] * 10 + [True] * 2
    assert "9.1.10 → 9.2.10" in (tmp_path / "month-10.log").read_text()


class Job:
    """The job, and the cluster that changes under it."""

    def __init__(self, owner: Shell) -> None:
        self.home = home = owner.place
        self.world = YAML(typ="safe").load(home / COPY)
        (home / "sitecustomize.py").write_text(CALENDAR)
        variables = {"INVENTORY": COPY, "REPORTS": f"{home}/kept", "KEY": f"{home}/my-site.signing-key"}
        variables["PYTHONPATH"] = f"{home}:{owner.environment['PYTHONPATH']}"
        self.shell = Shell(home / "workspace", owner.environment | variables)

    def play(self, number: int, month: Month) -> dict[str, Any]:
        """Run the month's job in a fresh workspace, and return its record."""
        self._change(number, month)
        shutil.rmtree(self.shell.place, ignore_errors=True)
        self.shell.place.mkdir()
        shutil.copy(self.home / COPY, self.shell.place)
        log, runs = self.home / f"month-{number}.log", set(self.home.glob("kept/*/2*"))
        codes, happened = [], ""
        for command in JENKINS[:2]:
            with self._cluster() as truth:
                before = truth.read_text()
                codes.append(begin(self.shell, command, log).wait())
            lines = truth.read_text().removeprefix(before).splitlines(keepends=True)
            happened += "".join(line for line in lines if '"actor": "upkeep"' not in line)
        reasons = [line for line in log.read_text().splitlines() if line.startswith("due: ")]
        print(f"month {number}: exit codes {codes}", *reasons, flush=True)
        expected = [1, 1] if month.outcome == "rejected" else [10 if month.warns_of else 0, 0]
        assert codes == expected, log.read_text()
        assert tuple(name for name, start in WARNINGS.items() if start in log.read_text()) == month.warns_of
        new = set(self.home.glob("kept/*/2*")) - runs
        if month.outcome == "idle":
            assert (new, happened) == (set(), "")
        else:
            assert (len(new), '"dead"' in happened) == (1, True)
        record: dict[str, Any] = json.loads(max(self.home.glob("kept/*/acceptance/*/acceptance.json")).read_bytes())
        assert (record["relaxed"], record["unusable"], record["unchecked"]) == ([], [], [])
        assert (record["tickets"], {run["key"] for run in record["runs"]}) == (["CHG-1"], {record["key"]} - {None})
        return record

    def _change(self, number: int, month: Month) -> None:
        simulator, days = self.world["simulator"], 30 * number
        guests = {guest["id"]: guest for guest in simulator["guests"]}
        for sid, node in month.guests.items():
            guests[sid] = {**guests.get(sid, {}), "id": sid, "node": node}
        simulator |= month.simulator
        simulator["guests"] = [guest for guest in guests.values() if guest["node"]]
        today = datetime.now(UTC) + timedelta(days=days)
        simulator |= {"seed": number, "starts_at": f"{today:%F}T21:05:00Z"}
        expires, upkeep = today + timedelta(days=month.token_days), self.home / "upkeep.py"
        upkeep.write_text(UPKEEP.format(renewed=month.renewed, token_expires=int(expires.timestamp())))
        simulator["defects"] = list(dict.fromkeys([*simulator.get("defects", ()), str(upkeep)]))
        self.shell.environment["DAYS_LATER"] = str(days)

    @contextmanager
    def _cluster(self) -> Iterator[Path]:
        """Run the cluster where the inventory finds it; yield its own record of what happens."""
        world = json.dumps(self.world, default=lambda moment: moment.isoformat())
        running = start(load(self.shell.place / COPY, world.encode()))
        try:
            yield running.runtime / "truth.jsonl"
        finally:
            running.stop()
