"""A fault begins only if no backup runs or begins before all is healed."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import NotMet, PreflightRefused, SiteError, StopAsked
from pytest_pveha.handles.cluster import BackupJob, RunningTask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run import backup_jobs
from pytest_pveha.run.backup_jobs import wait_for_backups

NIGHT = 1_800_000_000.0
"""Now, in epoch seconds."""


class Site:
    """A cluster with one nightly job, whose clock goes on only while somebody waits."""

    def __init__(self, begins: float, takes: float = 900) -> None:
        self.now, self._begins, self._ends = NIGHT, NIGHT + begins, NIGHT + begins + takes
        self.proxmox, self.notes = True, list[str]()

    def backup_jobs(self, deadline: object) -> tuple[BackupJob, ...]:
        """The job; its next run is tomorrow's once it has begun."""
        return (BackupJob("night", self._begins if self.now < self._begins else self._begins + 86400),)

    def running_tasks(self, deadline: object) -> tuple[RunningTask, ...]:
        """The job's task while it runs."""
        return (RunningTask("vzdump", "", "pve2"),) if self._begins <= self.now < self._ends else ()

    def observer(self) -> Observer:
        """Looks at this site."""
        deadline = lambda seconds: SimpleNamespace(remaining=lambda end=self.now + seconds: end - self.now)  # noqa: E731
        clock = SimpleNamespace(now=lambda: SimpleNamespace(utc=self.now * SECOND), deadline=deadline)
        site = SimpleNamespace(cluster=self, clock=clock)
        return cast("Observer", SimpleNamespace(site=site, write=lambda kind, data: self.notes.append(data["text"])))


@pytest.fixture(autouse=True)
def waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Waiting takes no time."""

    def wait_until(condition: Any, within: float, observer: Any, **how: float) -> None:
        cluster = observer.site.cluster
        end = cluster.now + within
        while condition.ask(observer).verdict != "yes":
            if cluster.now >= end:
                raise NotMet(condition.name, "no")
            cluster.now += 10

    monkeypatch.setattr(backup_jobs, "wait_until", wait_until)


def nobody() -> None:
    """Nobody asks the run to stop."""


@pytest.mark.parametrize(("begins", "waited"), [(3600, 0), (600, 1500), (-300, 600)])
def test_a_fault_waits_for_the_end_of_a_backup(begins: float, waited: float) -> None:
    """A job after the test is no reason to wait; one that begins during it, or runs, is waited for."""
    site = Site(begins)
    wait_for_backups(site.observer(), 1200, 6 * 3600, nobody)
    assert site.now == NIGHT + waited


@pytest.mark.parametrize("left", [1700, 2400])
def test_a_test_that_no_longer_fits_is_refused(left: float) -> None:
    """Whether that is known at once, or because the backup takes long, the reason names the job."""
    with pytest.raises(PreflightRefused, match=r"backup job night at \d\d:\d\d UTC would run during this test"):
        wait_for_backups(Site(600).observer(), 1200, left, nobody)


def test_a_request_to_stop_ends_the_wait() -> None:
    """Nobody waits for a backup in a run that is to end."""
    with pytest.raises(StopAsked, match="enough"):
        wait_for_backups(Site(600).observer(), 1200, None, lambda: "enough")


def test_unknown_jobs_are_noted(monkeypatch: pytest.MonkeyPatch) -> None:
    """A token that may not see the jobs doesn't end the run; a backup that runs is still waited for."""
    site = Site(-300)

    def refuse(deadline: object) -> None:
        raise SiteError("403")

    monkeypatch.setattr(site, "backup_jobs", refuse)
    wait_for_backups(site.observer(), 1200, None, nobody)
    assert site.now == NIGHT + 600
    assert set(site.notes) == {"when the cluster's backup jobs begin isn't known: 403"}
