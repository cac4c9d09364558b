"""``pveha assess root@pve1`` on what a real Proxmox VE 9.2 printed during an outage.

pve2 lost power at 17:17:23, and its HA guests were recovered at 17:19:30. pve3 lost power at 17:21:11. pve1 reset
itself at 17:22:19, and got `pvecm expected 1` at 17:24:08.
"""

import json
import re
from functools import cache
from pathlib import Path

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import Unreachable
from pytest_pveha.cli.assess.assessment import assess_cluster
from pytest_pveha.cli.assess.outage_text import Situation
from pytest_pveha.cli.assess.ways_in import as_root
from pytest_pveha.handles.wire.piped_shell import LocalMachine, PipedShell
from pytest_pveha.handles.wire.ssh import CommandResult
from tests.simulated.cli.assess.assess_kit import silent

PRINTED = json.loads((Path(__file__).parent / "recorded" / "outage-pve-9.2.json").read_text())


@cache
def told(moment: str) -> Situation:
    """Our own clock shows another day, which must not matter."""
    clock = LiveClock()

    def started(shell: PipedShell, words: list[str], seconds: float) -> CommandResult:
        asked = re.sub(r"timeout \d+ journalctl.*", "journalctl", f"{shell.who[:4]}: {' '.join(words)}")
        if asked not in PRINTED[moment]:
            raise Unreachable("not recorded")
        return CommandResult(0, PRINTED[moment][asked].encode(), b"", clock.now(), clock.now())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PipedShell, "_started", started)
        patch.setattr(PipedShell, "open", lambda shell: None)
        with as_root("pve1", LocalMachine(), clock) as way:
            now = assess_cluster(way, silent).situation
    assert now is not None
    return now


@pytest.mark.parametrize(
    ("moment", "states"),
    [
        ("fencing", {"running": "web db build", "waiting": "mail dns", "not-ha": "wiki"}),
        ("recovered", {"running": "web db build", "restarted": "mail dns", "not-ha": "wiki"}),
        ("no-quorum", {"running": "web db build wiki", "unknown": "mail dns"}),
        ("after-reset", {"no-quorum": "web db build wiki", "unknown": "mail dns old spare"}),
        ("forced", {"running": "build", "starting": "web db", "waiting": "mail dns", "not-ha": "old spare"}),
    ],
)
def test_each_guest_has_its_state_and_name(moment: str, states: dict[str, str]) -> None:
    """After the reset the API had forgotten names and a template, and HA still called stopped guests running."""
    wanted = {name: state for state, names in states.items() for name in names.split()}
    assert {guest.name: guest.state for guest in told(moment).guests} == wanted


def test_the_times_are_those_of_the_nodes() -> None:
    times = {moment: re.findall(r"\d\d:\d\d:\d\d", told(moment).lines[0]) for moment in PRINTED}
    assert (times["fencing"], told("fencing").wait) == (["17:17:29"], 80)
    assert (times["recovered"], told("recovered").wait) == (["17:17:29", "17:19:30"], None)
    assert (times["no-quorum"], times["after-reset"]) == (["17:22:29"], [])
