"""A guest's signed time holds whenever its node returns, and isn't far above the worst case."""

from functools import partial

import pytest

from pytest_pveha.judge.recovery import GuestRecovery
from pytest_pveha.logbook.kinds import GuestOutlook, Timed
from pytest_pveha.terms.crashed_disks import mount_wait
from tests.support import node_losses
from tests.support.lasting_site import wait
from tests.support.node_losses import lose, make_master, worst_loss
from tests.support.servers_kit import small_site

BOOT = 40


def site(sid: str, home: str, *, fails_back: bool, master: str):
    kind, vmid = sid.split(":")
    guests = [{"vmid": int(vmid), "kind": kind, "name": "app", "node": home, "boot_seconds": BOOT}]
    rules = [{"name": "home", "affinity": "node", "guests": [sid], "nodes": [home]}] if fails_back else []
    world = small_site(guests=guests, rules=rules)
    make_master(world, master)
    assert world.nodes[master].crm.state == "master"
    wait(world, 3)
    return world


def signed(sid: str, home: str, *, fails_back: bool) -> float:
    mounts = int(sid.startswith("ct:"))
    outlook = GuestOutlook(
        restarts=True,
        waits=mount_wait(mounts),
        late_mounts=mounts,
        lowest_id=home if home == "pve1" else "",
        fails_back_to=home if fails_back else "",
    )
    return GuestRecovery(sid, outlook, boot=Timed(BOOT, BOOT * 1.05)).latest


@pytest.mark.slow
@pytest.mark.parametrize(("sid", "fails_back"), [("vm:101", False), ("ct:101", False), ("ct:101", True)])
@pytest.mark.parametrize("home", ["pve1", "pve2"])
def test_the_signed_time_covers_every_return(sid, home, fails_back) -> None:
    true_times = []
    for master in (home, "pve3"):
        for up_after in range(20, 300, 30):
            world = site(sid, home, fails_back=fails_back, master=master)
            true_times.append(lose(world, home, up_after).serves[sid])
    assert max(true_times) <= signed(sid, home, fails_back=fails_back) <= max(true_times) + 90


@pytest.mark.parametrize(("sid", "home", "fails_back"), [("vm:101", "pve1", False), ("ct:101", "pve2", True)])
def test_the_oracle_finds_a_moment_that_is_worse_than_staying_off(sid, home, fails_back, monkeypatch) -> None:
    same_site = partial(site, sid, home, fails_back=fails_back, master=home)
    # pytest's workers have threads, so they must not fork
    monkeypatch.setattr(node_losses, "in_fork", lambda _, function, *arguments: function(same_site(), *arguments))
    assert worst_loss(same_site(), home).serves[sid] > lose(same_site(), home).serves[sid] + 60
