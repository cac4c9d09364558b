"""The plan offers the permissions that remove its obstacles, and one run with them completes the record."""

import json
import re
import shlex

import pytest
from ruamel.yaml import YAML

from tests.proof.generated.first_nights import LIMIT, signed
from tests.support.lasting_site import SITE, lasting_site
from tests.support.one_run import gaps_of, ordered_run, small_site
from tests.support.spared_site import crashes, moves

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


def test_a_full_pair_without_backups_gets_its_record_from_the_printed_command() -> None:
    inventory = small_site(guests=GUESTS) | {"nodes": {"pve1": {}, "pve2": {}}, "quorum_device": {"host": "192.0.2.9"}}
    del inventory["backup"]
    with lasting_site(inventory) as site:
        asked = site.type("plan", SITE, "--preset", "acceptance", "--consent", limit=LIMIT)
        print(asked.output)
        (command,) = re.findall(r"^To allow all of that, run: pveha (.*)", asked.out, re.MULTILINE)
        assert command.endswith("--may-shut-down vm:111,vm:112 --may-restart vm:101,vm:102")

        planned = site.type(*shlex.split(command), "--json", "plan.json", limit=LIMIT)
        print(planned.output)
        consent = YAML(typ="safe").load(signed(planned.output))["consent"]
        stops = consent["clean_stops"], consent["stops_for_memory"], consent["restart_once"]
        assert stops == (["vm:112"], ["vm:111"], ["vm:101", "vm:102"])
        assert "To allow" not in planned.out

        site.write_inventory(inventory | {"consent": consent})
        announced = {gap["id"] for gap in json.loads((site.folder / "plan.json").read_text())["stays_unproven"]}
        assert gaps_of(site, ordered_run(site)) == announced == set()
        answers = json.loads((site.latest / "verdict.json").read_text())["come_back"]["guests"]
        assert [(row["boot"]["by"], row["boot"]["ended"]) for row in answers if row["ha"]] == [("restart", True)] * 2
        assert (moves(site.truth), crashes(site.truth)) == ({101: 2, 102: 2, 111: 1, 112: 1}, [])
