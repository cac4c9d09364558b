"""An empty cluster gets its record, and the job alone proves the guests that move in later."""

import json
import os
from collections.abc import Iterator

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.first_nights import LIMIT, signed
from tests.simulated.cli.commands.test_renewal import JOB, deaths, is_computed_again
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import add_to_consent, gaps_of, init, small_site
from tests.support.renewed_site import ACCEPTANCE, move_in, newest_record
from tests.support.spared_site import moves

pytestmark = pytest.mark.slow

GUESTS = int(os.environ.get("NEW_GUESTS", "4"))


@pytest.fixture(scope="module")
def handed_over() -> Iterator[LastingSite]:
    with lasting_site(small_site(guests=[], vlan_aware=True, vlan_vnets={"dmz": 30})) as site:
        inventory = init(site)
        assert "# missing: try_vlans: {vmbr0: [VLAN, VLAN]}" in (site.folder / SITE).read_text()
        inventory["site"]["probes_per_second"] = 3
        inventory["test_guests"]["try_vlans"] = {"vmbr0": [20]}
        site.write_inventory(inventory)
        plan = site.type("plan", *ACCEPTANCE[1:], "--consent", "--standing", "fri 07:00-23:00 UTC", limit=LIMIT)
        assert "copies join" not in plan.output  # a test guest needs nobody
        site.write_inventory(inventory | YAML(typ="safe").load(signed(plan.output)))
        ended = site.type(*ACCEPTANCE, limit=LIMIT)
        assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
        yield site


@pytest.fixture
def site(handed_over: LastingSite) -> Iterator[LastingSite]:
    with handed_over.branch():
        yield handed_over


def test_page_one_says_what_the_owner_can_count_on(site: LastingSite) -> None:
    answer = newest_record(site)["answer"]
    assert answer["lead"] == (
        "The cluster was empty. If a node fails, HA restarts a guest within 5 min 23 s. "
        "An RTO of 10 min leaves 4 min 37 s for its boot."
    )
    assert answer["basis"] == (
        "Any node can fail if guests use at most 27 GiB of memory on each. "
        "Only many small, evenly spread guests come close to the limit of 111 GiB in all. "
        "Frames pass between all nodes in dmz, vmbr0 and vmbr0 VLAN 20."
    )
    assert is_computed_again(site)


def test_one_job_proves_the_new_guests_without_a_loss_or_a_move(site: LastingSite) -> None:
    site.call(move_in, GUESTS)
    before = len(site.truth)
    ended = site.type(*JOB, limit=10 * LIMIT)
    assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
    assert (deaths(site.truth[before:]), moves(site.truth[before:])) == ([], {})
    assert len(newest_record(site)["come_back"]["guests"]) == GUESTS
    assert "nothing is due" in site.type(*JOB, limit=LIMIT).output


def test_a_trial_is_due_by_itself_once_the_consent_grants_it(site: LastingSite) -> None:
    faults = json.loads((site.folder / SITE).read_text())["consent"]["faults"]
    add_to_consent(site, faults=[word for word in faults if word != "network-trials"])
    site.call(move_in, 2)
    before = len(site.truth)
    ended = site.type(*JOB, limit=LIMIT)
    assert gaps_of(site, ended) == {"vm:101", "vm:102"}, ended.output
    idle = site.type(*JOB, limit=LIMIT)
    assert (idle.returncode, "Add network-trials to" in " ".join(idle.output.split())) == (6, True), idle.output

    add_to_consent(site, faults=faults)
    ended = site.type(*JOB, limit=LIMIT)
    assert (ended.returncode, gaps_of(site, ended)) == (0, set()), ended.output
    assert ended.output.count("passed: restored in") == 1
    assert deaths(site.truth[before:]) == []
