"""``@event`` makes a fixture of a function that breaks something. Several tests then judge the same fault."""

from annotationlib import Format, get_annotations
from collections.abc import Callable
from inspect import Parameter, Signature
from typing import Any

import pytest

from pytest_pveha.faults.catalogue import Faults
from pytest_pveha.hooks.commits import committing, read_back
from pytest_pveha.run.current_run import open_run
from pytest_pveha.run.recorded_outcome import Ending, finish
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.suite_test import SuiteTest, suite_test
from pytest_pveha.scenario.destructive_marker import Declared
from pytest_pveha.scenario.objectives import Objectives
from pytest_pveha.scenario.played_events import EVENT_ATTRIBUTE, Event, Happening, register_event
from pytest_pveha.terms.signatures import signature


def event(**marker: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Make a fixture of the function. The first test that uses it plays the event, and the others share its record.

    The function takes fixtures, and may take ``repeated``: whether the run has already completed this event on another
    target. An expectation that is not met doesn't end the event, so that one failure hides no other. Tests judge the
    event with ``run.claim`` alone.

    Args:
        marker: the arguments of the marker ``destructive``: ``blast``, ``expected``, ``breaks``, …
    """

    def decorate(steps: Callable[..., Any]) -> Callable[..., Any]:
        definition = register_event(steps, Declared.of(marker))
        return _as_fixture(definition)

    return decorate


def happening(request: pytest.FixtureRequest) -> Happening | None:
    """Return the state of the event that the current test judges, or None if the test uses no event.

    An event is a fault that runs once for several tests. The first call creates the state that they share.
    """
    test = suite_test(request.node)
    if test is None or test.event is None:
        return None
    run = open_run(request.config)
    if test.event not in run.events:
        run.events[test.event] = Happening(test.event)
    return run.events[test.event]


def _as_fixture(definition: Event) -> Callable[..., Any]:
    """Return a pytest fixture with the name, the docstring and the dependencies of the event's function."""

    def fixture(request: pytest.FixtureRequest, **fixture_values: Any) -> Any:
        return _play_once(definition, request, fixture_values)

    # pytest reads a fixture's dependencies from its signature
    parameters = [Parameter(name, Parameter.POSITIONAL_OR_KEYWORD) for name in ("request", *definition.fixtures)]
    fixture.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
    steps = definition.steps
    fixture.__name__ = steps.__name__
    fixture.__doc__ = steps.__doc__
    fixture.__module__ = steps.__module__
    fixture.__annotations__ = {"return": get_annotations(steps, format=Format.FORWARDREF).get("return", Any)}
    setattr(fixture, EVENT_ATTRIBUTE, definition)
    return pytest.fixture(fixture)


def _play_once(definition: Event, request: pytest.FixtureRequest, fixture_values: dict[str, Any]) -> Any:
    """Play the event unless an earlier test has played it on this target, and return its function's result.

    Only Ctrl-C is raised here. ``hooks/outcomes.py`` raises any other error when each test is called, so that pytest
    reports a failed test instead of a broken fixture.
    """
    run = open_run(request.config)
    state = happening(request)
    test = suite_test(request.node)
    assert state is not None
    assert test is not None
    if state.begun:
        run.journal.name_event(state.id)
    else:
        with committing(run, state, _still_to_judge(test)):
            run.journal.name_event(state.id)
            play(run, definition, state, fixture_values)
    if isinstance(state.error, KeyboardInterrupt):
        raise state.error
    read_back(run, state, test)
    return state.result


def _still_to_judge(first: SuiteTest) -> list[SuiteTest]:
    """Return the test, and the later ones that judge its event and aren't refused for a mistake."""
    items = first.item.session.items
    later = filter(None, map(suite_test, items[items.index(first.item) + 1 :]))
    return [first, *(test for test in later if test.event == first.event and not test.typos)]


def play(run: Run, definition: Event, state: Happening, fixture_values: dict[str, Any]) -> None:
    """Call the event's function, heal the site, and keep the result or the error in ``state``."""
    repeated = _was_completed_before(run, definition)
    state.begun = True
    with run.happening(state, definition):
        try:
            state.result = _call_steps(run, definition, fixture_values, repeated=repeated)
        except BaseException as error:  # the site must also be healed after a skip or Ctrl-C
            state.error = error
        state.error = finish(run, state.error)  # heals; its result is the error that counts
        ending = Ending.of(state.error)
        run.end(state.id, ending.outcome, ending.error, ending.reason, ending.findings)


def _call_steps(run: Run, definition: Event, fixture_values: dict[str, Any], *, repeated: bool) -> Any:
    """Call the event's function with a new scenario and the arguments that it asks for, and return its result."""
    steps = definition.steps
    scenario = run.run(Objectives(run.declared, steps.__name__), keep_going=True)
    available = {**fixture_values, "run": scenario, "faults": Faults(scenario), "repeated": repeated}
    arguments = {name: available[name] for name in signature(steps).parameters}
    result = steps(**arguments)
    scenario.before_claims()
    return result


def _was_completed_before(run: Run, definition: Event) -> bool:
    """Return whether the run has played this event without an error, on any target."""
    for earlier in run.events.values():
        is_same_event = earlier.id.startswith(f"{definition.name}[")
        if is_same_event and earlier.begun and earlier.error is None:
            return True
    return False
