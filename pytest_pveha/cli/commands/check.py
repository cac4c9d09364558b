"""``pveha check``: check the inventory, and whether its site matches it and is ready to be tested. Changes nothing."""

import argparse
import re
import shutil
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path

from pytest_pveha.base import garbage
from pytest_pveha.base.clock import LiveClock
from pytest_pveha.cli.output import COLUMN, instructions, prose, say
from pytest_pveha.results.report.repairs import repair_lines
from pytest_pveha.results.report.wrapping import wrapped
from pytest_pveha.terms.counts import counted
from pytest_pveha.terms.packages import install_lines
from pytest_pveha.terms.pasteable_paths import shell_word
from pytest_pveha.terms.repairs import Repair, is_listed
lazy from pytest_pveha.acceptance.repairs import repairs
lazy from pytest_pveha.acceptance.status import status_with
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.cli.endpoint_answers import ask_site
lazy from pytest_pveha.cli.named_tests import unknown_tests
lazy from pytest_pveha.inventory import InventoryFile, consent_refusal, load, node_digest
lazy from pytest_pveha.inventory.power import controls
lazy from pytest_pveha.results.history.present_site import PresentSite
lazy from pytest_pveha.run.planning.alerts import check_expected
lazy from pytest_pveha.run.planning.answer import PreflightAnswer
lazy from pytest_pveha.terms.left_out import NO_TEST_GUESTS
lazy from pytest_pveha.terms.production import never_crashes
lazy from pytest_pveha.terms.site_size import too_large

READY = 0
NOT_READY = 1
CANT_TELL = 6

_WIDTH = 80
_HEIGHT = 25
"""The screen on which the result for a healthy site fits."""
_LAST_ROWS = 5
"""The rows that warnings leave free: for the number of further ones, the hint and the result."""
_ADVICE_TO_CHECK = re.compile(r"[.;] (Run “pveha check”|`pveha check` lists).*")
"""Remedies are written for runs and sealed in their verdicts. Some send the reader to this very command."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "check",
        help="check an inventory, and whether its cluster is ready",
        description=(
            "Checks the inventory, then asks every API endpoint, node, BMC and the backup server once, read-only, "
            "and runs the readiness checks of a destructive run. Also asks what the granted faults and trials need: "
            "the token's rights, programs on the nodes, their way to each other's BMCs, and free VMIDs. A "
            "simulated cluster that is not running is started for the check and ended again. Exit code 0: ready; 1: "
            "not ready; 4: the inventory is wrong; 6: can't tell."
        ),
    )
    parser.add_argument("inventory", metavar="INVENTORY", type=Path, help="the cluster's inventory")
    parser.add_argument(
        "--no-connect",
        action="store_true",
        help="check only the inventory: no other file is opened, no secret is resolved, no host is contacted",
    )
    parser.add_argument("-v", "--verbose", action="store_true", help="print every check, and warnings with remedies")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Check the inventory, and then whether its site is ready. Print what needs attention; return the exit code."""
    with garbage.none_made():
        site = load(options.inventory)
    if site.model.alerts is not None:
        check_expected(site)
    screen = Screen(verbose=options.verbose or options.no_connect)
    _describe(screen, site, options.inventory)
    if options.no_connect:
        return READY
    extensions.load()
    looks: list[PresentSite] = []
    with closing(ask_site(site, looks.append)) as asking:  # closes a site that was started for it, whatever ends us
        answers = screen.show(asking, lambda: _repairs(site, looks[0]) if looks else ())
    say()
    instructions(install_lines(_missing_packages(answers)))
    if options.verbose:
        command = f"pveha run {shell_word(options.inventory)} -m readiness"
        prose(f"A destructive run asks these checks. For a report of all: {command}")
    else:
        prose("Add -v to see every check, and what to do about each warning.")
    return _conclude(answers)


def _repairs(site: InventoryFile, look: PresentSite) -> Sequence[Repair]:
    """Return the list of repairs, with what the runs in the default folder have found."""
    return repairs(status_with(Path("reports"), site, look, LiveClock().utc()), look.repairs)


