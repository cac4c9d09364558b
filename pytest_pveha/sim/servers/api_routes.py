"""Loads all routes of the REST API: one function a path, which answers with what the node sees at this moment.

There is a module for each family of paths, and its import registers its routes. Proxying to other nodes, waiting and
authentication are in ``https_api``.
"""

from pytest_pveha.sim.servers import (
    api_access,
    api_addresses,
    api_agent,
    api_backups,
    api_ceph,
    api_cluster,
    api_guests,
    api_ha,
    api_ha_rules,
    api_hardware,
    api_nodes,
    api_replication,
    api_restores,
    api_storage,
    api_tasks,
)
from pytest_pveha.sim.servers.api_registry import ApiError, Call, Listing, Route, find

__all__ = [
    "FAMILIES",
    "ApiError",
    "Call",
    "Listing",
    "Route",
    "find",
]

FAMILIES = (
    api_access, api_agent, api_ceph, api_cluster, api_guests, api_ha, api_ha_rules, api_hardware, api_nodes,
    api_replication, api_storage, api_tasks, api_backups, api_restores, api_addresses,
)  # fmt: skip
