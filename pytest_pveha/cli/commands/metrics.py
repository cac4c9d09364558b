"""``pveha metrics``: write the state of all sites for Prometheus."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.sites import UNUSABLE, add_sites, load_sites
lazy from pytest_pveha.acceptance.overview import standing
lazy from pytest_pveha.base.clock import LiveClock
lazy from pytest_pveha.terms.packages import extra_advice


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "metrics",
        help="write the state of all clusters for Prometheus",
        description="Writes verdict, last proof, recovery times, coverage and due date of each cluster into a file for "
        "the textfile collector of Prometheus' node exporter. Reads run folders and connects to nothing. Needs "
        "the extra 'metrics' (prometheus-client). Exit code 4: an inventory or the file can't be used.",
    )
    add_sites(parser)
    parser.add_argument(
        "--output", metavar="FILE", type=Path, required=True, help="a file in the collector's folder, as pveha.prom"
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the status of each site into a file for Prometheus' textfile collector. Return the exit code."""
    try:
        from pytest_pveha.results.overview.metrics import write_metrics
    except ModuleNotFoundError:
        raise UsageError(f"prometheus-client is missing. {extra_advice('metrics')}") from None
    if options.output.suffix != ".prom":
        raise UsageError(f"--output {options.output}: the collector only reads files that end in .prom")
    sites, all_loaded = load_sites(options.sites)
    now = LiveClock().utc()
    standings = [standing(options.reports, site, now) for site in sites]
    try:
        write_metrics(options.output, standings, now)
    except OSError as error:
        raise UsageError(f"--output {options.output}: {error.strerror}") from None
    return 0 if all_loaded else UNUSABLE
