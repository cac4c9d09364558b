"""The site is set and configured as it was found."""

from contextlib import suppress

from pytest_pveha.base.errors import CantTell, NotMet
from pytest_pveha.observe.answer import Answer, cant_tell, no, wrong, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.audited_test import Scene
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.observe.state.attribution import set_by_people, settings_as_left
from pytest_pveha.terms.finding import Code, Finding, define
from pytest_pveha.terms.requests import OPTION

STARTS = 120.0
PAUSE = 5.0
"""Seconds that a node may need after its boot until all its units run; seconds between two looks until then."""

NOT_RESTORED = define(
    "setting-not-restored",
    "a setting of HA or Ceph was not as before after the test ({subject})",
    "Set it back to its earlier value; “ha-manager status” and “ceph status” show the present one",
)
LEFT_BEHIND = define(
    "leftover",
    "the test left something of its own on a node",
    "Run “pveha heal”, which removes units, packet filter rules and files that have our tag",
)


@invariant("settings", "Rules, options and flags are as found", NOT_RESTORED, rank=5, of_proxmox=True)
def _settings(scene: Scene) -> Answer:
    """Say whether HA's rules, the options and Ceph's flags are as found, apart from what other people changed.

    A change whose author no request names gives a warning. The audit ``configuration`` gives those for the options.
    """
    observer = scene.observer
    now = settings.of_the_cluster(observer)
    unexplained = [  # "somebody" is a person whom no request or task names
        change
        for change, author in set_by_people(observer, scene.found, now).items()
        if author.by == "somebody" and change not in observer.warned_of and not change.subject.startswith(OPTION)
    ]
    # no later test repeats these warnings
    observer.warned_of.update(unexplained)
    findings = _compared(scene, settings_as_left(observer, scene.found, now), now, NOT_RESTORED)
    findings += [configuration.UNEXPLAINED(change.subject, settings.in_words(change)) for change in unexplained]
    return wrong(*findings) if findings else yes("rules, options and flags as found")


@invariant("leftovers", "Nothing of ours is left on the nodes", LEFT_BEHIND, rank=6)
def _leftovers(scene: Scene) -> Answer:
    """No node has anything with our tag that it did not have before the run."""
    ours, _ = settings.on_the_nodes(scene.observer, scene.observer.site.nodes.names)
    findings = _compared(scene, scene.found.settings, ours, LEFT_BEHIND)
    return wrong(*findings) if findings else yes("nothing of ours on any node")


@invariant("configuration", "What is configured is as found", configuration.LOST, rank=7)
def _configuration(scene: Scene) -> Answer:
    """Say whether the configuration is as the run found it, apart from other people's changes.

    A node that has just booted gets a while to start its units and to copy corosync.conf.
    """
    found = scene.found.configuration
    observer = scene.observer
    if not scene.found.configured_at:
        return cant_tell("what is configured was not recorded when the run began")
    if not found:  # such as a cluster without systemd
        return yes("nothing of it could be read when the run began, so nothing is compared")
    now: configuration.Configured = {}

    def complete(observer: Observer) -> Answer:
        nonlocal now
        now = configuration.read(observer, observer.site.nodes.names)
        unexplained = (change for change in configuration.changes(found, now) if change not in observer.explained)
        missing = [configuration.in_words(change) for change in unexplained if configuration.is_loss(change)]
        missing += configuration.unread(found, now)
        return no("; ".join(missing)) if missing else yes("nothing is missing")

    # the wait only fills ``now``; the comparison below reports what is still missing
    with suppress(NotMet, CantTell):
        wait_until(Condition("what is configured is there again", complete), STARTS, observer, every=PAUSE)
    result = configuration.compare(observer, found, scene.found.configured_at, now, scene.victims)
    findings = [*result.findings]
    if unread := configuration.unread(found, now):
        findings.append(
            configuration.LOST.unknown("a part of the configuration can no longer be read", "", ", ".join(unread))
        )
    if findings:
        return wrong(*findings)
    return yes(f"as found, but for what others did: {'; '.join(result.theirs)}" if result.theirs else "as found")


def _compared(scene: Scene, before: dict[str, str], now: dict[str, str], code: Code) -> list[Finding]:
    """Return a finding for each setting in ``now`` that differs from ``before``, or can no longer be read."""
    if not before:
        return [code.unknown("the cluster's settings were not recorded when the run began")]
    comparable = {key: before[key] for key in now if key in before}
    findings = []
    for change in settings.changes(comparable, now, scene.observer.requested):
        if change.after == settings.UNKNOWN:
            findings.append(code.unknown("a setting can no longer be read", change.subject, settings.in_words(change)))
        else:
            findings.append(code(change.subject, settings.in_words(change)))
    return findings
