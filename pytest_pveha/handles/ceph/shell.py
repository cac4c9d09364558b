"""Ceph through its own command on a node, for facts that REST doesn't have, and for when no API endpoint answers.

Without a quorum of mons, or with a dead mgr, ``ceph`` waits for ever. ``timeout`` ends it on the node, so that no
process of ours hangs there.
"""

from typing import Any, Final

from pytest_pveha.base.clock import Deadline, seconds_left
from pytest_pveha.base.errors import ProtocolError
from pytest_pveha.handles.ceph.maps import (
    CrushPlace,
    CrushRule,
    Mons,
    OsdMap,
    OsdUsage,
    Pg,
    mons_of,
    osd_map_of,
    osd_usage_of,
    pgs_of,
    places_of,
    rules_of,
    stored_of,
)
from pytest_pveha.handles.ceph.status import CephStatus, status_of
from pytest_pveha.handles.json_reply import JsonObject, an_object, some_rows
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.shell import quote
from pytest_pveha.handles.wire import ceph_json

CEPH_TIMEOUT: Final = 8
"""Seconds that the command may take to find a quorum of mons, and to get its answer."""
_TIMED_OUT: Final = 124
"""Exit status of ``timeout`` if it had to end the command (timeout(1))."""
_LARGEST: Final = 64 * 2**20
"""Largest accepted answer in bytes. Ten thousand placement groups take two million."""


def words(*command: str, patience: int = CEPH_TIMEOUT) -> tuple[str, ...]:
    """Return the words of that ``ceph`` command, with a time limit."""
    return ("timeout", str(patience + 2), "ceph", "--connect-timeout", str(patience), *command)


def status(node: Node, deadline: Deadline | None = None) -> CephStatus:
    """Return health, mons, OSDs and the states of placement groups."""
    return status_of(_object(node, deadline, "status"))


def osd_map(node: Node, deadline: Deadline) -> OsdMap:
    """Return OSDs, pools, flags and ratios."""
    return osd_map_of(_object(node, deadline, "osd", "dump"))


def places(node: Node, deadline: Deadline) -> dict[int, CrushPlace]:
    """Return each OSD's place in the CRUSH map."""
    return places_of(_object(node, deadline, "osd", "tree"))


def rules(node: Node, deadline: Deadline) -> dict[int, CrushRule]:
    """Return the CRUSH rules by number."""
    command = ("osd", "crush", "rule", "dump")
    return rules_of(some_rows(_run_json(node, deadline, *command), _where(node, command)))


def pgs(node: Node, deadline: Deadline) -> tuple[Pg, ...]:
    """Return every placement group with its OSDs."""
    command = ("pg", "dump", "pgs_brief")
    reply = _run_json(node, deadline, *command)
    if isinstance(reply, dict):  # since Nautilus; before, it was the list alone
        reply = reply.get("pg_stats")
    return pgs_of(some_rows(reply, _where(node, command)))


def rooms(node: Node, deadline: Deadline) -> dict[int, OsdUsage]:
    """Return each OSD's size and use."""
    return osd_usage_of(_object(node, deadline, "osd", "df").rows("nodes"))


def stored(node: Node, deadline: Deadline) -> dict[int, int]:
    """Return the bytes stored in each pool, by the pool's number."""
    return stored_of(_object(node, deadline, "df"))


def mons(node: Node, deadline: Deadline) -> Mons:
    """Return the mons and their quorum."""
    return mons_of(_object(node, deadline, "quorum_status"))


def mon_in_quorum(node: Node, deadline: Deadline | None = None) -> bool:
    """Return whether the mon on that node, which must have the node's name, says that it is in quorum.

    Asks through the mon's socket. ``quorum_status`` would return the answer of any reachable mon, such as the
    tiebreaker, which both sides of a cut may reach (Ceph's documentation, "Troubleshooting Monitors").
    """
    command = ("daemon", f"mon.{node.name}", "mon_status")
    status = _object(node, deadline, *command)
    if status.word("name") != node.name:
        raise ProtocolError(f"{_where(node, command)} was answered by {status.word('name')[:60]!r}")
    return status.word("state") in ("leader", "peon")


