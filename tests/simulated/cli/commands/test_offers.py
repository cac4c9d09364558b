"""The plan offers the permissions that remove its obstacles, and one run with them completes the record."""

import json
import re
import shlex
from collections.abc import Iterator

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.first_nights import LIMIT, signed
from tests.support.lasting_site import SITE, LastingSite, lasting_site
from tests.support.one_run import gaps_of, ordered_run, small_site
from tests.support.spared_site import crashes, moves
from tests.support.warm_start import Ended

pytestmark = pytest.mark.slow

GUESTS = [
    {"id": "vm:101", "node": "pve1", "memory": "8 GiB"},
    {"id": "vm:102", "node": "pve2", "memory": "8 GiB"},
    {"id": "vm:111", "node": "pve1", "memory": "30 GiB", "ha": False},
    {"id": "vm:112", "node": "pve2", "memory": "24 GiB", "ha": False, "storage": "local-lvm"},
]


def test_a_consent_that_names_only_nodes_leads_to_no_restarts() -> None:
    inventory = small_site()
    with lasting_site(inventory) as site:
        asked = site.type("plan", SITE, "--preset", "acceptance", "--consent", limit=LIMIT)
        consent = YAML(typ="safe").load(signed(asked.output))["consent"] | {"targets": list(inventory["nodes"])}
        site.write_inventory(inventory | {"consent": consent})
        again = site.type("plan", SITE, "--preset", "acceptance", "--consent", limit=LIMIT)
        assert "--may-restart" not in asked.out + again.out


def test_a_cluster_that_is_not_ready_leads_to_no_restarts() -> None:
    with lasting_site(small_site(defects=["ring-link-dead"])) as site:
        asked = site.type("plan", SITE, "--preset", "acceptance", "--consent", limit=LIMIT)
        assert ("REJECTED" in asked.out, "--may-restart" in asked.out) == (True, False), asked.out


@pytest.fixture
def full_pair() -> Iterator[tuple[LastingSite, str, Ended]]:
    """Two full nodes without backups, the command that their plan prints, and how that has ended."""
    inventory = small_site(guests=GUESTS) | {"nodes": {"pve1": {}, "pve2": {}}, "quorum_device": {"host": "192.0.2.9"}}
    del inventory["backup"]
    inventory["guests"] = [{"id": "vm:101", "starts_alone": True}]
    with lasting_site(inventory) as site:
        asked = site.type("plan", SITE, "--preset", "acceptance", "--consent", limit=LIMIT)
        print(asked.output)
        (command,) = re.findall(r"^To allow all of that, run: pveha (.*)", asked.out, re.MULTILINE)
        planned = site.type(*shlex.split(command), "--json", "plan.json", limit=LIMIT)
        print(planned.output)
        site.write_inventory(inventory | YAML(typ="safe").load(signed(planned.output)))
        yield site, command, planned


def test_the_printed_command_allows_all_that_a_full_pair_without_backups_needs(full_pair) -> None:
    site, command, planned = full_pair
    assert command.endswith("--may-shut-down vm:111,vm:112 --may-restart vm:101,vm:102")
    consent = YAML(typ="safe").load(signed(planned.output))["consent"]
    stops = consent["clean_stops"], consent["stops_for_memory"], consent["restart_once"]
    assert stops == (["vm:112"], ["vm:111"], ["vm:101", "vm:102"])
    assert "To allow" not in planned.out
    (gap,) = json.loads((site.folder / "plan.json").read_text())["stays_unproven"]
    assert (gap["id"], '`- {id: "vm:102", starts_alone: true}`' in gap["remedy"]) == ("vm:102", True)


# By day, the plan above stands for it. The kept interruptions prove a pair's VM by its restart, and the kept seeds 5236
# and 6025 allow a pair's restarts and stops for memory.
@pytest.mark.night
def test_a_full_pair_without_backups_gets_its_record_from_the_printed_command(full_pair) -> None:
    site, _, _ = full_pair
    assert gaps_of(site, ordered_run(site)) == {"vm:102"}
    answers = json.loads((site.latest / "verdict.json").read_text())["come_back"]["guests"]
    assert [(row["boot"]["by"], row["boot"]["ended"]) for row in answers if row["ha"]] == [("restart", True)] * 2
    assert (moves(site.truth), crashes(site.truth)) == ({101: 2, 102: 2, 111: 1, 112: 1}, [])
    inventory = json.loads((site.folder / SITE).read_text())
    inventory["guests"].append({"id": "vm:102", "starts_alone": True})
    site.write_inventory(inventory)
    assert site.type("acceptance", SITE, limit=LIMIT).returncode == 0
