"""A run that had to guess how long start tasks take ends with the waits that its own moves have shown."""

from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.observe.site_facts.cluster_state import ClusterState
from pytest_pveha.run.forecast.outlook import outlook
from pytest_pveha.run.forecast.seen_starts import with_seen_starts
from tests.support.provision_kit import Played

LAST = "vm:109"


def moved(played, *nodes):
    for node in nodes:
        played.world.crm_command("pve1", f"migrate vm:101 {node}")
        played.gate.play(90)
    return ClusterState(played.site)


def test_the_guess_ends_once_guests_have_started_and_are_at_home_again():
    small = {"node": "pve1", "memory_bytes": 1 << 30, "start_seconds": 1.0}
    played = Played(guests=[{"vmid": vmid, "name": f"g{vmid}", **small} for vmid in range(101, 110)])
    opened = played.world.utc()
    first = outlook(ClusterState(played.site), {LAST: 600}, {}, RecoveryTimes())
    assert with_seen_starts(first, opened, ClusterState(played.site)) is None
    assert with_seen_starts(first, opened, moved(played, "pve2")) is None

    at_home = moved(played, "pve1")
    last = with_seen_starts(first, opened, at_home).guests[LAST]
    assert (first.guests[LAST].waits, last.waits, last.rto) == (50, 10, 600)
    assert with_seen_starts(first, played.world.utc(), at_home) is None, "the run had begun with known starts"
