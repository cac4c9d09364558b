"""A standby's way from ``pveha init`` to its record, its runbook and the next quarter."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from pytest_pveha.acceptance.audit.recompute import recompute
from pytest_pveha.acceptance.repetition import due_run
from pytest_pveha.acceptance.status import read_status
from pytest_pveha.inventory import load
from pytest_pveha.run.read_present_site import PresentSite
from pytest_pveha.terms.completeness import State
from tests.simulated.cli.commands.test_init import described, undescribed
from tests.support import whole_run
from tests.support.lasting_site import lasting_site
from tests.support.standby_mishaps import (
    connect_the_bridge_during_the_second_restore,
    leftovers,
    lock_the_first_backup_once,
)
from tests.support.standby_site import BLOCKS, PLAYED

pytestmark = pytest.mark.slow

SITE = "site.yml"
DRILL = "suites/backup/test_standby.py::test_tier_taken_over[all]"
UNDESCRIBED = """\
site: {name: munich}
cluster: {name: munich}
nodes: {pve1: {}}
objectives: {tiers: {gold: {rto: 6 min}}}
backup: {storage: offsite}
simulator:
  first_site: [{id: "vm:101", name: shop-db}, {id: "ct:102", name: dns}]
"""


def record_of(here):
    """Return the newest record, which must follow from its sealed inputs."""
    newest = max(here.reports.rglob("acceptance.json"), key=lambda path: path.stat().st_mtime)
    again = recompute(newest.parent)
    assert (again.findings, [line for line in again.lines if "NOT C" in line]) == ([], [])
    return json.loads(newest.read_text())


def test_init_describes_a_single_node_as_a_standby_that_can_be_planned(tmp_path):
    with undescribed(tmp_path, UNDESCRIBED) as somebody:
        done, path = described(somebody, "standby.yml")
        assert "(1 node, the standby for 2 guests)" in done.out
        assert load(path).model.names == {"vm:101": "shop-db", "ct:102": "dns"}
        checked = somebody.shell.pveha("check", path.name)
        assert checked.code == 0, checked.out + checked.err
        planned = somebody.shell.pveha("plan", path.name, "--consent")
    consent = planned.out.partition("\nconsent:\n")[2]
    assert "faults: [restore, closed-network]" in consent, planned.out + planned.err
    assert all(sid in consent for sid in ("vm:101", "ct:102"))
    assert "purpose: quick  # the drill of all tiers" in consent
    assert "a sync that runs meanwhile fails for the guest" in " ".join(planned.out.split())


@pytest.mark.usefixtures("in_process")
def test_a_drill_with_an_operator_is_recorded_and_repeated_when_it_is_due():
    with whole_run.place() as here:
        blocks = BLOCKS | {"standby": BLOCKS["standby"] | {"by_operator": True}}
        played = PLAYED | {"operator": {"reaction_seconds": 100, "answer_seconds": 20}}
        played["first_site"] = [{"id": "ct:102", "settings": {"startup": "order=1,up=300"}}]
        inventory = load(here.inventory(blocks, **played))
        here.type("run", SITE, "--if-due", healthy=True)
        assert [line["archive"].split("/")[2] for line in here.truth if "archive" in line] == ["102", "101", "103"]

        printed = " ".join(here.type("acceptance", SITE, healthy=True).output.split())
        assert "The standby has taken over 3 of 3 guests of Berlin in time." in printed
        record = record_of(here)
        assert record["completeness"]["complete"]
        signed = record["completeness"]["attestation"]
        assert "of Berlin within the RTO. At the drill, their newest backups were no older than the RPO" in signed
        times = {row["guest"]: row["rto"]["high"] for row in record["standby"]["guests"]}
        assert 3 * 120 < times["ct:102"] < times["vm:101"] - 300 < times["vm:103"] - 300
        assert all(row["rpo"]["high"] == 24 * 3600 for row in record["standby"]["guests"])

        here.type("runbook", SITE, "--output", "runbook.md", healthy=True)
        runbook = (here.folder / "runbook.md").read_text()
        assert runbook.index("that Berlin is off") < runbook.index("pct restore 102") < runbook.index("qm start 101")

        def reasons(days, inventory=inventory):
            now = datetime.now(UTC) + timedelta(days)
            return due_run(read_status(here.reports, inventory, PresentSite(), now), [DRILL], []).reasons

        assert reasons(30) == []
        assert "90 days" in reasons(92)[0]
        assert "nothing is due" in here.type("run", SITE, "--if-due", healthy=True).output

        elsewhere = load(here.inventory(blocks | {"backup": BLOCKS["backup"] | {"storage": "copy"}}, **played))
        assert "restores or checks ct:102, vm:101, vm:103" in reasons(0, elsewhere)[0]

        blocks["standby"]["guests"] = BLOCKS["standby"]["guests"] | {"vm:104": {"tier": "gold"}}
        here.inventory(blocks, **played, defects=["standby-sync-stopped"])
        again = here.type("run", SITE, "--if-due")
        assert "due: vm:104 is not proven" in again.output
        assert again.returncode == here.type("acceptance", SITE).returncode == 1
        assert "is not accepted as the standby for Berlin" in record_of(here)["completeness"]["attestation"]


@pytest.mark.usefixtures("in_process")
def test_a_guest_of_which_a_drill_shows_only_a_part_isnt_proven():
    first_site = [
        {"id": "vm:101", "settings": {"scsi1": "ceph:vm-101-disk-1,backup=0,size=500G"}},
        {"id": "vm:103", "settings": {"args": "-device virtio-rng-pci"}},
    ]
    with whole_run.place() as here:
        here.inventory(BLOCKS, **PLAYED | {"first_site": first_site})
        here.type("run", SITE, healthy=True)
        here.type("acceptance", SITE)
        states = {one["id"]: one["state"] for one in record_of(here)["completeness"]["requirements"]}
        assert states == {"vm:101": State.UNPROVABLE, "ct:102": State.PROVEN, "vm:103": State.UNPROVABLE}
        here.type("runbook", SITE, "--output", "runbook.md", healthy=True)
        assert "changed or removed args" in (here.folder / "runbook.md").read_text()


@pytest.mark.usefixtures("in_process")
def test_a_guest_that_no_drill_can_restore_is_last_and_can_be_accepted_by_name():
    with whole_run.place() as here:
        here.inventory(BLOCKS, **PLAYED | {"first_site": [{"id": "vm:101", "settings": {"usb0": "host=1234:0001"}}]})
        assert here.type("run", SITE).returncode == 6
        here.type("acceptance", SITE, "--accept", "shop-db", healthy=True)
        record = record_of(here)
    states = {row["id"]: row["state"] for row in record["completeness"]["requirements"]}
    assert states == {"vm:101": State.EXCEPTED, "ct:102": State.PROVEN, "vm:103": State.PROVEN}
    assert record["standby"]["guests"][-1]["guest"] == "vm:101"


def test_the_plan_names_the_guests_that_the_record_will_lack():
    first_site = [
        {"id": "vm:101", "settings": {"usb0": "host=1234:0001"}},
        {"id": "vm:103", "agent": False},
        {"id": "vm:104", "settings": {"scsi1": "ceph:vm-104-disk-1,backup=0,size=500G"}},
    ]
    standby = BLOCKS["standby"] | {"guests": BLOCKS["standby"]["guests"] | {"vm:104": {"tier": "gold"}}}
    names = {"site": {"name": "standby"}, "cluster": {"name": "munich"}}
    played = PLAYED | {"first_site": first_site}
    with lasting_site({**names, **BLOCKS, "standby": standby, "simulator": played}) as here:
        here.type("plan", SITE, "--preset", "acceptance", "--json", "plan.json")
        announced = {gap["id"] for gap in json.loads((here.folder / "plan.json").read_text())["stays_unproven"]}
        here.type("run", SITE, "--preset", "acceptance")
        rows = record_of(here)["completeness"]["requirements"]
    assert announced == {"vm:101", "vm:103", "vm:104"}
    assert {row["id"]: row["state"] for row in rows} == dict.fromkeys(announced, State.UNPROVABLE) | {
        "ct:102": State.PROVEN
    }


def site_with(**restore):
    backup = BLOCKS["backup"] | {"restore": BLOCKS["backup"]["restore"] | restore}
    names = {"site": {"name": "standby"}, "cluster": {"name": "munich"}}
    return lasting_site({**names, **BLOCKS, "backup": backup, "simulator": PLAYED})


def test_a_drill_outlasts_a_sync_and_restores_alone_what_has_no_room():
    with site_with(ids=[9000, 9001]) as site:
        site.call(lock_the_first_backup_once)
        site.type("run", SITE, healthy=True)
        site.type("acceptance", SITE, healthy=True)
        rows = record_of(site)["standby"]["guests"]
        starts = [line["nics"] for line in site.truth if line["kind"] == "copy_plugged"]
    assert starts == [{"net0": "closed"}, {"net0": "closed"}, {}]
    assert [row["guest"] for row in rows if row["alone"]] == ["vm:103"]
    assert rows[0]["rto"]["high"] < rows[1]["rto"]["low"] < rows[1]["rto"]["high"] < rows[2]["rto"]["low"]


def test_the_drill_ends_when_somebody_connects_its_bridge():
    with site_with() as site:
        site.call(connect_the_bridge_during_the_second_restore)
        assert site.type("run", SITE).returncode == 6
        assert [line["vmid"] for line in site.truth if line["kind"] == "copy_plugged"] == [9000]
        assert site.call(leftovers) == set()
