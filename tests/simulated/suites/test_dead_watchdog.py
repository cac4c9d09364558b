"""A node that was cut off and runs on has failed, however long its boot may take."""

from types import SimpleNamespace

import pytest

from pytest_pveha.handles.cluster import corosync
from pytest_pveha.observe import quorum
from pytest_pveha.observe.observer import Observer
from tests.support.provision_kit import Played


@pytest.mark.parametrize("quorate", [False, True])
def test_the_wait_for_a_reset_ends_before_the_cut_must(quorate: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node with quorum may only be slow to shut down."""
    monkeypatch.setattr(corosync, "quorum", lambda node: SimpleNamespace(quorate=quorate))
    played = Played()
    observer = Observer(played.site, lambda kind, data: None)
    observer.incident.broken_at = played.site.clock.now().mono
    reset = quorum.reset(played.site.nodes.named(["pve1"]))
    for seconds, final in ((120, False), (180, not quorate)):
        played.gate.park(seconds)
        answer = reset.ask(observer)
        assert (answer.verdict, answer.final) == ("no", final)
