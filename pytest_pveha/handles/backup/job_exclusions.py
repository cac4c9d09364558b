"""Keep a guest's number out of the backup jobs that take all guests.

Such a job lists the guests when it begins. It fails at a guest that is being restored, and saves one that is complete.
Only ``exclude`` keeps a guest out (pve-manager 9.2.11, VZDump.pm, get_included_guests). Our token may not change a
job, so a node does it.
"""

from collections.abc import Sequence

from pytest_pveha.base.clock import Deadline
from pytest_pveha.handles.cluster.cluster import BackupJob
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import ShellLine, all_of, piped, quote
from pytest_pveha.handles.wire.pve_api import api_path


def would_take(job: BackupJob, number: str, node: str) -> bool:
    """Return whether the job would take a new guest there, and can be told not to.

    The id of a job in vzdump.cron has a colon. Any change moves it to jobs.cfg for good (API2/Backup.pm, update_job).
    """
    return job.all and job.node in ("", node) and number not in job.excluded and ":" not in job.id


def set_excluded(node: Node, job: str, numbers: Sequence[str], deadline: Deadline) -> None:
    """Replace the job's list of excluded guests."""
    node.act(deadline, *_exclude_command(job, numbers))


def dead_man(job: str, before: Sequence[str], number: str, earlier: Sequence[str] = ()) -> ShellLine:
    """Return the undo timer's command that takes ``number`` out of the job's excluded guests again.

    The command does nothing if somebody else has changed the list.

    Args:
        before: the excluded numbers before we added this one.
        earlier: numbers that we excluded for other copies. Their timers no longer match the list, so remove them too.
    """
    shown = quote("pvesh", "get", api_path("cluster", "backup", job), "--output-format", "json")
    as_we_left_it = quote("grep", "-qE", f'"exclude": ?"{",".join([*before, number])}"')
    return all_of(
        piped(shown, as_we_left_it), quote(*_exclude_command(job, [kept for kept in before if kept not in earlier]))
    )


def _exclude_command(job: str, numbers: Sequence[str]) -> tuple[str, ...]:
    change = f"--exclude={','.join(numbers)}" if numbers else "--delete=exclude"
    return "pvesh", "set", api_path("cluster", "backup", job), change
