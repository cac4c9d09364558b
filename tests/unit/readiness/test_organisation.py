"""What people promise, asked of the inventory and of earlier runs: yes, no, or not to be told."""

from datetime import UTC, date, datetime
from pathlib import Path

import pytest

from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.observe.observer import Observer
from pytest_pveha.readiness import organisation
from pytest_pveha.readiness.check import Check
from tests.support.fake_site import ManualClock, fake_observer
from tests.support.inventory_texts import SIMULATED

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
DAY = 86400.0


def at(moment: datetime) -> Observer:
    return fake_observer(clock=ManualClock(utc=moment.timestamp()))


def site(tmp_path: Path, more: str = "") -> InventoryFile:
    path = tmp_path / "site.yml"
    path.write_text(SIMULATED + more)
    return load(path)


def answer(check: Check | str, moment: datetime = NOW) -> tuple[str, str]:
    assert isinstance(check, Check), check
    found = check.ask(at(moment))
    return found.verdict, found.saw


@pytest.mark.parametrize(
    ("networks", "verdict", "saw"),
    [
        ({"bmc": "oob", "corosync0": "ring", "guest": "[sw1, sw2]"}, "yes", "use none of these"),
        ({"bmc": "oob", "corosync0": "oob"}, "no", "corosync0 over oob"),
        ({"bmc": "[oob, sw2]", "guest": "[sw1, sw2]"}, "no", "guest over sw2"),
    ],
)
def test_fencing_has_switches_of_its_own(tmp_path: Path, networks: dict[str, str], verdict: str, saw: str) -> None:
    """One switch that both use is one too many."""
    found = answer(organisation.fence_network(site(tmp_path, _networks(networks))))
    assert found[0] == verdict
    assert saw in found[1]


@pytest.mark.parametrize(
    ("networks", "key"),
    [
        ({}, "networks.bmc.switch"),
        ({"bmc": "", "guest": "sw1"}, "networks.bmc.switch"),
        ({"bmc": "oob", "guest": "", "corosync0": "ring"}, "networks.guest.switch"),
        ({"bmc": "oob"}, "networks.NAME.switch"),
    ],
)
def test_what_the_inventory_does_not_say_is_a_warning(tmp_path: Path, networks: dict[str, str], key: str) -> None:
    """No network is taken to be apart because nobody wrote down where it goes."""
    check = organisation.fence_network(site(tmp_path, _networks(networks)))
    assert isinstance(check, Check)
    (found,) = check.ask(at(NOW)).findings
    assert (found.code, found.level, found.fields["keys"]) == ("not-in-inventory", "warning", key)


def _networks(networks: dict[str, str]) -> str:
    rows = [
        f"  {name}: {{interface: vmbr{number}{f', switch: {switch}' if switch else ''}}}\n"
        for number, (name, switch) in enumerate(networks.items())
    ]
    return "networks:\n" + "".join(rows) if rows else ""


ORGANISATION = """
organisation:
  runbook: runbook.md
  acknowledged_by: Platform team
  acknowledged_on: 2026-02-01
  on_call: team@example.org
  revalidate_every: 90 days
"""


def test_the_runbook_is_there_and_known(tmp_path: Path) -> None:
    """Yes with its checksum; no without the file, with an empty one, and when the acknowledgement is too old."""
    (unnamed,) = organisation.runbook(site(tmp_path)).ask(at(NOW)).findings
    assert (unnamed.code, unnamed.level) == ("no-runbook", "warning")
    check = organisation.runbook(site(tmp_path, ORGANISATION))
    assert answer(check)[0] == "no"
    for nothing in (b"\n", b"\xef\xbb\xbf\r\n"):
        (tmp_path / "runbook.md").write_bytes(nothing)
        assert answer(check) == ("no", "runbook.md is empty")
    (tmp_path / "runbook.md").write_text("Call the team.\n")
    verdict, saw = answer(check)
    assert verdict == "yes"
    assert "acknowledged by Platform team on 2026-02-01, 28 days ago; SHA-256 " in saw
    late = datetime(2026, 5, 10, tzinfo=UTC)
    assert answer(check, late) == (
        "no",
        "runbook.md, acknowledged by Platform team on 2026-02-01, 98 days ago; it must be acknowledged every 90 days",
    )


def test_an_acknowledgement_to_come_is_none(tmp_path: Path) -> None:
    """A day in the future is a slip of the pen, or a lie."""
    (tmp_path / "r").write_text("x")
    found = organisation.known(tmp_path / "r", "me", date(2026, 3, 2), 90 * DAY, date(2026, 3, 1))
    assert found.verdict == "no"


@pytest.mark.parametrize(
    ("names", "unchecked", "is_under_way", "verdict", "saw"),
    [
        ([], [], False, "yes", "lacks nothing"),
        (["pve1"], [], False, "no", "lacks pve1. Updated since"),
        (["pve1"], [], True, "yes", "this run is the repetition"),
        ([], ["Updates weren't checked."], False, "cant_tell", "Updates weren't checked."),
    ],
)
def test_all_is_repeated(
    tmp_path: Path, names: list, unchecked: list, is_under_way: bool, verdict: str, saw: str
) -> None:
    """The check says what the record says; a run that breaks everything again is the repetition."""
    lack = organisation.Repetition(names, "Updated since: corosync.", unchecked, is_under_way)
    found = answer(organisation.repeated(site(tmp_path, ORGANISATION), lack))
    assert found[0] == verdict
    assert saw in found[1]


def test_nothing_is_repeated_where_nothing_was(tmp_path: Path) -> None:
    """The first run repeats nothing, and without an interval nobody knows what would be late."""
    assert "no earlier run" in str(organisation.repeated(site(tmp_path, ORGANISATION), None))
    assert "revalidate_every" in str(organisation.repeated(site(tmp_path), None))
