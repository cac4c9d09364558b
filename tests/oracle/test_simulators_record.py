"""The simulator records who has changed what, also if a planted defect changes the world directly."""

import pytest

from pytest_pveha.sim.defects.site import Site
from tests.support.provision_kit import Played
from tests.support.servers_kit import shell


class Watched:
    def __init__(self, **spec):
        self.played = Played(**spec)
        self.lines = []
        self.world, self.site = self.played.world, Site(self.played.world)
        self.world.witness.write = lambda kind, facts: self.lines.append({"kind": kind, **facts})
        self.guest = self.site.ha_guests[0]

    def as_defect(self, act):
        self.world.points.defect = "anna"
        self.site.after(1, act)
        self.world.points.defect = ""
        self.wait(30)

    def wait(self, seconds):
        self.played.site.clock.sleep(seconds)

    def told(self, kind, *keys):
        return [tuple(map(line.get, keys)) for line in self.lines if line["kind"] == kind]


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("ha-manager crm-command node-maintenance enable pve2", "maintenance of pve2"),
        ("ceph osd add-noout 2", "noout of osd.2"),
        ("ceph osd set noout", "Ceph's flag noout"),
    ],
)
def test_a_setting_is_ours_as_soon_as_we_have_asked_for_it(line, name):
    watched = Watched(ceph={})
    shell(watched.played.gate, line)
    watched.wait(30)
    assert watched.told("setting", "name", "old", "new", "actor") == [(name, None, True, "us")]


def test_a_colleagues_edit_and_request_are_hers():
    watched = Watched()
    sid = watched.guest.sid
    watched.as_defect(lambda: watched.world.pmxcfs.store.resources[sid].update(failback=0))
    watched.as_defect(lambda: watched.world.requests.shut_down(watched.guest.vmid, "anna@pve"))
    assert watched.told("setting", "name", "actor") == [(f"no failback of {sid}", "anna")]
    assert watched.told("request", "guest", "wants", "actor") == [(sid, "stopped", "anna")]


def test_a_guest_that_freezes_without_an_event_is_recorded():
    watched = Watched()
    (process,) = watched.guest.processes.values()
    watched.as_defect(lambda: setattr(process, "answering", False))
    assert watched.told("guest_is", "guest", "responds") == [(watched.guest.sid, False)]


def test_a_reboot_inside_a_vm_is_recorded():
    watched = Watched()
    watched.as_defect(lambda: watched.site.reboot_guest(watched.guest))
    assert watched.told("guest_reboots", "vmid", "actor") == [(watched.guest.vmid, "anna")]


def test_an_answer_that_changes_by_the_clock_is_recorded_when_a_port_gets_it():
    watched = Watched()
    reached = [True]
    watched.site.replace("guest_reachable", lambda usual, guest, node: reached[0])
    reached[0] = False
    watched.world.guest_answering(watched.guest.vmid)
    assert watched.told("guest_is", "guest", "responds") == [(watched.guest.sid, False)]


def test_only_a_changed_answer_is_a_defects_act():
    watched = Watched()
    watched.site.replace("guest_reachable", lambda reached, guest, node: guest is not watched.guest)
    watched.wait(20)
    assert watched.told("defect_acts", "point", "about") == [
        ("guest_reachable", [watched.guest.sid, watched.guest.config_node])
    ]
