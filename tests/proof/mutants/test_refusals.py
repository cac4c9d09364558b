"""What must not be broken is not broken: each rule of the interlock refuses, on a running site, with its arithmetic.

How a refusal is told at the end of a run of pytest's is shown by ``ha-disarmed`` in test_planted_defects.py.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any
from unittest import mock

import pytest

from pytest_pveha.base.errors import PreflightRefused, ProtocolError
from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.faults.fault import Reach
from pytest_pveha.faults.network import cut_links
from pytest_pveha.faults.safety.interlock import SiteSurvey
from pytest_pveha.handles.ceph.daemon import OsdDaemon
from pytest_pveha.handles.guests.guest import Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.storage_server import served
from pytest_pveha.inventory.responsibility import FAULT_KINDS
from pytest_pveha.logbook.journal import Line, read
from pytest_pveha.run import guard
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from tests.support import whole_run
from tests.support.known_site import Wanted
from tests.support.refusing import (
    Meanwhile,
    Refused,
    Unfit,
    Wish,
    at_home,
    bury,
    by_hand,
    cut,
    opened,
    partition,
    refuses,
    typed,
    without_ssh,
)
from tests.support.storage_sites import REPLICATED, ZFS

POWER_LOSS = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"
BACKED_UP: dict[str, Any] = {
    "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}},
}
GUESTS = [{"id": f"vm:{100 + number}", "tier": "gold"} for number in range(1, 4)]


def consent(**more: Any) -> dict[str, Any]:
    """A consent block that grants everything, with these keys."""
    return {
        "consent": {
            "destructive": True,
            "cluster": "pveha-sim",
            "granted_by": "J. Doe",
            "ticket": "CHG-1",
            "purpose": "night",
            "production": "all",
            "not_before": "2020-01-01T00:00:00Z",
            "not_after": "2999-01-01T00:00:00Z",
            "faults": list(FAULT_KINDS),
            "targets": "all",
            "site_reset": True,
            **more,
        }
    }


def many(count: int) -> dict[str, Any]:
    """That many nodes, in place of three."""
    return {
        "nodes": {f"pve{number}": {"room": "abc"[number % 3]} for number in range(1, count + 1)},
        "guests": GUESTS,
    }


# --- what is asked for ------------------------------------------------------------------------------------------------


def reboot(node: str) -> Wish:
    """That node, in good order."""
    return lambda faults, site: faults.clean_reboot(site.nodes[node])


def restart(node: str, unit: str) -> Wish:
    """That daemon."""
    return lambda faults, site: faults.service_restarted(site.nodes[node], unit)


def restored(sid: str) -> Wish:
    """That guest, beside itself."""
    return lambda faults, site: faults.guest_restored(next(one for one in site.guests if one.sid == sid))  # type: ignore[return-value]


def silence(storage: str) -> Wish:
    """The server of that storage."""
    return lambda faults, site: faults.storage_cut(served(site, storage, lambda: site.clock.deadline(10)))


def lost_osd(osd: int, node: str) -> Wish:
    """That OSD, for good."""
    return lambda faults, site: faults.osd_lost(OsdDaemon(osd, node))


def brief(node: str, seconds: float) -> Wish:
    """That node cut off, by somebody who lets the nodes undo it after so long."""

    def wish(faults: Faults, site: Site) -> AbstractContextManager[None]:
        one = Nodes([site.nodes[node]])
        return cut_links(faults.run, one, one, "30 s", brief=seconds)

    return wish


# --- what somebody does meanwhile -------------------------------------------------------------------------------------


@contextmanager
def no_answer_of_clients(site: Site) -> Iterator[None]:
    """Nodes do not say who holds their watchdog: on one that lacks a tool for it the gate would be shut before."""
    del site
    with mock.patch.object(Node, "watchdog_has_clients", side_effect=ProtocolError("`test` ended with status 2")):
        yield


def firewalled(*nodes: str) -> Meanwhile:
    """Somebody lets the nodes alone reach the API of these."""
    ruleset = (
        "table inet office {\n"
        "    chain in {\n"
        "        type filter hook input priority 0; policy accept;\n"
        "        ip saddr { 10.99.200.1 } tcp dport 8006 counter drop\n"
        "    }\n"
        "}\n"
    )

    @contextmanager
    def filtered(site: Site) -> Iterator[None]:
        for node in nodes:
            site.nodes[node].act(site.clock.deadline(10), "nft", "-f", "-", input=ruleset)
        site.cluster.membership(site.clock.deadline(30))  # somebody looked, and the run knows who answers
        yield
        for node in nodes:
            typed(site, node, "nft", "delete", "table", "inet", "office")

    return filtered


@contextmanager
def moving(site: Site) -> Iterator[None]:
    """Somebody balances the load, and thinks better of it. The run's patience is over before the guest has arrived."""
    typed(site, "pve1", "ha-manager", "migrate", "vm:105", "pve2")
    site.clock.sleep(15)
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(guard, "PASSES", 0.0)
        yield
    site.clock.sleep(60)
    typed(site, "pve1", "ha-manager", "migrate", "vm:105", "pve3")
    site.clock.sleep(60)


