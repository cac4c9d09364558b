"""What a node had before its update, apart from trials.

The audits after a test compare a node with how that test found it. If an earlier run has broken the node, they would
take the damage for normal.
"""

import re
from collections.abc import Collection, Iterable, Iterator

from pytest_pveha.base.errors import SiteError
from pytest_pveha.base.passes import one_pass
from pytest_pveha.logbook.kinds import NodeBefore
from pytest_pveha.observe.condition import ask
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration
from pytest_pveha.observe.state.snapshot import Snapshot, lost_storages
from pytest_pveha.observe.storages import at_hand, without_unused
from pytest_pveha.readiness.check import PARTS, REGISTERED, with_guards_counting
from pytest_pveha.run.update.meant_changes import is_retirement
from pytest_pveha.scenario.returned_nodes import NodeSize, read_sizes
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.levels import Levels
from pytest_pveha.terms.requests import NODE


def read_before(observer: Observer, site: Snapshot, node: str) -> NodeBefore:
    """Return what the node has now. ``site`` is a fresh snapshot with settings. Raises SiteError."""
    size = _size(observer, node)
    storages = site.storages.get(node) or ()
    return NodeBefore(node, size.memory, size.cpus, storages, site.configuration.get(f"{NODE}{node}", {}))


def names_of(findings: Iterable[Finding]) -> list[str]:
    """Return the readiness findings that count, as a baseline lists them."""
    return sorted({_name(finding) for finding in findings if finding.counts})


def losses(observer: Observer, before: NodeBefore, failing: Collection[str] | None, levels: Levels) -> list[str]:
    """Return what the node had then and lacks now, in words. Raises SiteError.

    Args:
        failing: the readiness findings of the baseline; None if those aren't known.
    """
    node = before.node
    lost = [f"it has {missing}" for missing in _size(observer, node).lacks(NodeSize(before.memory, before.cpus))]
    lost += _lost_storages(observer, before)
    lost += _lost_configuration(observer, before)
    if failing is not None:
        for finding in _readiness_findings(observer, levels):
            is_new = _name(finding) not in failing
            if is_new and finding.counts and _concerns(finding, node):
                lost.append(finding.text)
    return lost


def _size(observer: Observer, node: str) -> NodeSize:
    if (size := read_sizes(observer).get(node)) is None:
        raise SiteError(f"the cluster doesn't report the memory and CPUs of {node}")
    return size


def _lost_storages(observer: Observer, before: NodeBefore) -> list[str]:
    """Name the storages that the node had and lacks now, except unused ones and those removed from the cluster."""
    defined = observer.site.storages.defined()
    wanted = [name for name in before.storages if name in defined]
    active = at_hand(observer, [before.node])
    return lost_storages(without_unused(observer.site, {before.node: wanted}, active), active)


def _lost_configuration(observer: Observer, before: NodeBefore) -> list[str]:
    part = f"{NODE}{before.node}"
    if (now := configuration.read(observer, [before.node]).get(part)) is None:
        raise SiteError(f"{before.node} doesn't tell its configuration")
    changes = configuration.changes({part: before.configuration or {}}, {part: now})
    lost = [change for change in changes if configuration.is_loss(change) and not is_retirement(change)]
    return [configuration.in_words(change) for change in lost]


def _readiness_findings(observer: Observer, levels: Levels) -> Iterator[Finding]:
    """Yield the findings of the checks that a reboot can affect, except ``versions``: those differ on purpose."""
    site = observer.site
    checks = []
    for part, is_present in PARTS.items():
        if is_present(site):
            checks += [check for check in REGISTERED[part].values() if check.again]
    with one_pass(site.clock):
        answers = {check: ask(check.ask_again or check.ask, observer) for check in checks}
    for check, answer in answers.items():
        if check.name != "versions" and answer.verdict != "not_there":
            yield from levels.of(with_guards_counting(answer.found(check.code, check.title)))


def _name(finding: Finding) -> str:
    return f"{finding.code} {finding.subject}".strip()


def _concerns(finding: Finding, node: str) -> bool:
    return finding.subject == node or node in re.findall(r"[\w-]+", finding.text)
