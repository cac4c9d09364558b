"""Invariants that must hold after every test, whatever it broke."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from pytest_pveha.clock import SECOND
from pytest_pveha.errors import CantTell, NotMet, SiteError
from pytest_pveha.handles.node import JournalLine, Node, Processes
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.condition import Condition, ask, wait_until
from pytest_pveha.observe.ha import quorum_whole
from pytest_pveha.observe.journals import Journals
from pytest_pveha.observe.news import HEADLINES, Expected, scan
from pytest_pveha.observe.observer import READ, Observer
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.observe.state.attribution import settings_as_left
from pytest_pveha.observe.state.snapshot import Snapshot

STARTS, PAUSE = 120.0, 5.0
"""Seconds that a node may need after its boot until all its units run; seconds between two looks until then."""


@dataclass(frozen=True, slots=True)
class Scene:
    """The test that an audit is about, and the site before it."""

    observer: Observer
    found: Snapshot
    """The site before the run, with how it is set."""
    before: Snapshot
    """The site before this test."""
    victims: frozenset[str]
    """Nodes that were meant to die."""
    journals: Journals
    news: tuple[Expected, ...] = ()
    """Lines that the journals may have."""
    _processes: dict[str, Processes] = field(default_factory=dict)
    _lines: dict[str, list[JournalLine] | SiteError] = field(default_factory=dict)

    def journal(self, node: Node) -> list[JournalLine]:
        """Return what the node logged during the test. It is read once for all audits.

        Raises:
            SiteError: the journal can't be read, or it isn't whole.
        """
        if node.name not in self._lines:
            try:
                self._lines[node.name] = self.journals.lines(node)
            except SiteError as error:
                self._lines[node.name] = error
        if isinstance(lines := self._lines[node.name], SiteError):
            raise lines
        return lines

    def processes(self, node: Node) -> Processes:
        """Return the node's boot id and guests' processes. They are read once for all audits."""
        if node.name not in self._processes:
            self._processes[node.name] = self.observer.processes(node)
        return self._processes[node.name]

    def running(self, since: float = -math.inf) -> dict[str, str]:
        """Return the guests whose process began after that moment (epoch s), with their nodes."""
        return {
            sid: node.name
            for node in self.observer.site.nodes
            for told in [self.processes(node)]
            for sid, age in told.ages.items()
            if sid not in told.waiting and told.answered_at.utc / SECOND - age > since
        }

    def restarted(self) -> dict[str, str]:
        """Return the guests whose process began during the test, with their nodes."""
        return self.running(self.journals.since)


@dataclass(frozen=True, slots=True)
class Audit:
    """An invariant. The judge knows it by its name."""

    name: str
    title: str
    ask: Callable[[Scene], Answer]
    of_proxmox: bool = False
    """Whether it is about Proxmox VE, so that it is not asked on a site without it."""


def _quorate(scene: Scene) -> Answer:
    return quorum_whole().ask(scene.observer)


def _boot_ids(scene: Scene) -> Answer:
    """A node that was not meant to die must have the boot id that it had before the test."""
    reset = []
    for node in scene.observer.site.nodes:
        now = scene.processes(node).boot_id
        if node.name not in scene.victims and scene.before.boot_ids.get(node.name) not in (None, now):
            reset.append(node.name)
    return no(f"reset although not meant to be: {', '.join(reset)}") if reset else yes("no other node was reset")


def _wanted(scene: Scene) -> dict[str, str]:
    """Return the configured state of each HA service. PVE leaves out the default."""
    site = scene.observer.site
    if not site.cluster.proxmox:
        return {}
    resources = site.cluster.ha_rules(site.clock.deadline(READ)).resources
    states = {sid: row.get("state", "started") for sid, row in resources.items()}
    return {sid: "started" if state == "enabled" else state for sid, state in states.items()}


def _once(scene: Scene) -> Answer:
    wanted = _wanted(scene)
    where: dict[str, list[str]] = {}
    waiting: set[str] = set()
    for node in scene.observer.site.nodes:
        processes = scene.processes(node)
        waiting |= processes.waiting
        for sid in processes.ages:
            where.setdefault(sid, []).append(node.name)
    wrong = [f"{sid} on {' and '.join(nodes)}" for sid, nodes in sorted(where.items()) if len(nodes) > 1]
    gone = _removed(scene)
    for sid in scene.observer.site.guests.sids:
        if sid in gone:
            continue
        state = wanted.get(sid, "not under HA")
        if sid not in where and state not in ("stopped", "disabled", "ignored"):
            wrong.append(f"{sid} nowhere")
        if sid in where and sid not in waiting and state in ("stopped", "disabled"):
            wrong.append(f"{sid} on {where[sid][0]}, though {state} is asked for")
    if wrong:
        return no("; ".join(wrong))
    if gone:
        return cant_tell(f"somebody removed {', '.join(gone)}; take it out of the inventory")
    return yes("each guest's process runs exactly once, where it should")


def _removed(scene: Scene) -> list[str]:
    """Return the guests of the inventory that were removed from the cluster. Neither HA nor we remove any."""
    site = scene.observer.site
    if not site.cluster.proxmox:
        return []
    there = site.cluster.guests(site.clock.deadline(READ))
    return [sid for sid in site.guests.sids if sid in scene.found.guests and sid not in there]


def _services(scene: Scene) -> Answer:
    """Every HA service is in its configured state, and a disabled one is stopped.

    A service whose state others have configured since the run began may still be on its way.
    """
    manager = scene.observer.site.cluster.manager(scene.observer.site.clock.deadline(READ))
    wanted, before = _wanted(scene), scene.found.wanted
    asked = {
        sid: "stopped" if state == "disabled" else state
        for sid, state in wanted.items()
        if before is None or before.get(sid) == state
    }
    wrong = [
        f"{sid} {row.state}" + (f" instead of {asked[sid]}" if sid in asked else "")
        for sid, row in sorted(manager.services.items())
        if row.state in ("error", "fence", "recovery") or row.state != asked.get(sid, row.state)
    ]
    return no(", ".join(wrong)) if wrong else yes("every service is in its configured state, none in error")


def _settings(scene: Scene) -> Answer:
    now = settings.of_the_cluster(scene.observer)
    meant = settings_as_left(scene.observer, scene.found, now)
    return _compared(scene, meant, now, "rules, options and flags as found")


def _leftovers(scene: Scene) -> Answer:
    """No node has anything with our tag that it did not have before the run."""
    ours, _ = settings.on_the_nodes(scene.observer, scene.observer.site.nodes.names)
    return _compared(scene, scene.found.settings, ours, "nothing of ours on any node")


def _configuration(scene: Scene) -> Answer:
    """What is configured is as found, or other people changed it.

    A node that has just booted gets a while to start its units and to copy corosync.conf.
    """
    found, observer = scene.found.configuration, scene.observer
    if not scene.found.configured_at:
        return cant_tell("what is configured was not recorded when the run began")
    if not found:  # such as a cluster without systemd
        return yes("nothing of it could be read when the run began, so nothing is compared")
    seen: list[configuration.Configured] = [{}]

    def complete(observer: Observer) -> Answer:
        seen[0] = now = configuration.read(observer, observer.site.nodes.names)
        waiting = [change.in_words for change in configuration.changes(found, now) if change.is_loss]
        waiting += configuration.unread(found, now)
        return no("; ".join(waiting)) if waiting else yes("nothing is missing")

    with suppress(NotMet, CantTell):
        wait_until(Condition("what is configured is there again", complete), STARTS, observer, every=PAUSE)
    result = configuration.compare(observer, found, scene.found.configured_at, seen[0])
    if result.lost:
        return no("; ".join([*result.lost, *result.unexplained]))
    if result.unexplained and not result.unread:
        return no(f"{'; '.join(result.unexplained)}; no API request and no task explains it")
    if unread := configuration.unread(found, seen[0]):
        return cant_tell(f"can no longer be read: {', '.join(unread)}")
    if result.unexplained:
        return cant_tell(f"{'; '.join(result.unexplained)}; {', '.join(result.unread)} might say who did that")
    return yes(f"as found, but for what others did: {'; '.join(result.theirs)}" if result.theirs else "as found")


def _compared(scene: Scene, before: dict[str, str], now: dict[str, str], good: str) -> Answer:
    if not before:
        return cant_tell("the site's settings were not recorded when the run began")
    rows = settings.changed({key: before[key] for key in now if key in before}, now, scene.observer.requested)
    lost = [row for row in rows if row.endswith(f"→ {settings.UNKNOWN}")]
    if rows and len(lost) == len(rows):
        return cant_tell("; ".join(rows))
    return no("; ".join(rows)) if rows else yes(good)


def _news(scene: Scene) -> Answer:
    answer = scan(scene.observer.site.nodes, scene.journal, scene.news)
    if answer.verdict == "yes" and (gaps := _gaps(scene)):
        return cant_tell(
            f"the journal of {', '.join(gaps)} has a gap: it lacks corosync's line about the node that was lost. "
            f"`systemctl status systemd-journald` there, and `to_syslog` in corosync.conf, may say why"
        )
    return answer


def _gaps(scene: Scene) -> list[str]:
    """Return the nodes that ran on while another one was reset, and whose journal doesn't say that a member left."""
    site, before = scene.observer.site, scene.before.boot_ids
    booted = {node.name for node in site.nodes if before.get(node.name) not in (None, scene.processes(node).boot_id)}
    return [
        node.name
        for node in (site.nodes if booted and site.cluster.proxmox else ())
        if node.name not in booted
        and not any(line.unit == "corosync" and " left: " in line.text for line in scene.journal(node))
    ]