@contextmanager
def given_up(site: Site) -> Iterator[None]:
    """A guest dies, cannot be started, and stays in error until somebody has repaired it."""
    pid = site.nodes["pve3"].command(site.clock.deadline(10), "cat", "/run/qemu-server/106.pid").strip()
    typed(site, "pve3", "kill", "-9", pid)
    site.clock.sleep(120)
    yield
    for state in ("disabled", "started"):
        site.cluster.request("vm:106", state, site.clock.deadline(10))
        site.clock.sleep(60)


# --- the sites, and what is refused there -----------------------------------------------------------------------------


UNFIT = {
    # three hosts with three copies: what one OSD held must go onto its only neighbour
    "full disks": Unfit({"ceph": {}}, {"ceph": {"fill": 0.55}}),
    # small machines, and guests that are not ours
    "crowded": Unfit(
        consent(never_touch={"guests": ["vm:102"]}),
        {
            "node_memory": "16 GiB",
            "guests": [{"id": "vm:101", "memory": "18 GiB"}, {"id": "vm:108", "node": "pve1", "ha": False}],
        },
    ),
    # somebody raised it against a shaky network; 650 on 26 nodes comes to as much
    "slow ring": Unfit(many(6), {"token_coefficient": 4000, "guests": []}),
    "two nodes": Unfit(many(2), {"guests": []}),
    # somebody wrote two_node: 1 into corosync.conf, so that one node goes on without the other
    "two-node mode": Unfit(many(2), {"guests": [], "two_node": True}),
    "many hands": Unfit(
        {"ceph": {}},
        {
            # `pvecm qdevice setup` was typed after the inventory had been written
            "quorum_device": "ffsplit",
            # min_size was raised to be safe, and two mons were thought to be better than one
            "ceph": {"min_size": 3, "mons": 2},
            # each is within a second of ours, and they are not within one of each other
            "nodes": [{"name": "pve2", "clock": 0.8}, {"name": "pve3", "clock": -0.8}],
            # the token was made to look
            "token_lacks": ["Sys.PowerMgmt", "Sys.Console", "VM.PowerMgmt"],
            # an ssh_config with a ProxyJump, or a port forwarder on a node
            "way_through": "pve3",
            # a colleague's guest, whose pool is closed to us
            "guests": [{"id": "vm:109", "node": "pve2", "ha": False, "shown": False}],
        },
    ),
    # a storage as small as its only guest, small machines, and a verify job whose mail nobody reads
    "backups nobody can use": Unfit(
        BACKED_UP,
        {
            "node_memory": "16 GiB",
            "guests": [{"id": "vm:101", "memory": "18 GiB"}],
            "backup": {"space": "9 GiB"},
            "defects": ["backup-verification-failed"],
        },
    ),
    # a script on the targets removes what it does not know
    "tidy": Unfit(REPLICATED, {**ZFS, "defects": ["replicas-tidied-away"]}),
    "sound": Unfit(
        {},
        {
            "guests": [
                {"id": "vm:106", "max_restart": 0, "max_relocate": 0, "start_failures": 1},
                {"id": "vm:107", "name": "build-box", "node": "pve3", "ha": False},
            ],
        },
    ),
}

