"""What the earlier runs of a site proved, and how long their tests took."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import reduce
from pathlib import Path
from typing import Any

from pytest_pveha.judge.proofs import Proof
from pytest_pveha.judge.recovery_times import updated
from pytest_pveha.logbook.kinds import RecoveryTimes
from pytest_pveha.results.history.agenda import Agenda
from pytest_pveha.results.history.entry import HistoryEntry, PastRun
from pytest_pveha.results.history.runs import Tell, read_runs
from pytest_pveha.terms.finding import Finding
from pytest_pveha.terms.found_guests import Found, found_from_json
from pytest_pveha.terms.replaced_guests import is_replaced


@dataclass(frozen=True, slots=True)
class History:
    """What the earlier runs of a site proved."""

    runs: tuple[PastRun, ...] = ()
    """Oldest first."""
    proofs: tuple[Proof, ...] = ()
    """The newest proof of each cell by each test."""
    seconds: Mapping[str, float] = field(default_factory=dict)
    """Test → seconds of the site's time that it took when it was last accepted."""
    accepted: Mapping[str, str] = field(default_factory=dict)
    """Test → the end of the last run that accepted it (UTC)."""
    uncounted: tuple[tuple[str, str], ...] = ()
    """Folders that don't count, each with the reason."""
    entries: tuple[HistoryEntry, ...] = ()
    """Everything that is known of the sealed runs, oldest first."""
    killed: tuple[HistoryEntry, ...] = ()
    """The same of killed runs. Their finished tests count, but they have no verdict or report."""
    tried: Mapping[str, str] = field(default_factory=dict)
    """Test → the end of the last run in which it had its turn (UTC)."""
    times: RecoveryTimes = field(default_factory=RecoveryTimes)
    """The newest failovers, and each guest's newest boot."""
    identities: Mapping[str, str] = field(default_factory=dict)
    """Guest → its identity when a run last recorded one."""
    failed: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Test → the findings of its last failure, unless it was accepted since."""
    agenda: Agenda = field(default_factory=Agenda)
    """What still counts of all this, and what should run next. Only a pytest session has one."""

    def with_agenda(self, agenda: Agenda, corrected: Iterable[HistoryEntry]) -> History:
        """Return the history with this agenda, and with the ``corrected`` entries in place of those of their runs."""
        replacing = {entry.folder: entry for entry in corrected}
        if not replacing:
            return replace(self, agenda=agenda)
        entries = [replacing.get(entry.folder, entry) for entry in self.oldest_first]
        return replace(_summed(entries, self.uncounted, {}), agenda=agenda)

    def about(self, identities: Mapping[str, str]) -> History:
        """Return the history without the proofs and boots of guests whose numbers now belong to others."""
        former = _replaced(self.identities, identities)
        if not former:
            return self
        return replace(_summed(self.oldest_first, self.uncounted, identities), agenda=self.agenda.without(former))

    @property
    def oldest_first(self) -> list[HistoryEntry]:
        """All runs, also the killed ones."""
        return sorted((*self.entries, *self.killed), key=lambda run: run.folder)

    @property
    def ended(self) -> float:
        """When the last run ended (epoch seconds); 0: there was none."""
        return max((datetime.fromisoformat(run.at).timestamp() for run in self.runs), default=0.0)

    def guests(self, *, when_tested: bool = False) -> Found | None:
        """Return the guests that the last run found; None if none looked for them.

        Args:
            when_tested: prefer the last run with a fault, so that a nightly readiness run doesn't hide changes.
        """
        entries = [entry for entry in self.entries if entry.guests is not None]
        if when_tested:
            entries = [entry for entry in entries if entry.targets] or entries
        return found_from_json(entries[-1].guests) if entries else None

    def to_json(self) -> dict[str, Any]:
        """Return the data of the journal's line: the newest run, and those with the newest proofs."""
        named = {proof.run for proof in self.proofs} | {run.run for run in self.runs[-1:]}
        return {
            "runs": [run.to_json() for run in self.runs if run.run in named],
            "proofs": [proof.as_earlier().to_json() for proof in self.proofs],
            "uncounted": [{"run": run, "reason": reason} for run, reason in self.uncounted],
        }


