"""A guest that others have replaced, and a storage without guests that goes off, are nothing to heal or to reject."""

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import HealFailed
from pytest_pveha.observe.site_facts.guest_systems import guest_systems
from pytest_pveha.observe.state.at_the_end import compare
from pytest_pveha.observe.state.same_guest import was_replaced
from pytest_pveha.observe.state.snapshot import take_with_retries
from pytest_pveha.scenario.unchanged_after_test import Baseline
from pytest_pveha.sim.world.replacement import replace_guest
from pytest_pveha.staging.healing.site_as_found import heal_site
from pytest_pveha.terms.levels import Levels
from tests.simulated.staging.moves.night_kit import HOME, Night, guest
from tests.support import whole_run

STORAGES = {"files": {"type": "nfs", "server": "10.99.8.9"}, "main": {"type": "nfs"}}
"""Guests are on the last one, unless they name the other."""
OFF = "storage files on pve3: active → not active"
LATE_LOSS = """
from pytest_pveha.sim.defects import defect

@defect("pve3 loses a storage when the run reads the site for the last time")
def late_loss(site):
    from pathlib import Path
    from tests.proof.generated.mishaps import PHASES, Mishap, Scene

    scene = Scene(site, Mishap("", 0, 0), Path(__file__).parent, updating=False)
    site.on("started", lambda: PHASES["closing"].arm(scene, lambda: site.lose_storage("files", [site.last_node])))
"""


def test_a_new_guest_under_an_old_number_is_not_compared_with_the_old_one() -> None:
    night = Night(guest(110, ha=False, name="old"), guest(111, ha=False, name="other"))
    site = night.site
    site.clock.sleep(60)
    identity = guest_systems(site, ["vm:110"])["vm:110"].identity
    since = site.clock.now().utc / SECOND
    baseline = Baseline(night.observer, ["vm:110", "vm:111"], Levels())
    assert not was_replaced(site, "vm:110", since, [HOME], identity)

    replace_guest(night.sim, night.world.guests[110], "new", "capi@pve")
    night.world.guests[111].name = "impostor"
    site.clock.sleep(90)
    assert was_replaced(site, "vm:110", since, [HOME]), "its task shows it"
    assert was_replaced(site, "vm:110", since, [], identity), "and so does its UUID"
    findings = baseline.elsewhere({"vm:110": HOME, "vm:111": HOME})
    assert [(finding.code, finding.subject) for finding in findings] == [("guest-has-other-name", "vm:111")]


@pytest.mark.parametrize(
    ("more", "is_used"),
    [
        ({}, False),
        ({"storage": "files"}, True),
        ({"settings": [("ide2", "files:iso/install.iso,media=cdrom")]}, True),
    ],
)
def test_healing_waits_only_for_a_storage_that_a_guest_uses(more: dict, is_used: bool) -> None:
    night = Night(
        guest(110, state="stopped", **more),
        storages=[{"name": name, "kind": "nfs", "server": "10.99.8.9"} for name in STORAGES],
    )
    observer = night.observer
    night.site.clock.sleep(30)
    found = take_with_retries(observer, settings_too=True)
    night.sim.lose_storage("files", [night.world.nodes["pve3"]])
    left = compare(observer, found, take_with_retries(observer, settings_too=True))
    assert (left.differences, left.unused_storages) == (([OFF], []) if is_used else ([], [OFF]))
    if is_used:
        with pytest.raises(HealFailed, match=OFF):
            heal_site(observer, found, 5)
    else:
        heal_site(observer, found, 5)


@pytest.mark.slow
@pytest.mark.usefixtures("in_process")
def test_a_storage_that_is_lost_after_the_last_test_leaves_the_run_for_heal() -> None:
    """This run has no test guests, so only its last comparison can see the loss."""
    with whole_run.place() as here:
        (here.folder / "late.py").write_text(LATE_LOSS)
        objectives = {"tiers": {"gold": {"rto": "5 min"}, "silver": {"rto": "8 min"}}, "settle": "2 min"}
        archive = {"id": "vm:110", "node": "pve3", "ha": False, "storage": "files"}
        simulator = {"boot_seconds": 40, "storages": STORAGES, "guests": [archive], "defects": ["./late.py"]}
        inventory = here.inventory({"objectives": objectives}, **simulator)
        outcome = whole_run.run(
            inventory, here, "-k", "other-1", suites=whole_run.ROOT / "suites/nodes/test_power_loss.py"
        )
        assert outcome.test("other-1")["verdict"] == "accepted", outcome.output
        assert (outcome.exit_code, outcome.verdict["left"]["differences"]) == (7, [OFF]), outcome.output
        assert len(here.open_runs()) == 1
