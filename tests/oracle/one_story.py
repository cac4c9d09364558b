"""A run's terminal, verdict and exit code tell the same story. Source: docs/reference/verdicts.md."""

import re
from collections.abc import Iterator

from tests.oracle.records import DIRTY, KILLED, Command, Run
from tests.oracle.violation import Violation

_SAYS_DIRTY = re.compile(r"the cluster is DIRTY|THE CLUSTER IS DIRTY")
_LAST_LINE = re.compile(r"^verdict: ([A-Z]+(?: PROVEN)?)\b", re.MULTILINE)
_ONLY_FOR = {0: "accepted", 9: "accepted", 10: "accepted", DIRTY: "dirty"}
"""An exit code → the only verdict that may have it."""
_OF_OPEN_RECORDS = {1: ("rejected",), 6: ("not proven", "inconclusive", "invalid")}


def check(command: Command) -> Iterator[Violation]:
    if command.run and command.run.verdict and command.exit_code != KILLED:
        for text in _disagreements(command, command.run):
            yield Violation("two-stories", text)


def _disagreements(command: Command, run: Run) -> Iterator[str]:
    verdict = run.verdict["verdict"].partition(" (")[0]
    code = command.exit_code
    # If an accepted run leaves its record open, terminal and exit code are the record's; see pages.py.
    speaks_of_record = verdict == "accepted" and code in _OF_OPEN_RECORDS and "= acceptance record =" in command.output
    for printed in _LAST_LINE.findall(command.output)[-1:]:
        if printed.lower() not in (_OF_OPEN_RECORDS[code] if speaks_of_record else (verdict,)):
            yield f"The terminal says {printed}, and the verdict is {verdict}."
    if verdict != "dirty" and _SAYS_DIRTY.search(" ".join(command.output.split())):
        yield f"The terminal says that the site is dirty, and the verdict is {verdict}."
    if not _LAST_LINE.search(command.output):  # a run whose record is incomplete has its own exit codes
        return
    if _ONLY_FOR.get(code, verdict) != verdict or (verdict == "dirty" and code != DIRTY):
        yield f"The exit code is {code}, and the verdict is {verdict}."
    if verdict == "accepted":
        yield from _against_acceptance(command, run)


def _against_acceptance(command: Command, run: Run) -> Iterator[str]:
    if command.must_heal:
        yield "The run is accepted, and no other can begin before `pveha heal`."
    if run.faults and not run.verdict["left"]["compared"]:
        yield "The run is accepted, and hasn't compared the site at its end."
    warned_of = set()
    for test in run.results:
        warned_of.update(finding["details"] for finding in test["findings"])
    for difference in run.verdict["left"]["differences"]:
        if difference not in warned_of:
            yield f"The run is accepted without a word about this difference: {difference}."
