"""Metrics of all sites for the textfile collector of Prometheus' node exporter."""

from collections.abc import Iterable
from datetime import datetime
from pathlib import Path

from prometheus_client import CollectorRegistry, Gauge, write_to_textfile

from pytest_pveha.results.overview.site import SiteStatus
from pytest_pveha.terms.verdicts import WORST_FIRST
from pytest_pveha.terms.words import clean, word


def write_metrics(path: Path, standings: Iterable[SiteStatus], now: datetime) -> None:
    """Write all sites' gauges. The file is replaced at once, so that the collector never reads half of it.

    The gauges are timestamps and not ages, because the file may be old when it is read.

    Raises:
        OSError: the file can't be written.
    """
    registry = CollectorRegistry()

    def gauge(name: str, text: str, *labels: str) -> Gauge:
        return Gauge(f"pveha_{name}", text, ("site", "simulated", *labels), registry=registry)

    verdict = gauge("verdict", "1 for the verdict of the last destructive run, 0 for all others", "verdict")
    open_run = gauge("open_run", "1 while a destructive run has no seal: it is running, or was cut off")
    proof = gauge("last_proof_timestamp_seconds", "When the run began that gave the newest accepted proof")
    last_run = gauge("last_run_timestamp_seconds", "When the last run began, also if it broke nothing")
    recovery = gauge("recovery_seconds", "Headline figures of the last destructive run", "figure")
    regression = gauge("regression", "1 if the last destructive run was worse than its baseline, otherwise 0")
    proven = gauge("coverage_proven", "Classic tests, nodes and HA guests that are proven now")
    provable = gauge("coverage_total", "Classic tests, nodes and HA guests that the acceptance needs")
    due = gauge("due_timestamp_seconds", "When the site must be tested again")
    for status in standings:
        site = clean(status.declared.site), str(status.declared.simulated).lower()
        last = status.tested[-1] if status.tested else None
        for name in (*WORST_FIRST, "warning"):
            verdict.labels(*site, name).set(_last_verdict(status) == name)
        open_run.labels(*site).set(status.open_run is not None)
        if last is not None:
            for figure, seconds in last.recovery.items():
                recovery.labels(*site, clean(figure)).set(seconds)
        if status.proof is not None:
            proof.labels(*site).set(datetime.fromisoformat(status.proof).timestamp())
        if status.latest is not None:
            last_run.labels(*site).set(datetime.fromisoformat(status.latest.at).timestamp())
        regression.labels(*site).set(bool(status.regression))
        proven.labels(*site).set(status.proven)
        provable.labels(*site).set(status.provable)
        # a site that was never proven is due now
        if status.proof is None or status.next_due is not None:
            due.labels(*site).set((status.next_due or now).timestamp())
    write_to_textfile(str(path), registry)


def _last_verdict(status: SiteStatus) -> str | None:
    """A run that is still going has no verdict, and must raise no alert."""
    if status.open_run and status.open_run.is_cut_off:
        return status.open_run.state
    return word(status.tested[-1].verdict) if status.tested else None
