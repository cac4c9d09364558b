"""An address or a mount that a boot doesn't bring back is a lost service."""

from collections.abc import Callable

import pytest

from pytest_pveha.base.errors import HealFailed
from pytest_pveha.observe.offers import read_not_enabled
from pytest_pveha.sim.world.model import Guest
from pytest_pveha.staging.healing.lost_services import require_services_back
from tests.simulated.staging.moves.night_kit import Night, guest
from tests.simulated.staging.moves.test_restarts import CLEAN_STOP, LOST, boots
from tests.support import moves_kit
from tests.support.moves_kit import Moving

ADDRESS = "192.0.2.80"
FOLDER = "/srv/data"


def until_its_restart(value: str) -> Callable[[object, Guest], tuple[str, ...]]:
    def of(usual: object, one: Guest) -> tuple[str, ...]:
        is_as_found = all(process.is_from_before for process in one.processes.values())
        return (value,) if one.vmid == 110 and is_as_found else ()

    return of


def container(point: str, value: str) -> Night:
    """Return a container whose files name that value, although its boot doesn't set it."""
    night = Night(guest(110, kind="ct", ha=True), blocks=CLEAN_STOP)
    night.sim.replace(point, until_its_restart(value))
    night.sim.replace("named_at_boot", lambda *_: (value,))
    return night


@pytest.mark.parametrize(
    ("point", "value", "remedy"),
    [("floating_in_guest", ADDRESS, "network configuration"), ("mounted_in_guest", FOLDER, "/etc/fstab")],
)
def test_no_guest_stops_with_what_no_boot_would_set(tmp_path, point: str, value: str, remedy: str) -> None:
    site = Moving(tmp_path, moves_kit.guest(kind="ct"))
    site.replace(point, until_its_restart(value))
    why = site.evacuations().of("pve1").stuck["ct:110"]
    assert (value in why, remedy in why) == (True, True)
    site.replace("named_at_boot", lambda *_: (value,))
    assert site.evacuations().of("pve1").moves == {"ct:110": "pve2"}


@pytest.mark.parametrize(
    "setting",
    [{"mp0": "shared:vm-110-disk-1,mp=srv/data/"}, {"lxc.mount.entry": "/mnt/nas srv none rbind,create=dir"}],
)
def test_a_containers_own_mount_points_are_not_set_by_hand(tmp_path, setting: dict[str, str]) -> None:
    site = Moving(tmp_path, moves_kit.guest(kind="ct"))
    site.replace("mounted_in_guest", lambda *_: (FOLDER, "/mnt/usb"))
    site.configure(**setting)
    assert read_not_enabled(site.site, "ct:110", "pve1") == {"mount /mnt/usb"}


@pytest.mark.slow
def test_a_lost_address_keeps_the_cluster_dirty_until_it_is_back() -> None:
    night = container("floating_in_guest", ADDRESS)
    night.empty()
    assert (night.harm, boots(night)[0].services.missing) == ([(LOST, "ct:110")], [f"address {ADDRESS}"])
    with pytest.raises(HealFailed, match=ADDRESS):
        require_services_back(night.observer)
    night.sim.replace("floating_in_guest", lambda *_: (ADDRESS,))
    require_services_back(night.observer)


@pytest.mark.slow
@pytest.mark.parametrize("returns", [False, True])
def test_a_boot_proves_a_guest_only_with_its_mounts(returns: bool) -> None:
    night = container("mounted_in_guest", FOLDER)
    if returns:
        night.sim.replace("mounted_in_guest", lambda *_: (FOLDER,))
    night.empty()
    (boot,) = boots(night)
    assert (boot.services.is_complete, night.harm) == (returns, [])
