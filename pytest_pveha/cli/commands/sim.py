"""``pveha sim``: run a simulated site, or list the defects that can be planted in it and what they are made from."""

import argparse
import contextlib
import inspect
import os
import select
import shlex
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from pytest_pveha.base import linux
from pytest_pveha.base.errors import SiteError, UsageError
from pytest_pveha.cli.output import complain, say
from pytest_pveha.terms.pasteable_paths import shell_word
lazy from pytest_pveha.handles.drivers.ipmi import Ipmi
lazy from pytest_pveha.handles.sim_client.process import Embedded, attach, start
lazy from pytest_pveha.inventory import InventoryFile, load
lazy from pytest_pveha.logbook.lease import Lease
lazy from pytest_pveha.sim.defects import DEFECTS as known
lazy from pytest_pveha.sim.defects import Site
lazy from pytest_pveha.sim.hook_points import ANSWERS, EVENTS, Point
lazy from pytest_pveha.terms.signatures import signature

DEFECTS = "defects"
HOOKS = "hooks"
FASTEST = 1000.0
STOP_TIMEOUT = 30.0
"""Seconds that a site may take to end before it is killed. It holds no data that could be lost."""


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "sim",
        help="run a simulated cluster to look around in; list planted defects",
        description="Starts the simulated cluster of an inventory and prints how to reach it with curl, ssh and "
        "ipmitool. It stays in the foreground; Ctrl-C or SIGTERM ends it. `pveha sim defects` lists the planted "
        "defects instead, one line each: name, the test that catches it, the verdict it gives, what it is. "
        "`pveha sim hooks` lists what a defect of your own can use.",
    )
    parser.add_argument("what", metavar="INVENTORY", help="a simulated cluster's inventory, or: defects, hooks")
    parser.add_argument(
        "--speed", metavar="N", type=_speed, help="times real time, above 0 to 1000; default: simulator.speed, or 1"
    )
    parser.set_defaults(run=run)


def _speed(text: str) -> float:
    try:
        speed = float(text)
    except ValueError:
        speed = 0.0
    if not 0 < speed <= FASTEST:
        raise argparse.ArgumentTypeError(f"{text!r} isn't a speed; expected a number above 0, at most {FASTEST:g}")
    return speed


def run(options: argparse.Namespace) -> int:
    """Print a list, or run the site until it is told to end."""
    if options.what == DEFECTS:
        return _defects()
    if options.what == HOOKS:
        return _hooks()
    return _site(Path(options.what), options.speed)


def _defects() -> int:
    """Print the planted defects as a table, and return the exit code."""
    # the widths of the columns
    name, test, verdict = (
        max(len(getattr(defect, key)) for defect in known.values()) for key in ("name", "caught_by", "verdict")
    )
    for defect in known.values():
        say(f"{defect.name:<{name}}  {defect.caught_by:<{test}}  {defect.verdict:<{verdict}}  {defect.meaning}")
    return 0


def _hooks() -> int:
    """Print each call that a planted defect can use, with its meaning."""
    meanings: dict[str, str] = {}
    for name, member in vars(Site).items():
        if isinstance(member, property):
            meanings[f"site.{name}"] = inspect.getdoc(member) or ""
        elif not name.startswith("_"):
            _, *parameters = signature(member).parameters.values()
            given = ", ".join(str(parameter).partition(":")[0] for parameter in parameters)
            meanings[f"site.{name}({given})"] = inspect.getdoc(member) or ""
    meanings |= _calls("on", EVENTS) | _calls("replace", ANSWERS, "answer")
    width = max(map(len, meanings))
    for call, meaning in meanings.items():
        say(f"{call:<{width}}  {meaning}")
    return 0


def _calls(method: str, points: Mapping[str, Point], *first: str) -> dict[str, str]:
    """Return each call of that method, with the arguments that its function gets → what it means."""
    calls = {}
    for name, point in points.items():
        call = f'site.{method}("{name}", function({", ".join((*first, *point.given))}))'
        calls[call] = f"{point.meaning[0].upper()}{point.meaning[1:]}."
    return calls


