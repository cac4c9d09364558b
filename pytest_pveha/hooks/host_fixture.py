"""Give testinfra's fixture ``host`` to the nodes, unless the user has named hosts for it. It would be this machine."""

from typing import Any

import pytest

from pytest_pveha.handles.node import Node

NAMED_HOSTS = "testinfra_hosts"
"""A test file sets this variable to choose testinfra's hosts."""

_GIVEN_BACK = pytest.StashKey[bool]()
"""On a module's collector: its ``host`` is testinfra's again."""


def has_named_hosts(config: pytest.Config) -> bool:
    """Return whether testinfra's option ``--hosts`` is given."""
    return config.getoption("hosts", None) is not None


@pytest.fixture
def host(node: Node) -> Any:
    """The testinfra host of ``node``: ``host.service("corosync").is_running``."""
    return node.host


@pytest.hookimpl(tryfirst=True)
def pytest_pycollect_makeitem(collector: pytest.Module | pytest.Class) -> None:
    """Give ``host`` back to testinfra in a file that names its hosts, unless the project has its own such fixture."""
    if not isinstance(collector, pytest.Module) or not hasattr(collector.obj, NAMED_HOSTS):
        return
    definitions = collector.session._fixturemanager.getfixturedefs("host", collector)
    if definitions and definitions[-1].func.__module__ == __name__ and _GIVEN_BACK not in collector.stash:
        collector.stash[_GIVEN_BACK] = True
        pytest.register_fixture(name="host", func=_named_host, node=collector, scope="module")


def _named_host(_testinfra_host: Any) -> Any:
    """One of the file's ``testinfra_hosts``."""
    return _testinfra_host
