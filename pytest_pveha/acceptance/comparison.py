"""Compares a record with the last accepted one from before the update: the signed time, its terms, and the figures."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from pytest_pveha.acceptance.changes import differences
from pytest_pveha.acceptance.model import Status
from pytest_pveha.acceptance.owners_answer import signed_times
from pytest_pveha.acceptance.regressions import REGRESSION, newest_figures, regressions
from pytest_pveha.acceptance.stored_record import Record, RecordComparison, SignedTimes
from pytest_pveha.acceptance.what_counts import Evidence
from pytest_pveha.judge.stored_come_back import TimeTerm
from pytest_pveha.results.comparison.changes import updates
from pytest_pveha.results.comparison.yardstick import Compared, rows
from pytest_pveha.results.history.samples import FENCING, NODE_BOOT, START_BY_HA
from pytest_pveha.results.report import comparison_text
from pytest_pveha.terms import ha_timers, words
from pytest_pveha.terms.come_back import Term
from pytest_pveha.terms.completeness import Kind
from pytest_pveha.terms.durations import length
from pytest_pveha.terms.lists import listed

TO_DO: Final = (
    "Undo the cause. If the job then doesn't measure again, repeat the run without `--if-due`. "
    "Or accept these figures with `{command}`."
)

_TERMS: Final[Mapping[str, str]] = {
    Term.FAILOVER: "the failover",
    Term.LOCK: "the wait for a node's lock",
    Term.QUEUE: "the start tasks",
    Term.MOUNT: "the mounts",
    Term.BOOT: "the boot",
    Term.OTHER_BOOTS: "the other guests' boots",
    Term.RESUME: "the wait for other guests' services",
    Term.FAILBACK: "the failback",
}
_NOTICEABLE: Final = ha_timers.ROUND
"""The seconds by which a term must have grown to be named."""

_OF_HA: Final = ("pve-ha-manager", "corosync", "pve-cluster")
_OF_GUESTS: Final = ("qemu-server", "pve-qemu-kvm", "pve-container", "lxc-pve", "kernel")
_SUSPECTS: Final[Mapping[str, Sequence[str]]] = {FENCING: _OF_HA, START_BY_HA: _OF_HA, NODE_BOOT: ("kernel",)}
"""The parts whose updates are named first, because an update has dozens. Other figures have ``_OF_GUESTS``."""


def comparison(status: Status) -> RecordComparison | None:
    """Return None if there is no such record, and no figure is or was worse."""
    site = status.evidence
    before = _signed_before(status)
    figures = []
    for compared in newest_figures(status):
        if compared.state == "worse" or (before and compared.now.run.folder > before.last_run):
            figures.append(compared)
        elif before:
            figures.append(Compared("missing", compared.now))
    if not (before or figures or status.accepted_figures):
        return None
    worse = [compared for compared in figures if compared.state == "worse"]
    lead = _lead(status, before) if before else ""
    return RecordComparison(before, lead, rows(figures), _changes(site, worse), status.accepted_figures)


def _signed_before(status: Status) -> SignedTimes | None:
    """Return the times to compare with. Until something happens, they are those of the newest record's comparison."""
    earlier = status.earlier
    if earlier is None:
        return None
    site = status.evidence
    has_run = any(run.has_disturbed and run.folder > earlier.last_run for run in site.runs)
    has_happened = has_run or updates(earlier.software, site.versions.by_part())
    return earlier.signed if has_happened and earlier.signed else earlier.before


def seconds_by_term(terms: Iterable[TimeTerm]) -> dict[str, float]:
    """Return the terms' seconds by name, whichever guest they belong to."""
    seconds: dict[str, float] = {}
    for term in terms:
        seconds[term.name] = seconds.get(term.name, 0.0) + term.seconds
    return seconds


