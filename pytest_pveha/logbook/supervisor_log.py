"""What the supervisor of a run that died is healing, read from its log in the run folder."""

from contextlib import suppress
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError, SiteBusy
from pytest_pveha.logbook.lease import Lease
from pytest_pveha.logbook.open_runs import OpenRuns

LOG = Path("raw") / "supervisor.log"


def waited_for(process: str | None, runs: OpenRuns) -> str | None:
    """Return a sentence on what the process with this id is healing; None unless it supervises one of these runs.

    A supervisor is recognised by its standard output, which is the log in its run's folder.
    """
    if process is None:
        return None
    with suppress(OSError, EvidenceError):
        output = Path(f"/proc/{process}/fd/1").readlink()
        for run in runs.list():
            log = run / LOG
            if log.resolve() == output:
                lines = log.read_text(errors="replace").split("\n")
                last = next((line for line in reversed(lines) if line.strip()), "it has just begun")
                return f"the supervisor of {run} (process {process}) is healing what that run left. Now: {last}"
    return None


def take(lease: Lease, runs: OpenRuns) -> None:
    """Take the lease at once.

    Raises:
        SiteBusy: another process holds the lease. If it is a supervisor, the message says what it is healing.
    """
    try:
        lease.take()
    except SiteBusy:
        if (healing := waited_for(lease.holder(), runs)) is None:
            raise
        raise SiteBusy(f"{healing}. Wait until it has ended; its whole log is {LOG} in that folder") from None
