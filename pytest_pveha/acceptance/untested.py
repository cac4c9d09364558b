"""Says in plain words which failures a record doesn't cover."""

from collections.abc import Iterator, Sequence
from typing import Final

from pytest_pveha.acceptance.proving_runs import BACKUP_TRIAL
from pytest_pveha.acceptance.stored_record import Record
from pytest_pveha.logbook.kinds import Timed
from pytest_pveha.terms import words
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.fault_kinds import fault_kind
from pytest_pveha.terms.lists import abridged
from pytest_pveha.terms.pytest_ids import without_target
from pytest_pveha.terms.scenarios import PARTS
from pytest_pveha.terms.verdicts import Outcome

_COMBINED: Final = ("power-cut/second-failure", "power-cut/while-off", "quorum/pair", "quorum/lost")
"""Parts of scenarios whose kinds of fault don't say what they try."""
_UNTRIED_CABLES: Final = (
    "The cables of bonds, if there are any.\nNo trial has shown that each member carries all guests' networks alone."
)
_BEYOND_THE_CABLE_TRIAL: Final = (
    "A switch that hangs while its links stay up, and bonds that no guest uses.\n"
    "The cable trial tried each member of the guests' bonds."
)
_MOST_NAMED: Final = 8


def rows(record: Record) -> Iterator[list[str]]:
    """Yield failures that no run has proven, and for whom. Those with the same nodes or guests share a row."""
    faults_by_targets: dict[str, list[str]] = {}
    for row in record.never_proven:
        faults_by_targets.setdefault(_whom(record, row.targets), []).append(fault_kind(row.fault).title)
    for part in _COMBINED:
        was_tested = any(record.scenario_of(row.id) == part for row in record.results)
        if not was_tested and any(record.scenario_of(test.id) == part for test in record.never_tested):
            faults_by_targets.setdefault("the cluster", []).append(PARTS[part].title)
    for targets, faults in faults_by_targets.items():
        yield [words.as_sentence(", ".join(faults)), targets]
    if record.untried_cables:
        yield [_UNTRIED_CABLES, _whom(record, record.untried_cables)]
    if record.tried_cables:
        yield [_BEYOND_THE_CABLE_TRIAL, _whom(record, record.tried_cables)]
    if _has_tried_backups_on_one_node(record):
        yield ["Backups or restores that fail only on some nodes.\nThe backup trial took one node.", "the other nodes"]
    if sids := _booted_with_fewer(record):
        yield ["A boot with as many guests as HA may start at once, which may slow it down.", _whom(record, sids)]
    if not record.completeness.of(Kind.GUEST) and not record.standby:
        yield ["A VLAN that is no VNet, and that neither a guest nor test_guests.try_vlans names.", "later guests"]
    yield ["The loss of the whole cluster's power, and the start of all nodes and guests after it.", "the cluster"]


def _whom(record: Record, targets: Sequence[str]) -> str:
    if {*targets} == {*record.nodes}:
        return "any node"
    if {*targets} == {guest.id for guest in record.completeness.of(Kind.GUEST)}:
        return "any HA guest"
    return abridged(targets, _MOST_NAMED)


def _has_tried_backups_on_one_node(record: Record) -> bool:
    """A run's backup trial takes one node for all. Only an update repeats it on each node."""
    passed = {row.id for row in record.results if row.verdict is Outcome.ACCEPTED and not row.stale}
    on_each_node = {f"{without_target(BACKUP_TRIAL)}[{node}]" for node in record.nodes}
    return BACKUP_TRIAL in passed and len(record.nodes) > 1 and not on_each_node <= passed


def _booted_with_fewer(record: Record) -> list[str]:
    """Return the guests that were timed in a small group. Without test guests, a restart may have been a failover."""
    sids = []
    for guest in record.forecasts:
        is_timed_by_us = guest.boot is not None and (guest.boot.by != Timed.RESTART or record.test_guests)
        if guest.outlook.ha and guest.booted_with_fewer and is_timed_by_us:
            sids.append(guest.sid)
    return sids
