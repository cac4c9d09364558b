"""Simulated services wait for what they need or give up, boots slow each other, and copies meet only when connected."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from pytest_pveha.faults.backup_restore import guest_restored
from pytest_pveha.faults.verbs import Faults
from pytest_pveha.handles.backup import neighbour
from pytest_pveha.observe.copies import heard_from, keep_apart
from pytest_pveha.sim.world.guest_needs import GATEWAY
from pytest_pveha.sim.world.guest_services import serves_all, units
from tests.support.ha_kit import Site, guest
from tests.support.lasting_site import wait
from tests.support.servers_kit import PlayingGate, told
from tests.support.standby_kit import Standby

SHOP = 101
DATABASE = 102
NAMES = 103
NAS = "203.0.113.9"


def needing(*needs: str, **more: object) -> list[dict]:
    return [{"port": 8080, "needs": list(needs), **more}]


def restart(site: Site, *vmids: int) -> None:
    for vmid in vmids:
        restarted = site.world.guests[vmid]
        site.world.guest_acts.reboot(restarted, site.world.nodes[restarted.config_node])


def serves(site: Site, vmid: int) -> bool:
    return serves_all(site.world, site.world.guests[vmid])


def test_a_service_waits_until_its_need_really_serves_and_then_for_its_next_try():
    database = guest(DATABASE, "pve2", services=[{"port": 5432, "late": 50}])
    site = Site(guest(SHOP, "pve1", services=needing("vm:102", NAS, retry=30)), database)
    restart(site, SHOP, DATABASE)
    site.play(79)
    assert (serves(site, DATABASE), serves(site, SHOP)) == (True, False)
    site.play(2)
    assert serves(site, SHOP)


def test_a_service_finds_its_need_as_soon_as_one_of_its_name_servers_answers():
    shop = guest(SHOP, "pve1", services=needing("vm:102", name_servers=["vm:103", "vm:104"]))
    slow = guest(NAMES, "pve2", services=[{"port": 53, "late": 200}])
    quick = guest(104, "pve3", services=[{"port": 53, "late": 30}, {"port": 9100, "starts": "by hand"}])
    site = Site(shop, guest(DATABASE, "pve2"), slow, quick)
    restart(site, SHOP, NAMES, 104)
    site.play(49)
    assert not serves(site, SHOP)
    site.play(4)
    assert serves(site, SHOP)


def test_one_that_gives_up_stays_down_until_it_restarts_whenever_somebody_looks():
    site = Site(
        guest(SHOP, "pve1", services=needing("vm:102", gives_up=True)), guest(DATABASE, "pve2", boot_seconds=21)
    )
    restart(site, SHOP, DATABASE)
    site.play(300)
    assert not serves(site, SHOP)
    failed = [unit.name for unit in units(site.world, site.world.guests[SHOP]) if unit.state == "failed failed"]
    assert failed == ["service-8080.service"]
    restart(site, SHOP)
    site.play(21)
    site.cut("pve2")
    assert serves(site, SHOP)


def test_a_need_behind_a_dead_uplink_isnt_met():
    site = Site(guest(SHOP, "pve1", services=needing("vm:102")), guest(DATABASE, "pve2"))
    site.world.nodes["pve2"].bridge_up = False
    restart(site, SHOP)
    site.play(60)
    assert not serves(site, SHOP)


@pytest.mark.parametrize(("share", "seconds"), [(0, [20, 40, 20]), (0.25, [25, 45, 20])])
def test_boots_on_one_node_slow_each_other_while_they_overlap(share, seconds):
    guests = guest(101, "pve1"), guest(102, "pve1", boot_seconds=40), guest(103, "pve2")
    site = Site(*guests, boots_slow_down=share)
    began = site.now
    restart(site, 101, 102, 103)
    site.play(60)
    assert [site.during(began, "guest_answers", vmid=vmid) for vmid in (101, 102, 103)] == pytest.approx(seconds)


class Copies(Standby):
    """A node with running copies of a shop, its database and its name server."""

    def __init__(self, **shop):
        guests = [{"id": f"vm:{vmid}", "node": "pve1"} for vmid in (SHOP, DATABASE, NAMES)]
        guests[0] |= shop
        blocks = {"standby": None, "guests": [{"id": one["id"], "tier": "gold"} for one in guests], "consent": None}
        blocks["backup"] = {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}}
        super().__init__(blocks, first_site=[], guests=guests)
        self.gate = PlayingGate(self.world)
        self.copies = {}
        for vmid in (SHOP, DATABASE, NAMES):
            with guest_restored(Faults(self), self.site.guests[f"vm:{vmid}"], connected=True) as copy:
                wait(self.world, 60)
            keep_apart(self.observer, copy)
            told(self.gate, f"qm start {copy.sid[3:]}")
            self.copies[vmid] = copy
        wait(self.world, 60)

    def break_with(self, make, *arguments, **options):
        make(f"pveha-test-{len(self.copies)}").inject(self.observer)
        return nullcontext()

    def address(self, vmid):
        return self.world.network.guest_address(vmid)

    def connect(self, vmid, *others):
        peers = {self.address(other): self.copies[other].network for other in others}
        neighbour.connect(self.site.nodes["pve1"], self.copies[vmid].network, peers, self.site.clock.deadline(10))
        wait(self.world, 10)

    def heard(self, vmid=SHOP):
        return heard_from(self.observer, self.copies[vmid], ())

    def serves(self):
        return serves_all(self.world, self.world.guest_of(self.copies[SHOP].sid))


def test_a_copy_shows_its_needs_a_layer_at_a_time_and_reaches_only_its_peers():
    group = Copies(services=needing("vm:103", "vm:102"), also_asks=[NAS])
    names = group.address(NAMES)
    database = group.address(DATABASE)
    assert {address: one.via for address, one in group.heard().asked.items()} == {names: "", NAS: GATEWAY}
    group.connect(NAMES, SHOP)
    assert database not in group.heard().asked
    group.connect(SHOP, NAMES)
    assert (group.heard().asked[database].pause, group.serves()) == (2, False)
    group.connect(SHOP, NAMES, DATABASE)
    assert group.serves()
    assert (group.heard(DATABASE).addresses, group.heard(DATABASE).asked) == ((database,), {})


def test_a_copy_that_gave_up_has_asked_once_and_works_after_a_restart():
    group = Copies(services=needing("vm:102", gives_up=True))
    group.connect(SHOP, DATABASE)
    assert (group.heard().asked, group.serves()) == ({group.address(DATABASE): neighbour.Request(1, 0, "")}, False)
    told(group.gate, "qm stop 9000")
    told(group.gate, "qm start 9000")
    wait(group.world, 60)
    assert group.serves()


@pytest.mark.parametrize(("gibibytes", "gives_way"), [(4, False), (50, True)])
def test_copies_give_way_to_a_guest_that_needs_their_memory(gibibytes, gives_way):
    group = Copies()
    arriving = group.world.guests[DATABASE]
    group.world.guest_acts.gone(arriving, "pve1", "killed")
    arriving.spec = replace(arriving.spec, memory_bytes=gibibytes << 30)
    wait(group.world, 60)
    assert arriving.answering
    assert (group.heard().gave_way, bool(group.world.guests[9000].processes)) == (gives_way, not gives_way)
