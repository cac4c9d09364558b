"""Tell whether nodes have lost their power, and whether they have it again.

A BMC may report a change more than a minute late (metal3-io/ironic-image, issues 143 and 366). So its "off" only
confirms a loss. The node's own answers time the loss, and only they prove the return.
"""

import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.handles.bmc import Bmc, PowerOnly, PowerReading
from pytest_pveha.handles.node import Node
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.life import answers
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.site_facts.bmc_identity import BMC
from pytest_pveha.observe.site_facts.reachable import responding
from pytest_pveha.observe.slow_devices import ask_beside

PENDING = 120.0
"""Seconds for which a node must keep running until we trust that no "off" is pending. A hard off takes 1 to 6 s."""

LOOK = 1.0
"""Seconds between two looks at the site while we wait for a BMC."""

_PROBE = 0.25
"""Seconds between two connects to a node that is about to lose its power."""


def bmc_of(node: Node) -> Bmc:
    """Return the node's BMC. Raises Unreachable if the inventory names none."""
    if node.bmc is None:
        raise Unreachable(f"node {node.name} has no BMC in the inventory; add nodes.{node.name}.bmc")
    return node.bmc


def note_chassis(observer: Observer, node: str, reading: PowerReading) -> None:
    """Record the power state that the node's BMC has reported."""
    observer.note(f"chassis/{node}", "on" if reading.on else "off", reading.asked_at, reading.answered_at, "bmc")


def read_chassis(observer: Observer, names: Sequence[str]) -> dict[str, PowerReading]:
    """Ask these nodes' BMCs at the same time, and record the answers. The site stays watched meanwhile."""
    site = observer.site

    def ask(name: str) -> PowerReading:
        return bmc_of(site.nodes[name]).fresh_power_state(site.clock.deadline(BMC))

    readings = ask_beside(observer, names, ask, every=LOOK)
    for name, reading in readings.items():
        note_chassis(observer, name, reading)
    return readings


def lacks_power(node: str, reading: PowerReading) -> Answer:
    """Return a "no" that says which power is missing: the whole chassis, or some outlets."""
    if reading.on:
        return no(f"{node} has power, but its outlet {', '.join(reading.dark_outlets)} isn't seen on")
    return no(f"the BMC of {node} says off")


# --- the loss ---------------------------------------------------------------------------------------------------------


@contextmanager
def timing_the_loss(observer: Observer, names: Sequence[str]) -> Iterator[None]:
    """Probe each of these nodes in a background task during the block, to time the loss of power."""
    ended = threading.Event()
    with ExitStack() as tasks:
        try:
            for node in observer.site.nodes.named(names):
                with suppress(SiteError):  # record the node's state before the cut
                    observer.boot_id(node)
                    answers(observer, node)
                if node.addresses:
                    probe = partial(_probe_until_off, observer, node, ended)
                    task = observer.site.clock.spawn(f"loss-{node.name}", probe)
                    tasks.callback(task.join)
                    tasks.callback(task.wake)
            yield
        finally:
            ended.set()


def _probe_until_off(observer: Observer, node: Node, ended: threading.Event) -> None:
    """Record whether the node responds, until the node is silent with its chassis off, or ``ended`` is set."""
    with suppress(SiteError):  # without these probes, the bounds of the loss are only wider
        while not ended.is_set():
            if not answers(observer, node) and observer.last(f"chassis/{node.name}") == "off":
                return
            if not ended.is_set():
                observer.site.clock.sleep(_PROBE)


def is_silent(observer: Observer, name: str) -> bool:
    """Return whether the node responds at none of its addresses."""
    return not responding(observer.site.clock, observer.site.nodes[name])


def moment_of_loss(observer: Observer, name: str) -> tuple[int, int]:
    """Return the earliest and latest time (mono ns) at which a node that is now confirmed off lost its power."""
    commanded = observer.incident.broken_at
    probe_change = observer.change(f"answering/{name}")
    if probe_change is not None:
        last_response, first_silence = probe_change
        if first_silence >= commanded:
            if observer.last(f"answering/{name}") == "yes":  # that change was a return, and no loss
                return commanded, observer.site.clock.now().mono
            return last_response, first_silence

    # the probes have seen no change since the command, so only the BMC can bound the loss
    chassis_change = observer.change(f"chassis/{name}")
    if chassis_change is None:
        return commanded, observer.site.clock.now().mono
    _, first_seen_off = chassis_change
    return commanded, first_seen_off


