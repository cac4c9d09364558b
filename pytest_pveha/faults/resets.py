"""Reset a node that doesn't return by itself, at its BMC: by us, or by other nodes if we died.

Each reset leaves a file on the other nodes, so that nobody resets the node again while it boots.
"""

from __future__ import annotations

from contextlib import suppress

from pytest_pveha.clock import SECOND, Instant
from pytest_pveha.errors import PreflightRefused, SiteError, Unreachable
from pytest_pveha.faults.fault import DeadMan, Undo
from pytest_pveha.faults.repairs import note_repair
from pytest_pveha.faults.safety.dead_man import ACT, acted, kept_of
from pytest_pveha.handles.node import UPTIME, Node
from pytest_pveha.handles.shell import all_of, into, one_of, quote
from pytest_pveha.observe.observer import Observer

MEMBERS = "/etc/pve/.members"
"""The membership as pmxcfs shows it."""

BMC = 20.0
"""Seconds a BMC may take for one answer."""

BOOT = 300.0
"""Seconds that a node may be silent before we reset it. One that restarts by itself is back by then."""

AGAIN = 600.0
"""Seconds between two resets: the slowest servers need nearly ten minutes to boot."""

TRIES = 3
"""How often a dead-man asks the BMC."""


def reset_by_others(observer: Observer, name: str, kept: str) -> DeadMan:
    """Let two other nodes reset the victim if it isn't back, in other rooms if possible."""
    site = observer.site
    victim = site.nodes[name]
    assert victim.bmc is not None
    command = victim.bmc.from_a_node(f"{kept}.secret", site.clock.deadline(BMC))
    if not command.reset:
        raise PreflightRefused(f"the BMC of {name} knows no reset, so no other node could reset it")
    # pmxcfs lists the members (seen on PVE 9.2: "n1": { "id": 1, "online": 1, "ip": …); without quorum do nothing
    script = (
        all_of(quote("test", "-e", _mark(kept)), quote("sleep", f"{AGAIN:.0f}")),  # reset before: may be booting
        one_of(quote("grep", "-q", '"quorate": 1', MEMBERS), quote("exit", "0")),
        all_of(quote("grep", "-q", f'"{name}": {{ "id": [0-9]*, "online": 1', MEMBERS), quote("exit", "0")),
        all_of(one_of(*[quote(*words) for words in command.reset] * TRIES), into(quote(*UPTIME), _mark(kept))),
    )
    others = sorted(site.nodes - {victim}, key=lambda node: node.room == victim.room)
    undos = tuple(
        Undo(
            node.name,
            script,
            outlives_reboot=True,
            secret=command.secret,
            checks=(command.status,) if command.status else (),
        )
        for node in others
    )
    return DeadMan(undos, min(2, len(undos)))


def reset_lost_node(observer: Observer, name: str, tag: str, *, at_once: bool) -> None:
    """Reset a node that has been silent for too long. Does nothing while the node may be booting.

    Args:
        tag: the tag of its fault.
        at_once: don't wait for the node to restart by itself.
    """
    clock = observer.site.clock
    sent, dark = observer.began(f"reset_sent/{name}"), observer.began(f"answering/{name}")
    if _booting(observer, sent):
        return
    if not at_once and (dark is None or clock.now().mono - dark < BOOT * SECOND):
        return
    if _booting(observer, _last_reset(observer, name, kept_of(tag))):
        return
    bmc = observer.site.nodes[name].bmc
    if bmc is None:
        raise Unreachable(f"node {name} has no BMC in the inventory; add nodes.{name}.bmc")
    on = bmc.fresh_power_state(clock.deadline(BMC)).on
    bmc.set_power("reset" if on else "on", clock.deadline(BMC))
    mark(observer, f"reset_sent/{name}")
    note_repair(observer, f"{name} didn't restart by itself, so it was {'reset' if on else 'switched on'} by its BMC")
    _mark_reset(observer, name, kept_of(tag))


def mark(observer: Observer, what: str) -> None:
    """Record that this was done now."""
    now = observer.site.clock.now()
    observer.note(what, str(now.mono), now, now, "us")


def _booting(observer: Observer, reset: int | None) -> bool:
    """Whether a node that was reset at that moment (mono ns) may still be booting."""
    return reset is not None and observer.site.clock.now().mono - reset < AGAIN * SECOND


def _mark(kept: str) -> str:
    """Return the file in which each other node writes its uptime when the victim is reset."""
    return f"{kept}.reset"


def _last_reset(observer: Observer, name: str, kept: str) -> int | None:
    """Record and return when the node was last reset, by the other nodes' files (mono ns); None if it wasn't.

    If a node with such a file has restarted since, the time is unknown, and this assumes now.
    """
    clock = observer.site.clock
    folder, _, file = _mark(kept).rpartition("/")
    moments: dict[int, str] = {}
    for node in _others(observer, name):
        with suppress(SiteError):
            if file in node.disk.names(folder, clock.deadline(ACT)):
                moment = acted(node, _mark(kept), clock).high
                moments[clock.now().mono if moment is None else moment] = node.name
    if not moments:
        return None
    latest, now = max(moments), clock.now()
    at = Instant(latest, now.utc - (now.mono - latest))
    observer.note(f"reset_sent/{name}", str(latest), at, at, f"word on {moments[latest]}")
    return latest


def _mark_reset(observer: Observer, name: str, kept: str) -> None:
    """Tell the other nodes that the node was reset now. One that doesn't answer may reset it again."""
    line = into(quote(*UPTIME), _mark(kept))
    for node in _others(observer, name):
        with suppress(SiteError):
            node.act(observer.site.clock.deadline(ACT), "sh", "-c", line)


def _others(observer: Observer, name: str) -> list[Node]:
    """Return the other nodes, without those that active faults took down or cut off."""
    return [node for node in observer.site.nodes if node.name not in {name, *observer.site.cluster.shunned}]
