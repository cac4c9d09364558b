"""``pveha init``: describe a site in a new inventory, or show what has changed on it since."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import UsageError
from pytest_pveha.cli.site_options import BMC, TOKEN, ssh_jump
lazy from pytest_pveha.cli.init_new import write_inventory
lazy from pytest_pveha.cli.init_update import update


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "init",
        help="write a cluster's inventory, or show what has changed there",
        description=(
            "Reads a cluster through its API and its nodes, writes its inventory, and overwrites no file. Without an "
            "API token it prints the commands that make one. Guesses are marked `guess:`, and what no machine knows is "
            "asked for or marked `missing:`. With --update it compares the cluster with the inventory that it wrote. "
            "Exit code 0: written, or nothing has changed; 1: the cluster has changed, and nothing was written; "
            "6: the cluster does not answer."
        ),
    )
    parser.add_argument("site", metavar="URL", help="the API of any node, like https://pve1.example:8006")
    parser.add_argument("--output", metavar="FILE", type=Path, help="the new inventory; default: CLUSTER.yml")
    parser.add_argument("--token-id", metavar="ID", help="the API token, like pveha@pve!run, which is the default")
    parser.add_argument("--token-file", metavar="FILE", type=Path, help=f"its secret; default: the variable {TOKEN}")
    parser.add_argument(
        "--fingerprint", metavar="SHA256", help="that node's certificate, as `pvenode cert info` shows it"
    )
    parser.add_argument("--ca-file", metavar="FILE", type=Path, help="instead: a copy of /etc/pve/pve-root-ca.pem")
    parser.add_argument(
        "--ssh-user", metavar="NAME", default="root", help="who logs in to the nodes; any user but root needs sudo"
    )
    parser.add_argument("--ssh-key", metavar="FILE", type=Path, help="that user's key; default: the agent's")
    parser.add_argument("--ssh-port", metavar="PORT", type=_port, help="the nodes' SSH port; default: 22")
    parser.add_argument(
        "--known-hosts", metavar="FILE", type=Path, help="the confirmed SSH host keys; default: ~/.ssh/known_hosts"
    )
    parser.add_argument(
        "--ssh-jump",
        metavar="USER@HOST",
        type=ssh_jump,
        help="a jump host whose key is in that file; may end with :PORT",
    )
    parser.add_argument("--bmc-user", metavar="NAME", help="the user of the nodes' BMCs")
    parser.add_argument(
        "--bmc-password-file", metavar="FILE", type=Path, help=f"the password; default: the variable {BMC}"
    )
    parser.add_argument(
        "--forwards", metavar="FILE", type=Path, help="how ports of a cluster behind a forwarder are reached"
    )
    parser.add_argument("--no-questions", action="store_true", help="ask nothing, and mark what is missing")
    parser.add_argument("--list-guests", action="store_true", help="also list each HA guest, with guessed probes")
    parser.add_argument("--update", action="store_true", help="compare the cluster with this inventory instead of URL")
    parser.add_argument("--write", action="store_true", help="with --update: also bring the inventory up to date")
    parser.set_defaults(run=run)


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**16:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port; expected a number from 1 to 65535")
    return int(text)


def run(options: argparse.Namespace) -> int:
    """Read the cluster and write its inventory; with ``--update``, compare it with an existing one instead."""
    if options.known_hosts and not options.known_hosts.expanduser().is_file():
        raise UsageError(f"--known-hosts {options.known_hosts}: there is no such file")
    if options.update:
        return update(Path(options.site), options)
    if options.write:
        raise UsageError("--write needs --update; a new inventory is written without it")
    write_inventory(options)
    return 0
