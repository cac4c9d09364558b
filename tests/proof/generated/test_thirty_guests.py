"""How long the quick preset takes on an ordinary site."""

import pytest

from pytest_pveha.clock import SECOND
from pytest_pveha.record.journal import read
from tests.proof.generated.healthy_site import HARDWARE
from tests.proof.mutants.test_regressions import play
from tests.support import whole_run
from tests.support.spared_site import SPARE, crashes

NODES = ("pve1", "pve2", "pve3")


def guest(number):
    """Return a guest in one of four VLANs. Every fifth is a container, and VMs have all kinds of hardware."""
    common = {"node": NODES[number % 3], "storage": "vms", "memory": "8 GiB", "vlan": 10 + number % 4}
    if number % 5 == 0:
        return {"id": f"ct:{number}", **common}
    settings = {key: value.format(f"vms:vm-{number}") for key, value in HARDWARE[number % len(HARDWARE)].items()}
    return {"id": f"vm:{number}", "settings": settings, **common}


@pytest.mark.night
@pytest.mark.parametrize(("storage", "links"), [("rbd", 2), ("nfs", 1)])
def test_three_nodes_with_thirty_guests(storage, links):
    """It takes at most 45 minutes, also with one corosync link, over which guests move one at a time."""
    hardware = {"node_memory": "256 GiB", "link_speed": 10_000, "links": links, "storages": {"vms": {"type": storage}}}
    site = SPARE | {
        "site": {"name": "thirty", "probes_per_second": 3},
        "cluster": {"name": "thirty"},
        "nodes": {node: {} for node in NODES},
        "find_guests": {"tier": "gold"},
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}},
        "objectives": {"tiers": {"gold": {"rto": "6 min"}}, "restore_rto": "15 min"},
        "simulator": hardware | {"guests": [guest(number) for number in range(101, 131)]},
    }
    if storage == "rbd":
        site["ceph"] = {}
    with whole_run.place() as here:
        done = play(here, site, "--preset", "quick")
        print(done.output)
        assert done.returncode == 0
        assert not crashes(here.truth)
        first, *_, last = read(here.latest / "journal.jsonl")
    assert (last.mono - first.mono) / SECOND <= 45 * 60
