"""A plan calls each fault's dry run with arguments that fit it."""

from inspect import signature
from typing import Any
from unittest.mock import MagicMock

import pytest

from pytest_pveha.faults.verbs import DRY_RUNS
from pytest_pveha.run.planning import preflights
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.target_needs import disks_of_one_node, paths_of_one_node
from tests.support.provision_kit import Played
from tests.unit.run.selection.stand_ins import stand_in

PARAMS = {"served": "vault", "switch": "left", "network": "public", "link": "0"}
TARGETS = {"cluster": "pve1", "node": "pve1", "guest": "vm:101"}


@pytest.mark.parametrize("kind", sorted(DRY_RUNS))
def test_the_arguments_fit_the_verb(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    dry_run = DRY_RUNS[kind]
    calls = []

    def make(*args: Any, **kwargs: Any) -> Any:
        calls.append(signature(dry_run.make).bind(*args, **kwargs).arguments)
        return MagicMock()

    nodes = MagicMock()
    nodes.links_to.return_value = ["first", "second"]
    monkeypatch.setitem(DRY_RUNS, kind, dry_run._replace(make=make))
    monkeypatch.setattr(preflights, "served", MagicMock())
    monkeypatch.setattr(preflights, "SiteNodes", lambda *_: nodes)
    monkeypatch.setattr(preflights, "_guest", MagicMock())
    monkeypatch.setattr(preflights.Preflights, "_is_of_kind", lambda *_: True)
    needs = (disks_of_one_node, paths_of_one_node)
    test = stand_in(Declared(breaks=(kind,)), PARAMS, needs, role="", marked=lambda word: False, fixtures=())

    asked = preflights.Preflights(Played().observer, lambda reach: ())
    assert asked._dry_run_refusals(test, TARGETS.get(dry_run.of, "vault")) == ()
    assert len(calls) == (2 if dry_run.of == "path" else 1)
    if dry_run.of in ("disks", "path"):
        assert calls[0]["node"] is nodes.busiest_on.return_value
