"""Changes of a running simulated site, for ``LastingSite.call``."""

from pytest_pveha.sim.world.rules import NODE
from tests.support.lasting_site import wait


def add_expected_votes(world, votes):
    world.corosync.expected_votes += votes


def switch_backup_server(world, is_up):
    world.pbs.up = is_up


def begin_maintenance(world):
    world.pmxcfs.store.manager["node_request"] = {"pve3": {"maintenance": 1}}
    wait(world, 120)


def pin_guest(world, sid):
    home = world.guest_of(sid).config_node
    world.add_rule(home, NODE, "pinned", {"resources": sid, "nodes": home, "strict": "1"})
