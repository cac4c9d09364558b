"""An accepted site is updated. Its record is complete afterwards, and the job has nothing to do."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.first_nights import LIMIT, signed
from tests.proof.generated.histories.changes import pass_days
from tests.simulated.run.update.monthly_releases import BROKEN_WATCHDOG, take_updates
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import grant, lost_masters, ordered_run, small_site
from tests.support.spared_site import crashes, moves
from tests.support.warm_start import Ended

pytestmark = pytest.mark.slow

INSTALL = ("--wait", "10 s", "--", "sh", "-c", "echo >> updates-of-{node}")
ALL_WEEK = "daily 00:00-23:59 UTC"


@pytest.fixture(scope="module")
def accepted_site() -> Iterator[LastingSite]:
    with lasting_site(small_site()) as site:
        site.call(take_updates)
        assert grant(site, small_site()) == set()
        assert ordered_run(site).returncode == 0
        proposal = site.type("update", SITE, "--standing", ALL_WEEK, limit=LIMIT)
        print(proposal.output)
        site.write_inventory(small_site() | YAML(typ="safe").load(signed(proposal.output)))
        yield site


@pytest.fixture
def site(accepted_site: LastingSite) -> Iterator[LastingSite]:
    with accepted_site.branch():
        yield accepted_site


def update(site: LastingSite, *options: str) -> tuple[Ended, list[dict[str, Any]]]:
    """Return the ended update, and what the simulator has recorded meanwhile."""
    known = len(site.truth)
    ended = site.type("update", SITE, *options, *INSTALL, limit=LIMIT)
    print(ended.output)
    return ended, site.truth[known:]


def records(site: LastingSite) -> list[Path]:
    return sorted(site.reports.glob("small/acceptance/2*/acceptance.json"))


def power_cuts(truth: list[dict[str, Any]]) -> list[str]:
    return [event["node"] for event in truth if event["kind"] == "power_off"]


def assert_renewed(site: LastingSite, version: str) -> None:
    *_, earlier, newest = records(site)
    record = json.loads(newest.read_text())
    assert record["completeness"]["complete"]
    assert record["software"]["Proxmox VE"] == version
    assert earlier.parent.name in json.dumps(record["continues"])


def assert_job_is_idle(site: LastingSite) -> None:
    latest = site.latest.resolve()
    job = site.type("run", SITE, "--preset", "acceptance", "--if-due", limit=LIMIT)
    assert (job.returncode, site.latest.resolve()) == (0, latest), job.output


def test_each_update_renews_the_record_until_the_next_with_one_power_cut(site: LastingSite) -> None:
    """The first update has a kernel. The second comes when the acceptance's proofs would be due before the third."""
    cut_nodes = lost_masters(site.truth)
    for days, version in ((20, "9.1.10"), (35, "9.1.11")):
        site.call(pass_days, days)
        assert_job_is_idle(site)
        ended, truth = update(site)
        assert ended.returncode == 0
        assert_renewed(site, version)
        assert (crashes(truth), len(power_cuts(truth))) == ([], 1)
        assert [moves(truth)[vmid] for vmid in (101, 102)] == [2, 2]  # there and back
        assert lost_masters(truth) == power_cuts(truth)
        cut_nodes += power_cuts(truth)
    assert Counter(cut_nodes) == {"pve1": 1, "pve2": 1, "pve3": 1}
    site.call(pass_days, 35)
    assert_job_is_idle(site)


def test_a_consent_for_updates_alone_grants_no_more_than_it_did_and_the_run_says_what_is_left(
    site: LastingSite,
) -> None:
    def tests_in(file: Path) -> set[str]:
        ids = [test["id"] for test in json.loads(file.read_text())["tests"]]
        return {name.partition("::")[2].partition("[")[0] for name in ids if "::" in name}

    inventory = json.loads((site.folder / SITE).read_text())
    written = records(site)
    inventory["consent"]["purpose"] = "update"
    site.write_inventory(inventory)
    site.type("update", SITE, "--json", "plan.json", limit=LIMIT)
    assert tests_in(site.folder / "plan.json") == {"test_update_of_one_node", "test_power_loss_of_one_node"}

    *_, master = (event["node"] for event in site.truth if event["kind"] == "master")
    first = min({"pve1", "pve2", "pve3"} - {master})  # either survivor may have won the manager's lock
    ended, truth = update(site)
    assert (ended.returncode, records(site), power_cuts(truth), lost_masters(truth)) == (0, written, [first], [])
    assert not json.loads((site.latest / "environment.json").read_text())["completeness"]["complete"]
    assert "--preset acceptance" in ended.output


def test_a_broken_watchdog_stops_the_update_at_its_first_node_and_the_continuation_renews(site: LastingSite) -> None:
    written = records(site)
    (site.folder / BROKEN_WATCHDOG).touch()
    ended, _ = update(site)
    assert (ended.returncode, records(site)) == (1, written)
    assert len(list(site.folder.glob("updates-of-*"))) == 1

    (site.folder / BROKEN_WATCHDOG).unlink()
    next(site.folder.glob("updates-of-*")).unlink()  # the command runs there again
    ended, _ = update(site, "--continue")
    assert ended.returncode == 0
    assert_renewed(site, "9.1.10")
    assert_job_is_idle(site)
