"""Each lasting HA state has a way out, and its commands never move a guest that may run."""

import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_pveha.cli.assess import page, text
from pytest_pveha.cli.assess.stuck_guests import ways_out_of
from pytest_pveha.cli.runbook.ways_out import FROZEN, WITHOUT_DISK, WayOut
from pytest_pveha.handles.cluster.cluster import NOBODY, HaService
from tests.simulated.cli.assess.assess_kit import played

# The manager runs a round only while the commands sleep.
STAND_INS = """
ha-manager() { if [ $1 = set ]; then wanted=$4; echo "set $4 after ${seen:-nothing}" >&2;
               else echo "service $sid (n1, $seen)"; fi; }
sleep() { seen=$wanted; echo '{"ct:1000":{}}' > /etc/pve/ha/manager_status; }
qm() { return 2; }
pct() { echo "status: $status"; }
"""


@pytest.mark.parametrize(
    ("state", "facts", "names"),
    [
        ("freeze", {"down": ["n2"]}, ["freeze"]),
        ("freeze", {}, ["freeze-online"]),
        ("freeze", {"cut_off": ["n2"]}, []),
        ("freeze", {"down": ["n2"], "wanted": {"vm:1": "stopped"}}, []),
        ("recovery", {"cut_off": ["n2"]}, ["recovery"]),
        ("error", {}, ["error", "no-disk"]),
        ("error", {"down": ["n2"]}, ["error"]),
        ("fence", {"down": ["n2"]}, []),
    ],
)
def test_the_way_fits_the_state(state: str, facts: dict[str, Any], names: list[str]) -> None:
    manager = replace(NOBODY, services={"vm:1": HaService(state, "n2", running=False)})
    assert [way.name for way in ways_out_of(manager, **{"wanted": {}, **facts})] == names


def test_a_disarmed_manager_is_armed_first() -> None:
    manager = replace(NOBODY, services={"vm:1": HaService("freeze", "n2", running=False)}, disarmed=True)
    assert [way.name for way in ways_out_of(manager, {}, ["n2"])] == ["disarmed"]


@pytest.mark.slow
def test_the_way_is_printed_during_the_outage_and_after_it() -> None:
    with played(defects=["guest-does-not-restart"]) as site:
        site.switch_off("pve2")
        site.after(900)
        during = site.by_inventory()
        with site.site.scheduler.acting(None):
            site.site.world.mains("pve2", on=True)
        site.after(900)
        after = site.by_inventory()
    assert (during.situation is None, after.situation is None) == (False, True)
    for result in (during, after):
        assert [way["name"] for way in result.to_json()["ways_out"]] == ["error", "no-disk"]
        assert {f"    {command}" for command in result.ways_out[1].commands} <= set(text.page(result, 60))
        assert f"<pre>{result.ways_out[1].commands[0]}\n" in page.page(result)


def pasted_on_n1(way: WayOut, root: Path, *, owner: str, n2_online: int, status: str = "") -> tuple[str, list[str]]:
    """Return the node that has the file of ct:100 afterwards, and the states that were requested."""
    for folder in ("nodes/n1/lxc", "nodes/n2/lxc", "nodes/n22/lxc", "ha"):
        (root / folder).mkdir(parents=True)
    (root / "local").symlink_to("nodes/n1")
    (root / f"nodes/{owner}/lxc/100.conf").touch()
    (root / "ha/manager_status").write_text('{"ct:100":{},"ct:1000":{}}')
    (root / ".members").write_text(f'"n2": {{ "id": 2, "online": {n2_online}}},\n"n22": {{ "id": 3, "online": 0}}\n')
    script = "\n".join([STAND_INS, f"status={status}", *way.filled_in("ct:100", "n2").commands])
    script = script.replace("NODE", "n2").replace("/etc/pve", str(root))
    printed = subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=10, check=True).stderr
    (file,) = root.glob("nodes/*/lxc/100.conf")
    return file.parts[-3], [line for line in printed.split("\n") if line.startswith("set ")]


def test_a_frozen_guest_is_handed_back_after_the_manager_forgot_it(tmp_path: Path) -> None:
    requests = ["set ignored after nothing", "set started after ignored"]
    assert pasted_on_n1(FROZEN, tmp_path, owner="n2", n2_online=0) == ("n1", requests)


def test_a_stopped_guest_returns_to_its_disk(tmp_path: Path) -> None:
    requests = ["set disabled after nothing", "set started after disabled"]
    assert pasted_on_n1(WITHOUT_DISK, tmp_path, owner="n1", n2_online=1, status="stopped") == ("n2", requests)


def test_a_running_guest_keeps_its_file(tmp_path: Path) -> None:
    assert pasted_on_n1(WITHOUT_DISK, tmp_path, owner="n1", n2_online=1, status="running")[0] == "n1"


@pytest.mark.parametrize(
    ("way", "owner", "online"),
    [(FROZEN, "n2", 1), (FROZEN, "n22", 0), (WITHOUT_DISK, "n1", 0), (WITHOUT_DISK, "n22", 1)],
)
def test_outdated_lines_change_nothing(way: WayOut, owner: str, online: int, tmp_path: Path) -> None:
    assert pasted_on_n1(way, tmp_path, owner=owner, n2_online=online, status="stopped") == (owner, [])