def history(reports: Path, site: str, cluster: str, *, simulated: bool, tell: Tell = lambda done, of: None) -> History:
    """Return what the runs in ``reports/SITE`` proved. Changed folders, and those of other sites, don't count.

    Args:
        tell: is called with the number of folders read so far, and the number to read.
    """
    known = read_runs(reports / site, tell)
    uncounted = list(known.uncounted)
    entries: list[HistoryEntry] = []
    for entry in (*known.entries, *known.killed):
        if reason := _another(entry, site, cluster, simulated=simulated):
            uncounted.append((entry.folder, reason))
        else:
            entries.append(entry)
    return _summed(entries, uncounted, {})


def _summed(
    entries: Sequence[HistoryEntry], uncounted: Iterable[tuple[str, str]], present: Mapping[str, str]
) -> History:
    """Return the history of these runs, in which newer results replace older ones.

    ``present`` has the guests' present identities, so that earlier guests with their VMIDs don't count.
    """
    entries = without_former_guests(entries, present)
    newest_proofs: dict[object, Proof] = {}
    seconds: dict[str, float] = {}
    last_accepted_at: dict[str, str] = {}
    last_tried_at: dict[str, str] = {}
    identities: dict[str, str] = {}
    open_failures: dict[str, tuple[Finding, ...]] = {}
    for entry in entries:
        open_failures = {test: findings for test, findings in open_failures.items() if test not in entry.accepted}
        open_failures |= entry.failed
        identities |= entry.identities
        newest_proofs.update({(proof.cell, proof.test): proof for proof in entry.proofs})
        seconds |= entry.seconds
        last_accepted_at |= dict.fromkeys(entry.accepted, entry.past.at)
        last_tried_at |= dict.fromkeys(entry.tried, entry.past.at)
    return History(
        runs=tuple(entry.past for entry in entries),
        proofs=tuple(newest_proofs[cell] for cell in sorted(newest_proofs, key=str)),
        seconds=seconds,
        accepted=last_accepted_at,
        uncounted=tuple(sorted(uncounted)),
        entries=tuple(entry for entry in entries if entry.sealed),
        killed=tuple(entry for entry in entries if not entry.sealed),
        tried=last_tried_at,
        times=reduce(updated, (entry.times for entry in entries), RecoveryTimes()),
        identities=identities,
        failed=open_failures,
    )


def without_former_guests(entries: Sequence[HistoryEntry], present: Mapping[str, str]) -> list[HistoryEntry]:
    """Return the entries, oldest first, without the proofs and boots of guests whose VMID was reused since.

    An identity tells a guest from others that have had its VMID, and ``present`` has today's. We go from the newest run
    to the oldest, so a VMID whose identity changes is dropped from all runs before that.
    """
    kept = []
    later_identities = dict(present)
    reused_ids = set[str]()
    for entry in sorted(entries, key=lambda entry: entry.folder, reverse=True):
        reused_ids |= _replaced(entry.identities, later_identities)
        later_identities |= entry.identities
        kept.append(entry.without(reused_ids) if reused_ids else entry)
    return kept[::-1]


def _replaced(before: Mapping[str, str], now: Mapping[str, str]) -> set[str]:
    return {sid for sid in before.keys() & now.keys() if is_replaced(before[sid], now[sid])}


def _another(entry: HistoryEntry, site: str, cluster: str, *, simulated: bool) -> str:
    """Return why the run says nothing about this site; empty if it does."""
    if (entry.site, entry.cluster) != (site, cluster):
        return "a run of another site, or of a cluster with another name"
    if entry.simulated is not simulated:
        this, other = ("simulated", "real") if simulated else ("real", "simulated")
        return f"the run was on a {other} cluster, and this one is {this}"
    return ""
