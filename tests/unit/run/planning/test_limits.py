"""A plan warns if its own estimate exceeds a limit or the window. A limit that nobody has set is none."""

import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.handles.cluster.tasks import BackupJob
from pytest_pveha.inventory import InventoryFile, load
from pytest_pveha.inventory.window import Window
from pytest_pveha.run.backup_jobs import ComingBackup
from pytest_pveha.run.plan import declared_scene, plan
from pytest_pveha.run.planning.limits import exceeded_limits
from pytest_pveha.run.planning.notices import next_backup, short_window
from pytest_pveha.run.planning.pace import MARKED_RESTORE, Pace
from pytest_pveha.run.planning.proposed_consent import ConsentRequest, proposed_consent
from pytest_pveha.run.selection import acceptance
from pytest_pveha.run.selection.covering import EVENT
from pytest_pveha.scenario.footprint import Risk
from pytest_pveha.scenario.objectives import Objectives
from tests.support.fake_site import ManualClock, fake_observer
from tests.support.moves_kit import INVENTORY

HOUR = 3600
RESTORE: Any = SimpleNamespace(fixtures=(), footprint=SimpleNamespace(targets={}, risk=Risk.RESTORE, guest="vm:101"))
POWER_LOSS: Any = SimpleNamespace(fixtures=(EVENT,), footprint=SimpleNamespace(targets={}, risk=None))


def site(**objectives: str) -> InventoryFile:
    blocks = {
        "backup": {"storage": "pbs1", "restore": {"ids": [9000, 9009], "storage": "local-lvm"}},
        "objectives": INVENTORY["objectives"] | objectives,
    }
    return load(Path("site.yml"), json.dumps(INVENTORY | blocks).encode())


def test_a_restore_has_no_limit_unless_the_inventory_sets_one() -> None:
    assert Objectives(site(), "restored_beside_itself").restore_rto is None


@pytest.mark.parametrize(("limit", "warned"), [(None, []), ("1 h", ["vm:101"]), ("3 h", [])])
def test_a_restore_that_may_miss_its_limit_gets_a_warning(limit: str | None, warned: list[str]) -> None:
    inventory = site(restore_rto=limit) if limit else site()
    warnings = list(exceeded_limits(inventory, [RESTORE], Pace(restores={"vm:101": 2 * HOUR - MARKED_RESTORE})))
    assert [warning.subject for warning in warnings] == warned
    assert all((warning.level, warning.fields["seconds"]) == ("warning", 2 * HOUR) for warning in warnings)


@pytest.mark.parametrize(
    ("rto", "test", "warned"), [("204 s", POWER_LOSS, ["gold"]), ("205 s", POWER_LOSS, []), ("2 min", RESTORE, [])]
)
def test_an_rto_that_a_planned_failover_may_miss_gets_one_warning(rto: str, test: Any, warned: list[str]) -> None:
    blocks = {
        "guests": [{"id": "vm:101", "tier": "gold"}, {"id": "vm:102", "tier": "gold"}],
        "objectives": {"tiers": {"gold": {"rto": rto}, "unused": {"rto": "1 min"}}},
    }
    inventory = load(Path("site.yml"), json.dumps(INVENTORY | blocks).encode())
    warnings = exceeded_limits(inventory, [test], Pace())
    assert [(warning.subject, warning.level) for warning in warnings] == [(tier, "warning") for tier in warned]


@pytest.mark.parametrize(
    ("hours", "is_short"), [("sat 22:00-23:00 UTC", True), ("sat 22:00-04:00 UTC", False), (None, False)]
)
def test_a_proposed_window_that_is_too_short_is_named(hours: str | None, *, is_short: bool) -> None:
    inventory = site()
    scene = declared_scene(inventory)
    standing = Window.parse(hours) if hours else None
    request = ConsentRequest("acceptance", HOUR, datetime(2026, 6, 1, tzinfo=UTC), standing=standing)
    proposed = proposed_consent(inventory, plan(inventory, scene, "covering", []), scene, request)
    assert (short_window(acceptance.WHOLE, inventory, 1.5 * HOUR, proposed) is not None) == is_short


def test_a_proposed_window_grows_by_each_backup_job_that_begins_in_it() -> None:
    inventory = site()
    scene = declared_scene(inventory)

    def window(*begins: float) -> float:
        backups = [ComingBackup(begins_in, 2 * HOUR) for begins_in in begins]
        request = ConsentRequest("acceptance", HOUR, datetime(2026, 6, 1, tzinfo=UTC), backups=backups)
        return proposed_consent(inventory, plan(inventory, scene, "covering", []), scene, request).opening

    usual = window()
    assert [window(usual + 1), window(HOUR), window(HOUR, usual + 1)] == [usual, usual + 2 * HOUR, usual + 4 * HOUR]


@pytest.mark.parametrize(
    ("hours", "backup"), [("sat 22:00-04:00 UTC", "Sun 01:00"), ("sat 08:00-16:00 UTC", None), (None, "Tue 01:00")]
)
def test_a_backup_job_in_the_proposed_window_is_named(
    monkeypatch: pytest.MonkeyPatch, hours: str | None, backup: str | None
) -> None:
    """The job runs daily at 01:00, and the plan is made on a Monday at noon."""
    now = datetime(2026, 6, 1, 12, tzinfo=UTC)
    monkeypatch.setattr(LiveClock, "utc", lambda clock: now)

    def jobs_from(moment: float = now.timestamp()) -> tuple[BackupJob, ...]:
        return (BackupJob("night", moment + (HOUR - moment) % (24 * HOUR)),)

    cluster = {"backup_jobs": jobs_from, "backup_jobs_from": jobs_from}
    observer = fake_observer(clock=ManualClock(utc=now.timestamp()), cluster=cluster)
    inventory: Any = SimpleNamespace(simulated=False, asks_for_consent=True, model=SimpleNamespace(consent=None))
    lines = next_backup(inventory, Window.parse(hours) if hours else None, observer)
    moments = [datetime.fromisoformat(line.split(" at ")[1][:16]) for line in lines]
    assert [f"{moment:%a %H:%M}" for moment in moments] == ([backup] if backup else [])