def _lead(status: Status, before: SignedTimes) -> str:
    """Return the times of the slowest guest whose time has grown, or else of the slowest, and its grown terms."""
    site = status.evidence
    last_run = next((run for run in site.runs if run.folder == before.last_run), None)
    now = signed_times(status)
    then = {sid: sum(terms.values()) for sid, terms in before.terms.items() if sid in now}
    sids = [sid for sid in then if last_run is None or not site.is_another_guest(sid, last_run)]
    if not sids:
        return ""
    sid = max(sids, key=lambda sid: (now[sid] - then[sid] >= _NOTICEABLE, now[sid], sid))
    when = "before the update" if updates(before.software, site.versions.by_part()) else "before"
    times = f"If a node fails, {sid} is back within {length(now[sid])}; {when}, {length(then[sid])}."
    terms = seconds_by_term(site.answers[sid].forecast.terms)
    growth = {name: seconds - before.terms[sid].get(name, 0.0) for name, seconds in terms.items()}
    largest_first = sorted(growth, key=lambda name: -growth[name])
    grown = [f"{length(growth[name])} more for {_TERMS[name]}" for name in largest_first if growth[name] >= _NOTICEABLE]
    lead = words.joined(times, f"That is {listed(grown)}." if grown else "")
    return words.named(lead, _names(status), with_ids=False)


def _changes(site: Evidence, worse: Sequence[Compared]) -> list[str]:
    """Return what has changed from the oldest usual measurement of these figures to the newest worse one."""
    if not worse:
        return []
    runs = {run.folder: run for run in site.runs}
    old = runs[min(compared.before.run.folder for compared in worse if compared.before)]
    new = runs[max(compared.now.run.folder for compared in worse)]
    suspects = _SUSPECTS.get(rows(worse)[0].of, _OF_GUESTS)
    updated = updates(old.entry.software, new.entry.software)
    updated.sort(key=lambda line: line.partition(":")[0] not in suspects)
    return [*updated, *differences(old.state, new.state)]


def _names(status: Status) -> dict[str, str]:
    return {guest.id: guest.name for guest in status.of(Kind.GUEST)} | status.evidence.inventory.model.names


# --- in words


def what_is_worse(status: Status) -> str:
    """Return the record's sentences about the worse figures; empty if there are none."""
    compared = comparison(status) if regressions(status) else None
    return words.clean(words.named(_sentences(compared), _names(status), with_ids=False)) if compared else ""


def _sentences(compared: RecordComparison) -> str:
    figures = f"Worse than before: {comparison_text.in_short(compared.worse)}."
    return words.joined(compared.lead, figures, words.sentence(comparison_text.what_changed(compared.changes)))


def about_worse_figures(record: Record) -> Iterator[str]:
    """Yield what page one says about worse figures, also if the signer has just accepted them."""
    compared = record.comparison
    if compared is None:
        return
    if compared.worse:
        yield words.joined(_sentences(compared), f"The signer can accept that with “--accept {REGRESSION}”.")
    for decision in compared.accepted[-1:]:
        if compared.before is None or decision.last_run > compared.before.last_run:
            yield f"Accepted on {decision.given}, although worse than before: {decision.figures}."


def table_rows(record: Record) -> Iterator[list[str]]:
    """Yield a label and a text for each part of the comparison."""
    compared = record.comparison
    if compared is None:
        return
    figures = compared.figures
    lines = {
        "Compared with": [f"the record {compared.before.folder}", compared.lead] if compared.before else [],
        "Worse": [*map(comparison_text.row_in_words, compared.worse), *compared.changes],
        "May be worse": [comparison_text.row_in_words(row) for row in figures if row.state == "watch"],
        "No worse": [", ".join(comparison_text.name_of(row) for row in figures if row.state in ("same", "better"))],
        "Not compared": [", ".join(map(comparison_text.name_of, comparison_text.not_compared(figures)))],
    }
    names = {guest.id: guest.name for guest in record.completeness.of(Kind.GUEST)}
    for label, texts in lines.items():
        if any(texts):
            yield [label, words.named("\n".join(filter(None, texts)), names, with_ids=False)]