REFUSED = {
    "HA that somebody has disarmed since": Refused(
        "full disks",
        cut("pve2"),
        Wanted("ha-is-disarmed"),
        meanwhile=by_hand(
            "pve1",
            ("ha-manager", "crm-command", "disarm-ha", "freeze"),
            ("ha-manager", "crm-command", "arm-ha"),
            wait=60,
        ),
    ),
    "a node that somebody has put into maintenance since": Refused(
        "full disks",
        cut("pve2"),
        Wanted("survivor-in-maintenance", "pve3"),
        meanwhile=by_hand(
            "pve1",
            ("ha-manager", "crm-command", "node-maintenance", "enable", "pve3"),
            ("ha-manager", "crm-command", "node-maintenance", "disable", "pve3"),
            wait=120,
        ),
    ),
    "a flag that somebody has set since": Refused(
        "full disks",
        cut("pve2"),
        Wanted("ceph-flag-stops-healing", fields={"flag": "noout"}),
        meanwhile=by_hand("pve1", ("ceph", "osd", "set", "noout"), ("ceph", "osd", "unset", "noout")),
    ),
    "copies that are lacking since": Refused(
        "full disks",
        cut("pve2"),
        Wanted("ceph-still-recovering"),
        meanwhile=by_hand("pve1", ("systemctl", "stop", "ceph-osd@0"), ("systemctl", "start", "ceph-osd@0"), wait=60),
    ),
    "a rebuild that does not fit": Refused(
        "full disks",
        lost_osd(0, "pve1"),
        Wanted("ceph-rebuild-too-big", fields={"osds": [0]}),
        "osd-lost",
    ),
    # the survivors have enough together, but neither has it for the one of 18 GiB
    "memory too small": Refused(
        "crowded",
        cut("pve1"),
        Wanted("no-memory-left", "vm:101"),
    ),
    "a token that is given up late": Refused(
        "slow ring",
        cut("pve2"),
        Wanted("membership-too-slow", fields={"seconds": 51.8}),
    ),
    "one of two": Refused(
        "two nodes",
        cut("pve2"),
        Wanted("votes-too-few", "pve2", {"left": 1, "needed": 2}),
    ),
    "two halves": Refused(
        "two-node mode",
        partition("pve2"),
        Wanted("two-node-split"),
        "partition",
    ),
    "guest never to be touched": Refused(
        "crowded",
        cut("pve1"),
        Wanted("never-touch", "vm:102"),
    ),
    "guest that nobody named": Refused(
        "crowded",
        cut("pve1"),
        Wanted("bystander-would-go-down", "vm:108"),
    ),
    "guest that we are not shown": Refused(
        "many hands",
        cut("pve2"),
        Wanted("guest-hidden-from-token", "vm:109"),
    ),
    "writes of a guest that nobody named": Refused(
        "crowded",
        silence("shared"),
        Wanted("bystander-would-hang", "vm:108"),
        "storage-cut",
    ),
    "quorum device that nobody described": Refused(
        "many hands",
        cut("pve2"),
        Wanted("quorum-device-undescribed"),
    ),
    "OSDs that may not stop": Refused(
        "many hands",
        cut("pve1"),
        Wanted("ceph-not-ok-to-stop", "pve1", {"osds": [0, 1]}),
    ),
    "one mon of two": Refused(
        "many hands",
        cut("pve1"),
        Wanted("ceph-mons-too-few", "pve1"),
    ),
    "clocks that differ": Refused(
        "many hands",
        cut("pve1"),
        Wanted("clocks-apart", fields={"ahead": "pve2", "behind": "pve3"}),
    ),
    "a token that may not put it back": Refused(
        "many hands",
        cut("pve2"),
        Wanted("token-lacks-privilege", fields={"privilege": "VM.PowerMgmt", "paths": ["/vms/103", "/vms/104"]}),
    ),
    "a token that may not reboot": Refused(
        "many hands",
        reboot("pve2"),
        Wanted("token-lacks-privilege", fields={"privilege": "Sys.PowerMgmt", "paths": ["/nodes/pve2"]}),
        "clean-reboot",
    ),
    "the way to the others": Refused(
        "many hands",
        cut("pve3"),
        Wanted("route-through-victim", "pve3", {"node": "pve1"}),
    ),
    "nobody else answers": Refused(
        "sound",
        cut("pve1"),
        Wanted("no-survivor-responds", fields={"protocol": "SSH"}),
        meanwhile=without_ssh("pve2", "pve3"),
    ),
    "nobody else lets us ask": Refused(
        "sound",
        cut("pve1"),
        Wanted("no-survivor-responds", fields={"protocol": "API"}),
        meanwhile=firewalled("pve2", "pve3"),
    ),
    "watchdog with clients": Refused(
        "sound",
        restart("pve2", "watchdog-mux"),
        Wanted("watchdog-in-use", "pve2"),
        "service-restarted",
    ),
    "watchdog whose clients are not seen": Refused(
        "sound",
        restart("pve3", "watchdog-mux"),
        Wanted("watchdog-use-unknown", "pve3"),
        "service-restarted",
        meanwhile=no_answer_of_clients,
    ),
    "cut that outlasts a watchdog": Refused(
        "sound",
        brief("pve2", 45),
        Wanted("cut-outlasts-watchdog", fields={"seconds": 45}),
        "partition",
    ),
    "no room for a copy": Refused(
        "backups nobody can use",
        restored("vm:101"),
        Wanted("restore-no-space", "vm:101", {"storage": "local-lvm"}),
        "guest-restored",
    ),
    "no memory for a copy": Refused(
        "backups nobody can use",
        restored("vm:101"),
        Wanted("restore-no-memory", "vm:101"),
        "guest-restored",
    ),
    "a replica that is gone": Refused(
        "tidy",
        cut("pve1"),
        Wanted("no-replica-there", "vm:101"),
    ),
    "a backup that is known to be broken": Refused(
        "backups nobody can use",
        restored("vm:103"),
        Wanted("restore-backup-broken", "vm:103"),
        "guest-restored",
    ),
    "guest on its way": Refused(
        "sound",
        cut("pve1"),
        Wanted("ha-at-work", "vm:105"),
        meanwhile=moving,
    ),
    "guest that HA gave up": Refused(
        "sound",
        cut("pve1"),
        Wanted("guest-in-error-state", "vm:106"),
        meanwhile=given_up,
    ),
}


