"""After an update, the job renews the record with one evacuation and one power cut."""

import json
import shutil
from collections.abc import Iterator
from typing import Any

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.first_nights import LIMIT, signed
from tests.proof.generated.histories.changes import pass_days
from tests.simulated.cli.commands.job_commands import FOLDER, failures, pages, status
from tests.simulated.cli.commands.test_one_run import lost_masters, small_site
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import gaps_of, init
from tests.support.renewed_site import (
    ACCEPTANCE,
    add_ha_guest,
    newest_record,
    real_outage,
    retire,
    slow_restores_down,
    update,
)
from tests.support.signer import vouched_for
from tests.support.spared_site import crashes, moves
from tests.support.warm_start import Ended

pytestmark = pytest.mark.slow

JOB = (*ACCEPTANCE, "--if-due")
NODES = {"pve1", "pve2", "pve3"}


@pytest.fixture(scope="module")
def accepted() -> Iterator[LastingSite]:
    with lasting_site(small_site()) as site:
        inventory = init(site)
        inventory["site"]["probes_per_second"] = 3
        site.write_inventory(inventory)
        plan = site.type("plan", *ACCEPTANCE[1:], "--consent", "--standing", "fri 07:00-23:00 UTC", limit=LIMIT)
        site.write_inventory(inventory | YAML(typ="safe").load(signed(plan.output)))
        ended = site.type(*ACCEPTANCE, limit=LIMIT)
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
        yield site


@pytest.fixture
def site(accepted: LastingSite) -> Iterator[LastingSite]:
    with accepted.branch():
        accepted.call(update)
        yield accepted


def stood_for(site: LastingSite) -> dict[str, list[str]]:
    return {row["node"]: row["software_by"] for row in newest_record(site)["tested_nodes"]}


def deaths(truth: list[dict[str, Any]]) -> list[tuple[str, str]]:
    return [(line["node"], line["why"]) for line in truth if line["kind"] == "dead"]


def test_one_evacuation_serves_the_reboot_the_network_loss_and_the_cut_of_the_master(site: LastingSite) -> None:
    before = len(site.truth)
    ended = site.type(*JOB, "--job-folder", FOLDER, limit=LIMIT)
    truth = site.truth[before:]
    assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
    assert deaths(truth) == [("pve1", "reboot"), ("pve1", "watchdog"), ("pve1", "power off")]
    assert (lost_masters(truth), moves(truth), crashes(truth)) == (["pve1"], {101: 2}, [])
    assert stood_for(site) == {"pve1": [], "pve2": ["pve1"], "pve3": ["pve1"]}
    assert (status(site.folder), failures(site.folder), pages(site.folder).count("report.html")) == ("stable", [], 2)

    left = pages(site.folder)
    idle = site.type(*JOB, "--job-folder", FOLDER, limit=LIMIT)
    assert (idle.returncode, status(site.folder), pages(site.folder)) == (0, "stable", left), idle.output


def test_a_whole_acceptance_can_still_be_ordered(site: LastingSite) -> None:
    site.type("plan", *ACCEPTANCE[1:], "--json", "plan.json", limit=LIMIT)
    plan = json.loads((site.folder / "plan.json").read_text())
    assert {evacuation["node"] for evacuation in plan["emptied"]} == NODES


class TestAfterANewContainer:
    @pytest.fixture(scope="class")
    @staticmethod
    def job(accepted: LastingSite) -> Iterator[tuple[Ended, list[dict[str, Any]]]]:
        """The first job after an update and a new container, and what the simulator has recorded meanwhile."""
        with accepted.branch():
            accepted.call(update)
            accepted.call(add_ha_guest, 103, 104, "pve1")
            before = len(accepted.truth)
            yield accepted.type(*JOB, limit=LIMIT), accepted.truth[before:]

    def test_it_is_named_with_its_command_and_another_node_takes_the_turn(self, accepted: LastingSite, job) -> None:
        ended, truth = job
        for part in ended.output.split("= acceptance record ="):
            assert "pct set 104 --tags pveha-restart" in " ".join(part.split()), ended.output
        assert ({node for node, _ in deaths(truth)}, set(moves(truth))) == ({"pve2"}, {102})
        gaps = gaps_of(accepted, ended)
        assert (ended.returncode, gaps) == (6, {"ct:104", "restore", "restore:ct:104"}), ended.output
        assert stood_for(accepted) == {"pve1": ["pve2"], "pve2": [], "pve3": ["pve2"]}

    def test_the_shipped_job_fails_for_as_long_as_the_record_has_a_gap(self, accepted: LastingSite, job) -> None:
        """The first job makes a run, and the second has nothing to do. Released jobs have the option."""
        first, _ = job
        assert first.returncode == 6
        with accepted.branch():
            assert accepted.type(*JOB, "--pveha-fail-on=incomplete", limit=LIMIT).returncode == 6


