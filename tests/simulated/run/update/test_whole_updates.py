"""Whole updates. The oracle checks after each command that production runs, and is at home if it can be."""

import json
import os
import re
import signal
import time

import pytest

from pytest_pveha.logbook.later_heals import read_with_heals
from pytest_pveha.staging.moves import rebalancing
from tests import oracle
from tests.simulated.run.update.update_kit import TOUCH, Shop, small_site, until
from tests.support import whole_run

pytestmark = pytest.mark.slow

BREAKS = ("touch", "updated-{node}", "deaf-{node}")
WAITS = ("sh", "-c", "touch began; until test -e go; do sleep 0.1; done; touch updated-{node}")


@pytest.fixture
def shop():
    with whole_run.place() as here:
        shop = Shop(here)
        try:
            yield shop
        finally:
            (here.folder / "go").touch()


@pytest.mark.usefixtures("in_process")
def test_a_healthy_site_is_updated_and_the_record_has_the_new_versions(shop):
    assert shop.type("update", "--", *TOUCH, "s3cret-word", healthy=True) == 0, shop.output
    assert shop.states == ["done"] * 3
    assert [shop.rows["pve2"][when]["pve-manager"] for when in ("before", "after")] == ["9.1.9", "9.3.1"]
    assert "pve-manager 9.1.9 → 9.3.1" in (shop.here.latest / "report.html").read_text()
    assert not any(b"s3cret-word" in file.read_bytes() for file in shop.here.latest.rglob("*") if file.is_file())
    assert shop.type("update", "--continue", "--", *TOUCH) == 4
    record = shop.record()
    assert record["software"]["Proxmox VE"] == "9.3.1"
    assert not record["lowered"]
    assert "Updated since" not in json.dumps(record)


@pytest.mark.usefixtures("in_process")
def test_a_node_is_not_rebooted_if_its_new_packages_would_rename_a_nic():
    renames = '    site.replace("card_name", lambda name, node, card: "enp3s0" if marked("updated", node) else name)\n'
    with whole_run.place() as here:
        shop = Shop(here, more=renames)
        assert shop.type("update", "--", *TOUCH) != 0, shop.output
        assert sorted(shop.states) == ["unproven", "waiting", "waiting"], shop.output
        assert "enp3s0" in shop.output
        assert not [event for event in here.truth if event["kind"] == "dead"]


# By day, test_if_due_skips_only_what_is_known_to_be_current stands for it, with the kept seeds 114 and 2044.
@pytest.mark.night
@pytest.mark.usefixtures("in_process")
def test_an_update_takes_one_node_and_days_later_only_those_that_are_due(shop):
    (shop.here.folder / "updated-pve3").touch()
    assert shop.type("update", "--node", "pve1", "--wait", "1 min", "--", *TOUCH, healthy=True) == 0, shop.output
    assert shop.states == ["done", "waiting", "waiting"]
    assert "update site.yml '--wait=1 min' --reports=reports --continue -- touch" in shop.output
    assert not re.search(r"\d passed.* in [\d.]+s|\d tests? not selected|passed +update of", shop.output)
    assert shop.type("update", "--continue", "--if-due", "--", *TOUCH, healthy=True) == 0, shop.output
    assert shop.states == ["done", "done", "current"]
    for words in (("--plan",), ("--", *TOUCH)):
        assert shop.type("update", "--if-due", *words) == 0, shop.output
        assert "Nothing is due on pve1, pve2, pve3" in shop.output


def test_rebalancing_rests_between_two_updates_and_the_one_that_finishes_switches_it_on(in_process):
    crs = '{"ha": "static", "ha-auto-rebalance": BALANCES}'
    balanced = f'    site.on("started", lambda: site.world.pmxcfs.store.options.update(crs={crs}))\n'

    def last_state():
        return rebalancing.last_state(read_with_heals(here.latest))

    with whole_run.place() as here:
        shop = Shop(here, more=balanced.replace("BALANCES", "1"))
        (here.folder / "updated-pve3").touch()
        assert shop.type("update", "--node", "pve1", "--wait", "10 s", "--", *TOUCH) == 0, shop.output
        assert (last_state(), here.open_runs()) == ("accepted", [])
        assert "rebalancing stays off" in shop.output
        assert "somebody else: option crs" not in (here.latest / "journal.jsonl").read_text()

        shop = Shop(here, more=balanced.replace("BALANCES", "0"))
        restored = {"setting-left": "this run gets a new simulated site, on which we never switched it off"}
        assert shop.type("update", "--if-due", "--", *TOUCH, breaks=restored) == 0, shop.output
        assert last_state() == "undone"


