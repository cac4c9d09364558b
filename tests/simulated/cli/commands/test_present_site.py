"""The record and ``pveha due`` follow a simulated site that changes after its run."""

import json

import pytest

from tests.simulated.cli.commands.site_changes import (
    add_expected_votes,
    begin_maintenance,
    pin_guest,
    switch_backup_server,
)
from tests.support.lasting_site import SITE, lasting_site, wait

INVENTORY = {
    "site": {"name": "office", "probes_per_second": 3},
    "cluster": {"name": "office"},
    "nodes": {"pve1": {}, "pve2": {}, "pve3": {}},
    "guests": [{"id": "vm:101", "name": "web", "tier": "gold"}],
    "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009]}},
    "production": "all",
    "objectives": {"tiers": {"gold": {"rto": "6 min"}}, "restore_rto": "15 min"},
    "simulator": {"backup": {"speed": "1 GiB"}},
}
RESTORE = ("run", SITE, "-k", "test_restored_beside")


def new_record(site, *options):
    site.call(wait, 15)
    site.type("acceptance", SITE, *options)
    return json.loads(max(site.reports.glob("*/acceptance/*/acceptance.json")).read_bytes())


def state(record, name):
    return {row["id"]: row["state"] for row in record["completeness"]["requirements"]}.get(name)


@pytest.mark.slow
def test_a_cause_counts_until_it_is_seen_to_be_gone():
    with lasting_site(INVENTORY) as site:
        assert site.type(*RESTORE).returncode == 0

        site.call(switch_backup_server, False)
        refused = site.type(*RESTORE)
        assert (refused.returncode, state(new_record(site), "restore")) == (6, "not proven yet"), refused.output
        site.call(switch_backup_server, True)

        site.call(add_expected_votes, -1)
        record = new_record(site)
        assert (state(record, "restore"), state(record, "ready")) == ("proven", "not proven yet"), refused.output
        assert {finding["code"] for finding in record["objections"]} == {"expected-votes-overridden"}
        site.call(add_expected_votes, 1)
        assert "Readiness of the cluster" in site.type("due", SITE).output
        assert new_record(site)["objections"] == []

        site.call(begin_maintenance)
        record = new_record(site)
        assert (record["objections"], ["pve3" in sentence for sentence in record["unchecked"]]) == ([], [True])
        assert state(record, "vm:101") == "not proven yet"
        site.call(pin_guest, "vm:101")
        assert state(new_record(site), "vm:101") == "failed"
