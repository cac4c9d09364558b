"""Rules 5 and 6: readiness checks and refusals speak against the site until their cause is seen to be gone."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_pveha.acceptance.counting import reasons
from pytest_pveha.acceptance.counting.check_answers import lasting_answer
from pytest_pveha.acceptance.counting.expiry import FreshResults
from pytest_pveha.acceptance.refusal_codes import CANNOT_BE_EMPTIED, SEEN_BY_CHECKS, is_caused_by_cluster, is_obstacle
from pytest_pveha.acceptance.sealed_runs import Result, SourceRun
from pytest_pveha.judge import classic
from pytest_pveha.results.history.present_site import CheckAnswer
from pytest_pveha.terms import refusals, scenarios
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.verdicts import INTERLOCK, Outcome


@dataclass(frozen=True, slots=True)
class Objection:
    """A finding of a readiness check, or a refusal, whose cause nobody has seen to be gone."""

    finding: Finding
    blocks: bool
    """Whether no failover can be relied on meanwhile."""
    restore: Result | None = None
    """The restore that it refused. Only another restore can see that the cause is gone."""

    @property
    def is_failure(self) -> bool:
        return self.finding.level == "fail"


class Objections(FreshResults):
    """Adds what the readiness checks have found, and why tests were refused."""

    @cached_property
    def objections(self) -> list[Objection]:
        """What speaks against the site: failed checks, blocking checks that can't tell, and lasting refusals.

        An objection ``blocks`` if no failover can be relied on while it lasts.
        """
        objections = []
        for check in self.checks:
            for finding in self.inventory.levels.of(check.findings):
                is_unclear = finding.level == "unknown" and check.blocks
                if finding.level == "fail" or is_unclear:
                    objections.append(Objection(finding, check.blocks))
                elif is_caused_by_cluster(finding):
                    objections.append(Objection(finding, blocks=True))
        for refused in self._history.refused.values():
            objections += self._objections_of(refused)
        return list(dict.fromkeys(objections))

    @cached_property
    def checks(self) -> list[CheckAnswer]:
        """The newest answer of each readiness check. If that is "can't tell", its last real answer is added."""
        rounds = self._rounds_of_checks()
        answers = list(next(rounds, ()))
        unanswered = {check.id for check in answers if not check.is_answered}
        for earlier in rounds:
            if not unanswered:
                break
            answered = [check for check in earlier if check.id in unanswered and check.is_answered]
            answers += answered
            unanswered -= {check.id for check in answered}
        return answers

    def findings(self, code: str) -> list[Finding]:
        """Return what the readiness checks have observed under that code, also as a warning."""
        found = []
        for check in self.checks:
            found += [finding for finding in check.findings if (finding.code, finding.verdict) == (code, "rejected")]
        return found

    def _rounds_of_checks(self, after: SourceRun | None = None) -> Iterator[Sequence[CheckAnswer]]:
        """Yield the checks of each run and of the last look at the site, newest first, back to just after ``after``."""
        of_last_look = list(map(lasting_answer, self.present.checks))
        for run in reversed(self.runs):
            if of_last_look and self._was_looked_at_after(run):
                yield of_last_look
                of_last_look = []
            if run is after:
                return
            if run.checks:
                yield list(map(lasting_answer, run.checks))
        if of_last_look:
            yield of_last_look

    def _objections_of(self, refused: Result) -> list[Objection]:
        """Return the causes for which a test was refused, as far as they still speak against the site."""
        if refused.id in self.tests.left_out or self._is_retired(refused.id):
            return []
        causes = [finding for finding in refused.findings if is_caused_by_cluster(finding)]
        is_restore = scenarios.scenario_of(refused.scenario) == "restore" or refused.scenario == scenarios.STANDBY_DRILL
        if is_restore:  # a refused restore says nothing against failovers
            lasting = [cause for cause in causes if self._still_refuses(refused, cause)]
            return [Objection(cause, blocks=False, restore=refused) for cause in lasting]
        if classic.classic_of(refused.scenario) is None and _has_answer(refused.run.checks, INTERLOCK):
            return []  # the safety check allowed a node's loss, so it refused only this test's own fault
        if any(_has_answer(checks, INTERLOCK) for checks in self._rounds_of_checks(after=refused.run)):
            return []  # a later safety check has answered, and counts instead
        return [Objection(cause, blocks=True) for cause in causes]

    def _still_refuses(self, restore: Result, cause: Finding) -> bool:
        """Return whether the cause for which that restore was refused still speaks against the site."""
        if cause.code == refusals.NO_BACKUP.name and restore.id not in self._history.results:
            return False  # nothing was lost: it was never restored
        if cause.code != refusals.SITE_UNREADABLE.name:
            return True
        # the backups couldn't be read then; a later listing ends that
        for checks in self._rounds_of_checks(after=restore.run):
            if any(check.has_listed_backups for check in checks):
                return False
        return True

    def why_backups_are_unseen(self, run: SourceRun) -> Finding | None:
        """Return why the newest checks couldn't list the backups, although that run's could; None if they could."""
        listing = {check.id for check in run.checks if check.has_listed_backups}
        for check in self.checks:
            if check.id in listing and not check.is_answered:
                return reasons.BACKUPS_UNLISTED(error=check.saw) if check.saw else None
        return None

    # --- refusals that show no defect, but keep a test from running

    def obstacle(self, is_meant: Callable[[str], bool]) -> Finding | None:
        """Return why the site rules out the tests whose ids ``is_meant`` matches; None if nothing does.

        The answer comes from the newest fresh run that either met an obstacle or ran such a test.
        """
        for run in reversed(self.fresh_runs):
            obstacle = None
            for result in _considered_results(run, is_meant):
                if result.cause is not None and is_obstacle(result.cause):
                    obstacle = result.cause
                elif result.outcome is not Outcome.NOT_PROVEN:  # the test could run
                    return None
            if obstacle is not None:
                return obstacle
            for test in run.not_asked:
                if is_meant(test.id) and test.finding and is_obstacle(test.finding):
                    return test.finding
        return None

    def why_not_emptied(self, is_meant: Callable[[str], bool]) -> Finding | None:
        """Return why no node could be emptied for those tests, by the newest fresh run that could pick any node."""
        for run in reversed(self.fresh_runs):
            selected = [result for result in run.results if result.id in run.selected and is_meant(result.id)]
            causes = [result.cause for result in selected if not result.outcome.is_left_out]
            if causes and not run.is_for_one_node:
                none_was_emptied = all(cause and cause.code in CANNOT_BE_EMPTIED for cause in causes)
                is_repaired = None in map(self._as_seen_now, run.obstacles.values())
                return causes[0] if none_was_emptied and not is_repaired else None
        return None

    def why_untestable(self, node: str) -> Finding | None:
        """Return what the newest fresh run that considered the node found against testing its loss; None if nothing."""
        for run in reversed(self.fresh_runs):
            if node in run.tested_nodes:
                break
            # an obstacle is void if the node only lacked guests to measure, and has some now
            if why := run.obstacles.get(node):
                return None if self._has_got_guests(node, run, why) else self._as_seen_now(why)
            if run.could_choose(node):  # it considered the node, and found nothing against it
                break
        return None

    def _as_seen_now(self, obstacle: Finding) -> Finding | None:
        """Return a node's obstacle as the last look has read it again: the same, the next one, or none."""
        now = self.present.obstacles.get(obstacle.subject)
        if obstacle.code in SEEN_BY_CHECKS:
            is_read_again = not any(why.code == obstacle.code for check in self.checks for why in check.findings)
        else:  # only a shutdown shows whether a guest shuts down
            is_read_again = obstacle.code in CANNOT_BE_EMPTIED - {refusals.NOT_SHUT_DOWN.name}
        if now is None or not is_read_again:
            return obstacle
        return min(now, key=lambda why: why.code != obstacle.code, default=None)

    @cached_property
    def failed_shutdowns(self) -> dict[str, Finding]:
        """Node → the finding that one of its guests didn't shut down, until a run has got past that."""
        obstacles = filter(None, map(self.why_untestable, self.nodes))
        return {why.subject: why for why in obstacles if why.code == refusals.NOT_SHUT_DOWN.name}

    def _has_got_guests(self, node: str, run: SourceRun, obstacle: Finding) -> bool:
        """Return whether the run had nothing to measure on the node, and guests with an RTO run there now."""
        if run.test_guests or obstacle.code != "needs-ha-guest":
            return False
        return any(guest.node == node and sid in self.rtos for sid, guest in (self.present.guests or {}).items())


def _has_answer(checks: Iterable[CheckAnswer], name: str) -> bool:
    return any(check.id == name and check.is_answered for check in checks)


def _considered_results(run: SourceRun, is_meant: Callable[[str], bool]) -> Iterator[Result]:
    """Yield the run's results whose ids match, except those that were ruled not applicable before their turn."""
    for result in run.results:
        if is_meant(result.id) and (result.outcome is not Outcome.NOT_APPLICABLE or result.had_its_turn):
            yield result