# --- the return -------------------------------------------------------------------------------------------------------


def running_again(observer: Observer, names: Sequence[str]) -> Answer:
    """Say whether each node responds after a new boot, or has kept running for so long that it won't go down.

    Call this repeatedly after the power-on command. The first call records when the wait began, and only a later boot
    counts as new. Nothing need be known of the cut, so this also serves ``pveha heal``.
    """
    for name in names:
        _note(observer, f"power_return/{name}", "awaited")
    results = [_is_running(observer, observer.site.nodes[name]) for name in names]
    for result in results:
        if result.verdict != "yes":
            return result
    for name in names:
        _note(observer, f"power_return/{name}", "seen")
        if observer.last(f"chassis/{name}") == "off":
            _note(observer, f"chassis/{name}", "on")
    return yes("; ".join(result.saw for result in results))


def _is_running(observer: Observer, node: Node) -> Answer:
    """Answer "yes" if the node has full power, and has either booted anew or kept running for ``PENDING`` seconds.

    A node that never went down must prove itself for that long, because a slow BMC may still carry out our "off".
    """
    name = node.name
    awaited_since = observer.began(f"power_return/{name}") or 0
    is_running = _is_member(observer, name)
    has_booted = False
    if not node.addresses or not is_silent(observer, name):
        with suppress(SiteError):  # a member has power even if we can't log in
            has_booted = _has_booted(observer, node, awaited_since)
            is_running = True
    _note(observer, f"running/{name}", "yes" if is_running else "no")
    if not is_running:
        return _why_down(observer, node)
    if isinstance(node.bmc, PowerOnly):  # a node runs on one of its two outlets
        reading = node.bmc.fresh_power_state(observer.site.clock.deadline(BMC))
        if not reading.wholly_on:
            return lacks_power(name, reading)
    if has_booted:
        answers(observer, node)  # ends its silence in the journal
        return yes(f"{name} responds after a new boot")
    running_since = max(awaited_since, observer.began(f"running/{name}") or 0)
    if observer.site.clock.now().mono - running_since < PENDING * SECOND:
        return no(f"{name} is running, but a command to switch it off may still be pending")
    return yes(f"{name} has kept running for {PENDING:.0f} s")


def _is_member(observer: Observer, name: str) -> bool:
    """Return whether the node is a cluster member. Don't poll for a node that was last seen offline."""
    if observer.last(f"membership/{name}") == "offline":  # every wait looks often enough to notice its return
        return False
    membership = observer.look().membership
    return membership is not None and bool(membership.online.get(name))


def _has_booted(observer: Observer, node: Node, since: int) -> bool:
    """Return whether the node's present boot is new since that moment (mono ns). Raises SiteError."""
    uptime, asked, answered = node.uptime()
    observer.note(f"boot_id/{node.name}", uptime.boot_id, asked, answered, "ssh")
    boot_id_change = observer.change(f"boot_id/{node.name}")
    if boot_id_change is not None:
        _, new_id_first_seen = boot_id_change
        if new_id_first_seen >= since:
            return True
    booted_at = asked.mono - uptime.seconds * SECOND
    return booted_at > since


def _why_down(observer: Observer, node: Node) -> Answer:
    """Return a "no" that says whether a silent node still lacks power, or only hasn't booted."""
    if node.bmc is not None and observer.last(f"chassis/{node.name}") != "on":
        reading = read_chassis(observer, [node.name])[node.name]
        if not reading.wholly_on:
            return lacks_power(node.name, reading)
    return no(f"{node.name} doesn't respond since it was told to switch on; its console shows whether it boots")


def _note(observer: Observer, what: str, value: str) -> None:
    """Record a value that we have concluded ourselves, with the present time."""
    now = observer.site.clock.now()
    observer.note(what, value, now, now, "us")