def down_out_interval(node: Node, deadline: Deadline) -> float:
    """Return the seconds after which a down OSD is marked out; 0 means never."""
    return _seconds(node, deadline, "mon_osd_down_out_interval")


def heartbeat_grace(node: Node, deadline: Deadline) -> float:
    """Return the seconds for which an OSD must be silent before the mons call it down."""
    return _seconds(node, deadline, "osd_heartbeat_grace")


def _seconds(node: Node, deadline: Deadline, key: str) -> float:
    """Return that setting of the leading mon. ``ceph config get`` would ignore its ceph.conf (seen on 16.2.15)."""
    command = ("tell", f"mon.{mons(node, deadline).leader}", "config", "get", key)
    interval = _object(node, deadline, *command).word(key)
    if not interval.isdigit() or len(interval) > 9:
        raise ProtocolError(f"{_where(node, command)} said {interval[:60]!r}, expected a time")
    return float(interval)


def set_flag(node: Node, flag: str, deadline: Deadline) -> None:
    """Set the flag on the whole cluster."""
    node.act(deadline, *words("osd", "set", flag))


def unset_flag(node: Node, flag: str, deadline: Deadline) -> None:
    """Remove the flag from the whole cluster. Does nothing if it isn't set."""
    node.act(deadline, *words("osd", "unset", flag))


def mark_out(node: Node, osd: int, deadline: Deadline) -> None:
    """Mark the OSD out, so that Ceph rebuilds its data elsewhere (ceph(8), osd out)."""
    node.act(deadline, *words("osd", "out", str(osd)))


def take_in(node: Node, osd: int, weight: float, deadline: Deadline) -> None:
    """Mark the OSD in with its former weight, because ``in`` alone sets full weight (ceph(8), osd in and reweight)."""
    node.act(deadline, *words("osd", "in", str(osd)))
    if weight < 1:
        node.act(deadline, *reweight(osd, weight))


def reweight(osd: int, weight: float) -> tuple[str, ...]:
    """Return the command that gives the OSD exactly that weight, with all digits.

    Ceph keeps it in steps of 1/65536, rounded down (mon/OSDMonitor.cc, osd reweight).
    """
    return words("osd", "reweight", str(osd), str(weight))


def _object(node: Node, deadline: Deadline | None, *command: str) -> JsonObject:
    return an_object(_run_json(node, deadline, *command), _where(node, command))


def _where(node: Node, command: tuple[str, ...]) -> str:
    return f"node {node.name}: `ceph {' '.join(command)}`"


def _run_json(node: Node, deadline: Deadline | None, *command: str) -> Any:
    """Run that ``ceph`` command on the node, and return its parsed JSON.

    Raises:
        ProtocolError: no answer in time, as without a quorum of mons, or the answer isn't JSON.
    """
    patience = max(1, min(CEPH_TIMEOUT, int(seconds_left(deadline)) - 2))  # ``words`` gives ``timeout`` 2 s more
    result = node.ssh.run(quote(*words(*command, "-f", "json", patience=patience)), deadline=deadline, reads=True)
    where = _where(node, command)
    errors = " ".join(result.stderr.decode(errors="replace").split())[:200]
    if result.exit_status == _TIMED_OUT or (result.exit_status == 1 and "timed out" in errors):
        raise ProtocolError(f"{where} has no answer within {patience} s: is there a quorum of mons, and a mgr?")
    if result.exit_status != 0:
        raise ProtocolError(f"{where} ended with status {result.exit_status}: {errors}")
    if len(result.stdout) > _LARGEST:
        raise ProtocolError(f"{where} sent {len(result.stdout)} bytes, more than is accepted")
    try:
        return ceph_json.loads(result.stdout)
    except (ValueError, RecursionError) as error:
        raise ProtocolError(f"{where} did not answer in JSON: {result.stdout[:60]!r}") from error