class Screen:
    """Prints each obstacle in full, the list of repairs, and then as many warnings as fit."""

    def __init__(self, *, verbose: bool) -> None:
        self.verbose = verbose
        self._free_rows = _HEIGHT - _LAST_ROWS

    def row(self, word: str, text: str) -> None:
        self._free_rows -= _height(text)
        prose(f"{word:<{COLUMN}}{text}", COLUMN)

    def show(
        self, asking: Iterable[PreflightAnswer], find_repairs: Callable[[], Sequence[Repair]] = tuple
    ) -> list[PreflightAnswer]:
        """Print the answers that need attention, and return all.

        A failed check waits for the list of repairs, which may replace it. Any other obstacle is printed at once.
        """
        answers = []
        waiting = []
        for answer in asking:
            answers.append(answer)
            is_obstacle = answer.verdict in ("no", "cant_tell") and not answer.warns and not answer.follows
            if is_obstacle and answer.verdict == "no" and answer.finding and not self.verbose:
                waiting.append(answer)
            elif self.verbose or is_obstacle:
                self.row(_word(answer), _text_of(answer))
        # ``follows`` marks an answer whose cause an earlier one names. The list would take it for a cause.
        folded = sum(answer.follows for answer in answers)
        is_unclear = any(answer.verdict == "cant_tell" and not answer.warns for answer in answers)
        repairs = () if folded or is_unclear else find_repairs()
        for answer in _unlisted(waiting, repairs):
            self.row(_word(answer), _text_of(answer))
        for line in repair_lines(repairs, shutil.get_terminal_size().columns if sys.stdout.isatty() else None):
            self._free_rows -= _height(line)
            say(line)
        if self.verbose:
            return answers
        if folded:
            self.row("", f"That is also the cause of {counted(folded, 'other answer')}, which -v shows.")
        self._warn(_unlisted([answer for answer in answers if answer.warns and not answer.follows], repairs))
        return answers

    def _warn(self, answers: list[PreflightAnswer]) -> None:
        """Print the first warning and as many more as fit on the screen. Then count the rest."""
        groups = _by_code(answers)
        for shown, alike in enumerate(groups):
            headlines = [answer.finding.headline if answer.finding else str(answer) for answer in alike]
            first, *others = dict.fromkeys(headlines)
            text = f"{first} (and {len(others)} more like it)" if others else first
            if shown and _height(text) > self._free_rows:
                self.row("WARNING", f"and {len(groups) - shown} more")
                return
            self.row(_word(alike[0]), text)


def _by_code(warned: Sequence[PreflightAnswer]) -> list[list[PreflightAnswer]]:
    """Group the answers whose findings have one code. They count as one warning, as in every other command."""
    groups: dict[object, list[PreflightAnswer]] = {}
    for number, answer in enumerate(warned):
        groups.setdefault((answer.finding.code, answer.verdict) if answer.finding else number, []).append(answer)
    return list(groups.values())


def _unlisted(answers: Iterable[PreflightAnswer], repairs: Sequence[Repair]) -> list[PreflightAnswer]:
    return [answer for answer in answers if not ((why := answer.finding) and is_listed(repairs, why.code, why.subject))]


def _text_of(answer: PreflightAnswer) -> str:
    """Return the answer's text without advice to run this command, or to install a package, which the end lists."""
    if answer.finding is not None and answer.finding.fields.get("package"):
        return f"{answer.what}: {answer.finding.text}"
    return _ADVICE_TO_CHECK.sub("", str(answer))


def _missing_packages(answers: Iterable[PreflightAnswer]) -> dict[str, set[str]]:
    packages: dict[str, set[str]] = {}
    for fields in (answer.finding.fields for answer in answers if answer.finding is not None):
        for node in fields["nodes"] if fields.get("package") else ():
            packages.setdefault(node, set()).add(fields["package"])
    return dict(sorted(packages.items()))


def _height(text: str) -> int:
    return len(wrapped(text, _WIDTH - COLUMN, indent=0))


def _describe(screen: Screen, site: InventoryFile, path: Path) -> None:
    """Print what the inventory alone tells."""
    model = site.model
    kind = "SIMULATED: no real system is touched" if site.simulated else "real"
    other_name = "" if site.name == model.cluster.name else f", site {site.name}"
    screen.row("cluster", f"{model.cluster.name} ({kind}){other_name}")
    if screen.verbose:
        screen.row("inventory", f"{path}: valid, sha256 {site.sha256}")
        screen.row("nodes", ", ".join(model.nodes))
        say(f"node_digest {node_digest(list(model.nodes))}")
        guests = [guest.id for guest in model.guests] if model.standby is None else list(model.standby.guests)
        if model.find_guests is not None:
            guests.append("the HA guests that each run finds")
        screen.row("guests", ", ".join(guests) or "none")
        if model.services:
            screen.row("services", ", ".join(model.services))
    screen.row("consent", consent(site))
    for warning in warnings(site):
        screen.row("warning", warning)


WORDS = {"yes": "OK", "no": "NO", "cant_tell": "CAN'T TELL", "not_there": "NOT PROVEN"}


def _word(answer: PreflightAnswer) -> str:
    """``UNKNOWN`` is a check without an answer that refuses no test."""
    if not answer.warns:
        return WORDS[answer.verdict]
    return "UNKNOWN" if answer.verdict == "cant_tell" else "WARNING"


