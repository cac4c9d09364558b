"""Name the guests without HA that a node's boot leaves in another state than before."""

from __future__ import annotations

from typing import NamedTuple

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.passes import in_parallel


class BootChanges(NamedTuple):
    """The plan's lines. Each is empty if there is nothing to say."""

    remark: str = ""
    """About running guests without ``onboot``."""
    risk: str = ""
    """About stopped guests with it."""


def changed_by_a_boot(site: Site) -> BootChanges:
    """Name the guests without HA that a node's boot would leave stopped, or would start although they are off."""
    cluster = site.cluster
    if not cluster.proxmox:
        return BootChanges()
    try:
        wanted = cluster.wanted()
        rows = {}
        for sid, row in sorted(cluster.guests().items()):
            is_managed = wanted.get(sid, "ignored") != "ignored"
            if not is_managed and not row.template and row.status in ("running", "stopped"):
                rows[sid] = row
        onboot = in_parallel(rows, lambda sid: cluster.starts_at_boot(sid, rows[sid].node))
    except SiteError as error:
        return BootChanges(risk=f"We can't tell which guests without HA start with their node: {error}")

    def named(status: str, starts: bool) -> str:
        some = (row for sid, row in rows.items() if (row.status, onboot[sid]) == (status, starts))
        return ", ".join(f"{row.sid} on {row.node}" for row in some)

    remark = risk = ""
    if by_hand := named("running", starts=False):
        remark = f"running without HA and without onboot, so the run starts them after their node's boot: {by_hand}"
    if unwanted := named("stopped", starts=True):
        risk = (
            f"Stopped guests with onboot START when their node boots, and stay on if they ignore a shutdown: {unwanted}"
        )
    return BootChanges(remark, risk)
