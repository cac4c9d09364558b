"""An administrator who updates a simulated site while ``pveha watch`` looks on. Each is a planted "defect"."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from pytest_pveha.sim.defects import defect
from pytest_pveha.sim.defects.site import Site
from pytest_pveha.sim.servers.https_api import ApiServer
from pytest_pveha.sim.servers.ipmi import BmcServer
from pytest_pveha.sim.servers.shell import Process
from pytest_pveha.sim.world.model import Node

BEGIN = 20.0
"""Seconds from the site's start to the first reboot. The watch has its answers from before by then."""
NEW = "9.1.12"
"""The version of a node that has rebooted."""


def planted(folder: Path, *names: str) -> str:
    """Write a file that plants these, and return its path for ``simulator.defects``."""
    path = folder / "the_update.py"
    path.write_text(f'"""An update."""\n\nfrom tests.support.updates import {", ".join(names)}\n')
    return str(path)


def _reboot_in_turn(site: Site, nodes: list[Node]) -> None:
    """Reboot each node half a minute after the one before it is back."""
    left = list(nodes)
    rebooted = list[str]()

    def reboot() -> None:
        if left:
            rebooted.append(left.pop(0).name)
            site.world.shutdown(rebooted[-1], True)

    site.on("started", lambda: site.after(BEGIN, reboot))
    site.on("node_joined", lambda node: site.after(30, reboot) if rebooted[-1:] == [node.name] else None)
    site.replace("node_version", lambda version, node: NEW if node.name in rebooted else version)


@defect("somebody reboots every node in turn")
def rolling_reboot(site: Site) -> None:
    _reboot_in_turn(site, site.nodes)


@defect("somebody reboots the first node")
def one_reboot(site: Site) -> None:
    _reboot_in_turn(site, site.nodes[:1])


@defect("the site's own record has every API request, every command on a node, and every packet to a BMC")
def all_is_heard(site: Site) -> None:
    heard: set[tuple[str, str]] = set()

    def spy(owner: type, name: str, kind: str, words: Callable[..., str]) -> None:
        real = getattr(owner, name)

        def noting(self: object, *args: Any, **more: Any) -> Any:
            if (said := (kind, words(*args))) not in heard:
                heard.add(said)
                site.tell_truth("heard", by=kind, words=said[1])
            return real(self, *args, **more)

        setattr(owner, name, noting)

    spy(ApiServer, "answer", "api", lambda request: f"{request.method} {request.path}")
    spy(Process, "_command", "ssh", lambda name, args, *_: " ".join([name, *args]))
    spy(BmcServer, "_handle", "bmc", lambda data, drops: "a packet")
