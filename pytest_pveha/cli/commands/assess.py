"""``pveha assess``: what is wrong with a cluster's HA, and what happens if a part of it fails. It only reads."""

import argparse
import json
import os
import re
import shutil
import sys
from contextlib import AbstractContextManager, closing, redirect_stdout
from pathlib import Path

from pytest_pveha.base.clock import Clock, LiveClock
from pytest_pveha.base.errors import PvehaError, UsageError, printable
from pytest_pveha.cli.output import complain, say, write_file
from pytest_pveha.cli.questions import confirm
from pytest_pveha.cli.site_options import TOKEN, api_endpoint, ssh_jump
lazy from pytest_pveha.base import extensions
lazy from pytest_pveha.cli.assess import page, text
lazy from pytest_pveha.cli.assess.assessment import Assessment, assess_cluster, assess_inventory
lazy from pytest_pveha.cli.assess.ways_in import WayIn, as_root, by_token
lazy from pytest_pveha.cli.describe.node_addresses import CONTACT
lazy from pytest_pveha.handles.wire.first_contact import certificate
lazy from pytest_pveha.handles.wire.piped_shell import LocalMachine, RootAccess, own_ssh
lazy from pytest_pveha.handles.wire.tls import Trust
lazy from pytest_pveha.inventory import load
lazy from pytest_pveha.inventory.secrets import SecretRef
lazy from pytest_pveha.run.planning.token_roles import under_policy

EXITS = {"ok": 0, "warning": 0, "fail": 1, "unknown": 6}
PLUGIN_EXITS = {"ok": 0, "warning": 1, "fail": 2, "unknown": 3}
"""The exit codes of a monitoring plugin (Monitoring Plugins Development Guidelines, "Plugin Return Codes")."""
TOKEN_ID = "pveha@pve!assess"

_LOGIN = re.compile(
    r"(?:ssh://)?(?:(?P<user>\w[\w.@-]*)@)?(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<host>\w[\w.-]*))(?::(?P<port>[0-9]{1,5}))?"
)
_OPTIONS = {
    "SSH": ("ssh_key", "ssh_config", "ssh_jump"),
    "the API": ("token_id", "token_file", "fingerprint", "ca_file"),
    "an inventory": ("reports",),
}
"""The options that belong to only one kind of target."""
_PATIENCE = 10.0
"""Seconds between two lines of progress in a log."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "assess",
        help="read a cluster, and say what is wrong and what a failure would do",
        description=(
            "Runs the readiness checks and forecasts each single failure. It needs no inventory, writes nothing on the "
            "cluster, takes no lock and logs in to no BMC. Exit code 0: no failure; 1: a failure; 4: the target or a "
            "file can't be used; 6: the cluster doesn't answer, or not to everything."
        ),
    )
    parser.add_argument(
        "target",
        metavar="TARGET",
        nargs="?",
        help="[USER@]NODE[:PORT] for SSH, https://NODE:8006 for the API, or an inventory; default: this node",
    )
    parser.add_argument("--html", metavar="FILE", type=Path, help="also write the page, with a drawing of the cluster")
    form = parser.add_mutually_exclusive_group()
    form.add_argument("--json", action="store_true", help="print the result as JSON")
    form.add_argument(
        "--monitoring",
        action="store_true",
        help="print one line, and exit as a Nagios plugin: 0 OK, 1 warning, 2 critical, 3 unknown",
    )
    parser.add_argument("--strict", action="store_true", help="exit with 1 for warnings too")
    parser.add_argument("--quiet", action="store_true", help="for cron: print nothing if the exit code is 0")
    parser.add_argument("--ssh-key", metavar="FILE", type=Path, help="the private key; default: what ssh uses")
    parser.add_argument("--ssh-config", metavar="FILE", type=Path, help="read this instead of ~/.ssh/config")
    parser.add_argument("--ssh-jump", metavar="USER@HOST", type=ssh_jump, help="a jump host; may end with :PORT")
    parser.add_argument("--token-id", metavar="ID", help=f"a token with the role PVEAuditor; default: {TOKEN_ID}")
    parser.add_argument("--token-file", metavar="FILE", type=Path, help=f"its secret; default: the variable {TOKEN}")
    trust = parser.add_mutually_exclusive_group()
    trust.add_argument("--fingerprint", metavar="SHA256", help="the certificate, as `pvenode cert info` shows it")
    trust.add_argument("--ca-file", metavar="FILE", type=Path, help="instead: a copy of /etc/pve/pve-root-ca.pem")
    parser.add_argument("--reports", metavar="DIR", type=Path, help="where an inventory's runs are; default: reports")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print the result; return its exit code."""
    try:
        if options.html is not None and not options.html.absolute().parent.is_dir():
            raise UsageError(f"{options.html.parent}: there is no such folder; make it first")
        result = _assess(options)
        if options.html is not None:
            write_file(options.html, page.page(result).encode())
    except PvehaError as error:
        if not options.monitoring:
            raise
        say(f"HA UNKNOWN - {str(error).replace('|', '/')}")
        return PLUGIN_EXITS["unknown"]
    if options.monitoring:
        code = PLUGIN_EXITS[result.verdict]
        lines = [text.status_line(result)]
    else:
        code = EXITS["fail" if options.strict and result.verdict == "warning" else result.verdict]
        width = min(shutil.get_terminal_size((120, 0)).columns, 140)
        lines = json.dumps(result.to_json(), indent=1).split("\n") if options.json else text.page(result, width)
    if code or not options.quiet:
        for line in lines:
            say(line)
    return code


