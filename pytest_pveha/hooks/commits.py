"""Write into the databases of tests with the mark ``commits`` during their event, and read back after it.

Another test may play that event, so all tests that judge it begin to write together.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from pytest_pveha.base.errors import CantTell, NotMet, SiteError
from pytest_pveha.observe.answer import Answer, no, yes
from pytest_pveha.observe.condition import Condition, wait_until
from pytest_pveha.observe.observer import Observer
from pytest_pveha.observe.watchers.commits import Commands, Commits
from pytest_pveha.run.plan import permitted
from pytest_pveha.run.run import Run
from pytest_pveha.run.selection.consented_tests import granted
from pytest_pveha.run.selection.suite_test import SuiteTest
from pytest_pveha.scenario.played_events import Happening

CATCHES_UP: Final = 120.0
"""Seconds in which a database may still be starting, or catching up with its primary."""

_WRITERS: Final = "commits"


@contextmanager
def committing(run: Run, event: Happening, judging: Sequence[SuiteTest]) -> Iterator[None]:
    """Write for these tests of the event while the block runs.

    Raises:
        SiteError: the commands of each test fail, so that the fault would prove nothing.
    """
    writers: dict[str, Commits] = {}
    event.values[_WRITERS] = writers
    with ExitStack() as running:
        for test in judging:
            if test.commits is not None:
                writers[test.id] = _begun(run, test)
                running.callback(_stop, run, writers[test.id])
        if len(writers) == len(judging) and not any(writer.has_begun for writer in writers.values()):
            raise SiteError(f"{writers[judging[0].id].trouble}. Nothing was broken for this test")
        yield


def read_back(run: Run, event: Happening, test: SuiteTest) -> None:
    """Read the database back after the fault, and record how many of the test's commits are lost."""
    writer: Commits | None = event.values.get(_WRITERS, {}).get(test.id)
    if writer is None or event.error is not None:
        return

    def ask(observer: Observer) -> Answer:
        return yes("it has them") if writer.read_back() else no(writer.trouble or "some are missing")

    if writer.has_begun:
        with suppress(NotMet, CantTell):  # the judge decides by the line
            wait_until(Condition(f"{test.footprint.guest} has its commits", ask), CATCHES_UP, run.observer, every=5.0)
    writer.line.write_to(run.observer.write)


def _begun(run: Run, test: SuiteTest) -> Commits:
    assert test.commits is not None
    sid = test.footprint.guest
    site = run.site
    commands = Commands(*test.commits)
    writer = Commits(sid, commands, lambda: site.inside(sid, site.guest(sid).node.name), site.clock)
    if not (granted(test, run.declared) and permitted(run.declared, sid)):
        writer.trouble = f"the consent doesn't grant {sid}"
        return writer
    began = site.clock.now().mono
    writer.begin(lambda: run.observer.incident.broken_at > began)
    return writer


def _stop(run: Run, writer: Commits) -> None:
    with run.clock.shielded():
        writer.stop()
