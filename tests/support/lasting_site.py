"""A simulated site that outlives its commands, as a real one does. A test can change it, age it and fork it.

    with lasting_site(inventory) as site:
        site.type("run", "site.yml")
        site.call(skip_days, 30)
        seconds = site.call_in_fork(cut_a_node, "pve1")
        with site.branch():
            site.type("acceptance", "site.yml")

The functions run in the site's process, and get its ``World`` first. Define them at the top of a module that can be
imported by its full name. The commands read the date from the site's clock.
"""

import json
import os
import pickle
import shutil
import signal
import tempfile
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from time import monotonic_ns
from typing import Any

from pytest_pveha.base.clock import SECOND, Instant, LiveClock
from pytest_pveha.handles.sim_client.process import start
from pytest_pveha.inventory import load
from pytest_pveha.sim.world.pbs import DAY
from pytest_pveha.sim.world.world import World
from tests.support import warm_start, whole_run
from tests.support.in_process import as_real
from tests.support.in_process.host import HOST
from tests.support.in_process.resident import BRANCH

SITE = "site.yml"
_CATCH_UP = 180
"""Seconds within which daemons and replication jobs have done what was overdue."""


class LastingSite(whole_run.Place):
    @property
    def environment(self) -> dict[str, str]:
        return super().environment | warm_start.IN_PROCESS

    def write_inventory(self, inventory: Mapping[str, Any]) -> None:
        """Write site.yml. A change of its block ``simulator`` doesn't reach the running site."""
        (self.folder / SITE).write_text(json.dumps(inventory, indent=1, default=lambda moment: moment.isoformat()))

    def pose_as_real(self) -> Path:
        """Let inventories without a block ``simulator`` reach the site. Return the folder with its credentials."""
        self._in_sites_process(as_real.install)
        (forwards,) = self.folder.glob("run/*/*/forwards")
        return forwards.parent

    def call[T](self, function: Callable[..., T], *arguments: object, limit: float = warm_start.LIMIT) -> T:
        """Return ``function(world, *arguments)``. Its changes stay."""
        return self._in_sites_process(partial(_with_world, function, *arguments), limit)

    def call_in_fork[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Return ``function(world, *arguments)`` for a copy of the world. The site and its record stay as they are."""
        return self.call(in_fork, function, *arguments)

    @contextmanager
    def branch(self) -> Iterator[None]:
        """Play the body on a copy of the site and of all files, and then return to the original."""
        aside = Path(tempfile.mkdtemp(prefix=f"{self.folder.name}-", dir=self.folder.parent))
        self._order(BRANCH, str(aside))
        try:
            yield
        finally:
            with suppress(ProcessLookupError):
                os.kill(self.site_process(), signal.SIGKILL)
            shutil.rmtree(self.folder)
            aside.rename(self.folder)

    def _in_sites_process[T](self, function: Callable[[], T], limit: float = warm_start.LIMIT) -> T:
        file = self.folder / "call.pickle"
        file.write_bytes(pickle.dumps(function))
        self._order("tests.support.in_process.call", str(file), limit)
        return pickle.loads(file.read_bytes())

    def _order(self, module: str, word: str, limit: float = warm_start.LIMIT) -> None:
        ended = warm_start.run(module, [word], env=self.environment, cwd=self.folder, limit=limit)
        assert ended.returncode == 0, ended.output


@contextmanager
def lasting_site(inventory: Mapping[str, Any]) -> Iterator[LastingSite]:
    """Start the site of that inventory in a new place."""
    with whole_run.place() as place:
        site = LastingSite(place.folder)
        site.write_inventory(inventory)
        site._in_sites_process(partial(_start, os.getpid()))
        yield site


# The rest runs in the site's process.


def _start(owner: int) -> None:
    runtime = start(load(Path(SITE))).runtime
    assert runtime in HOST.sites, "This site needs real sockets, so it can't be forked."
    HOST.owner = owner
    world = HOST.sites[runtime].simulated.world
    LiveClock.now = lambda clock: Instant(monotonic_ns(), world.spec.epoch_utc * SECOND + world.timeline.now)
    LiveClock.utc = lambda clock: now(world)


def _with_world[T](function: Callable[..., T], *arguments: object) -> T:
    (site,) = HOST.sites.values()
    result = function(site.simulated.world, *arguments)
    site.simulated.changed()
    assert not site.simulated.trouble, site.simulated.trouble
    return result


def in_fork[T](world: World, function: Callable[..., T], *arguments: object) -> T:
    """Return ``function(world, *arguments)`` from a fork of this process, which writes nothing to the site's record."""
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        try:
            world.witness.write = lambda kind, facts: None
            with os.fdopen(writing, "wb") as pipe:
                pickle.dump(function(world, *arguments), pipe)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(writing)
    with os.fdopen(reading, "rb") as pipe:
        result = pipe.read()
    os.waitpid(child, 0)
    assert result, "The function has failed in the fork."
    return pickle.loads(result)


def now(world: World) -> datetime:
    return datetime.fromtimestamp(world.utc(), UTC)


def wait(world: World, seconds: float) -> None:
    """Play the site for that time."""
    world.timeline.run_until(world.timeline.now + round(seconds * SECOND))
    world.witness.look()


def skip_days(world: World, days: int) -> None:
    skip_seconds(world, days * DAY)


def skip_seconds(world: World, seconds: int) -> None:
    """Let a quiet time pass without playing it. Locks and watchdogs are renewed meanwhile, but no backup is made."""
    world.timeline.skip(seconds)
    for lock in world.pmxcfs.store.locks.values():
        lock.changed += seconds * SECOND
    for node in world.nodes.values():
        node.watchdog.feed()
    for job in world.backup_jobs:
        world.backup_jobs[job] += seconds
    wait(world, _CATCH_UP)