def test_every_site_has_a_refusal() -> None:
    assert {each.site for each in REFUSED.values()} == UNFIT.keys()


@pytest.mark.parametrize("site", UNFIT)
@pytest.mark.slow
def test_a_site_that_would_not_survive_is_not_broken(site: str) -> None:
    """Each wish is refused by its objection, with its figures; nothing was planned and nothing injected."""
    with whole_run.place() as here:
        refuses(here, UNFIT[site], {name: each for name, each in REFUSED.items() if each.site == site})


def test_after_the_short_cut_the_site_is_asked_again() -> None:
    """What has come up in those minutes refuses the long cut, and only the short one was made."""
    asked: list[Reach] = []
    with whole_run.place() as here, at_home(here):
        run = opened(here, here.inventory(many(5), guests=[]))
        process = here.site_process()
        interlock = run.guard.interlock

        def backup_begins(reach: Reach, standing: Sequence[Reach]) -> SiteSurvey:
            asked.append(reach)
            if len(asked) > 1:
                raise PreflightRefused("a backup has begun")
            return interlock(reach, standing)

        try:
            run.begin("cut", "cut", 0)
            run.declare(Declared(breaks=("partition",), site_reset=True))
            scenario = run.run(Objectives(run.declared, ""))
            with (
                mock.patch.object(run.guard, "interlock", backup_begins),
                pytest.raises(PreflightRefused, match="a backup has begun"),
                partition("pve4", "pve5")(Faults(scenario), run.site),
            ):
                pytest.fail("it was made")
            scenario.finish()
            run.end("cut", "failed", None, "")
        finally:
            run.close("finished", [])
            bury(process)
        lines = read(run.folder / "journal.jsonl")
    assert [line.data["fault"] for line in lines if line.kind == "fault.inject"] == ["partition-1-trial"]


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_a_sound_site_with_ceph_is_not_refused() -> None:
    """Degraded placement groups stop nothing and are clean again; a container that no boot starts is started again."""
    extra = [{"id": "ct:109", "node": "pve1", "ha": False, "onboot": False}]
    with whole_run.place() as here:
        inventory = here.inventory({"ceph": {}}, boot_seconds=40, guests=extra)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=POWER_LOSS)
        assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
        settings = left(outcome.journal)["settings"]
        assert (settings["Ceph flags"], settings["Ceph placement groups"]) == ("nothing", "all active+clean")
        assert left(outcome.journal)["guests"]["ct:109"] == "running@pve1"
        starts = [row for row in outcome.truth if row["kind"] == "guest_process_start" and row["vmid"] == 109]
        assert len(starts) == 1


def left(journal: list[Line]) -> dict[str, Any]:
    """The site as it was left."""
    return dict(next(line.data["site"] for line in journal if line.kind == "snapshot" and line.data["as"] == "left"))
