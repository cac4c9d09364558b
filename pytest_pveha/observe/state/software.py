"""What the site's nodes run, so that later runs can name what an update changed."""

from contextlib import suppress
from functools import partial
from typing import Any

from pytest_pveha.base.errors import SiteError
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.nodes import software
from pytest_pveha.observe.observer import Observer
from pytest_pveha.terms.watched_packages import CEPH_DAEMONS

READING = 20.0
"""Seconds that each node has. All are asked at the same time."""


def read(observer: Observer) -> dict[str, dict[str, Any]]:
    """Return node → what it runs (``handles.nodes.software``). A node that doesn't answer is left out."""
    by_node: dict[str, dict[str, Any]] = {}
    clock = observer.site.clock

    def ask(node: Node) -> None:
        with suppress(SiteError):
            by_node[node.name] = software.read(node, clock.deadline(READING))

    for task in [clock.spawn(f"software-{node.name}", partial(ask, node)) for node in observer.site.nodes]:
        task.join()
    with suppress(SiteError):
        running = observer.site.ceph.running_versions(clock.deadline(READING)) if observer.site.has_ceph else {}
        for name in running.keys() & by_node.keys():
            by_node[name][CEPH_DAEMONS] = " and ".join(sorted(running[name]))
    return {name: by_node[name] for name in sorted(by_node)}
