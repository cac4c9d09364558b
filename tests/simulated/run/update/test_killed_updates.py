"""A kill at each step of one node's turn leaves production running."""

import signal

import pytest

from tests import oracle
from tests.simulated.run.update.update_kit import LIMIT, TOUCH, Shop, small_site, until
from tests.support import whole_run

STEPS = {
    "evacuation": ("change", '"moved vm:101"'),
    "maintenance": ("change", '"maintained pve1"'),
    "command": ("fault.inject", '"update-1"'),
    "noout": ("fault.inject", '"osd-noout-2"'),
    "reboot": ("fault.effect", '"clean-reboot-3"'),
    "proof": ("trial", '"hardware_trial[pve1]"'),
    "fence": ("fault.effect", '"power-cut-1"'),
    "return": ("test.open", '"return[pve1]"'),
}
"""Step → the kind of the journal's line after which the run is killed, and a text in it."""
UNPROVEN = ("command", "noout", "reboot", "proof", "fence")


def killed_at(here, step):
    """Return the shop when the supervisor has ended."""
    inventory = small_site()
    (kind, text) = STEPS[step]
    inventory["ceph"] = {}
    inventory["simulator"] |= {"ceph": {}, "boot_seconds": 40}
    if step == "fence":
        inventory["consent"]["faults"].append("power")
    shop = Shop(here, inventory)
    blow = {"STRIKE": f"after {kind}", "STRIKE_TEXT": text, "STRIKE_BY": "kill", "STRUCK": str(here.folder / "struck")}
    watch = oracle.watch(here.folder)
    update = shop.start("update", "--", *TOUCH, PYTEST_PLUGINS="tests.proof.crash.striking", **blow)
    try:
        until(lambda: update.poll() is not None, limit=LIMIT)
    except BaseException:
        update.kill()
        update.wait()
        raise
    assert update.returncode == -signal.SIGKILL, shop.output
    watch.check(update.args[3:], -signal.SIGKILL, shop.output)
    until(lambda: shop.type("heal") != 6)
    return shop


@pytest.mark.proof
@pytest.mark.parametrize("step", STEPS)
def test_production_runs_after_a_kill_and_stays_off_an_unproven_node(step):
    with whole_run.place() as here:
        shop = killed_at(here, step)
        if step in UNPROVEN:
            assert "pve1" not in shop.places.values()
            assert shop.type("heal", "--release") == 0, shop.output
        assert not here.open_runs(), shop.output


@pytest.mark.proof
def test_a_killed_update_can_be_continued():
    with whole_run.place() as here:
        shop = killed_at(here, "reboot")
        assert shop.type("update", "--continue", "--", *TOUCH) == 0, shop.output
