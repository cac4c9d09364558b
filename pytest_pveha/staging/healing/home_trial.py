"""Repeat a run's network trial before a heal brings production home."""

from collections.abc import Collection, Iterator, Sequence
from functools import partial

from pytest_pveha.logbook.journal import Line, of_kind
from pytest_pveha.logbook.kinds import Trial, UpdateBaseline
from pytest_pveha.staging.moves.changes import Created
from pytest_pveha.staging.moves.open_changes import OpenChanges
from pytest_pveha.staging.trials.attempts import against_return, attempt
from pytest_pveha.staging.trials.frames import NetworkTrial
from pytest_pveha.staging.trials.networks import networks_of
from pytest_pveha.staging.trials.trial_run import TrialRun


def passed_networks(lines: Sequence[Line]) -> list[Trial]:
    """Return what the network trial has passed in this journal, or in a stopped update that its run continues."""
    results: list[Trial] = []
    for _, baseline in of_kind(lines, UpdateBaseline):
        results += baseline.trials
    results += [result for _, result in of_kind(lines, Trial)]
    return [result for result in results if result.what == NetworkTrial.name and result.outcome == Trial.PASSED]


class HomeTrial:
    """The network trial of a heal. It covers the networks that have passed in the run, so it needs no new consent.

    Unlike a run, a heal always repeats it, because nobody has watched the node since.

    Args:
        trusted: the nodes that a person has released without a proof.
    """

    def __init__(self, lines: Sequence[Line], never_touch: Collection[str] = (), trusted: Collection[str] = ()) -> None:
        self._trusted = trusted
        self._never_touch = never_touch
        self._passed = passed_networks(lines)

    def objection(self, changes: OpenChanges, home: str) -> str:
        """Try the node, and return why production must stay away; empty if it may return. Raises HealFailed."""
        if home in self._trusted or not any(result.node == home for result in self._passed):
            return ""
        return against_return(home, self._passed, partial(self._attempt, changes, home))

    def _attempt(self, changes: OpenChanges, home: str) -> list[Trial]:
        observer = changes.observer
        observer.tell("", f"{NetworkTrial.name} trial on {home}")
        trial_run = TrialRun(changes, self._never_touch, lambda: None, self._passed)
        # the guests of a trial that was cut off hold the VMIDs and MAC addresses that we need
        trial_run.remove([made.guest for made in changes.of(Created) if made.guest.extra])
        results: list[Trial] = []

        def record(result: Trial) -> None:
            results.append(result)
            result.write_to(observer.write)

        attempt(NetworkTrial.name, home, trial_run, partial(self._run, trial_run, home), record)
        return results

    def _run(self, trial_run: TrialRun, home: str) -> Iterator[Trial]:
        tried = {result.subject for result in self._passed if result.node == home}
        networks = [network for network in networks_of(trial_run.survey) if str(network.link) in tried]
        yield from (result for result in NetworkTrial(networks).run(trial_run, home) if result.subject in tried)