@pytest.mark.usefixtures("in_process")
def test_a_bad_update_stops_at_its_first_node_and_continues_after_the_repair(shop):
    assert shop.type("update", "--", *BREAKS) == 1, shop.output
    assert shop.states == ["unproven", "waiting", "waiting"]
    assert shop.failures == {"network_trial[pve1]", "update[pve1]"}
    assert shop.type("heal") == 7, shop.output
    assert "pve1" not in shop.places.values()

    repairs = ("sh", "-c", "rm -f deaf-{node}; touch updated-{node}")
    assert shop.type("update", "--continue", "--", *repairs) == 0, shop.output
    assert shop.states == ["done"] * 3
    assert shop.rows["pve1"]["before"]["pve-manager"] == "9.1.9"
    assert not shop.here.open_runs()
    record = shop.record()
    assert not record["unusable"]
    assert {row["verdict"] for row in record["results"]} == {"accepted"}


@pytest.mark.usefixtures("in_process")
def test_the_node_can_still_be_released_if_the_continuation_never_began(shop):
    assert shop.type("update", "--", "false", "{node}") == 1, shop.output
    assert shop.type("update", "--continue", "--plan") == 0, shop.output
    file = shop.here.folder / "site.yml"
    inventory = file.read_text()
    file.write_text(json.dumps(json.loads(inventory) | {"evidence": {"signing_key": "file:missing", "signer": "ops"}}))
    assert shop.type("update", "--continue", "--", *TOUCH) == 4, shop.output
    assert "the evidence can't be signed" in shop.output
    file.write_text(inventory)
    assert shop.type("heal", "--release") == 0, shop.output


def test_the_fence_of_a_repaired_node_is_announced_and_happens(in_process):
    inventory = small_site()
    inventory["consent"]["faults"].append("power")
    only_first = ("--node", "pve1", "--wait", "10 s")
    with whole_run.place() as here:
        shop = Shop(here, inventory)
        assert shop.type("update", *only_first, "--", *BREAKS) == 1, shop.output
        assert shop.type("update", "--continue", *only_first, "--", "rm", "deaf-{node}") == 0, shop.output
        assert "will be refused or skipped" not in shop.output
        assert "the fence" in shop.rows["pve1"]["proof"]


# CI catches the same defect with test_a_node_is_rebooted_only_after_its_command_has_succeeded,
# test_a_continuation_begins_with_the_failed_node_even_if_nothing_is_pending and the kept seeds 114 and 5029.
@pytest.mark.night
@pytest.mark.usefixtures("in_process")
def test_after_a_failed_command_nothing_reboots_and_continue_skips_what_is_done(shop):
    fails_second = ("sh", "-c", "touch updated-{node}; echo {node} >> calls; test $(wc -l < calls) != 2")
    assert shop.type("update", "--", *fails_second) == 1, shop.output
    assert sorted(shop.states) == ["done", "unproven", "waiting"]
    assert (shop.here.latest / "journal.jsonl").read_text().count('"CleanReboot"') == 1
    assert shop.type("update", "--continue", "--", *fails_second) == 0, shop.output
    first, second, again, third = (shop.here.folder / "calls").read_text().split()
    assert (first, again, {second, third}) == ("pve1", second, {"pve2", "pve3"})
    stale = {row["id"]: row["stale"] for row in shop.record()["results"]}
    assert "network_trial[pve1]" in stale
    assert not any(stale.values())


# SIGHUP repeats SIGINT: one handler gets both
@pytest.mark.parametrize("blow", [signal.SIGINT, pytest.param(signal.SIGHUP, marks=pytest.mark.night), signal.SIGKILL])
def test_the_command_outlives_a_signal_and_only_a_release_brings_production_back(shop, blow):
    watch = oracle.watch(shop.here.folder)
    folder = shop.here.folder
    update = shop.start("update", "--", *WAITS)
    until((folder / "began").exists, update)
    os.killpg(update.pid, blow)
    (journal,) = shop.here.reports.glob("shop/2*/journal.jsonl")
    until(lambda: '"fault.heal"' in journal.read_text())
    time.sleep(2)
    assert '"fault.healed"' not in journal.read_text()
    (folder / "go").touch()
    watch.check(update.args[3:], update.wait(), shop.output)
    until(lambda: shop.type("heal") != 6)  # the supervisor has the site until then
    assert (folder / "updated-pve1").exists()
    assert "pve1" not in shop.places.values()
    assert shop.type("heal", "--release") == 0, shop.output
