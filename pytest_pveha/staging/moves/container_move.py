"""Let a node move a container without HA by itself, because the container may be our way to the cluster.

``pct migrate --restart`` would kill a container that is slow to shut down (pve-container 6.1.10, LXC/Migrate.pm).
"""

from pytest_pveha.faults.safety.dead_man import ACT, DeadMen
from pytest_pveha.handles import transcript
from pytest_pveha.handles.cluster.cluster import GuestRow
from pytest_pveha.handles.nodes.leftovers import LASTING
from pytest_pveha.handles.shell import all_of, one_of, piped, quote
from pytest_pveha.handles.site import Site
from pytest_pveha.terms import ha_timers
from pytest_pveha.terms.guest_id import GuestId


def begin(site: Site, dead_men: DeadMen, row: GuestRow, target: str) -> None:
    """Start a script on the container's node that shuts it down, migrates it, and starts it on the target.

    If it doesn't run there afterwards, the script moves it back and starts it on its old node.
    """
    number = GuestId.of(row.sid).number
    name = _name(row.sid)
    path_on_target = f"/nodes/{target}/lxc/{number}"
    status = quote("pvesh", "get", f"{path_on_target}/status/current", "--output-format=json")
    lines = (
        all_of(
            quote("pct", "shutdown", number, f"--timeout={ha_timers.start_or_stop(row.memory):.0f}"),
            quote("pct", "migrate", number, target),
            quote("pvesh", "create", f"{path_on_target}/status/start"),
        ),
        all_of(piped(status, quote("grep", "-Eq", '"status": ?"running"')), quote("exit", "0")),
        quote("pvesh", "create", f"{path_on_target}/migrate", f"--target={row.node}"),
        one_of(piped(quote("pct", "status", number), quote("grep", "-q", "running")), quote("pct", "start", number)),
    )
    node = site.nodes[row.node]
    script = f"{dead_men.base_path(name)}.sh"
    deadline = site.clock.deadline(ACT)
    node.disk.write(script, "\n".join(("#!/bin/sh", *lines, "")), deadline)
    transcript.expect_migration(number)
    node.units.arm(dead_men.tag(name), 1, script, deadline)


def is_under_way(site: Site, dead_men: DeadMen, sid: str) -> bool:
    """Return whether a live node is moving that container. Its transient units vanish when it is done."""
    units = f"{dead_men.tag(_name(sid))}.*"
    online = site.nodes.named(site.cluster.online_nodes())
    return any(online.answering(lambda node: node.units.listed(units)).values())


def _name(sid: str) -> str:
    return f"{LASTING}-ct{GuestId.of(sid).number}"
