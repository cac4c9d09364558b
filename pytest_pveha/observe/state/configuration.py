"""What is configured, before and after a fault: on the nodes, in the cluster's files, of Ceph's pools.

A fault changes no configuration. Where something differs, the nodes' access logs and the cluster's tasks say whether
other people changed it: that is reported, and does the run no harm. An editor, `pct set` and Ansible leave no trace,
so any other difference is a warning. It fails only if it came with our fault, or certainly costs data or a failover.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from pytest_pveha.base.clock import SECOND
from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.cluster import configuration
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes.boot import NETWORK
from pytest_pveha.observe.ceph_facts.ceph_map import read_osd_map
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state.activity_traces import read_requests, read_tasks
from pytest_pveha.terms.configuration import (
    CRUSH_RULE,
    FILES,
    MOUNTED,
    RATIOS,
    READ_ONLY,
)
from pytest_pveha.terms.configuration import Configured as Configured
from pytest_pveha.terms.configuration import changes as changes
from pytest_pveha.terms.configuration import in_words as in_words
from pytest_pveha.terms.configuration import is_loss as is_loss
from pytest_pveha.terms.configuration import is_of_file as is_of_file
from pytest_pveha.terms.digests import showing
from pytest_pveha.terms.finding import Code, Finding, define
from pytest_pveha.terms.requests import GUESTS, NODE, POOL, RESOURCES
from pytest_pveha.terms.who_changed import SLACK, Change, ChangeClues, who_did

READING = 20.0
"""Seconds for one node's state, with the cluster's files."""

_APPLIED_AT_BOOT = (NETWORK, "/etc/default/pve-ha-manager")
"""Files that decide a node's network and watchdog when it boots."""

UNEXPLAINED = define(
    "unexplained-change",
    "the configuration of {subject} changed during the test, and no request or task shows who did it",
    "Ask your colleagues, and look at configuration management and hook scripts. If it is none of their planned work, "
    "change it back and find the script that reacts to a failure",
    "warning",
)
LOST = define(
    "lost-with-reboot",
    "{subject} came back from the fault with {item} not as it was before",
    "Run “journalctl -b” on {subject} to see what happened to {item}. Make the earlier state permanent, and reboot "
    "once to confirm it",
)
WENT_READ_ONLY = define(
    "mount-became-read-only",
    "{item} on {subject} became read-only during the test",
    "Run “journalctl -k” on {subject} to find the I/O error, check the file system, and mount it again",
)
POOL_WEAKENED = define(
    "pool-weakened",
    "the {item} of Ceph's pool {subject} was lowered from {before} to {after} during the test, which puts data at risk",
    "Run “ceph osd pool set {subject} {item} {before}”, and find the script or person that lowered it",
)
GUEST_GONE = define(
    "guest-gone",
    "{subject} disappeared during the test, and no request or task removed it",
    "Look for its file below /etc/pve/nodes, and restore the guest from a backup if it is gone",
)
OUT_OF_HA = define(
    "taken-out-of-ha",
    "HA no longer keeps {subject} running, and no request or task shows who changed that",
    "Find the script or person that changed it. If the guest is yours, put it under HA again. During a run, "
    "colleagues should use the web interface, because ha-manager leaves no trace",
)


