"""The simulated site's side of tests that play the same cases on real daemons.

Our handles straight on its world; or, where it is the wire that matters, the whole site in a process of its own.
"""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import pytest

from pytest_pveha.base.clock import SECOND, Clock, Deadline, Instant
from pytest_pveha.base.errors import SiteError, Unreachable
from pytest_pveha.handles.backup.restored_guests import RestoredGuests
from pytest_pveha.handles.ceph import Ceph
from pytest_pveha.handles.cluster import cluster as cluster_handle
from pytest_pveha.handles.connect import connect
from pytest_pveha.handles.guests.guest import Guests, Nodes
from pytest_pveha.handles.node import Node
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.handles.site import Site
from pytest_pveha.handles.storage.replication import Replication
from pytest_pveha.handles.storage.storages import Storages
from pytest_pveha.handles.wire.pve_api import PveApi
from pytest_pveha.handles.wire.ssh import CommandResult, ShellLine, Ssh
from pytest_pveha.inventory import load
from pytest_pveha.sim.servers.commands import COMMANDS
from pytest_pveha.sim.servers.shell import Shell
from tests.support import whole_run
from tests.support.servers_kit import PlayingGate


def world_site(gate: PlayingGate, name: str) -> Site:
    """Our handles of that world's site: its nodes by their shells, and nobody who serves an API."""
    clock = cast("Clock", WorldClock(gate))
    api = cast("PveApi", NoApi())
    nodes = Nodes(Node(each, cast("Ssh", WorldShell(gate, each, clock)), None, clock, ()) for each in gate.world.nodes)
    data = (Ceph(api), Storages(api), Replication(api))
    return Site(
        name, True, clock, cluster_handle.Cluster(api), *data, nodes, Guests(()), _no_agent, RestoredGuests(api)
    )


@dataclass
class WorldClock:
    """The simulated site's time, which passes while somebody waits."""

    gate: PlayingGate
    simulated = True

    def now(self) -> Instant:
        now = self.gate.world.timeline.now
        return Instant(now, now)

    def sleep(self, seconds: float) -> None:
        self.gate.play(seconds)

    def deadline(self, seconds: float) -> Deadline:
        return Deadline(cast("Clock", self), self.now().mono + round(seconds * SECOND))


@dataclass
class WorldShell:
    """A node's shell, without a network between."""

    gate: PlayingGate
    name: str
    clock: Clock

    def run(self, command: ShellLine, *, deadline: Deadline, input: bytes | None = None, **_: bool) -> CommandResult:
        asked = self.clock.now()
        begun = Shell(self.gate, self.name, COMMANDS, None, lambda: (input or b"").decode()).begin(command)
        done = begun() if callable(begun) else begun
        return CommandResult(done.status, done.out.encode(), done.err.encode(), asked, self.clock.now())


class NoApi:
    """Nobody serves an API, as in the laboratory."""

    def shun(self, because: str, nodes: frozenset[str]) -> None:
        """Nobody is asked anyway."""

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def refuse(*args: Any, **named: Any) -> Any:
            raise Unreachable("nobody serves an API here")

        return refuse


def _no_agent(sid: str, node: str) -> Any:
    raise Unreachable("no guest is here")


# --- the whole site ---------------------------------------------------------------------------------------------------

BOOTS = 20.0
"""Seconds that a node of it takes to boot."""


@contextmanager
def embedded_site() -> Iterator[Site]:
    """A simulated site in a process of its own, reached by our clients over its ports; afterwards it is gone."""
    with whole_run.place() as here, _outlived_by_nothing(here.folder), pytest.MonkeyPatch.context() as patch:
        for name in ("PVEHA_STATE", "PVEHA_RUNTIME"):
            patch.setenv(name, here.environment[name])
        embedded = start(load(here.inventory(boot_seconds=BOOTS)))
        clock = embedded.clock()
        site = connect(embedded.inventory, clock)
        try:
            yield site
        finally:
            site.close()
            clock.close()


_UNDERTAKER = """
read -r _
for site in "$1"/run/*/*/site.json; do kill "$(sed -n 's/.*"pid": *\\([0-9]*\\).*/\\1/p' "$site")"; done
rm -rf "$1"
"""


@contextmanager
def _outlived_by_nothing(folder: Path) -> Iterator[None]:
    """Should we be killed meanwhile, a simulated site in that folder, which would live on, and the folder are gone."""
    words = ["sh", "-c", _UNDERTAKER, "sh", str(folder)]
    null = subprocess.DEVNULL
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=null, stderr=null, start_new_session=True) as waiting:
        yield
        waiting.kill()


def booted_anew(site: Site, name: str) -> None:
    """That node has lost its power, was given it again, and is in another boot."""
    node = site.nodes[name]
    clock = site.clock
    assert node.bmc is not None
    before = node.boot_id(clock.deadline(BOOTS))
    node.bmc.set_power("cycle", clock.deadline(BOOTS))
    deadline = clock.deadline(15 * BOOTS)
    while True:
        try:
            if node.boot_id(clock.deadline(5)) != before:
                return
        except SiteError:
            pass
        assert not deadline.expired()
        clock.sleep(0.2)
