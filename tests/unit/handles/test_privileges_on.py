"""One request tells our token's privileges on all guests, and the result is that of a request for each."""

from typing import Any

import pytest

from pytest_pveha.handles.cluster.access import privileges, privileges_on
from pytest_pveha.handles.wire.pve_api import PveApi, Reply
from tests.support.fake_site import fake_api, reply

ALL = {"VM.Audit": 1, "VM.PowerMgmt": 1}
LOOK = {"VM.Audit": 1}
PATHS = ["/vms/101", "/vms/102", "/vms/103"]


def api_with(tree: dict[str, Any], others: dict[str, Any], asked: list[str]) -> PveApi:
    """Return an API with this tree, in which paths that the tree omits have these privileges."""

    def get(params: dict[str, Any]) -> Reply:
        asked.append(path := params.get("path", "tree"))
        return reply(tree if path == "tree" else {path: (others | tree)[path]})

    return fake_api(get=get)


@pytest.mark.parametrize(
    ("tree", "others", "listed", "requests"),
    [
        pytest.param({"/vms": ALL}, dict.fromkeys(PATHS, ALL), 3, ["tree"], id="inherited"),
        pytest.param({"/vms": ALL, PATHS[1]: LOOK}, dict.fromkeys(PATHS, ALL), 3, ["tree"], id="a role of its own"),
        pytest.param({"/vms": ALL}, dict.fromkeys(PATHS, ALL) | {PATHS[2]: {}}, 2, ["tree", PATHS[2]], id="NoAccess"),
        pytest.param(
            {"/vms": {"VM.PowerMgmt": 0}}, dict.fromkeys(PATHS, LOOK), 3, ["tree", *PATHS], id="not passed on"
        ),
    ],
)
def test_the_tree_spares_requests_only_where_it_is_certain(
    tree: dict[str, Any], others: dict[str, Any], listed: int, requests: list[str]
) -> None:
    asked: list[str] = []
    api = api_with(tree, others, asked)
    held = privileges_on(api, PATHS, ["vm:101", "ct:102", "vm:103"][:listed])
    assert asked == requests
    assert held == {path: privileges(api, path) for path in PATHS}