def test_neither_a_new_guest_nor_a_retired_one_hides_a_regression(accepted: LastingSite) -> None:
    def worse_after_the_job() -> set[str]:
        accepted.call(pass_days, 7)
        assert accepted.type(*JOB, "--pveha-fail-on=regression", limit=LIMIT).returncode == 9
        rows = newest_record(accepted)["comparison"]["figures"]
        return {sid for row in rows if row["state"] == "worse" for sid in row["subjects"]}

    with accepted.branch():
        accepted.call(add_ha_guest, 102, 104, "pve2")
        accepted.call(slow_restores_down)
        assert worse_after_the_job() == {"vm:102", "ct:103"}
        accepted.call(retire, "vm:102")
        assert worse_after_the_job() == {"vm:101", "ct:103"}


def outages(site: LastingSite) -> list[tuple[list[str], list[str]]]:
    """Write the record, and return the nodes of each outage in it, with the guests that missed their RTO."""
    site.type("acceptance", SITE, limit=LIMIT)
    return [(row["nodes"], row["rto_missed"]) for row in newest_record(site)["incidents"]]


def is_computed_again(site: LastingSite) -> bool:
    record = max(site.reports.glob("*/acceptance/2*"))
    ended = site.type("verify", str(record), vouched_for(record), limit=LIMIT)
    return ended.returncode == 0 and "byte for byte" in ended.output


def test_the_job_names_a_real_outage_once_and_the_record_keeps_it(accepted: LastingSite) -> None:
    """The acceptance's own faults are no outages. A deleted analysis is made again."""
    with accepted.branch():
        accepted.call(real_outage, "pve2")
        ended = accepted.type(*JOB, limit=LIMIT)
        assert (ended.returncode, ended.output.count("outage on ")) == (0, 1), ended.output
        assert outages(accepted) == [(["pve2"], [])]
        record = newest_record(accepted)
        assert record["completeness"]["complete"]
        assert "early-warnings" not in {row["code"] for row in record["warnings"]}
        assert is_computed_again(accepted)
        assert "outage on " not in accepted.type(*JOB, limit=LIMIT).output
        (analysis,) = accepted.reports.glob("*/incidents/*")
        shutil.rmtree(analysis)
        assert outages(accepted) == [(["pve2"], [])]


@pytest.fixture
def after_long_outage(accepted: LastingSite) -> Iterator[LastingSite]:
    """Its newest record was written without the logs."""
    with accepted.branch():
        accepted.call(real_outage, "pve2", 720)
        accepted.type("acceptance", SITE, "--no-connect", limit=LIMIT)
        yield accepted


def test_a_missed_rto_reopens_the_guest_although_a_record_was_written_without_the_logs(
    after_long_outage: LastingSite,
) -> None:
    site = after_long_outage
    ((nodes, missed),) = outages(site)
    assert ("pve2" in nodes, "vm:102" in missed) == (True, True)
    assert not newest_record(site)["completeness"]["complete"]
    assert (is_computed_again(site), site.type("due", SITE).returncode) == (True, 1)


# By day, test_one_job_repeats_both_the_boot_and_the_failover stands for it, with
# test_a_missed_rto_in_a_real_outage_reopens_the_guest_until_it_is_tested_again.
@pytest.mark.night
def test_the_job_then_proves_the_guest_again(after_long_outage: LastingSite) -> None:
    site = after_long_outage
    outages(site)
    ended = site.type(*JOB, limit=LIMIT)
    assert (ended.returncode, "due: " in ended.output) == (0, True), ended.output
    assert newest_record(site)["completeness"]["complete"]
