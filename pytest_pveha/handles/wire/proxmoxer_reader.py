"""proxmoxer's own interface on our API client, for reading: ``api.nodes("pve1").status.get()``."""

from collections.abc import Mapping
from http import HTTPStatus
from types import SimpleNamespace
from typing import Any

from proxmoxer.core import ProxmoxResource

from pytest_pveha.base.errors import UnsafeTarget
from pytest_pveha.handles.wire.pve_api import PveApi

__all__ = ["ProxmoxResource", "reader"]


def reader(api: PveApi) -> ProxmoxResource:
    """Return the API's root. Requests have our client's endpoints, time limit and errors."""
    backend = _Backend(api)
    return ProxmoxResource(base_url="/", session=backend, serializer=backend)


class _Backend:
    """The session and the serializer that a ProxmoxResource calls (proxmoxer 2.3, core.py, _request)."""

    def __init__(self, api: PveApi) -> None:
        self._api = api

    def request(self, method: str, path: str, data: object, params: Mapping[str, Any]) -> SimpleNamespace:
        if method != "GET":
            raise UnsafeTarget(
                f"cluster.api only reads, so {method} {path} wasn't sent; use the fixture faults in a test with the "
                "mark destructive (docs/reference/fixtures.md)"
            )
        return SimpleNamespace(status_code=HTTPStatus.OK, content=b"", value=self._api.get(path, **params).value)

    def loads(self, response: SimpleNamespace) -> Any:
        return response.value
