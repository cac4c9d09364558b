"""Let a test name guests, nodes and OSDs as it likes, and point it from a method that we lack to the right one."""

from collections.abc import Generator, Iterable
from traceback import walk_tb
from types import ModuleType

import pytest

from pytest_pveha.base.errors import UsageError
from pytest_pveha.handles.bmc import Bmc
from pytest_pveha.handles.guests.guest import Guest
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.pdu import Pdu
from pytest_pveha.hooks.asserts import has_injected
from pytest_pveha.run.current_run import OPEN_RUN
from pytest_pveha.run.selection.suite_test import suite_test
from pytest_pveha.scenario.mistakes.corrections import correction, is_ours
from pytest_pveha.scenario.named_handles import NamedHandles
from pytest_pveha.terms.guest_id import GuestId
from pytest_pveha.terms.handle_arguments import FIND_HANDLES


class FirstGuesses:
    """Converts a test's arguments, and turns its AttributeError about something of ours into advice."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Let a suite test pass names, such as ``"pve1"``, to our functions that take guests, nodes or OSDs."""
        run = item.config.stash.get(OPEN_RUN, None)
        test = suite_test(item)
        if run is None or test is None:
            return (yield)
        handles = NamedHandles(run.observer, run.declared, lambda: has_injected(test, run.journal.lines))
        token = FIND_HANDLES.set(handles.find)
        try:
            return (yield)
        finally:
            FIND_HANDLES.reset(token)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, object, object]:
        return (yield from _advised(item))

    @pytest.hookimpl(wrapper=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> Generator[None, object, object]:
        return (yield from _advised(pyfuncitem))


def _advised(item: pytest.Item) -> Generator[None, object, object]:
    """Wrap a hook: replace a suite test's AttributeError by a UsageError with advice, if we have any."""
    try:
        return (yield)
    except AttributeError as error:
        run = item.config.stash.get(OPEN_RUN, None)
        if run is not None and suite_test(item) is not None and (text := advice(error, run.site.nodes)):
            raise UsageError(text).with_traceback(error.__traceback__) from None  # --pdb stops in the test
        raise


def advice(error: AttributeError, nodes: Iterable[Node]) -> str:
    """Return what to write instead of the missing attribute; empty if the error must keep its traceback."""
    handle = error.obj
    name = error.name
    if handle is None or name is None or _is_our_bug(error):
        return ""
    if isinstance(handle, str) and GuestId.of(handle).kind in ("vm", "ct") and hasattr(Guest, name):
        return f'`{handle}` is only a guest\'s id. Write `guests["{handle}"].{name}`, or loop over the fixture guests'
    # the module or class whose attributes the correction suggests
    holder = handle if isinstance(handle, ModuleType) else type(handle)
    for node in nodes:  # each driver has a class of its own
        if handle is node.bmc:
            holder = Bmc
        elif handle is node.pdu:
            holder = Pdu
    return correction(holder, name) if is_ours(holder) else ""


def _is_our_bug(error: AttributeError) -> bool:
    """Return whether our own code has asked for the attribute, other than to pass the test's request on."""
    *_, (frame, _line) = walk_tb(error.__traceback__)
    module = frame.f_globals.get("__name__", "")
    return module.startswith("pytest_pveha.") and frame.f_code.co_name != "__getattr__"
