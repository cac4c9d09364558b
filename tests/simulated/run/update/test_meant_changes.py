"""What the update's command changes on purpose is no loss, and what the node really loses still is."""

import pytest

from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.observe.state import configuration
from pytest_pveha.run.update import meant_changes
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.terms.configuration import RUNS
from tests.support.provision_kit import Played

NODE = "pve2"
PART = f"node {NODE}"
OLD = "iface eno1 inet manual\niface vmbr0 inet static\n\taddress 10.0.0.2\n\tnetmask 24\n\tbridge_ports eno1\n"
PINNED = "iface nic0 inet manual\niface vmbr0 inet static\n\taddress 10.0.0.2/24\n\tbridge-ports nic0\n"


def failures(observer, found):
    now = configuration.read(observer, [NODE])
    findings = configuration.compare(observer, found, 0.0, now, [NODE]).findings
    return [one.code for one in findings if one.counts]


@pytest.mark.parametrize(
    ("written", "booted", "is_lost"),
    [
        ({f"{NETWORK}.new": PINNED}, PINNED, False),
        ({NETWORK: PINNED}, PINNED, False),
        ({}, PINNED, True),
        ({NETWORK: PINNED.replace("vmbr0", "vmbr1")}, None, True),
        ({NETWORK: PINNED.replace("10.0.0.2", "10.0.0.9")}, None, True),
    ],
)
def test_a_new_network_file_is_no_loss_if_the_command_wrote_it_with_all_bridges_and_addresses(written, booted, is_lost):
    played = Played()
    files = {NETWORK: OLD}
    Site(played.world).replace("file", lambda own, node, path: files.get(path, own))
    found = configuration.read(played.observer, [NODE])
    files |= written
    meant_changes.explain(played.observer, NODE, found)
    files[NETWORK] = booted or files[NETWORK]
    assert failures(played.observer, found) == ["lost-with-reboot"] * is_lost


@pytest.mark.parametrize(("unit", "is_lost"), [("ntp.service", False), ("multipathd.service", True)])
def test_the_command_may_retire_a_service_that_the_cluster_does_not_need(unit, is_lost):
    observer = Played().observer
    found = configuration.read(observer, [NODE])
    assert unit not in found[PART]
    found[PART][unit] = RUNS
    meant_changes.explain(observer, NODE, found)
    assert failures(observer, found) == ["lost-with-reboot"] * is_lost


def test_an_enabled_service_that_no_longer_runs_is_lost():
    played = Played()
    found = configuration.read(played.observer, [NODE])
    played.world.nodes[NODE].units["pvescheduler"].active = False
    meant_changes.explain(played.observer, NODE, found)
    assert failures(played.observer, found) == ["lost-with-reboot"]
