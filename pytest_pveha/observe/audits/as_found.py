"""The site is set and configured as it was found."""

from __future__ import annotations

from contextlib import suppress

from pytest_pveha.errors import CantTell, NotMet
from pytest_pveha.observe.answer import Answer, cant_tell, no, yes
from pytest_pveha.observe.audits import invariant
from pytest_pveha.observe.audits.scene import Scene
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.state import configuration, settings
from pytest_pveha.observe.state.attribution import settings_as_left

STARTS, PAUSE = 120.0, 5.0
"""Seconds that a node may need after its boot until all its units run; seconds between two looks until then."""


@invariant("settings", "Rules, options and flags are as found", rank=5, of_proxmox=True)
def _settings(scene: Scene) -> Answer:
    now = settings.of_the_cluster(scene.observer)
    meant = settings_as_left(scene.observer, scene.found, now)
    return _compared(scene, meant, now, "rules, options and flags as found")


@invariant("leftovers", "Nothing of ours is left on the nodes", rank=6)
def _leftovers(scene: Scene) -> Answer:
    """No node has anything with our tag that it did not have before the run."""
    ours, _ = settings.on_the_nodes(scene.observer, scene.observer.site.nodes.names)
    return _compared(scene, scene.found.settings, ours, "nothing of ours on any node")


@invariant("configuration", "What is configured is as found", rank=7)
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
        waiting = [
            configuration.in_words(one) for one in configuration.changes(found, now) if configuration.is_loss(one)
        ]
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
    changes = settings.changes({key: before[key] for key in now if key in before}, now, scene.observer.requested)
    if not changes:
        return yes(good)
    answer = cant_tell if all(change.after == settings.UNKNOWN for change in changes) else no
    return answer("; ".join(map(settings.in_words, changes)))
