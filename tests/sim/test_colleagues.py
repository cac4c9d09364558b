"""People work on a healthy site while a node loses its power: the run reports what they did, and accepts the site."""

from __future__ import annotations

import re

import pytest
import whole_run

from tests.sim import colleagues

SUITE = whole_run.ROOT / "suites" / "nodes" / "test_power_loss.py"
GUESTS = [
    {"id": f"{kind}:{101 + number}", "tier": "silver", "preferred_node": f"pve{number // 2 + 1}"}
    for number, kind in enumerate(("vm", "ct") * 3)
]
OTHERS = [
    *({"id": f"vm:{200 + number}", "node": f"pve{number}", "ha": False} for number in (1, 2, 3)),
    *({"id": f"ct:{220 + number}", "node": f"pve{number}", "ha": False} for number in (1, 2, 3)),
    *({"id": f"vm:{210 + number}", "node": f"pve{number}", "state": "stopped"} for number in (1, 2, 3)),
]


ADMINISTRATORS = ("types_qm_set", "clicks", "backs_up", "moves_a_guest", "creates_a_guest", "migrates_with_ha")


@pytest.mark.parametrize(
    ("names", "told"),
    [
        (
            ADMINISTRATORS,
            (r"vm:\d+: cores is new \(none → \d\) \(root@pam\)", r"guest vm:10\d: running@pve\d → running@pve\d"),
        ),
        pytest.param(("vm_reboots_itself", "container_reboots_itself"), (), marks=pytest.mark.proof),
        (("vms_power_themselves_off", "container_reboots_itself"), (r"guest vm:20\d: running@pve\d → stopped@",)),
        pytest.param(
            ("containers_power_themselves_off",), (r"guest ct:22\d: running@pve\d → stopped@",), marks=pytest.mark.slow
        ),
    ],
    ids=["administrators", "guests-reboot", "guests-power-off", "containers-power-off"],
)
def test_their_work_is_no_harm(names: tuple[str, ...], told: tuple[str, ...]) -> None:
    """What Proxmox VE logs explains backups, edits, new guests, migrations and reboots. Nothing is undone."""
    with whole_run.place() as here:
        defects = [colleagues.planted(here.folder, *names)]
        inventory = here.inventory({"guests": GUESTS}, guests=OTHERS, boot_seconds=40, defects=defects)
        outcome = whole_run.run(inventory, here, "-k", "other-1", suites=SUITE)
    test = outcome.test("other-1")
    assert test["verdict"] == "accepted", f"{test['reason']}\n{outcome.output}"
    assert outcome.verdict["left"]["differences"] == []
    surroundings = "\n".join(outcome.verdict["left"]["surroundings"])
    for words in told:
        assert re.search(words, surroundings), surroundings
