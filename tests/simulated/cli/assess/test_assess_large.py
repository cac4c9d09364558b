"""`pveha assess` reads a site once by each way in, and refuses one that is larger than supported."""

from typing import Any

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.handles.wire.piped_shell import PipedShell
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.terms import site_size
from tests.simulated.cli.assess.assess_kit import played
from tests.support.large_sites import allowed


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, ...]]:
    """The requests to the API and the commands on nodes."""
    requests: list[tuple[Any, ...]] = []
    for client, method in ((PipedShell, "_started"), (PveApi, "_exchange")):
        sends = getattr(client, method)

        def counted(*words: Any, sends: Any = sends) -> Any:
            requests.append(words)
            return sends(*words)

        monkeypatch.setattr(client, method, counted)
    return requests


@pytest.mark.proof
@pytest.mark.parametrize("way", ["over_ssh", "by_token"])
def test_the_site_is_read_once(way: str, sent: list[tuple[Any, ...]]) -> None:
    with played(guests=[{"id": f"vm:{1000 + number}"} for number in range(24)]) as site:
        result = getattr(site, way)()
    assert result.forecast is not None
    assert "Pending guest changes" in result.checked.passed  # a shell only makes that check cheaper
    assert 30 < len(sent) <= allowed(3, 30)


@pytest.mark.slow
def test_a_cluster_that_is_too_large_is_refused_before_any_guest_is_read(
    sent: list[tuple[Any, ...]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site_size, "MOST_GUESTS", 6)
    with played() as site, pytest.raises(UsageError, match="has 3 nodes and 7 guests"):
        site.by_token()
    assert len(sent) <= 4 + 2  # two ask whether there is an outage