def _site(path: Path, speed: float | None) -> int:
    """Start the inventory's simulated site, and keep it running until the user ends it."""
    inventory = load(path)
    simulator = inventory.model.simulator
    if simulator is None:
        raise UsageError(f"{path}: has no simulator block, so it describes a real cluster; nothing was started")
    # held only while starting: afterwards runs, checks and heal may use the site
    lease = Lease(inventory.key)
    lease.take()
    try:
        running = attach(inventory)
        if running is not None:
            raise UsageError(
                f"{path}: its cluster is running already (process {running.pid}, in {running.runtime}); "
                f"use that one, or end it with: kill {running.pid}"
            )
        with _waking() as wake:
            site = start(inventory, speed=speed or simulator.speed or 1.0)
            lease.give_back()
            try:
                _tell(site, inventory, speed or simulator.speed or 1.0)
                site_ended_first = _wait(site.pid, wake)
            finally:
                _stop(site)
    finally:
        lease.give_back()
    if site_ended_first and site.trouble:
        raise SiteError(f"the simulated cluster ended, because a planted defect failed: {site.trouble}")
    if site_ended_first:
        raise SiteError(f"the simulated cluster ended by itself; its log: {site.runtime / 'site.log'}")
    complain("the simulated cluster has ended")
    return 0


@contextmanager
def _waking() -> Iterator[int]:
    """Yield a descriptor that becomes readable when a signal asks us to end."""
    read, write = os.pipe()
    os.set_blocking(write, False)
    former = signal.set_wakeup_fd(write)
    handlers = {
        number: signal.signal(number, lambda *_: None) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    }
    try:
        yield read
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(former)
        os.close(read)
        os.close(write)


def _wait(pid: int, wake: int) -> bool:
    """Wait until a signal asks us to end, or the site ends; return whether the site ended first."""
    try:
        process = linux.pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        ready, _, _ = select.select([wake, process], [], [])
        return wake not in ready
    finally:
        os.close(process)


def _stop(site: Embedded) -> None:
    """Ask the site's process to end, and kill it after ``STOP_TIMEOUT``."""
    with contextlib.suppress(ProcessLookupError):
        process = linux.pidfd_open(site.pid)
        try:
            site.stop()
            if not select.select([process], [], [], STOP_TIMEOUT)[0]:
                os.kill(site.pid, signal.SIGKILL)
        finally:
            os.close(process)


def _tell(site: Embedded, inventory: InventoryFile, speed: float) -> None:
    """Print commands that reach each node of the simulated site."""
    api = site.inventory.model.cluster.api
    assert api is not None
    known = site.runtime / "known_hosts"
    authorization = shlex.quote(f"Authorization: PVEAPIToken={api.token_id}=")
    say(f"SIMULATED cluster {inventory.name}, at {speed:g} times real time; process {site.pid}")
    say(f"credentials, for this site only: {site.runtime}")  # scripts read the folder from this line
    say("Ctrl-C ends it.")
    for endpoint, (name, node) in zip(api.endpoints, site.inventory.model.nodes.items(), strict=True):
        say()
        say(name)
        say(
            f"  curl --cacert {shell_word(site.runtime / 'ca.pem')} "
            f'-H {authorization}"$(cat {shell_word(site.runtime / "token")})" '
            f"https://{endpoint}/api2/json/cluster/status"
        )
        say(
            f"  ssh -i {shell_word(str(node.ssh.key_file))} -o UserKnownHostsFile={shell_word(known)} "
            f"-o IdentitiesOnly=yes -p {node.ssh.port} {node.ssh.user}@{node.address} pvecm status"
        )
        if node.bmc is not None and node.bmc.driver == "redfish":
            say(
                f"  curl --cacert {shell_word(site.runtime / 'ca.pem')} "
                f'-u {node.bmc.user}:"$(cat {shell_word(site.runtime / "bmc-password")})" '
                f"https://{node.bmc.address}:{node.bmc.port}/redfish/v1/Systems"
            )
        elif isinstance(node.bmc, Ipmi):
            say(
                f"  ipmitool -I lanplus -H {node.bmc.address} -p {node.bmc.port} -U {node.bmc.user} "
                f"-f {shell_word(site.runtime / 'bmc-password')} -C {node.bmc.cipher} -L {node.bmc.privilege} "
                "chassis power status"
            )
    say()
    for guest in site.inventory.model.guests:
        for probe in guest.probes:
            if probe.tcp is not None:
                say(f"{guest.id} responds at {probe.tcp.host}:{probe.tcp.port} (TCP)")
    say()
    say("describe it, as if it were real:")
    say(f"  pveha init {shlex.join(init_arguments(site))}")


def init_arguments(site: Embedded) -> list[str]:
    """Return the URL, and then the options, with which ``pveha init`` reaches the site."""
    api_address = (site.runtime / "forwards").read_text(encoding="utf-8").partition(" ")[0]
    files = {
        "--forwards": "forwards",
        "--ca-file": "ca.pem",
        "--token-file": "token",
        "--ssh-key": "id_ed25519",
        "--known-hosts": "known_hosts",
        "--bmc-password-file": "bmc-password",
    }
    words = [f"https://{api_address}"]
    for option, name in files.items():
        words += [option, str(site.runtime / name)]
    return words
