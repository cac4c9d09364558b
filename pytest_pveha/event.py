"""``@event`` makes a fixture of a function that breaks something. Several tests then judge what happened."""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter, signature
from typing import Any

import pytest

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.run.current import open_run
from pytest_pveha.run.ending import Ending, finish
from pytest_pveha.run.selection.suite_test import suite_test
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.played_events import EVENTS, Event, Happening

GIVEN = ("run", "faults", "repeated")
"""Arguments of an event's function that are no fixtures. ``run`` and ``faults`` end with the event, and its tests go
on. ``repeated`` says whether the run has played this event to its end before, on another target."""


def event(**marker: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Make a fixture of the function. The first test that uses it plays the event, and the others share its record.

    An expectation that is not met doesn't end the event, so that one failure hides no other. Tests judge the event with
    ``run.claim`` alone.

    Args:
        marker: what the marker ``destructive`` takes: ``blast``, ``expected``, ``breaks``, …
    """

    def register(play: Callable[..., Any]) -> Callable[..., Any]:
        names = tuple(name for name in signature(play).parameters if name not in GIVEN)
        title = (play.__doc__ or play.__name__).strip().splitlines()[0]
        kind = EVENTS[play.__name__] = Event(play.__name__, title, Declared.of(marker), names)

        def fixture(request: pytest.FixtureRequest, **values: Any) -> Any:
            return _happen(kind, play, request, values)

        arguments = [Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in ("request", *names)]
        fixture.__signature__ = signature(fixture).replace(parameters=arguments)  # type: ignore[attr-defined]
        fixture.__name__, fixture.__doc__, fixture.__module__ = play.__name__, play.__doc__, play.__module__
        fixture.__annotations__ = {"return": play.__annotations__.get("return", Any)}
        return pytest.fixture(fixture)

    return register


def happening(request: pytest.FixtureRequest) -> Happening | None:
    """Return the event that the present test judges, begun or not; None if it judges none."""
    test = suite_test(request.node)
    if test is None or test.event is None:
        return None
    return open_run(request.config).events.setdefault(test.event, Happening(test.event))


def _happen(kind: Event, play: Callable[..., Any], request: pytest.FixtureRequest, values: dict[str, Any]) -> Any:
    """Play the event unless it has happened, and return what its function returned.

    If it couldn't be played to its end, its tests fail when they are called, like any other test.
    """
    run, now = open_run(request.config), happening(request)
    assert now is not None
    run.journal.name_event(now.id)
    if not now.begun:
        played = [one for one in run.events.values() if one.begun and one.error is None]
        repeated = any(one.id.startswith(f"{kind.name}[") for one in played)
        now.begun = True
        with run.happening(now, kind):
            try:
                scenario = run.run(Objectives(run.declared, kind.name), keep_going=True)
                given = {"run": scenario, "faults": Faults(scenario), "repeated": repeated}
                arguments = {name: given[name] for name in GIVEN if name in signature(play).parameters}
                now.result = play(**values, **arguments)
                scenario.before_claims()
            except BaseException as error:
                now.error = error
            now.error = finish(run, now.error)
            ending = Ending.of(now.error)
            run.end(now.id, ending.outcome, ending.error, ending.reason, ending.findings)
    if isinstance(now.error, KeyboardInterrupt):
        raise now.error
    return now.result