def _assess(options: argparse.Namespace) -> Assessment:
    """Assess the target by the way that fits its kind. UsageError for an option of another kind of target."""
    kind = _kind(options.target)
    clock = LiveClock()
    for options_kind, names in _OPTIONS.items():
        if options_kind != kind and (given := next((name for name in names if getattr(options, name)), "")):
            raise UsageError(
                f"--{given.replace('_', '-')} is for {options_kind}, and the target is {kind}; leave it out"
            )
    extensions.load()
    with closing(Progress(clock, silent=options.quiet or options.monitoring)) as tell:
        if kind == "an inventory":
            return assess_inventory(load(Path(options.target)), options.reports or Path("reports"), tell)
        with _by_token(options, clock) if kind == "the API" else as_root_at(options, clock, tell, "assess") as way:
            return assess_cluster(way, tell)


def _kind(target: str | None) -> str:
    """Return the kind of the target in words: this node, SSH, the API, or an inventory."""
    if target is None:
        return "this node"
    if "://" in target:
        return "SSH" if target.startswith("ssh://") else "the API"
    is_file = target.endswith((".yml", ".yaml", ".json")) or "/" in target or os.path.isfile(target)  # noqa: PTH113
    return "an inventory" if is_file else "SSH"


def as_root_at(
    options: argparse.Namespace, clock: Clock, tell: Progress, command: str
) -> AbstractContextManager[WayIn]:
    """Return a context manager for root access to the cluster: by SSH to the target, or on this node without one."""
    if options.target is not None:
        return as_root(*_login(options, clock), clock, tell)
    if shutil.which("pvesh") is None:
        raise UsageError(f"this machine is no node of Proxmox VE; name one: pveha {command} root@NODE")
    if os.geteuid() != 0:
        raise UsageError(f"only root can read the cluster on a node; type: sudo pveha {command}")
    return as_root("this node", LocalMachine(), clock, tell)


def _login(options: argparse.Namespace, clock: Clock) -> tuple[str, RootAccess]:
    """Return the name of the target's SSH login, and the access to it through the user's own ssh."""
    login = _LOGIN.fullmatch(options.target)
    if login is None or not 0 < int(login["port"] or 22) < 2**16:
        raise UsageError(f"{options.target!r} is no target; expected root@NODE, https://NODE:8006 or an inventory")
    if login["port"] == "8006":
        raise UsageError(f"8006 is the port of the API; type: pveha assess https://{options.target.rpartition('@')[2]}")
    words = ["-p", login["port"]] if login["port"] else []
    if jump := getattr(options, "ssh_jump", None):  # other commands have only --ssh-config
        words += ["-J", jump.removesuffix(":22")]  # an alias may have another port
    for flag, path in (("-i", options.ssh_key), ("-F", options.ssh_config)):
        if path is not None:
            if not path.is_file():
                raise UsageError(f"{path}: there is no such file")
            words += [flag, str(path)]
    way = own_ssh(login["user"] or "", login["v6"] or login["host"], words, clock, asks=_may_ask())
    return way.who, way


def _by_token(options: argparse.Namespace, clock: Clock) -> AbstractContextManager[WayIn]:
    """Return a context manager for access by API token. The user must confirm a certificate that no option trusts."""
    place = api_endpoint(options.target)
    token = options.token_id or TOKEN_ID
    if not options.token_file and not os.environ.get(TOKEN):
        user, _, name = TOKEN_ID.partition("!")
        otherwise = "\n".join(under_policy(TOKEN_ID, "PVEAuditor"))
        raise UsageError(
            "the API needs a token that may read. Type this on any node; the last command prints the secret:\n"
            f"  pveum user add {user}\n"
            f"  pveum acl modify / --users {user} --roles PVEAuditor\n"
            f"  pveum user token add {user} {name} --privsep 0\n{otherwise}\n"
            f"Then put the secret into the variable {TOKEN}, or name its file with --token-file"
        )
    secret = SecretRef.parse(f"file:{options.token_file}" if options.token_file else f"env:{TOKEN}")
    pins = () if options.ca_file else (options.fingerprint or _confirmed(*place, clock),)
    trust = Trust(ca_file=options.ca_file, fingerprints=pins)
    return by_token(place, token, lambda: secret.resolve(Path.cwd()), trust, clock)


def _may_ask() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def _confirmed(host: str, port: int, clock: Clock) -> str:
    """Return the fingerprint of the certificate that the API shows, once the user has confirmed it."""
    shown = certificate(host, port, clock, clock.deadline(CONTACT))
    shows = f"{host}:{port} shows the certificate {shown}"
    if not _may_ask():
        raise UsageError(f"{shows}; if `pvenode cert info` prints it on that node, repeat with --fingerprint {shown}")
    complain(shows, prefix="")
    with redirect_stdout(sys.stderr):  # standard output may be the JSON
        if not confirm("Is it right? (`pvenode cert info` prints it on that node)"):
            raise UsageError("the token was not sent; find out who answers at that address")
    return shown


class Progress:
    """Shows on standard error what is being read: in one line on a terminal, and every ten seconds in a log."""

    def __init__(self, clock: Clock, *, silent: bool) -> None:
        self._clock = clock
        self._silent = silent
        self._next = clock.deadline(_PATIENCE)
        self._shown = False

    def __call__(self, what: str) -> None:
        """Show what is being read: on a terminal over the previous line, and in a log only every ten seconds."""
        if self._silent:
            return
        if sys.stderr.isatty():
            self._shown = True
            line = printable(what)[: shutil.get_terminal_size().columns - 1]
            print(f"\r\x1b[K{line}", end="", file=sys.stderr, flush=True)
        elif self._next.expired():
            self._next = self._clock.deadline(_PATIENCE)
            complain(what, prefix="")

    def close(self) -> None:
        if self._shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
