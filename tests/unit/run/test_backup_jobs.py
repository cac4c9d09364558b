"""A fault begins only if no backup runs or begins before all is healed."""

from typing import Any

import pytest

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import NotMet, PreflightRefused, SiteError, StopAsked, Unreachable
from pytest_pveha.handles.cluster.cluster import BackupJob, RunningTask
from pytest_pveha.handles.cluster.tasks import RecentTask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.run import backup_jobs
from pytest_pveha.run.backup_jobs import coming_backups, wait_for_backups
from tests.support.fake_site import EPOCH, FakeObserver, ManualClock, fake_observer, state


def nightly(begins: float, takes: float = 900) -> FakeObserver:
    """Return an observer of a cluster whose nightly backup begins in that many seconds."""
    clock = ManualClock(0)
    cluster = dict(
        backup_jobs=lambda: (BackupJob("night", EPOCH + begins + (0 if clock.seconds < begins else 86400)),),
        running_tasks=lambda: (RunningTask("vzdump", "", "pve2"),) if begins <= clock.seconds < begins + takes else (),
    )
    return fake_observer(clock=clock, cluster=cluster)


@pytest.fixture(autouse=True)
def waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Waits ask every ten seconds, so that their ends are exact."""

    def wait_until(condition: Any, within: float, observer: Observer, **how: float) -> None:
        deadline = observer.site.clock.deadline(within)
        while condition.ask(observer).verdict != "yes":
            if deadline.expired():
                raise NotMet(condition.name, "no")
            observer.site.clock.sleep(10)

    monkeypatch.setattr(backup_jobs, "wait_until", wait_until)


def nobody() -> None:
    """Nobody asks the run to stop."""


@pytest.mark.parametrize(("begins", "waited"), [(3600, 0), (1400, 2300), (600, 1500), (-300, 600)])
def test_a_fault_waits_for_the_end_of_a_backup(begins: float, waited: float) -> None:
    """A job after the test is no reason to wait; one that begins during it, or runs, is waited for."""
    observer = nightly(begins)
    wait_for_backups(observer, 1200, 6 * 3600, nobody)
    assert observer.site.clock.now().mono == waited * SECOND


@pytest.mark.parametrize("left", [1700, 2400])
def test_a_test_that_no_longer_fits_is_refused(left: float) -> None:
    """Whether that is known at once, or because the backup takes long, the reason names the job."""
    with pytest.raises(PreflightRefused, match=r"backup job night at \d\d:\d\d UTC would run during this test"):
        wait_for_backups(nightly(600), 1200, left, nobody)


def test_a_request_to_stop_ends_the_wait() -> None:
    """Nobody waits for a backup in a run that is to end."""
    with pytest.raises(StopAsked, match="enough"):
        wait_for_backups(nightly(600), 1200, None, lambda: "enough")


def test_one_lost_call_hides_no_backup() -> None:
    observer = nightly(600)
    jobs = observer.site.cluster.backup_jobs
    errors = [Unreachable("no answer")]

    def after_an_error() -> tuple[BackupJob, ...]:
        if errors:
            raise errors.pop()
        return jobs()

    state(observer.site.cluster, backup_jobs=after_an_error)
    wait_for_backups(observer, 1200, None, nobody)
    assert observer.site.clock.now().mono == 1500 * SECOND
    assert [note["tolerated"] for note in observer.written("note")] == ["Unreachable: no answer"]


def test_unknown_jobs_are_noted() -> None:
    """A token that may not see the jobs doesn't end the run; a backup that runs is still waited for."""
    observer = nightly(-300)
    state(observer.site.cluster, backup_jobs=SiteError("403"))
    wait_for_backups(observer, 1200, None, nobody)
    assert observer.site.clock.now().mono == 600 * SECOND
    assert {note["text"] for note in observer.written("note")} == {
        "when the cluster's backup jobs begin isn't known: 403"
    }


@pytest.mark.parametrize(("took", "lasts"), [([], 3720), ([600, 5400], 5520)])
def test_a_coming_job_may_last_as_long_as_the_longest_backup_of_the_week(took: list[int], lasts: float) -> None:
    job = BackupJob("night", EPOCH + 1800)
    cluster = dict(
        backup_jobs=lambda: (job,),
        backup_jobs_from=lambda moment: (BackupJob("night", job.begins + 86400),),
        online_nodes=lambda: ["pve1"],
        node_tasks=lambda node, since: [RecentTask("vzdump", "", "root@pam", seconds) for seconds in took],
    )
    assert coming_backups(fake_observer(clock=ManualClock(0), cluster=cluster), 0, 86400) == [(1800, lasts)]
