"""The coverage map: which fault each node and guest was proven to survive, in which role, and how long ago.

This run's proofs come from its own tests. Proofs of earlier runs, and the cells that can be proven, come from the line
``history`` that the run writes at its beginning. So the journal alone gives the map.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from pytest_pveha.judge.records import FaultRecord, RunFacts, TestFacts, mapping
from pytest_pveha.judge.stored_tests import JudgedTest
from pytest_pveha.judge.stored_verdict import CoverageCell, CoverageMap, UncountedRun
from pytest_pveha.judge.watched_update import reboots
from pytest_pveha.logbook.kinds import EarlierProof, HistoryLine
from pytest_pveha.logbook.shape import Shape, model
from pytest_pveha.terms.durations import elapsed
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.updates import CLEAN
from pytest_pveha.terms.verdicts import WORST_FIRST, worst

_SOME_DAY: Final = "2026-01-01T00:00:00Z"


@dataclass(frozen=True, slots=True, order=True)
class Cell(Shape):
    """A cell of the map. An empty role stands for any role."""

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
    """The test's id without its parameters; empty in journals of earlier versions."""

    def as_earlier(self) -> EarlierProof:
        """Return the proof's row in a ``history`` line."""
        cell = self.cell
        return EarlierProof(cell.fault, cell.role, cell.subject, self.at, self.run, self.test)


def coverage(tests: Sequence[JudgedTest], facts: RunFacts) -> CoverageMap:
    """Return the coverage map after this run: each cell with its newest proof, and with this run's worst verdict.

    A cell is one kind of fault on one node or guest.
    """
    history = facts.history or HistoryLine()
    provable = _provable_cells(history, facts)
    all_proofs = [*earlier_proofs(facts), *proofs(tests, facts)]
    # the map also keeps what was proven, but is no longer among the provable cells
    proven_besides = {proof.cell for proof in all_proofs if not _is_listed(proof.cell, provable)}
    tried = [(cell, test.verdict) for cell, test in _tried(tests, facts) if test.verdict in WORST_FIRST]

    cells = []
    for cell in sorted(provable | proven_besides):
        fitting_proofs = [proof for proof in all_proofs if _fits(proof.cell, cell)]
        newest = max(fitting_proofs, key=lambda proof: proof.at, default=None)
        verdicts = [verdict for tried_cell, verdict in tried if _fits(tried_cell, cell)]
        row = CoverageCell(cell.fault, cell.role, cell.subject, here=worst(verdicts) if verdicts else None)
        if newest is not None:
            row = replace(row, proven=newest.at, run=newest.run, age=_age(newest.at, facts.finished or ""))
        cells.append(row)
    uncounted = [UncountedRun(row.run, row.reason) for row in history.earlier.uncounted]
    return CoverageMap(sum(row.proven is not None for row in cells), len(cells), cells, uncounted)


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
    """Return the role as the map has it: ``other`` for ``other-2`` and ``others-2``, ``crm-master`` if it is in it."""
    if role.startswith("crm-master"):
        return "crm-master"
    return "other" if role.startswith("other") else ""


def _provable_cells(history: HistoryLine, facts: RunFacts) -> set[Cell]:
    """Return the cells that can be proven: for the subjects that the run named, and for each node or HA guest found.

    A cell is a kind of fault, a role and a subject. A row of ``history.wanted`` says in ``of`` whether its fault is
    for all nodes or all guests.
    """
    site = facts.found or {}
    found_on_site = {"nodes": mapping(site.get("nodes")), "guests": mapping(site.get("services"))}
    cells = set()
    for row in history.wanted:
        for subject in {*row.subjects, *found_on_site.get(row.of, ())}:
            cells.add(Cell(row.fault, row.role, subject))
    # a cell for any role is redundant beside one for a particular role
    redundant = {Cell(cell.fault, "", cell.subject) for cell in cells if cell.role}
    return cells - redundant


def _fits(proof: Cell, cell: Cell) -> bool:
    """Return whether a proof of the one cell counts for the other."""
    return proof == cell or (not cell.role and (proof.fault, proof.subject) == (cell.fault, cell.subject))


def _is_listed(cell: Cell, wanted: Iterable[Cell]) -> bool:
    return any(_fits(cell, other) for other in wanted)


def earlier_proofs(facts: RunFacts) -> list[Proof]:
    """Return the proofs of earlier runs. One without its moment or its run doesn't count."""
    history = facts.history or HistoryLine()
    valid = []
    for row in history.earlier.proofs:
        has_valid_time = _age(row.at, _SOME_DAY) is not None  # this only checks that ``at`` can be parsed
        if row.fault and row.subject and row.run and has_valid_time:
            valid.append(Proof(Cell(row.fault, row.role, row.subject), row.at, row.run, row.test or ""))
    return valid


def _age(at: str, now: str) -> float | None:
    """Return the seconds from ``at`` to ``now``; None if one of them is no time with a zone."""
    seconds = elapsed(at, now)
    return None if seconds is None else max(0.0, seconds)