def read(observer: Observer, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the configuration of these nodes, of the cluster's files, of HA and of Ceph's pools, by part.

    What can't be read is missing.
    """
    site = observer.site
    parts = _of_nodes(observer, names)
    if site.cluster.proxmox:
        with suppress(SiteError):
            resources = site.cluster.ha_rules().resources
            parts[RESOURCES] = {sid: _resource(row) for sid, row in resources.items()}
    if site.has_ceph:
        with suppress(SiteError):
            osd_map = read_osd_map(observer)
            parts[RATIOS] = {name: str(getattr(osd_map, name)) for name in ("nearfull", "backfillfull", "full")}
            for pool in osd_map.pools.values():
                values = {"size": pool.size, "min_size": pool.min_size, CRUSH_RULE: pool.rule}
                parts[f"{POOL}{pool.name}"] = {key: str(value) for key, value in values.items()}
    return parts


def _of_nodes(observer: Observer, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return each node's own configuration, and the cluster's files from the first node that gives them."""
    site = observer.site
    proxmox = observer.site.cluster.proxmox
    nodes = site.nodes.named(names)
    parts: dict[str, dict[str, str]] = {}

    def ask(node: Node, *, files: bool) -> tuple[dict[str, str] | None, dict[str, dict[str, str]] | None]:
        return configuration.read(node, site.clock.deadline(READING), proxmox=proxmox, files=files)

    answers = nodes.each(lambda node: ask(node, files=proxmox and node.name == nodes.names[0]))
    for node in nodes:
        state, files = answers[node.name]
        if proxmox and FILES not in parts and node.name != nodes.names[0]:  # the first node didn't give them
            state, files = ask(node, files=True)
        if state is not None:
            parts[f"{NODE}{node.name}"] = state
        if files is not None:
            parts |= files | {FILES: {}}  # the empty part only marks that the files were read
    return parts


def _resource(row: Mapping[str, str]) -> str:
    settings = sorted({"state": "started", **row}.items())
    return showing(str(settings), (f"{key} {value}" for key, value in settings))


def _is_kept_running(resource: str | None) -> bool:
    """Return whether a text of ``_resource`` has the state ``started``, or ``enabled``, its old name."""
    return any(str(("state", state)) in (resource or "") for state in ("started", "enabled"))


def for_next_test(found: Configured, now: Configured) -> dict[str, dict[str, str]]:
    """Return the configuration that the next test starts from. Parts that we couldn't read keep their old values.

    So a change is reported by the test in which it was seen, and by no later one.
    """
    merged = {part: dict(items) for part, items in {**now, **found}.items()}
    for change in changes(found, now):
        if change.after is not None:
            merged[change.subject][change.item] = change.after
        elif change.subject.startswith(GUESTS) and not change.item:  # the whole guest is gone
            del merged[change.subject]
        else:
            del merged[change.subject][change.item]
    return merged


def unread(found: Configured, now: Configured) -> list[str]:
    """Return what was read before and can't be read now."""
    lost = [part for part in found if part.startswith((NODE, RESOURCES)) and part not in now]
    if FILES in found and FILES not in now:
        lost.append("the cluster's files")
    if any(part.startswith(POOL) for part in found) and not any(part.startswith(POOL) for part in now):
        lost.append("pools")
    return lost


def by_whom(observer: Observer, since: float, differing: Iterable[Change]) -> tuple[dict[Change, str], list[str]]:
    """Return the authors that access logs and tasks name for these changes, and the sources that can't be read.

    Asks only if there are changes. What was explained once is remembered, because the cluster soon forgets its tasks.

    Args:
        since: when the configuration was read first (epoch s of our clock).
    """
    differing = list(differing)
    site = observer.site
    if not differing or not site.cluster.proxmox:
        return {}, []
    requests, unread = read_requests(site, since)
    try:
        tasks = read_tasks(site, since - SLACK / SECOND)
    except SiteError:
        tasks = []
        unread = [*unread, "the cluster's tasks"]
    clues = ChangeClues(tasks, requests, observer.requested)
    known = observer.explained
    for change in differing:
        if causes := who_did(change, clues):
            known[change] = causes[0]
    return {change: known[change].name for change in differing if change in known}, unread


@dataclass(frozen=True, slots=True)
class ConfigurationChanges:
    """What differs from how the site was found."""

    findings: tuple[Finding, ...] = ()
    """What nobody is known to have done, failures first."""
    lost: Mapping[str, Finding] = field(default_factory=dict)
    """Of that, what nodes and pools have lost for certain: in words → its finding."""
    unexplained: tuple[str, ...] = ()
    """The rest of that, in words."""
    theirs: tuple[str, ...] = ()
    """What other people did, with their names; and what is new or better."""


def compare(
    observer: Observer, found: Configured, since: float, now: Configured, hit: Collection[str] = ()
) -> ConfigurationChanges:
    """Compare the present configuration with an earlier one. A loss or file change without an author is a finding.

    Args:
        since: when the earlier one was read, in seconds since 1970 on the test machine.
        hit: the nodes that our faults took down meanwhile.
    """
    differing = changes(found, now)
    authors, unread_sources = by_whom(observer, since, differing)
    without_author = [change for change in differing if change not in authors]
    changed_on_other_nodes = {
        change.item for change in without_author if change.subject.startswith(NODE) and _name(change) not in hit
    }
    findings = []
    finding_by_loss = {}
    unexplained = []
    harmless_or_by_others = [f"{in_words(change)} ({who})" for change, who in authors.items()]
    for change in without_author:
        if not (is_loss(change) or is_of_file(change)):  # it is new or better
            harmless_or_by_others.append(in_words(change))
            continue
        finding = _finding(change, _code(change, hit, changed_on_other_nodes), unread_sources)
        findings.append(finding)
        if finding.counts and not is_of_file(change):
            finding_by_loss[in_words(change)] = finding
        else:
            unexplained.append(in_words(change))
    failures_first = sorted(findings, key=lambda finding: not finding.counts)
    return ConfigurationChanges(
        tuple(failures_first), finding_by_loss, tuple(unexplained), tuple(harmless_or_by_others)
    )


def _code(change: Change, hit: Collection[str], on_others: Collection[str]) -> Code:
    """Return the code of the finding for a change whose author is unknown.

    Args:
        hit: the nodes that our faults took down.
        on_others: the items that also changed on nodes that no fault hit, as they do in a rollout.
    """
    if change.subject.startswith(NODE):
        may_come_from_boot = change.item in _APPLIED_AT_BOOT and change.item not in on_others
        if _name(change) in hit and (is_loss(change) or may_come_from_boot):
            return LOST
        return WENT_READ_ONLY if (change.before, change.after) == (MOUNTED, READ_ONLY) else UNEXPLAINED
    if change.subject.startswith(POOL):
        return UNEXPLAINED if change.after is None or change.item == CRUSH_RULE else POOL_WEAKENED
    if change.subject == RESOURCES:
        return OUT_OF_HA if _is_kept_running(change.before) and not _is_kept_running(change.after) else UNEXPLAINED
    return GUEST_GONE if change.subject.startswith(GUESTS) and not change.item else UNEXPLAINED


def _finding(change: Change, code: Code, unread: Sequence[str]) -> Finding:
    """Return the finding. A change in a file fails only if all logs were read, because a request may have made it."""
    subject = _name(change)
    words = in_words(change)
    if code.level == "fail" and unread and is_of_file(change):
        headline = f"we can't tell who changed {subject}, because {', '.join(unread)} can't be read"
        return code.unknown(headline, subject, words, item=change.item)
    if code is POOL_WEAKENED:
        return code(subject, item=change.item, before=change.before, after=change.after)
    return code(subject, words, item=change.item)


def _name(change: Change) -> str:
    """Return the name of the node, pool, guest or file that changed."""
    return change.item if change.subject == RESOURCES else change.subject.removeprefix(NODE).removeprefix(POOL)


def present(observer: Observer) -> float:
    """Return the present moment (epoch s of our clock)."""
    return observer.site.clock.now().utc / SECOND