def _consequence(failed: list[PreflightAnswer]) -> str:
    """Say which tests a destructive run would refuse because of these failed answers.

    An answer's ``only`` has the guests and nodes that it blocks, and ``refuses_some`` limits it to the tests that need
    its subject. Without either, it blocks all.
    """
    blocking = [answer for answer in failed if answer.blocks]
    if not blocking:
        no_test_affected = all(answer.rejects for answer in failed)  # these reject only the run itself
        return f"no test will be refused{'' if no_test_affected else ', but tests that need it will not pass'}"
    # ``passes`` marks an obstacle that ends by itself
    if not (persistent := [answer for answer in blocking if not answer.passes]):
        return "destructive tests will be refused unless the work that is under way ends in time"
    if all(answer.only for answer in persistent):
        names = ", ".join(sorted({name for answer in persistent for name in answer.only}))
        return f"tests that take down or move {names} will be refused; `pveha plan` lists them"
    if all(answer.only or answer.refuses_some for answer in persistent):
        return "only some tests will be refused; `pveha plan` lists them"
    return "destructive tests will be refused"


def _conclude(all_answers: list[PreflightAnswer]) -> int:
    """Print the last line, which sums up the answers, and return the exit code."""
    answers = [answer for answer in all_answers if not answer.warns]
    count = len(answers)
    wrong = [answer for answer in answers if answer.verdict == "no"]
    unknown = [answer for answer in answers if answer.verdict == "cant_tell"]
    consequence = _consequence([*wrong, *unknown])
    if any(answer.rejects for answer in wrong):
        consequence = f"every destructive run will be rejected; {consequence}"
    if wrong:
        causes = [answer for answer in wrong if not answer.follows] or wrong
        prose(f"NOT READY: {len(causes)} of {count} answers are NO; {consequence}")
        return NOT_READY
    if unknown:
        prose(f"CAN'T TELL: {len(unknown)} of {count} checks have no answer; {consequence}")
        return CANT_TELL
    prose(_ready_line(all_answers))
    return READY


def _ready_line(all_answers: list[PreflightAnswer]) -> str:
    """Return the last line for a site that is ready, with the number of answers of each kind."""
    words = Counter(map(_word, all_answers))
    not_applicable = words[WORDS["not_there"]]
    warned = len(_by_code([answer for answer in all_answers if _word(answer) == "WARNING"]))
    unanswered = words["UNKNOWN"]
    parts = [f"READY: {'' if unanswered else 'all '}{words[WORDS['yes']]} checks are OK"]
    if not_applicable:
        parts.append(f"{not_applicable} checks are about parts that the cluster doesn't have")
    if warned:
        parts.append(counted(warned, "warning"))
    if unanswered:
        parts.append(f"{counted(unanswered, 'check has', 'checks have')} no answer, which refuses no test")
    return "; ".join(parts)


def consent(site: InventoryFile) -> str:
    """Describe the inventory's consent in one line: what it grants, or why it is missing or would be refused."""
    given = site.model.consent
    if site.simulated and given is None:
        return "not needed, the cluster is simulated"
    if given is None or not (given.destructive or site.simulated):
        return "none, so only readiness tests can run; `pveha plan INVENTORY --preset acceptance --consent` prints one"
    when = given.next_use(LiveClock().utc())
    refusal = consent_refusal(site, now=when, cluster_name=None, node_names=None, fault=None, target=None)
    if refusal is not None:
        return f"REFUSED: {refusal}"
    parts = [f"by {given.granted_by}", f"ticket {given.ticket}", f"until {given.not_after.isoformat()}"]
    if given.window:
        parts.append(str(given.window))
    parts.append(f"purpose {given.purpose}")
    parts.append(f"for {', '.join(given.faults)} on {', '.join(given.targets)}")
    if given.approval:
        parts.append("with a second signature (consent.approval)")
    return ", ".join(parts)


def warnings(site: InventoryFile) -> Iterator[str]:
    """Yield valid settings that limit what a run proves, or that apply to no test."""
    yield from unknown_tests(site)
    if size := too_large(len(site.model.nodes), len(site.model.guests)):
        yield f"the inventory has {size}; runs may be slow, and may end with “can't tell”"
    if site.model.standby is not None:  # the rest is about tests that don't apply to it
        return
    if never_crashes(site.production) and site.model.test_guests is None:
        yield f"test_guests: missing, so no node goes down while guests run. {NO_TEST_GUESTS().remedy}"
    yield from _power_warnings(site)
    if site.model.backup is not None and site.model.backup.pbs is None and not site.simulated:
        yield "backup.pbs: missing, so the backup server itself isn't checked; if you have one, add a read-only token"


def _power_warnings(site: InventoryFile) -> Iterator[str]:
    """Yield a warning for the nodes without power control, and one for each control that can't work."""
    if unswitchable := [name for name, has in controls(site.model).items() if not any(has)]:
        yield (
            f"{', '.join(unswitchable)}: no power control, so tests lose a node by isolation and cut no power; "
            "add nodes.NAME.bmc, pdu or operator"
        )
    for name, node in site.model.nodes.items():
        if node.operator is not None and site.model.simulator is not None and site.model.simulator.operator is None:
            yield (
                f"nodes.{name}.operator: the simulator plays no operator, so no one will answer; add simulator.operator"
            )
        for key, device in (("bmc", node.bmc), ("pdu", node.pdu)):
            if device is not None and (problem := device.unusable()):
                yield f"nodes.{name}.{key}.driver: {problem}"
