"""Name the guests without HA that a node's boot leaves in another state than before."""

from __future__ import annotations

from pytest_pveha.errors import SiteError
from pytest_pveha.handles.site import Site
from pytest_pveha.passes import in_parallel


def changed_by_a_boot(site: Site) -> list[str]:
    """Return a line for running guests without ``onboot``, and one for stopped guests with it."""
    cluster = site.cluster
    if not cluster.proxmox:
        return []
    try:
        wanted = cluster.wanted()
        rows = {
            sid: row
            for sid, row in sorted(cluster.guests().items())
            if wanted.get(sid, "ignored") == "ignored" and not row.template and row.status in ("running", "stopped")
        }
        onboot = in_parallel(rows, lambda sid: cluster.starts_at_boot(sid, rows[sid].node))
    except SiteError as error:
        return [f"which guests without HA start with their node isn't known: {error}"]

    def named(status: str, starts: bool) -> str:
        some = (row for sid, row in rows.items() if (row.status, onboot[sid]) == (status, starts))
        return ", ".join(f"{row.sid} on {row.node}" for row in some)

    lines = []
    if guests := named("running", starts=False):
        lines.append(f"running without HA and without onboot, so the run starts them after their node's boot: {guests}")
    if guests := named("stopped", starts=True):
        lines.append(
            f"stopped but with onboot, so they START when their node boots, until the run has shut them down: {guests}"
        )
    return lines
