"""What the interlock cannot be told it refuses; and what it says of sites that changed after the gate was passed."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any

import pytest

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.fault import QuorumLoss, Reach, Restoring
from pytest_pveha.faults.safety.objections.codes import CAUSES
from pytest_pveha.handles.site import Site
from tests.proof.mutants import test_planted_defects as defects
from tests.proof.mutants.test_refusals import REFUSED, restored
from tests.support import whole_run
from tests.support.known_site import Wanted
from tests.support.refusing import Meanwhile, Refused, Unfit, Wish, by_hand, cut, refuses, typed, without_ssh
from tests.support.storage_sites import ISCSI, STORAGES

pytestmark = pytest.mark.usefixtures("file_in_process")

DEVICE: dict[str, Any] = {"quorum_device": {"host": "10.99.9.9", "algorithm": "ffsplit"}}
BACKED_UP: dict[str, Any] = {
    "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}},
}


def nodes(count: int) -> dict[str, Any]:
    """That many nodes, each in a room of its own, and the guests of the shipped site."""
    return {
        "nodes": {f"pve{number}": {"room": f"r{number}"} for number in range(1, count + 1)},
        "guests": [{"id": f"vm:{100 + number}", "tier": "gold"} for number in range(1, 4)],
    }


def beside(fault: Reach, *standing: Reach) -> Wish:
    """What a fault would take away beside others, which are said to be in force."""

    def wish(faults: Faults, site: Site) -> AbstractContextManager[None]:
        faults.run._injection._guard.interlock(fault, standing)
        return nullcontext()

    return wish


def both(*mishaps: Meanwhile) -> Meanwhile:
    """One after the other, and taken back in turn."""

    @contextmanager
    def happening(site: Site) -> Iterator[None]:
        with mishaps[0](site):
            if mishaps[1:]:
                with both(*mishaps[1:])(site):
                    yield
            else:
                yield

    return happening


def stopped(node: str, unit: str, wait: float = 15) -> Meanwhile:
    """Somebody stops that daemon there for a while."""
    return by_hand(node, ("systemctl", "stop", unit), ("systemctl", "start", unit), wait=wait)


def unreachable(port: int, *nodes: str) -> Meanwhile:
    """Somebody's firewall lets these nodes reach no machine's port of that number."""
    chain = f"chain out {{ type filter hook output priority 0; tcp dport {port} counter drop; }}"

    @contextmanager
    def filtered(site: Site) -> Iterator[None]:
        for node in nodes:
            site.nodes[node].act(site.clock.deadline(10), "nft", "-f", "-", input=f"table inet office {{ {chain}; }}\n")
        site.clock.sleep(30)
        yield
        for node in nodes:
            typed(site, node, "nft", "delete", "table", "inet", "office")
        site.clock.sleep(60)

    return filtered


def copy(volume: str = "", storage: str = "local-lvm") -> Wish:
    """A copy of vm:101, made from that volume, else from its newest backup; what is chosen was looked at already."""

    def wish(faults: Faults, site: Site) -> AbstractContextManager[None]:
        assert site.backups is not None
        newest = site.backups.of("vm:101", "pve1", site.clock.deadline(10))[0]
        restoring = Restoring("vm:101", "vm:9000", "pve1", storage, volume or newest.volume, newest.size, 1)
        return beside(Reach(frozenset(), costs_membership=False, restoring=restoring))(faults, site)

    return wish


SITES = {
    "Ceph": Unfit({"ceph": {}}, {}),
    "two and a device": Unfit(
        {**nodes(2), **DEVICE},
        {
            "guests": [],
        },
    ),
    "five and a device": Unfit({**nodes(5), **DEVICE}, {"guests": [], "token_coefficient": 650}),
    "two": Unfit(nodes(2), {"guests": []}),
    "encrypted": Unfit(BACKED_UP, {"backup": {"encrypted": True}}),
    "on iSCSI": Unfit({**STORAGES, **BACKED_UP}, ISCSI),
    "installed anew": Unfit(BACKED_UP, {"defects": ["restore-key-missing"]}),
    "plain": Unfit(
        {},
        {
            "nodes": [{"name": "pve2", "missing_tools": ["printenv"]}],
            "rules": {"licence": {"affinity": "node", "guests": ["vm:101"], "nodes": {"pve1": 1}, "strict": True}},
        },
    ),
}

UNTOLD = {
    "OSDs of which nobody can ask": Refused(
        "Ceph",
        cut("pve1"),
        Wanted("ceph-ok-to-stop-unknown", "pve1"),
        meanwhile=without_ssh("pve2", "pve3"),
    ),
    "maps that nobody tells": Refused(
        "Ceph",
        cut("pve1"),
        Wanted("ceph-maps-unknown"),
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "the last copies": Refused(
        "Ceph",
        beside(Reach(frozenset({"pve2"})), Reach(frozenset({"pve1"}))),
        Wanted("ceph-last-copies"),
        meanwhile=both(stopped("pve1", "ceph-osd@0"), stopped("pve1", "ceph-osd@1")),
    ),
    "clocks that cannot be read": Refused(
        "Ceph",
        cut("pve1"),
        Wanted("clock-unknown", "pve2"),
        meanwhile=without_ssh("pve2"),
    ),
    "a configuration that cannot be read": Refused(
        "Ceph",
        cut("pve1"),
        Wanted("node-corosync-conf-unknown", "pve2"),
        meanwhile=without_ssh("pve2"),
    ),
    "no configuration to compare with": Refused(
        "plain",
        cut("pve1"),
        Wanted("cluster-corosync-conf-unknown"),
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "votes that nobody counts": Refused(
        "plain",
        cut("pve1"),
        Wanted("votes-unknown"),
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "a cluster without quorum": Refused(
        "two",
        cut("pve1"),
        Wanted("not-quorate-now", fields={"present": 1, "expected": 2}),
        meanwhile=both(stopped("pve1", "pveproxy"), stopped("pve1", "corosync")),
    ),
    "a device that is needed": Refused(
        "two and a device",
        beside(Reach(frozenset(), costs_membership=False, quorum=QuorumLoss(device=True))),
        Wanted("quorum-device-needed", fields={"left": 1, "needed": 2}),
        meanwhile=both(stopped("pve1", "pveproxy"), stopped("pve1", "corosync")),
    ),
    "a device that is waited for": Refused(
        "five and a device",
        cut("pve1"),
        Wanted("membership-too-slow"),
        meanwhile=unreachable(5403, *(f"pve{number}" for number in range(1, 6))),
    ),
    "a way that is not told": Refused(
        "plain",
        cut("pve1"),
        Wanted("route-unknown", "pve2"),
    ),
    "a guest that may run nowhere else": Refused(
        "plain",
        cut("pve1"),
        Wanted("no-node-allowed", "vm:101"),
    ),
    "a key that is gone": Refused(
        "installed anew",
        restored("vm:101"),
        Wanted("restore-no-key"),
        "guest-restored",
    ),
    "a key that cannot be looked for": Refused(
        "encrypted",
        copy(),
        Wanted("restore-key-unknown"),
        "guest-restored",
        meanwhile=without_ssh("pve1", "pve2", "pve3"),
    ),
    "a backup that is gone": Refused(
        "encrypted",
        copy("pbs1:backup/vm/101/2001-01-01T00:00:00Z"),
        Wanted("restore-backup-gone", "vm:101"),
        "guest-restored",
    ),
    "a storage that does not say how full it is": Refused(
        "on iSCSI",
        copy(storage="vault"),
        Wanted("restore-space-unknown", "pve1", {"storage": "vault"}),
        "guest-restored",
    ),
}


@pytest.mark.parametrize("site", SITES)
@pytest.mark.slow
def test_what_cannot_be_told_is_not_broken(site: str) -> None:
    """Each wish is refused by its objection; nothing was planned and nothing injected."""
    with whole_run.place() as here:
        refuses(here, SITES[site], {name: each for name, each in UNTOLD.items() if each.site == site})


ELSEWHERE = {"clock-too-vague", "ha-armed-unknown", "survival-unknown", "ha-rule-not-understood", "stale-lock"}
ELSEWHERE |= {"storage-not-healthy", "storage-health-unknown", "guest-cannot-start", "ceph-copies-unknown"}
ELSEWHERE |= {"storage-health-unasked", "ceph-link-missing", "ceph-routes-unknown", "node-serves-storage"}
ELSEWHERE |= {"storage-type-unknown", "guest-cannot-return"}
"""Objections that unit tests show, or a readiness test, or test_storage_health.py."""


def test_every_objection_is_shown_by_a_running_site() -> None:
    planted = {catch.finds for catch in defects.REFUSED.values()} | {"task-under-way"}  # a backup has both codes
    shown = {each.wanted.code for each in (*REFUSED.values(), *UNTOLD.values())} | planted
    assert CAUSES.keys() - shown == ELSEWHERE