def _ring(scene: Scene) -> Answer:
    """No journal has lines that corosync writes when its network is not good enough."""
    others = [Expected(name) for name in HEADLINES if name not in RING_NEWS]
    return scan(scene.observer.site.nodes, scene.journal, others)


RING_NEWS = ("token-late", "retransmits", "link-down", "member-lost", "held-up")
RING = Audit("ring_quiet", "No node's corosync complains of its network", _ring)
"""For tests that break nothing. Then corosync has no reason to complain."""

CLUSTER = (
    Audit("quorate", "Quorate from every node's view", _quorate),
    Audit("boot_ids", "No other node was reset", _boot_ids),
    Audit("runs_once", "Each guest runs exactly once", _once),
    Audit("services", "Every HA service is as asked for, none in error", _services, of_proxmox=True),
    Audit("settings", "Rules, options and flags are as found", _settings, of_proxmox=True),
    Audit("leftovers", "Nothing of ours is left on the nodes", _leftovers),
    Audit("configuration", "What is configured is as found", _configuration),
    Audit("bad_news", "No node's journal has bad news that was not declared", _news),
)


def audit(scene: Scene) -> list[tuple[Audit, Answer]]:
    """Ask every audit that is about something the site has."""
    proxmox = scene.observer.site.cluster.proxmox
    return [(audit, asked(audit, scene)) for audit in CLUSTER if proxmox or not audit.of_proxmox]


def asked(one: Audit, scene: Scene) -> Answer:
    """Return the audit's answer now."""
    return ask(one.ask, scene)
