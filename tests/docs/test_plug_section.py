"""The section "Pull the plug once" works as printed, beside a job's standing consent."""

import os
import re
import shutil
import sys
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

from pytest_pveha.cli.sites import load_sites
from pytest_pveha.inventory import load, node_digest
from tests.support import whole_run
from tests.support.terminal import at_a_terminal

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("file_in_process")]

PAGE = (whole_run.ROOT / "docs" / "explanation" / "production.md").read_text(encoding="utf-8")
SECTION = PAGE.partition("## Pull the plug once")[2].partition("\n## ")[0]
PLAN, RUN = re.findall(r"^    pveha (.+)", SECTION, re.MULTILINE)
TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
INVENTORY = f"""\
site: {{name: hq, probes_per_second: 3}}
cluster: {{name: hq}}
nodes: {{pve1: {{}}, pve2: {{}}, pve3: {{}}}}
find_guests: {{tier: gold}}
test_guests: {{ids: [9100, 9139]}}
objectives: {{tiers: {{gold: {{rto: 8 min}}}}}}
production: spare
simulator:
  guests:
    - {{id: "vm:103", name: app, node: pve3, boot_seconds: 70, services: [{{port: 443}}]}}
    - {{id: "vm:104", name: pbx, node: pve3, boot_seconds: 50, agent: false, services: [{{port: 5060}}]}}
consent:
  destructive: true
  cluster: hq
  node_digest: {node_digest(["pve1", "pve2", "pve3"])}
  granted_by: Ann
  ticket: CHG-1
  purpose: acceptance
  not_before: {TOMORROW.isoformat()}
  not_after: {(TOMORROW + timedelta(days=366)).isoformat()}
  window: {{days: [sat], opens: "22:00", closes: "04:00", zone: UTC}}
  max_downtime: 10 min
  faults: [power, process, network, maintenance, test-guests, guest-trials, network-trials]
  targets: all
  bystanders: all
"""


def typed_at_a_terminal(here: whole_run.Place, command: str, answers: str) -> str:
    words = [sys.executable, "-m", "pytest_pveha", *command.split()]
    process, person = at_a_terminal(words, env=here.environment | {"COLUMNS": "200"}, cwd=here.folder)
    os.write(person, answers.encode())
    screen = b""
    with suppress(OSError):  # the terminal closes with the program
        while chunk := os.read(person, 4096):
            screen += chunk
    os.close(person)
    assert process.wait() == 0, screen.decode()
    return screen.decode()


def test_two_commands_time_each_guest_until_its_services_and_leave_the_job_alone() -> None:
    with whole_run.place() as here:
        inventory = here.folder / "prod.yml"
        inventory.write_text(INVENTORY)
        screen = typed_at_a_terminal(here, PLAN, "y\nBo\nCHG-2\nhq\n")
        assert screen.splitlines()[-1].split() == ["next:", "pveha", *RUN.split()], screen
        assert inventory.read_text() == INVENTORY
        copy = load(here.folder / "prod.once.yml").model
        consent = copy.consent
        assert (copy.production, consent.production, consent.targets, consent.window) == (
            "once",
            "once",
            ("pve3",),
            None,
        )
        assert consent.not_after < TOMORROW
        assert [site.path for site in load_sites([here.folder])[0]] == [inventory]

        (site_of_the_plan,) = here.folder.glob("run/*/hq-*")  # each inventory has a simulated site of its own
        shutil.rmtree(site_of_the_plan)
        outcome = whole_run.outcome_of(here.type(*RUN.split(), healthy=True), here)
        assert outcome.exit_code == 0, outcome.output
        assert not re.search(r"pveha (plan|run|acceptance) \S*prod.once.yml", outcome.output)
        cut = next(line["at"] for line in outcome.truth if line["kind"] == "power_off")
        answers = [line for line in outcome.truth if line["kind"] == "guest_answers" and line["at"] > cut]
        here.type("acceptance", "prod.yml")
        (record,) = here.reports.glob("hq/acceptance/2*/acceptance.html")
        assert len(outcome.verdict["come_back"]["guests"]) == 2
        for row in outcome.verdict["come_back"]["guests"]:
            served = next(line["at"] for line in answers if f"vm:{line['vmid']}" == row["guest"])
            crash = row["boot"]["crash"]
            assert 0 <= crash["seconds"] - (served - cut) / 1e9 < 15
            assert re.search(rf"real crash on {crash['at'][:10]}[^<]*run {crash['run']}", record.read_text())
