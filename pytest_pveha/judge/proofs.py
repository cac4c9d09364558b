"""Which fault an accepted test has shown on which node or guest, and in which role."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_pveha.judge.records import FaultRecord, RunFacts, TestFacts, mapping
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.watched_update import reboots
from pytest_pveha.logbook.json_models import Shape, model
from pytest_pveha.logbook.kinds import EarlierProof
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.updates import CLEAN


@dataclass(frozen=True, slots=True, order=True)
class Cell(Shape):
    """A kind of fault on a node or guest. An empty role stands for any role."""

    fault: str = ""
    role: str = ""
    subject: str = ""


@model
class Proof(Shape):
    """When a cell was proven (UTC), in which run, and by which test."""

    cell: Cell = field(default_factory=Cell)
    at: str = ""
    run: str = ""
    test: str = ""
    """The test's id without its parameters."""

    def as_earlier(self) -> EarlierProof:
        """Return the proof's row in a ``history`` line."""
        cell = self.cell
        return EarlierProof(cell.fault, cell.role, cell.subject, self.at, self.run, self.test)


def proofs(tests: Sequence[JudgedTest], facts: RunFacts) -> list[Proof]:
    """Return what the accepted tests of this run prove."""
    run = facts.opened.run
    at = facts.finished or ""
    cells = {(cell, without_target(test.id)) for cell, test in _tried(tests, facts) if test.verdict == "accepted"}
    return [Proof(cell, at, run, test) for cell, test in sorted(cells)]


def _tried(tests: Sequence[JudgedTest], facts: RunFacts) -> list[tuple[Cell, JudgedTest]]:
    """Return each test with each cell that it tried: by an injected fault, or by a clean reboot during an update."""
    tried = []
    for test in tests:
        record = facts.tests.get(test.id)
        if record is None:
            continue
        for reboot in reboots(record):
            if reboot.shutdown == CLEAN:
                tried.append((Cell("clean-reboot", reboot.role, reboot.node), test))
        for fault in record.faults:
            if fault.was_injected and not fault.trial:
                tried += [(cell, test) for cell in _cells(record, fault)]
    return tried


def _cells(test: TestFacts, fault: FaultRecord) -> Iterator[Cell]:
    for subject in fault.of:
        role = next((role for role, nodes in test.roles.items() if subject in nodes.split(", ")), "")
        yield Cell(fault.proves, plain_role(role), subject)


def plain_role(role: str) -> str:
    """Return the role as a cell has it: ``other`` for ``other-2`` and ``others-2``, ``crm-master`` if it is in it."""
    if role.startswith("crm-master"):
        return "crm-master"
    return "other" if role.startswith("other") else ""


def provable(facts: RunFacts) -> dict[str, tuple[str, ...]]:
    """Return each kind of fault that the site's tests can inject, with the nodes, guests or others that it can hit."""
    site = facts.found or {}
    found = {"nodes": mapping(site.get("nodes")), "guests": mapping(site.get("services"))}
    subjects: dict[str, set[str]] = {}
    for row in facts.history.wanted if facts.history else ():
        subjects.setdefault(row.fault, set()).update(row.subjects, found.get(row.of, ()))
    return {fault: tuple(sorted(names)) for fault, names in subjects.items()}
