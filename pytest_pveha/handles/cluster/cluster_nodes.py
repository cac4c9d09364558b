"""``cluster.nodes``: the nodes as handles, and as proxmoxer's path ``/nodes``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pytest_pveha.handles.node import Node
from pytest_pveha.handles.node_set import Nodes
from pytest_pveha.handles.wire.proxmoxer_reader import ProxmoxResource


class ClusterNodes(Nodes):
    """``for node in cluster.nodes`` works, and so does ``cluster.nodes("pve1").status.get()``."""

    def __init__(self, members: Iterable[Node], api: ProxmoxResource) -> None:
        super().__init__(members)
        self._api = api

    def __call__(self, node: Node | str) -> ProxmoxResource:
        return self._api.nodes(node.name if isinstance(node, Node) else node)

    def get(self) -> Any:
        """Return the API's list of nodes."""
        return self._api.nodes.get()
