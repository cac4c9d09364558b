"""``pveha heal``: undo the faults that a killed run left, and seal the tests that it had finished."""

import argparse
import contextlib
import signal
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError
from pytest_pveha.cli.output import complain, say
lazy from pytest_pveha.acceptance.overview import list_site
lazy from pytest_pveha.run.after_crash import CrashedRuns
lazy from pytest_pveha.staging.healing.heal_all import heal_site

HEALED = 0
CANT_TELL = 6
NOT_HEALED = 7


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "heal",
        help="heal what a killed run left broken",
        description="Undoes every fault that earlier runs left on this cluster, then waits until the cluster is as it "
        "was found. After a crash or a full disk, it also judges and seals the finished tests, and prints the command "
        "for the rest. It can be repeated. Exit code 0: healed, or nothing to heal; 6: the cluster, or a VM that we "
        "have restarted, does not respond; 7: not healed.",
    )
    site = parser.add_mutually_exclusive_group(required=True)
    site.add_argument("site", metavar="INVENTORY", type=Path, nargs="?", help="the cluster to heal")
    site.add_argument("--inventory", metavar="INVENTORY", type=Path, help="the same, as pytest has it")
    parser.add_argument(
        "--accept",
        action="store_true",
        help=(
            "undo every fault, and accept the remaining differences from the original cluster: for changes that were "
            "made in the meantime and should stay. It also seals a crashed run whose signing key is lost"
        ),
    )
    parser.add_argument(
        "--release", action="store_true", help="bring production back to a node that `pveha update` couldn't prove"
    )
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Heal the site; return the exit code."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # closing the terminal mustn't leave a half-healed site
    last = ""

    def tell(line: str) -> None:
        nonlocal last
        if line != last:  # a wait of minutes reports the same line every few seconds
            with contextlib.suppress(OSError):  # healing goes on if the output's reader is gone
                say(line)
        last = line

    # it judges and seals what crashed runs had finished
    crashed = CrashedRuns("pveha heal", tell, list_site=list_site, unsigned=options.accept, accept=options.accept)
    try:
        healed = heal_site(
            options.site or options.inventory,
            by="pveha heal",
            tell=tell,
            accept=options.accept,
            release=options.release,
            evidence=crashed,
            doubt=crashed.doubts.append,
        )
    except EvidenceError as error:
        complain(str(error))
        return NOT_HEALED
    if crashed.doubts:
        silent = ", ".join(sorted({warning.subject for warning in crashed.doubts}))
        complain(f"all is undone, but we haven't heard {silent} since our restart. Look at the console now.")
        return CANT_TELL
    healed = max(healed, len(crashed.sealed))  # a run may have needed only its seal
    say(f"healed: {healed} run{'s' if healed > 1 else ''}" if healed else "nothing to heal")
    return HEALED
